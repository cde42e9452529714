//! Errors of the audit log.
//!
//! A *checkpoint* is a log's signed size and Merkle root. Nodes *cosign* it to confirm that the log
//! has only grown.

use std::io;
use std::path::{Path, PathBuf};

use quorate_file_guard::LostFile;

/// A parse or verification error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Invalid {
    /// The input cannot be parsed as the named type.
    #[error("this is not {0}")]
    Malformed(&'static str),
    /// A signature of the named party is missing or wrong.
    #[error("the signature of {0} is missing or wrong")]
    Signature(String),
    /// The key belongs to another cluster, or none of the cluster's identity keys endorses it.
    #[error("the cluster does not know the log key of {0}")]
    Untrusted(String),
    /// A coordinator's checkpoint has no cosignature. Without one, anyone could have created the
    /// log.
    #[error("no node has cosigned this checkpoint of a coordinator's log")]
    Unwitnessed,
    /// The inclusion proof does not match the checkpoint.
    #[error("the entry is not in the tree that the checkpoint signs")]
    NotIncluded,
}

/// An error in opening, writing or reading a log.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// An I/O error.
    #[error("{}: {cause}", path.display())]
    Io {
        /// The file or folder.
        path: PathBuf,
        /// The kind of error.
        kind: io::ErrorKind,
        /// The operating system's message.
        cause: String,
    },
    /// Another process writes this log.
    #[error("another process writes the log in {}", .0.display())]
    Locked(PathBuf),
    /// The folder has no checkpoint, and no other trace of a log.
    #[error("there is no log in {}", .0.display())]
    NoLog(PathBuf),
    /// A file was truncated, edited or removed.
    #[error("the log was cut or edited: {}: {problem}", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The first invalid entry, if the fault is in an entry.
        entry: Option<u64>,
        /// A description of the fault.
        problem: String,
    },
    /// The log belongs to another party, or was created with another key.
    #[error("the log in {} is signed with another key; move the folder away and keep it to start a new log", .0.display())]
    OtherKey(PathBuf),
    /// A cursor or checkpoint belongs to another log, or to this one before it was truncated or
    /// rewritten.
    #[error("this belongs to another log, or the log has been cut or rewritten since")]
    OtherLog,
    /// The write queue is full.
    #[error("the audit log's write queue is full")]
    Full,
    /// The write timed out. The entry stays in the queue.
    #[error("timed out writing the audit log entry")]
    Late,
    /// The log has been closed.
    #[error("the log is closed")]
    Closed,
    /// The index or size is beyond the checkpoint.
    #[error("the log has only {size} entries")]
    Beyond {
        /// The size of the log.
        size: u64,
    },
    /// The entry, or its hash, is in another folder of a log that has been archived.
    #[error("the log has been archived, and {} does not hold entry {index}", path.display())]
    OutOfRange {
        /// The folder.
        path: PathBuf,
        /// The entry.
        index: u64,
    },
    /// The folder, the journal or a tile of an open log is no longer at its path.
    #[error(
        "{0}; put it back, or rename what remains of the audit folder and restart the service, which begins a new log"
    )]
    Lost(String),
    /// The folder cannot be used for archiving.
    #[error("cannot use {}: {problem}", path.display())]
    Unsuitable {
        /// The folder.
        path: PathBuf,
        /// The reason.
        problem: String,
    },
    /// The input is invalid.
    #[error(transparent)]
    Invalid(#[from] Invalid),
}

impl Error {
    pub(crate) fn io(path: &Path) -> impl Fn(io::Error) -> Self + '_ {
        move |error| Self::Io {
            path: path.to_owned(),
            kind: error.kind(),
            cause: error.to_string(),
        }
    }

    #[expect(clippy::needless_pass_by_value, reason = "for `map_err`")]
    pub(crate) fn lost(file: LostFile) -> Self {
        Self::Lost(file.to_string())
    }

    pub(crate) fn damaged(path: &Path, problem: impl Into<String>) -> Self {
        Self::Damaged { path: path.to_owned(), entry: None, problem: problem.into() }
    }

    pub(crate) fn missing(path: &Path) -> Self {
        Self::damaged(path, "it is missing")
    }
}
