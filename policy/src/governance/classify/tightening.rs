//! Refuses new versions that are tightenings only by the classification of older builds.
//!
//! Nodes classify their stored history again at each start, so the classification of two documents
//! can never be corrected. Where it is known to miss a loosening, this module refuses the version
//! at submission instead. It compares the rules again with today's meaning (`Semantics::Current`),
//! and takes nested calls into account (`Nesting`).

use super::classify;
use super::matches::Nesting;
use super::rules::compare_rules;
use crate::chains::transaction::change::AddressRole;
use crate::rules::document::legacy::Semantics;
use crate::rules::document::{Document, Wallet};
use crate::rules::installed::Change;

const UPGRADE_FIRST: &str = "run `quorate policy upgrade`, then submit it as a loosening";

/// Error for a version that is classified as a tightening, but may allow something new.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this version is refused as a tightening, because it may allow more ({reason}); {remedy}")]
pub struct UnsafeTightening {
    reason: String,
    remedy: String,
}

/// Checks a newly submitted version against its predecessor.
///
/// Stored and attested versions must not be checked: older builds accepted them, and every node
/// must be able to follow that history.
///
/// # Errors
/// [`UnsafeTightening`].
pub fn check_tightening(old: &Document, new: &Document) -> Result<(), UnsafeTightening> {
    let mut counts_less = new.wallets().values().filter_map(|wallet| {
        #[cfg(feature = "ethereum")]
        if let Some(reason) = super::decoding::weaker_decoding(old, new, wallet) {
            return Some(reason);
        }
        freed_deposit_address(old, wallet)
    });
    if let Some(reason) = counts_less.next()
        && classify(old, new).change == Change::Tighten
    {
        let remedy = "submit it together with a loosening, or add a restriction".to_owned();
        return Err(UnsafeTightening { reason, remedy });
    }

    // If no older build reads both documents, the classification has made the remaining checks.
    if old.oldest_semantics().max(new.oldest_semantics()) == Semantics::Current {
        return Ok(());
    }

    // A change of the quota holders is no tightening. Nodes that are shown different
    // lists each divide the whole of a limit, and can form quorums for a transfer that have no node
    // in common.
    if old.quota_holders() != new.quota_holders() && classify(old, new).change == Change::Tighten {
        let reason = "it changes the quota holders in `[ledger] nodes`".to_owned();
        return Err(UnsafeTightening { reason, remedy: UPGRADE_FIRST.to_owned() });
    }

    let nesting = match Nesting::between(old, new) {
        Nesting::Ignored => Nesting::BuiltIn,
        nesting => nesting,
    };
    let mut loosened = Vec::new();
    compare_rules(old, new, nesting, Semantics::Current, &mut loosened);
    match loosened.into_iter().next() {
        Some(reason) if classify(old, new).change == Change::Tighten => {
            let remedy = format!("{UPGRADE_FIRST}, or keep the rules and add a deny rule");
            Err(UnsafeTightening { reason, remedy })
        }
        _ => Ok(()),
    }
}

/// Names a deposit address that becomes a change address. Limits would no longer count its gains,
/// while the watcher would still credit them to its customer.
fn freed_deposit_address(old: &Document, wallet: &Wallet) -> Option<String> {
    if !wallet.chain.implementation().info().owns_child_keys {
        return None;
    }
    let before = old.wallets().get(&wallet.id)?.children.as_ref()?;
    let after = wallet.children.as_ref();

    // Change addresses have the lowest indices of a branch, so the lowest dropped index decides.
    let first = *before.indices().start();
    let lowest_dropped = match after {
        Some(after) if after.indices().contains(&first) => after.indices().end().checked_add(1)?,
        _ => first,
    };

    let role = AddressRole::of(&before.path_of(lowest_dropped)?, &wallet.path, after);
    matches!(role, AddressRole::NearChange | AddressRole::FarChange).then(|| {
        format!(
            "deposit address {lowest_dropped} of wallet {} becomes a change address, whose gains limits do not count",
            wallet.id
        )
    })
}
