//! Parts of a recovery key as words that can be printed, read aloud and typed again.

use std::fmt;

use quorate_core::backup::{PartsError, RecoveryPart};
use quorate_node_cli::backup::words as shared;
use zeroize::Zeroizing;

/// Words of one part.
pub const WORDS: usize = shared::WORDS;

/// Why printed parts do not give a recovery key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PartProblem {
    /// A word that is not on the list.
    NotAWord {
        /// Its number, from 1.
        at: usize,
        /// What was typed.
        word: String,
        /// The word of the list that looks most like it.
        nearest: &'static str,
    },
    /// Too few or too many words.
    Count(usize),
    /// One word is another one of the list.
    OneWrong {
        /// Its number, from 1.
        at: usize,
        /// What it must be.
        right: &'static str,
    },
    /// Two neighbours are exchanged.
    Exchanged(usize),
    /// More than that is wrong.
    Wrong,
    /// Not a part that this program knows.
    Foreign(String),
    /// The parts do not belong together, or are too few.
    Parts(PartsError),
}

impl PartProblem {
    pub(crate) fn from_shared(problem: shared::PartProblem) -> Self {
        match problem {
            shared::PartProblem::NotAWord { at, word, nearest } => {
                Self::NotAWord { at, word, nearest }
            }
            shared::PartProblem::Count(value) => Self::Count(value),
            shared::PartProblem::OneWrong { at, right } => Self::OneWrong { at, right },
            shared::PartProblem::Exchanged(value) => Self::Exchanged(value),
            shared::PartProblem::Wrong => Self::Wrong,
            shared::PartProblem::Foreign(value) => Self::Foreign(value),
            shared::PartProblem::Parts(value) => Self::Parts(value),
        }
    }

    pub(crate) fn into_shared(self) -> shared::PartProblem {
        match self {
            Self::NotAWord { at, word, nearest } => {
                shared::PartProblem::NotAWord { at, word, nearest }
            }
            Self::Count(value) => shared::PartProblem::Count(value),
            Self::OneWrong { at, right } => shared::PartProblem::OneWrong { at, right },
            Self::Exchanged(value) => shared::PartProblem::Exchanged(value),
            Self::Wrong => shared::PartProblem::Wrong,
            Self::Foreign(value) => shared::PartProblem::Foreign(value),
            Self::Parts(value) => shared::PartProblem::Parts(value),
        }
    }
}

impl fmt::Display for PartProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.clone().into_shared().fmt(f)
    }
}

impl std::error::Error for PartProblem {}

impl From<PartsError> for PartProblem {
    fn from(error: PartsError) -> Self {
        Self::Parts(error)
    }
}

/// The words of a part. Secret.
#[must_use]
pub fn print(part: &RecoveryPart) -> Zeroizing<Vec<String>> {
    shared::print(part)
}

/// Reads a part: its words, or their first four letters, in order; numbers and punctuation between them do not matter.
///
/// If the text has a line `words:`, only what follows it is read, so that a printed page can be given as it is.
///
/// # Errors
/// [`PartProblem`], which says which word is wrong where that can be known.
pub fn read(text: &str) -> Result<RecoveryPart, PartProblem> {
    shared::read(text).map_err(PartProblem::from_shared)
}
