//! A Bitcoin wallet's `max_change_index`: the one bound on change for nodes, watcher and recovery.
//!
//! Nodes deny a gain of any change address above it. The watcher and recovery cover every change
//! address up to the highest value that it ever had.

use core::ops::RangeInclusive;

use super::Document;
use crate::base::id::WalletId;
use crate::base::problem::Problems;
use crate::base::toml_reader::Value;
use crate::chains::transaction::change::{GAP_LIMIT, MAX_CHANGE_INDEX};
use crate::chains::types::Chain;

/// The valid values of `max_change_index`. The lowest includes the change of relayers and sweeps.
/// With the highest, a branch is still one range that Bitcoin Core can import.
pub const CHANGE_BOUNDS: RangeInclusive<u32> = GAP_LIMIT - 1..=MAX_CHANGE_INDEX - 1;

/// Returns a wallet's `max_change_index`, if it has one.
#[must_use]
pub fn max_change_index_of(document: &Document, wallet: &WalletId) -> Option<u32> {
    document.wallets.get(wallet)?.max_change_index
}

pub(super) fn read(
    bound: &Value<'_, '_>,
    chain: Chain,
    problems: &mut Problems<'_>,
) -> Option<u32> {
    problems.note_schema_3_key("max_change_index");
    if !chain.implementation().info().owns_child_keys {
        let message = format!("max_change_index is not supported on {chain}; remove it");
        return bound.fault(message, problems);
    }

    let index = bound.number(problems)?;
    if !CHANGE_BOUNDS.contains(&index) {
        let (lowest, highest) = CHANGE_BOUNDS.into_inner();
        let message = format!("{index} is out of range; use a number from {lowest} to {highest}");
        return bound.fault(message, problems);
    }
    Some(index)
}
