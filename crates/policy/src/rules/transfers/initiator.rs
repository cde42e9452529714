//! Authenticates the initiator of any intent.

use super::initiation::is_authorized;
use crate::base::wallet_selector::WalletSelector;
use crate::chains::intent::{Intent, SignedIntent};
use crate::chains::payload::{Payload, PayloadKind, RoundEnd, TransferIntent, has_authorization};
use crate::chains::types::Asset;
use crate::rules::document::Document;
use crate::rules::document::relayer::{is_top_up_machine, relayer_key, relayer_of};

/// Returns whether an intent, and every intent embedded in it, is signed by an initiator that may
/// make such a request.
#[must_use]
pub fn authenticate(document: &Document, signed: &SignedIntent) -> bool {
    check_initiator(document, signed).is_ok()
        && embedded_intents(signed.intent()).iter().all(|it| check_initiator(document, it).is_ok())
}

/// Returns the transfers and retries of an attempt, or the transfer of a retry.
#[must_use]
pub fn embedded_intents(intent: &Intent) -> Vec<SignedIntent> {
    let claims = match Payload::decode(&intent.raw_tx) {
        Ok(Some(Payload::Attempt(attempt))) => attempt.claims,
        Ok(Some(Payload::Retry(retry))) => return vec![retry.transfer],
        _ => return Vec::new(),
    };
    let each = claims.into_iter().flat_map(|claim| {
        let retries = claim.ended.into_iter().filter_map(|end| match end {
            RoundEnd::Retry(retry) => Some(retry),
            RoundEnd::Observed(_) | RoundEnd::Waived(_) => None,
        });
        [claim.transfer].into_iter().chain(retries)
    });
    each.collect()
}

/// Authenticates an intent without those embedded in it. The error is a message.
pub(crate) fn check_initiator(document: &Document, signed: &SignedIntent) -> Result<(), String> {
    let Intent { initiator: name, wallet, raw_tx, .. } = signed.intent();
    let keys = if PayloadKind::of(raw_tx) == Some(PayloadKind::Attempt) {
        if relayer_of(document, wallet).is_none_or(|relayer| relayer.id.as_str() != name) {
            return Err(format!("{name} is not the relayer of wallet {wallet}"));
        }
        let key = relayer_key(document, name);
        vec![key.ok_or_else(|| format!("the key of relayer {name} is suspended"))?]
    } else if has_authorization(raw_tx) {
        let unauthorized = || format!("the request is not authorised by a passkey of {name}");
        return is_authorized(document, signed).then_some(()).ok_or_else(unauthorized);
    } else {
        document.initiator_keys(name)
    };
    if keys.is_empty() {
        Err(format!("{name} is neither a machine of the policy nor a person with an ed25519 key"))
    } else if keys.iter().all(|key| signed.verify(key).is_err()) {
        Err(format!("the request is not signed by a key of {name}"))
    } else if is_top_up_machine(document, name) && !is_top_up(signed.intent()) {
        Err(format!(
            "machine {name} has top_ups_only: it may initiate only transfers of the native coin from WALLET/to/INDEX"
        ))
    } else {
        Ok(())
    }
}

/// Returns whether an intent is a transfer of the native coin from a main address that names a
/// receiving deposit address. Evaluation checks that this address is the recipient.
fn is_top_up(intent: &Intent) -> bool {
    let selector = WalletSelector::parse(&intent.wallet);
    selector.is_ok_and(|it| it.child.is_none() && it.to_child.is_some())
        && TransferIntent::decode(&intent.raw_tx).is_ok_and(|it| it.asset == Asset::Native)
}
