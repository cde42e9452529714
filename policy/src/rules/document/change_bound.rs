//! A Bitcoin wallet's `max_change_index`: the one bound on change for nodes, watcher and recovery.
//!
//! Nodes deny a gain of any change address above it. The watcher and recovery cover every change
//! address up to the highest value that it ever had.

use core::ops::RangeInclusive;

use super::{Document, Wallet};
use crate::base::id::WalletId;
use crate::base::problem::Problems;
use crate::base::toml_reader::Value;
use crate::chains::transaction::change::{GAP_LIMIT, MAX_CHANGE_INDEX};
use crate::chains::types::Chain;

/// The valid values of `max_change_index`. The lowest includes the change of relayers and sweeps.
/// With the highest, a branch is still one range that Bitcoin Core can import.
pub const CHANGE_BOUNDS: RangeInclusive<u32> = GAP_LIMIT - 1..=MAX_CHANGE_INDEX - 1;

/// The bound of a wallet that states none, from schema 4 on. A default recovery scans this far.
pub const DEFAULT_CHANGE_BOUND: u32 = 19_999;

/// Returns a wallet's `max_change_index`. A Bitcoin wallet lacks one only before schema 4.
#[must_use]
pub fn max_change_index_of(document: &Document, wallet: &WalletId) -> Option<u32> {
    document.wallets.get(wallet)?.max_change_index
}

/// Gives a wallet that has change addresses the default bound, unless it states one.
pub(super) fn set_default(wallet: &mut Wallet) {
    if wallet.chain.implementation().info().owns_child_keys {
        wallet.max_change_index.get_or_insert(DEFAULT_CHANGE_BOUND);
    }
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
