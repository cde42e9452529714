//! The services' configuration files.
//!
//! Each table is a struct that `serde` reads through [`Tables`], which collects the problems of a
//! whole file with their lines. [`value`] has the bounded numbers, durations and sizes.

use core::fmt;
use std::path::{Path, PathBuf};

mod files;
mod tables;
pub mod value;

pub use self::files::{Tls, check_public_file, check_readable, check_secret_file, public_file};
pub use self::tables::{Tables, parse};

/// The maximum size of a configuration file, in bytes.
pub const MAX_FILE_BYTES: u64 = quorate_io::bounded::CONFIG_FILE;

/// One problem in a configuration file.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Problem {
    /// Line in the file, from 1; 0 when the problem belongs to the file as a whole.
    pub line: usize,
    /// A description of the problem and the expected value.
    pub message: String,
}

impl Problem {
    /// A problem of the file as a whole.
    #[must_use]
    pub fn of_file(message: impl Into<String>) -> Self {
        Self { line: 0, message: message.into() }
    }
}

/// All problems of one configuration file.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConfigError {
    /// The file.
    pub path: PathBuf,
    /// All problems, in the order of the file.
    pub problems: Vec<Problem>,
}

impl ConfigError {
    /// Sorts the problems by line.
    #[must_use]
    pub fn new(path: &Path, mut problems: Vec<Problem>) -> Self {
        problems.sort_by_key(|problem| problem.line);
        Self { path: path.to_path_buf(), problems }
    }
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (position, problem) in self.problems.iter().enumerate() {
            if position > 0 {
                f.write_str("\n")?;
            }
            write!(f, "{}", self.path.display())?;
            if problem.line > 0 {
                write!(f, ":{}", problem.line)?;
            }
            write!(f, ": {}", problem.message)?;
        }
        Ok(())
    }
}

impl core::error::Error for ConfigError {}

/// Reads a configuration file of at most [`MAX_FILE_BYTES`].
///
/// # Errors
/// The file is missing, unreadable, too large or not text.
pub fn read_text(path: &Path) -> Result<String, Problem> {
    quorate_io::bounded::read_text(path, MAX_FILE_BYTES)
        .map_err(|error| Problem::of_file(error.to_string()))
}
