//! Encodes parts of a recovery key as words that can be printed, read aloud and retyped.

use std::fmt;

use quorate_core::backup::{PartsError, RecoveryPart};
use quorate_node_cli::backup::words as shared;
use zeroize::Zeroizing;

/// The number of words in a part.
pub const WORDS: usize = shared::WORDS;

/// An error in reconstructing a recovery key from printed parts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PartProblem {
    /// A word is not on the list.
    NotAWord {
        /// The word's position, from 1.
        at: usize,
        /// The word as typed.
        word: String,
        /// The most similar word on the list.
        nearest: &'static str,
    },
    /// Too few or too many words.
    Count(usize),
    /// One word was replaced by another word on the list.
    OneWrong {
        /// The word's position, from 1.
        at: usize,
        /// The correct word.
        right: &'static str,
    },
    /// Two neighbouring words are swapped.
    Exchanged(usize),
    /// The checksum fails and no single correction fixes it.
    Wrong,
    /// The checksum is valid, but the bytes are not a known kind of part.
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

/// Encodes a part as words. The result is secret.
#[must_use]
pub fn print(part: &RecoveryPart) -> Zeroizing<Vec<String>> {
    shared::print(part)
}

/// Parses a part from its words, or their first four letters, in order. Digits and punctuation are
/// ignored.
///
/// If the text contains `words`, in any case, only the text after it is read, so a printed page can
/// be passed unchanged.
///
/// # Errors
/// [`PartProblem`], which names the wrong word where possible.
pub fn read(text: &str) -> Result<RecoveryPart, PartProblem> {
    shared::read(text).map_err(PartProblem::from_shared)
}
