//! Where a log is, and what to say when it cannot be read.

use std::{
    fmt::Display,
    fs::File,
    io::{ErrorKind, Read as _},
    path::{Path, PathBuf},
};

use quorate_audit::{Error, MAX_PROOF, Reader};

use crate::{
    args::audit::LogArgs,
    fail::{Exit, Fail},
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
        let service = ServiceFiles::read(path).map_err(|fail| {
            fail.hint("--log DIR names the log's folder without a configuration")
        })?;
        Ok(Self { dir: service.log(), cluster: Some(service.cluster) })
    }

    pub(super) fn open(&self) -> Result<Reader, Fail> {
        Reader::open(&self.dir).map_err(fail)
    }
}

/// A checkpoint, proof or cursor, as the program that wrote it had it, whatever an editor or a mail program has made of it.
pub(super) fn read_saved(path: &Path) -> Result<String, Fail> {
    // Twice for UTF-16, and room for its line ends.
    const MOST: u64 = 4 * MAX_PROOF as u64;
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(MOST).read_to_end(&mut bytes));
    read.map_err(|e| Fail::read(path, &e))?;
    let text = quorate_client::input::text(&bytes).unwrap_or_default();
    Ok(text.trim().lines().flat_map(|line| [line.trim_end(), "\n"]).collect())
}

pub(super) fn broken(what: impl Display) -> Fail {
    Fail::new(Exit::Security, what)
        .hint("keep the folder as it is; unless it is a copy that was made badly, treat this as an incident")
}

pub(crate) fn fail(error: Error) -> Fail {
    match error {
        Error::Damaged { .. } => broken(error),
        Error::NoLog(_) => Fail::invalid(error)
            .hint("a log's folder has a file `checkpoint`; a service makes it beside its store at its first start"),
        Error::Io { kind: ErrorKind::PermissionDenied, .. } => {
            Fail::invalid(error).hint("run this as the service's user, or on a copy of the folder")
        }
        Error::Io { kind: ErrorKind::NotADirectory, .. } => {
            Fail::invalid(error).hint("--log takes a folder, --config a file")
        }
        Error::OtherLog => Fail::new(Exit::Conflict, "the cursor is of another log, or this one has been cut or rewritten since")
            .hint("find out which with `quorate audit verify --against`; without a cursor the log is read from its start"),
        Error::Beyond { .. } => Fail::invalid(error).hint("entries are numbered from 0; `quorate audit tail` shows the last"),
        other => Fail::failed(other),
    }
}
