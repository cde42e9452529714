//! Decides, without an attempt, whether a transfer may need strict acknowledgements.
//!
//! An *attempt* is the relayer's transaction for a transfer. Before it is signed, a majority of the
//! nodes that enforce limits must acknowledge it, so that the transfer is not paid twice. A
//! *strict* policy or rule demands a larger quorum, which also holds if some of them are hostile.

use super::wrapped::covers_coins;
use crate::chains::intent::SignedIntent;
use crate::chains::payload::TransferIntent;
use crate::chains::types::Asset;
use crate::chains::wrapping_mint;
use crate::rules::deposit::resolve_sender;
use crate::rules::document::{Document, Gate, Rule};
use crate::rules::transfers::terms::fee_cap;

/// Returns whether all transfers are strict, or a strict rule could match an attempt for this one.
///
/// The result is false only if the wallet, initiator, asset or amount excludes every strict rule,
/// so it does not depend on the time, the address book or suspensions.
#[must_use]
pub fn may_be_strict(document: &Document, transfer: &SignedIntent) -> bool {
    if document.has_strict_transfers() {
        return true;
    }

    let intent = transfer.intent();
    let Ok(sender) = resolve_sender(document, intent) else { return false };
    let Ok(payment) = TransferIntent::decode(&intent.raw_tx) else { return false };

    let TransferIntent { asset, amount, .. } = payment;
    let wallet = sender.wallet;
    let is_wrapped = wrapping_mint(asset).is_some();
    let hook = wallet.chain.implementation().transfers();
    let Some(Ok(rent)) = hook.map(|hook| hook.check_transfer(wallet.chain, &payment)) else {
        return false;
    };

    let with_costs = amount.saturating_add(fee_cap(wallet, &payment)).saturating_add(rent);
    let may_match = |Rule { matches, .. }: &Rule| {
        let exceeds = |total| matches.amount_over.is_none_or(|over| total > over);
        let as_asset = matches.assets.as_ref().is_none_or(|all| all.contains(&asset))
            && exceeds(if asset == Asset::Native { with_costs } else { amount });
        let as_coin = is_wrapped && covers_coins(matches) && exceeds(with_costs);
        // A rule for a call is also compared with that call, whose asset is the native coin.
        let as_call = matches.contracts.is_specified() && asset != Asset::Native;

        let initiators = matches.initiators.as_ref();
        matches.wallets.as_ref().is_none_or(|all| all.contains(&wallet.id))
            && initiators.is_none_or(|all| all.iter().any(|id| id.as_str() == intent.initiator))
            && (as_asset || as_coin || as_call)
    };

    let rules = document.rules().iter().chain(document.gate().map(Gate::rule));
    rules
        .chain(document.restrictions().bounds())
        .filter(|rule| document.is_strict(&rule.id))
        .any(may_match)
}
