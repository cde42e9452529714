//! Reads untrusted files with a size limit.

use std::{
    fs::File,
    io::{BufRead as _, BufReader, Read as _},
    path::Path,
};

use crate::fail::Fail;

/// Reads a whole file of at most `most` bytes.
pub(crate) fn read(path: &Path, most: u64) -> Result<Vec<u8>, Fail> {
    let mut bytes = Vec::new();
    let mut file = open(path)?.take(most.saturating_add(1));
    file.read_to_end(&mut bytes).map_err(|e| Fail::read(path, &e))?;
    if file.limit() == 0 {
        let message = format!("{} is larger than {most} bytes", path.display());
        return Err(Fail::invalid(message));
    }
    Ok(bytes)
}

/// Iterates over the lines of a UTF-8 file, each of at most `most` bytes. Callers must stop at the
/// first error.
pub(crate) fn lines(
    path: &Path,
    most: u64,
) -> Result<impl Iterator<Item = Result<String, Fail>>, Fail> {
    let mut file = BufReader::new(open(path)?);
    Ok(std::iter::from_fn(move || {
        let (mut line, mut rest) = (String::new(), (&mut file).take(most.saturating_add(1)));
        match rest.read_line(&mut line) {
            Ok(0) => None,
            Ok(_) if rest.limit() == 0 => {
                let message = format!("{} has a line longer than {most} bytes", path.display());
                Some(Err(Fail::invalid(message)))
            }
            Ok(_) => Some(Ok(line)),
            Err(error) => Some(Err(Fail::read(path, &error))),
        }
    }))
}

fn open(path: &Path) -> Result<File, Fail> {
    File::open(path).map_err(|e| Fail::read(path, &e))
}
