//! The stored position of a *sink*, which forwards audit entries to another system, and the
//! requests with which operators resume it.
//!
//! Only the service writes `NAME.position`. An operator creates `NAME.resume`, which the service
//! consumes.
//!
//! A *cursor* identifies a log and the last processed entry in it. An *archived* entry has been
//! moved out of the log's folder.

use std::{
    fs, io,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use quorate_audit::{Cursor, Error, Reader};
use quorate_file_guard::disk::write_and_rename;
use quorate_io::bounded;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

/// The maximum size of either file, in bytes.
const MAX_FILE: u64 = 16 << 10;

/// The stored state of a sink.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Position {
    /// The cursor after the last processed entry; `None` at the start of the log.
    pub cursor: Option<String>,
    /// The error of the last attempt, if it failed.
    pub failure: Option<String>,
    /// Whether the sink has given up and waits for an operator.
    pub paused: bool,
}

impl Position {
    /// Returns the index of the sink's next entry, which may have been archived. A sink without a
    /// cursor of this log begins at the first entry that the folder holds.
    #[must_use]
    pub fn next(&self, log: &Reader) -> u64 {
        let cursor = self.cursor.as_ref().and_then(|text| text.parse().ok());
        cursor.and_then(|cursor| resume(log, &cursor).ok()).unwrap_or_else(|| log.range().start)
    }
}

/// Like [`Reader::resume`], but a cursor to an archived entry stays valid. The sink then fails to
/// read that entry, instead of skipping it.
pub(super) fn resume(log: &Reader, cursor: &Cursor) -> Result<u64, Error> {
    match log.resume(cursor) {
        Err(Error::OutOfRange { .. }) => Ok(cursor.next()),
        other => other,
    }
}

/// An operator's request that a sink retry immediately.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Resume {
    /// The index to resume from; `None` keeps the current position.
    pub(super) from: Option<u64>,
}

/// The files of one sink.
#[derive(Clone, Debug)]
pub struct Files {
    position: PathBuf,
    resume: PathBuf,
}

/// Returns the folder of the sink positions for a service's store.
#[must_use]
pub fn folder(store: &Path) -> PathBuf {
    store.with_added_extension("sinks")
}

impl Files {
    /// Returns the files of the sink with this name.
    #[must_use]
    pub fn new(folder: &Path, name: &str) -> Self {
        Self {
            position: folder.join(format!("{name}.position")),
            resume: folder.join(format!("{name}.resume")),
        }
    }

    /// Reads the sink's position; `None` before its first start.
    ///
    /// # Errors
    /// The file cannot be read, or is damaged.
    pub fn position(&self) -> io::Result<Option<Position>> {
        read(&self.position)
    }

    /// Asks the sink to resume, from entry `from` if given. A running service does so within a
    /// second, a stopped one at its next start.
    ///
    /// # Errors
    /// The file cannot be written; [`io::ErrorKind::NotFound`] if no sink of this service has ever
    /// run.
    pub fn resume(&self, from: Option<u64>) -> io::Result<()> {
        replace(&self.resume, &Resume { from })
    }

    /// Returns the index in a resume request that the service has not applied yet.
    ///
    /// # Errors
    /// The file cannot be read, or is damaged.
    pub fn pending_resume(&self) -> io::Result<Option<u64>> {
        Ok(read::<Resume>(&self.resume)?.and_then(|resume| resume.from))
    }

    pub(super) fn save(&self, position: &Position) -> io::Result<()> {
        self.position.parent().map_or(Ok(()), fs::create_dir_all)?;
        replace(&self.position, position)
    }

    /// Reads and removes a pending resume request.
    pub(super) fn take_resume(&self) -> io::Result<Option<Resume>> {
        let request = read(&self.resume);
        if !matches!(request, Ok(None)) {
            fs::remove_file(&self.resume)?;
        }
        request
    }
}

fn read<T: DeserializeOwned>(path: &Path) -> io::Result<Option<T>> {
    match bounded::read(path, MAX_FILE) {
        Ok(bytes) => Ok(Some(serde_json::from_slice(&bytes)?)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Replaces a file without syncing the folder. A crash may restore the previous position, which
/// repeats entries but loses none.
fn replace(path: &Path, value: &impl Serialize) -> io::Result<()> {
    let draft = path.with_added_extension("part");
    // The administrator also writes here, so never follow a link left by the service's user.
    let file = quorate_file_guard::disk::create_draft(&draft)?;
    // The service must be able to read the file, whatever the administrator's umask.
    file.set_permissions(fs::Permissions::from_mode(0o644))?;

    write_and_rename(file, &serde_json::to_vec(value)?, &draft, path)
}
