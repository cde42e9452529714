//! Ranges of child keys, with which a policy gives a wallet its deposit addresses.
//!
//! A child is derived from the wallet's stored key along a path of non-hardened indices.

use core::fmt;
use core::ops::RangeInclusive;

use crate::base::path::{LAST_INDEX, MAX_PATH, parse_index, path_text};

/// The keys whose paths differ in one step, the *index*: `m/1/*`, or `m/1/0-99999` with both ends
/// included. Fixed steps, the *suffix*, may follow the index: `m/44/60/*/0/0`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChildRange {
    parent: Vec<u32>,
    indices: RangeInclusive<u32>,
    suffix: Vec<u32>,
}

/// Error for a text that is not a [`ChildRange`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ChildRangeError {
    /// The text is not a path with exactly one varying step.
    #[error(
        "invalid child range: write m/1/*, m/1/0-99999 or m/44/60/*/0/0, with one varying step, numbers below 2^31 and no hardened steps"
    )]
    Syntax,
    /// The first index is above the last.
    #[error("the child range is empty: write its lowest index first")]
    Empty,
    /// The children's paths would be too long.
    #[error("the child range is too deep: a path has at most 16 steps")]
    TooDeep,
}

impl ChildRange {
    /// Parses a range.
    ///
    /// # Errors
    /// [`ChildRangeError`].
    pub fn parse(text: &str) -> Result<Self, ChildRangeError> {
        if text.matches('/').count() > MAX_PATH {
            return Err(ChildRangeError::TooDeep);
        }

        let steps = text.strip_prefix("m/").ok_or(ChildRangeError::Syntax)?;
        let mut steps = steps.split('/').peekable();
        let mut parent = Vec::new();
        while let Some(step) = steps.peek().copied().and_then(parse_index) {
            parent.push(step);
            steps.next();
        }
        let bounds = steps.next().and_then(parse_bounds).ok_or(ChildRangeError::Syntax)?;
        let suffix =
            steps.map(parse_index).collect::<Option<_>>().ok_or(ChildRangeError::Syntax)?;

        match bounds {
            (first, last) if first > last => Err(ChildRangeError::Empty),
            (first, last) => Ok(Self { parent, indices: first..=last, suffix }),
        }
    }

    /// Returns the steps before the index. Use [`path_of`](Self::path_of) for a child's path.
    #[must_use]
    pub fn parent(&self) -> &[u32] {
        &self.parent
    }

    /// Returns the child indices.
    #[must_use]
    pub fn indices(&self) -> RangeInclusive<u32> {
        self.indices.clone()
    }

    /// Returns the steps after the index.
    #[must_use]
    pub fn suffix(&self) -> &[u32] {
        &self.suffix
    }

    /// Returns the path of a child, or `None` if it is outside the range.
    #[must_use]
    pub fn path_of(&self, index: u32) -> Option<Vec<u32>> {
        self.indices.contains(&index).then(|| [self.parent(), &[index], self.suffix()].concat())
    }

    /// Returns the index of the child at a path, or `None` if it is outside the range.
    pub(crate) fn index_of(&self, path: &[u32]) -> Option<u32> {
        match path.strip_prefix(self.parent())?.strip_suffix(self.suffix())? {
            [index] if self.indices.contains(index) => Some(*index),
            _ => None,
        }
    }

    pub(crate) fn contains(&self, path: &[u32]) -> bool {
        self.index_of(path).is_some()
    }

    /// Returns the first `count` children, and at least one.
    #[must_use]
    pub fn take(&self, count: u32) -> Self {
        let first = *self.indices.start();
        let last = first.saturating_add(count.saturating_sub(1)).min(*self.indices.end());
        Self { indices: first..=last, ..self.clone() }
    }

    /// Returns the range with the same fixed steps and every index.
    pub(crate) fn with_all_indices(&self) -> Self {
        Self { indices: 0..=LAST_INDEX, ..self.clone() }
    }

    /// Returns whether every child of `other` is in this range, under the same index.
    #[must_use]
    pub fn includes(&self, other: &Self) -> bool {
        self.parent == other.parent
            && self.suffix == other.suffix
            && self.indices.contains(other.indices.start())
            && self.indices.contains(other.indices.end())
    }

    /// Returns whether a key is in both ranges. They may vary in different steps: `m/*/5` and
    /// `m/3/*` share `m/3/5`.
    pub(crate) fn intersects(&self, other: &Self) -> bool {
        self.steps().count() == other.steps().count()
            && self
                .steps()
                .zip(other.steps())
                .all(|(ours, theirs)| ours.start() <= theirs.end() && theirs.start() <= ours.end())
    }

    /// Iterates over the values that each step of a child's path can have.
    fn steps(&self) -> impl Iterator<Item = RangeInclusive<u32>> {
        let fixed = |step: &u32| *step..=*step;
        self.parent.iter().map(fixed).chain([self.indices()]).chain(self.suffix.iter().map(fixed))
    }
}

/// Parses a varying step into its first and last index.
fn parse_bounds(step: &str) -> Option<(u32, u32)> {
    if step == "*" {
        return Some((0, LAST_INDEX));
    }
    let (first, last) = step.split_once('-')?;
    parse_index(first).zip(parse_index(last))
}

impl fmt::Display for ChildRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parent = path_text(&self.parent);
        match (*self.indices.start(), *self.indices.end()) {
            (0, LAST_INDEX) => write!(f, "{parent}/*")?,
            (first, last) => write!(f, "{parent}/{first}-{last}")?,
        }
        self.suffix.iter().try_for_each(|step| write!(f, "/{step}"))
    }
}
