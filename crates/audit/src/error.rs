//! What goes wrong.

use std::io;
use std::path::{Path, PathBuf};

/// A text is not what it should be, or does not prove what it claims.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Invalid {
    /// It cannot be read as the named thing.
    #[error("this is not {0}")]
    Malformed(&'static str),
    /// A signature of the named party is missing or wrong.
    #[error("the signature of {0} is missing or wrong")]
    Signature(String),
    /// The key is of another cluster, or no identity key of the cluster vouches for it.
    #[error("the cluster does not know the log key of {0}")]
    Untrusted(String),
    /// Anybody can make a log that calls itself a coordinator's.
    #[error("no node has cosigned this checkpoint of a coordinator's log")]
    Unwitnessed,
    /// The hashes do not lead from the entry to the checkpoint.
    #[error("the entry is not in the tree that the checkpoint signs")]
    NotIncluded,
}

/// A log cannot be opened, written or read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The system refused.
    #[error("{}: {cause}", path.display())]
    Io {
        /// The file or folder.
        path: PathBuf,
        /// The kind of refusal.
        kind: io::ErrorKind,
        /// The system's words.
        cause: String,
    },
    /// Another process writes this log.
    #[error("another process writes the log in {}", .0.display())]
    Locked(PathBuf),
    /// The folder has no checkpoint, and no other trace of a log.
    #[error("there is no log in {}", .0.display())]
    NoLog(PathBuf),
    /// A file was cut, edited or removed.
    #[error("the log was cut or edited: {}: {problem}", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The first entry that is wrong, if the fault is in one.
        entry: Option<u64>,
        /// What is wrong.
        problem: String,
    },
    /// The log is another party's, or was begun with another key.
    #[error("the log in {} is signed with another key; move the folder away and keep it, and a new log begins", .0.display())]
    OtherKey(PathBuf),
    /// A cursor or checkpoint is of another log, or of this one before it was cut or rewritten.
    #[error("this belongs to another log, or the log has been cut or rewritten since")]
    OtherLog,
    /// The disk has not taken what waits for it.
    #[error("too many entries wait for the disk")]
    Full,
    /// The entry stays in the queue.
    #[error("the disk has not taken the entry in time")]
    Late,
    /// The log has been closed.
    #[error("the log is closed")]
    Closed,
    /// The checkpoint does not reach that far.
    #[error("the log has only {size} entries")]
    Beyond {
        /// The size of the log.
        size: u64,
    },
    /// What was handed in is not valid.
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

    pub(crate) fn damaged(path: &Path, problem: impl Into<String>) -> Self {
        Self::Damaged { path: path.to_owned(), entry: None, problem: problem.into() }
    }

    pub(crate) fn missing(path: &Path) -> Self {
        Self::damaged(path, "it is missing")
    }
}
