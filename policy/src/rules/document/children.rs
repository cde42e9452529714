//! The `children` key of a wallet: the range of child keys that are its deposit addresses.

use super::check::{Parts, Placed};
use super::{Document, Wallet};
use crate::base::child_range::ChildRange;
use crate::base::id::WalletId;
use crate::base::path::path_text;
use crate::base::problem::Problems;
use crate::base::toml_reader::Value;

/// The most steps below its path at which a wallet that owns its child keys can spend.
const MAX_OWNED_DEPTH: usize = 2;

/// Returns the range of a wallet's deposit addresses, if it has one.
#[must_use]
pub fn children_of<'d>(document: &'d Document, wallet: &WalletId) -> Option<&'d ChildRange> {
    document.children_of(wallet)
}

impl Document {
    pub(crate) fn children_of(&self, wallet: &WalletId) -> Option<&ChildRange> {
        self.wallets.get(wallet)?.children.as_ref()
    }
}

pub(super) fn read(value: &Value<'_, '_>, problems: &mut Problems<'_>) -> Option<ChildRange> {
    problems.note_schema_2_syntax();
    value.parsed(problems, ChildRange::parse)
}

/// Checks that each wallet can spend from its children, and that no key belongs to two wallets.
pub(super) fn check_children(parts: &Parts, problems: &mut Problems<'_>) {
    for Placed { value: wallet, offset, path } in &parts.wallets {
        let Some(range) = &wallet.children else {
            continue;
        };

        let overlaps = |other: &&Placed<Wallet>| {
            let other = &other.value;
            other.id != wallet.id
                && other.key_id == wallet.key_id
                && other.chain.shares_transactions_with(wallet.chain)
                && (range.contains(&other.path)
                    || other.children.as_ref().is_some_and(|theirs| range.intersects(theirs)))
        };

        let message = if range.contains(&wallet.path) {
            "the range includes the wallet's own path; choose a path outside the range".to_owned()
        } else if !can_spend(wallet, range) {
            format!(
                "on {} the children must be one or two steps below the wallet's path, and vary in the last step; use {}/0/*",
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

/// Returns whether the decoder accepts the keys of a range as the wallet's. A wallet that owns its
/// child keys is watched and recovered by branch, and a descriptor (BIP 380) has no suffix.
fn can_spend(wallet: &Wallet, range: &ChildRange) -> bool {
    let below = range.parent().strip_prefix(wallet.path.as_slice());
    !wallet.chain.implementation().info().owns_child_keys
        || (range.suffix().is_empty() && below.is_some_and(|steps| steps.len() < MAX_OWNED_DEPTH))
}
