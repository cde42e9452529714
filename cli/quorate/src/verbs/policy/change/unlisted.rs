//! Says how to list the recipient of a transfer that no rule allows.

use quorate_client::TransferStatus;
use quorate_policy::{
    chain::{Address, Asset},
    document::{Destinations, Document},
    id::WalletId,
    wallet_selector::wallet_id,
};
use quorate_policy_editors::grants;

const OWN_WALLETS: &str = "every recipient must be listed, even another wallet of this cluster";

/// Returns the step that would allow later transfers to this recipient, if the initiator has a rule
/// for the wallet and asset.
pub(in crate::verbs) fn advice(document: &Document, status: &TransferStatus) -> Option<String> {
    if !status.reasons.iter().any(|reason| reason.code == "no_rule") {
        return None;
    }

    let to = Address::parse(&status.recipient).ok()?;
    let asset = Asset::parse(&status.asset).ok()?;
    let wallet = document.wallets().get(&WalletId::parse(wallet_id(&status.wallet)).ok()?)?;
    let rules = Vec::from_iter(grants::rules_of(document, wallet).filter(|rule| {
        let initiators = rule.matches.initiators.as_ref();
        initiators.is_none_or(|all| all.iter().any(|id| id.as_str() == status.initiator))
            && rule.matches.amount_over.is_none()
            && grants::moves(rule, wallet, asset)
    }));

    if rules.iter().any(|rule| rule.matches.to == Destinations::Any) {
        return None;
    }
    if let Some(list) = rules.iter().find_map(|rule| document.list_of(rule)) {
        return Some(format!(
            "{OWN_WALLETS}; an approver lists it with `quorate address add {to} --label LABEL --list {} --chain {} --asset {asset}`",
            list.id, wallet.chain
        ));
    }
    if rules.iter().any(|rule| rule.matches.to == Destinations::Allowlist) {
        return Some(format!(
            "{OWN_WALLETS}; a governor adds an `[[address]]` with `quorate policy edit`"
        ));
    }

    // Such a rule may confine a sweeper, so widening it is not suggested.
    Some(format!(
        "{OWN_WALLETS}; rule {} names the only recipients of this initiator",
        rules.first()?.id
    ))
}
