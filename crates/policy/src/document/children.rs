//! The `children` key of a wallet: the range of child keys that are its deposit addresses.

use core::fmt;
use core::ops::RangeInclusive;
use std::collections::BTreeMap;

use super::check::{Parts, Placed};
use super::problem::Problems;
use super::reader::Value;
use super::wallet::parse_path;
use super::{Document, Wallet};
use crate::id::WalletId;
use crate::transaction::{MAX_PATH, path_text};

/// The highest non-hardened child index.
const LAST_INDEX: u32 = (1 << 31) - 1;

/// The most steps below its path at which a wallet that owns its child keys can spend.
const MAX_OWNED_DEPTH: usize = 2;

/// Consecutive children of one parent key: `m/1/*`, or `m/1/0-99999` with both ends included.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChildRange {
    parent: Vec<u32>,
    indices: RangeInclusive<u32>,
}

/// Error for a text that is not a [`ChildRange`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ChildRangeError {
    /// The text is not a path that ends in a range.
    #[error(
        "invalid child range: write m/1/* or m/1/0-99999, with numbers below 2^31 and no hardened steps"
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
        let (parent, last_step) = text.rsplit_once('/').ok_or(ChildRangeError::Syntax)?;
        let parent = parse_path(parent).map_err(|_| ChildRangeError::Syntax)?;
        let bounds = match last_step {
            "*" => Some((0, LAST_INDEX)),
            _ => last_step
                .split_once('-')
                .and_then(|(first, last)| parse_index(first).zip(parse_index(last))),
        };
        match bounds.ok_or(ChildRangeError::Syntax)? {
            (first, last) if first > last => Err(ChildRangeError::Empty),
            (first, last) => Ok(Self { parent, indices: first..=last }),
        }
    }

    /// Returns the path of the children's parent, below the stored key.
    #[must_use]
    pub fn parent(&self) -> &[u32] {
        &self.parent
    }

    /// Returns the child indices.
    #[must_use]
    pub fn indices(&self) -> RangeInclusive<u32> {
        self.indices.clone()
    }

    /// Returns the path of a child, or `None` if it is outside the range.
    #[must_use]
    pub fn path_of(&self, index: u32) -> Option<Vec<u32>> {
        self.indices.contains(&index).then(|| [self.parent.as_slice(), &[index]].concat())
    }

    /// Returns whether every child of `other` is in this range.
    pub(crate) fn includes(&self, other: &Self) -> bool {
        self.parent == other.parent
            && self.indices.contains(other.indices.start())
            && self.indices.contains(other.indices.end())
    }

    fn intersects(&self, other: &Self) -> bool {
        self.parent == other.parent
            && self.indices.start() <= other.indices.end()
            && other.indices.start() <= self.indices.end()
    }

    pub(crate) fn contains(&self, path: &[u32]) -> bool {
        path.split_last()
            .is_some_and(|(index, parent)| parent == self.parent && self.indices.contains(index))
    }
}

impl fmt::Display for ChildRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parent = path_text(&self.parent);
        match (*self.indices.start(), *self.indices.end()) {
            (0, LAST_INDEX) => write!(f, "{parent}/*"),
            (first, last) => write!(f, "{parent}/{first}-{last}"),
        }
    }
}

/// Parses a non-hardened child index in canonical decimal.
pub(crate) fn parse_index(text: &str) -> Option<u32> {
    text.parse().ok().filter(|index: &u32| *index <= LAST_INDEX && index.to_string() == text)
}

/// Returns the range of a wallet's deposit addresses, if it has one.
#[must_use]
pub fn children_of<'d>(document: &'d Document, wallet: &WalletId) -> Option<&'d ChildRange> {
    document.children_of(wallet)
}

impl Document {
    pub(crate) fn children_of(&self, wallet: &WalletId) -> Option<&ChildRange> {
        self.child_ranges.get(wallet)
    }
}

/// Reads the range of a wallet that has one. The wallet's own reader reports all other problems.
pub(super) fn read_children(
    value: &Value<'_, '_>,
    problems: &mut Problems<'_>,
) -> Option<(WalletId, ChildRange)> {
    if !value.is_table() {
        return None;
    }
    let mut wallet = value.table(problems)?;
    let range = wallet.take("children")?.parsed(problems, ChildRange::parse)?;
    problems.note_decoding_syntax();
    Some((wallet.take("id")?.parsed(problems, WalletId::parse)?, range))
}

/// Checks that each wallet can spend from its children, and that no key belongs to two wallets.
pub(super) fn check_children(parts: &Parts, problems: &mut Problems<'_>) {
    let ranges: BTreeMap<&WalletId, &ChildRange> =
        parts.child_ranges.iter().map(|placed| (&placed.value.0, &placed.value.1)).collect();
    for Placed { value: wallet, offset, path } in &parts.wallets {
        let Some(range) = ranges.get(&wallet.id) else {
            continue;
        };
        let overlaps = |other: &&Placed<Wallet>| {
            let other = &other.value;
            other.id != wallet.id
                && other.key_id == wallet.key_id
                && other.chain.shares_transactions_with(wallet.chain)
                && (range.contains(&other.path)
                    || ranges.get(&other.id).is_some_and(|theirs| range.intersects(theirs)))
        };
        let message = if range.contains(&wallet.path) {
            "the range includes the wallet's own path; choose a path outside the range".to_owned()
        } else if !can_spend(wallet, range) {
            format!(
                "on {} the children must be one or two steps below the wallet's path; use {}/0/*",
                wallet.chain,
                path_text(&wallet.path)
            )
        } else if let Some(other) = parts.wallets.iter().find(overlaps) {
            format!(
                "the range overlaps with wallet {}, so one address would have two sets of limits; choose another range",
                other.value.id
            )
        } else {
            continue;
        };
        problems.add(*offset, &format!("{path}.children"), message);
    }
}

/// Returns whether the decoder accepts the keys of a range as the wallet's.
fn can_spend(wallet: &Wallet, range: &ChildRange) -> bool {
    let below = range.parent.strip_prefix(wallet.path.as_slice());
    !wallet.chain.implementation().info().owns_child_keys
        || below.is_some_and(|steps| steps.len() < MAX_OWNED_DEPTH)
}
