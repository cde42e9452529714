//! Confines the change of sweeps, and explains denials that change has caused.
//!
//! *Change* is an output of a Bitcoin transaction that returns to a key of the wallet. An
//! *attempt*, the relayer's transaction, may send change only to addresses that the watcher always
//! reads. If change raises the balance of a deposit address, limits count that *gain*, because a
//! customer is credited with it.

use super::reason::{Code, Reason};
use super::request::Request;
use super::rules::Matched;
use crate::base::path::path_text;
use crate::chains::transaction::change::{ALWAYS_WATCHED, AddressRole};
use crate::chains::types::Address;
use crate::rules::document::Destinations;

/// Denies change that an attempt could not have, if only rules for payments to the main address
/// or to vaults allow the request. Such a rule must not let its initiator move the wallet's coins out
/// of the watcher's sight.
pub(super) fn check_sweep(matched: &Matched<'_>, request: &Request<'_>) -> Option<Reason> {
    let children = request.wallet.children.as_ref();
    let (path, change) = request.remarks.terms.change.iter().find(|(path, _)| {
        !AddressRole::of(path, &request.wallet.path, children).is_always_watched()
    })?;

    // On a chain with change, every transfer names the main address as its source.
    let main = request.transaction.transfers.first()?.from;
    let is_own = |address: &Address| *address == main || request.wallet.vaults.contains(address);
    let pays_only_own =
        |to: &Destinations| matches!(to, Destinations::Addresses(all) if all.iter().all(is_own));
    let mut allowing = matched.allow().iter().filter(|found| !found.transfers.is_empty());
    let rule = allowing.clone().next()?.rule;
    if allowing.any(|found| !pays_only_own(&found.rule.matches.to)) {
        return None;
    }

    let message = format!(
        "output {} is change at {}, but the rule allows only sweeps to the main address or a vault",
        change.output,
        path_text(path)
    );
    let remedy = format!("send the change to {ALWAYS_WATCHED}");
    Some(Reason::new(Code::NoRule, message).rule(&rule.id).remedy(remedy))
}

/// Adds the output with the largest counted gain to the remedy of the first denial that it may
/// have caused. The initiator's wallet software calls that output change, and shows no payment.
pub(super) fn explain_gain(request: &Request<'_>, denials: &mut [Reason]) {
    let terms = &request.remarks.terms;
    let Some((child, _)) = terms.counted_gains.iter().max_by_key(|(_, gain)| **gain) else {
        return;
    };
    let children = request.wallet.children.as_ref();
    let change = children.and_then(|range| terms.change.get(&range.path_of(*child)?));
    let denial =
        denials.iter_mut().find(|reason| matches!(reason.code, Code::Limit | Code::NoRule));

    if let Some((change, denial)) = change.zip(denial) {
        let others = denial.remedy.as_ref().map(|remedy| format!("; or {remedy}"));
        denial.remedy = Some(format!(
            "output {} counts as a payment to deposit address {child}, so send change to the main address instead{}",
            change.output,
            others.unwrap_or_default()
        ));
    }
}
