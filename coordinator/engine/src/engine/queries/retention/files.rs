//! The archive files: one per kind of row and day.

use std::{
    collections::BTreeMap,
    fs::{DirBuilder, File, OpenOptions},
    io::{self, ErrorKind, Read as _, Seek as _, SeekFrom, Write as _},
    os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
};

use quorate_coordinator_store::store::StoreError;
use quorate_file_guard::disk::sync_folder_of;
use quorate_policy::time::format_utc;

/// The folder of the archive.
#[derive(Debug)]
pub(super) struct Archive(PathBuf);

impl Archive {
    pub(super) fn new(folder: &Path) -> Self {
        Self(folder.to_owned())
    }

    /// Adds lines to the files of their days, given in Unix milliseconds, and flushes them to disk.
    ///
    /// # Errors
    /// [`StoreError::Unavailable`]; some of the lines may be there.
    pub(super) async fn add(
        &self,
        kind: &str,
        lines: impl Iterator<Item = (u64, String)>,
    ) -> Result<(), StoreError> {
        let mut files: BTreeMap<PathBuf, String> = BTreeMap::new();
        for (at_ms, line) in lines {
            let time = format_utc(at_ms);
            let day = time.split('T').next().unwrap_or_default();
            let text = files.entry(self.0.join(format!("{kind}-{day}.jsonl"))).or_default();
            text.push_str(&line);
            text.push('\n');
        }
        if files.is_empty() {
            return Ok(());
        }

        let folder = self.0.clone();
        let written = tokio::task::spawn_blocking(move || write(&folder, &files));
        let written = written.await.map_err(io::Error::other).flatten();
        written.map_err(|error| {
            StoreError::Unavailable(format!("archive {}: {error}", self.0.display()))
        })
    }
}

fn write(folder: &Path, files: &BTreeMap<PathBuf, String>) -> io::Result<()> {
    match DirBuilder::new().mode(0o700).create(folder) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error),
        _ => sync_folder_of(folder)?,
    }
    for (path, text) in files {
        append(path, text.as_bytes())?;
    }
    File::open(folder)?.sync_all()
}

fn append(path: &Path, text: &[u8]) -> io::Result<()> {
    let mut file = OpenOptions::new()
        .create(true)
        .truncate(false)
        .read(true)
        .write(true)
        .mode(0o600)
        .custom_flags(quorate_keystore::NO_FOLLOW)
        .open(path)?;
    // A crash may have truncated the last line. Its row is still in the store and is written again.
    let end = end_of_lines(&mut file)?;
    file.set_len(end)?;
    file.seek(SeekFrom::Start(end))?;
    file.write_all(text)?;
    file.sync_all()
}

/// Returns the offset just after the last complete line.
fn end_of_lines(file: &mut File) -> io::Result<u64> {
    const BLOCK: usize = 4_096;
    let mut end = file.metadata()?.len();
    while end > 0 {
        let length = usize::try_from(end).unwrap_or(BLOCK).min(BLOCK);
        let mut block = vec![0; length];
        let begin = end.saturating_sub(length as u64);
        file.seek(SeekFrom::Start(begin))?;
        file.read_exact(&mut block)?;
        if let Some(at) = block.iter().rposition(|byte| *byte == b'\n') {
            return Ok(begin.saturating_add(at as u64).saturating_add(1));
        }
        end = begin;
    }
    Ok(0)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// 2026-12-24T23:59:59.999Z, the last instant of that day.
    const LATE: u64 = 1_798_156_799_999;

    fn lines(lines: &[(u64, &str)]) -> impl Iterator<Item = (u64, String)> {
        let owned = lines.iter().map(|(at_ms, line)| (*at_ms, (*line).to_owned()));
        owned.collect::<Vec<_>>().into_iter()
    }

    #[tokio::test]
    async fn lines_go_to_their_days_and_a_torn_one_is_replaced() {
        let place = tempfile::tempdir().unwrap();
        let folder = place.path().join("archive");
        let archive = Archive::new(&folder);
        let two = lines(&[(LATE, "one"), (LATE + 1, "two")]);
        archive.add("events", two).await.unwrap();
        let day = folder.join("events-2026-12-24.jsonl");
        // Longer than several blocks, because the search for a line end runs backwards.
        fs::write(&day, format!("one\n{}", "x".repeat(10_000))).unwrap();
        archive.add("events", lines(&[(LATE, "three")])).await.unwrap();
        assert_eq!(fs::read_to_string(&day).unwrap(), "one\nthree\n");
        let next = folder.join("events-2026-12-25.jsonl");
        assert_eq!(fs::read_to_string(next).unwrap(), "two\n");
    }

    #[tokio::test]
    async fn a_folder_that_cannot_be_made_is_named() {
        let place = tempfile::tempdir().unwrap();
        let archive = Archive::new(&place.path().join("none/archive"));
        let refused = archive.add("events", lines(&[(LATE, "one")])).await;
        let refused = refused.unwrap_err().to_string();
        assert!(refused.contains("none/archive"), "{refused}");
    }
}
