//! The answers of a risk gate.
//!
//! A risk gate is an external service that screens requests. It can add to the demands of the
//! rules, but never allow what they do not.

use core::fmt;

/// A gate's answer, ordered from most to least permissive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Answer {
    /// The rules alone decide.
    Go,
    /// The approvers in the gate's `ask` must also approve.
    Ask,
    /// The request is denied.
    Refuse,
}

impl Answer {
    /// `go`, `ask` or `refuse`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Go => "go",
            Self::Ask => "ask",
            Self::Refuse => "refuse",
        }
    }

    /// Parses `go`, `ask` or `refuse`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let all = [Self::Go, Self::Ask, Self::Refuse];
        all.into_iter().find(|answer| answer.as_str() == text)
    }
}

impl fmt::Display for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}
