//! Locates an audit log and converts errors from reading it.

use std::{
    fmt::Display,
    io::ErrorKind,
    ops::Range,
    path::{Path, PathBuf},
};

use quorate_audit::{Error, MAX_PROOF, Reader};

use crate::{
    args::audit::LogArgs,
    bounded,
    fail::{Exit, Fail},
    output::Output,
    service_files::ServiceFiles,
};

pub(super) struct Source {
    pub(super) dir: PathBuf,
    /// The cluster file that the configuration names.
    pub(super) cluster: Option<PathBuf>,
}

impl Source {
    pub(super) fn find(args: &LogArgs) -> Result<Self, Fail> {
        match &args.config {
            Some(path) => Self::configured(path),
            None => Ok(Self { dir: args.log.clone().unwrap_or_default(), cluster: None }),
        }
    }

    fn configured(path: &Path) -> Result<Self, Fail> {
        let service = ServiceFiles::read(path)
            .map_err(|fail| fail.hint("pass --log DIR to read a log without a configuration"))?;
        Ok(Self { dir: service.log(), cluster: Some(service.cluster) })
    }

    pub(super) fn open(&self) -> Result<Reader, Fail> {
        Reader::open(&self.dir).map_err(log_failure)
    }
}

/// Formats a non-empty range of indices.
pub(super) fn span(range: &Range<u64>) -> String {
    format!("{} to {}", range.start, range.end.saturating_sub(1))
}

/// Tells the user if a folder holds only a part of its log, even with `--quiet`, so that no result
/// passes for complete.
pub(crate) fn warn_if_partial(log: &Reader, output: Output) {
    let range = log.range();
    let origin = log.origin();
    if range.start > 0 {
        output.must_see(&format!(
            "entries {} of {origin} are not in this directory; read them from their archive",
            span(&(0..range.start))
        ));
    }
    if range.end < log.size() {
        output.must_see(&format!(
            "this is an archive of {origin}; entries from {} onwards are in the log or a later archive",
            range.end
        ));
    }
}

/// Reads a checkpoint, proof or cursor, and undoes changes to encoding and whitespace by editors or
/// mail clients.
pub(super) fn read_saved(path: &Path) -> Result<String, Fail> {
    // Doubled for UTF-16, and again for longer line endings.
    const MOST: u64 = 4 * MAX_PROOF as u64;
    let bytes = bounded::read(path, MOST)?;
    let text = quorate_client::input::text(&bytes).unwrap_or_default();
    Ok(text.trim().lines().flat_map(|line| [line.trim_end(), "\n"]).collect())
}

/// The failure for a log that was changed after it was written.
pub(super) fn tampered_log(what: impl Display) -> Fail {
    Fail::new(Exit::Security, what).hint(
        "preserve the directory unchanged; unless it is a faulty copy, treat this as an incident",
    )
}

/// Converts an error from reading a log.
pub(crate) fn log_failure(error: Error) -> Fail {
    match error {
        Error::Damaged { .. } => tampered_log(error),
        Error::NoLog(_) => Fail::invalid(error)
            .hint("a log directory contains a file `checkpoint`; a service creates the directory next to its store on first start"),
        Error::Io { kind: ErrorKind::PermissionDenied, .. } => {
            Fail::invalid(error).hint("run this as the service's user, or on a copy of the directory")
        }
        Error::Io { kind: ErrorKind::NotADirectory, .. } => {
            Fail::invalid(error).hint("--log takes a directory, --config a file")
        }
        Error::OtherLog => Fail::new(Exit::Conflict, "the cursor belongs to another log, or this log has since been truncated or rewritten")
            .hint("find out which with `quorate audit verify --against`; without a cursor the log is read from the start"),
        Error::OutOfRange { .. } => Fail::invalid(error)
            .hint("pass the archive or log that holds it with --log; each one's file `range` gives its entries"),
        Error::Unsuitable { .. } => Fail::invalid(error),
        Error::Beyond { .. } => Fail::invalid(error).hint("entries are numbered from 0; `quorate audit tail` shows the last"),
        other => Fail::failed(other),
    }
}
