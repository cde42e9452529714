//! Appends audit entries as lines to a file, for a log collector to read.

use std::{
    fs::OpenOptions,
    io::{self, Write as _},
    os::unix::fs::{FileExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
};

use quorate_audit::{IndexedEntry, Origin, export::Format};
use quorate_file_guard::disk::sync_folder_of;

use super::Failure;

#[derive(Debug)]
pub(super) struct File {
    path: PathBuf,
    format: Format,
}

impl File {
    pub(super) fn new(path: &Path, format: Format) -> Result<Self, String> {
        if path.metadata().is_ok_and(|found| !found.is_file()) {
            return Err(format!("{} is not a regular file", path.display()));
        }
        Ok(Self { path: path.to_path_buf(), format })
    }

    pub(super) async fn append(
        &self,
        origin: &Origin,
        records: &[IndexedEntry],
    ) -> Result<(), Failure> {
        let line = |record| self.format.line(origin, record) + "\n";
        let lines: String = records.iter().map(line).collect();
        let path = self.path.clone();
        let header = self.format.header();
        let (done, written) = tokio::sync::oneshot::channel();

        // Use a dedicated thread, because the runtime's shutdown would wait for a blocking task
        // stuck on a hung file system.
        std::thread::Builder::new()
            .spawn(move || done.send(append(&path, header, &lines)).is_ok())
            .map_err(Failure::new)?;
        let written = written.await.map_err(Failure::new)?;
        written.map_err(|error| Failure::new(format_args!("{}: {error}", self.path.display())))
    }
}

/// Opens the file each time, so that it can be rotated by renaming it.
fn append(path: &Path, header: Option<String>, lines: &str) -> io::Result<()> {
    let mut options = OpenOptions::new();
    options.read(true).append(true).create(true).mode(0o640);
    let mut file = options.open(path)?;
    let length = file.metadata()?.len();

    let prefix = if let Some(last) = length.checked_sub(1) {
        let mut byte = [0];
        file.read_exact_at(&mut byte, last)?;
        // End a line that a crash truncated, so that it does not corrupt the next.
        if byte == *b"\n" { String::new() } else { "\n".to_owned() }
    } else {
        sync_folder_of(path)?;
        header.map(|line| line + "\n").unwrap_or_default()
    };

    let text = prefix + lines;
    let written = file.write_all(text.as_bytes());
    written.and_then(|()| file.sync_data()).inspect_err(|_| {
        // If this also fails, the next attempt ends the truncated line.
        let _stays = file.set_len(length);
    })
}
