//! Authenticates the initiator of any intent.
//!
//! An *intent* is the signed content of a request. Only a wallet's relayer may initiate an
//! *attempt*, the transaction that pays transfers. An attempt embeds those transfers and their
//! *retries*, the requests to try them again, each signed by its own initiator. A *top-up* sends
//! coins from the main address to a deposit address.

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
        && embedded_intents(signed.intent())
            .iter()
            .all(|embedded| check_initiator(document, embedded).is_ok())
}

/// Returns the transfers and retries of an attempt, or the transfer of a retry.
#[must_use]
pub fn embedded_intents(intent: &Intent) -> Vec<SignedIntent> {
    let claims = match Payload::decode(&intent.raw_tx) {
        Ok(Some(Payload::Attempt(attempt))) => attempt.claims,
        Ok(Some(Payload::Retry(retry))) => return vec![retry.transfer],
        _ => return Vec::new(),
    };

    let mut embedded = Vec::new();
    for claim in claims {
        embedded.push(claim.transfer);
        for end in claim.ended {
            if let RoundEnd::Retry(retry) = end {
                embedded.push(retry);
            }
        }
    }
    embedded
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
        if is_authorized(document, signed) {
            return Ok(());
        }
        return Err(format!("the request is not authorised by a passkey of {name}"));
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
    selector.is_ok_and(|selector| selector.child.is_none() && selector.to_child.is_some())
        && TransferIntent::decode(&intent.raw_tx)
            .is_ok_and(|transfer| transfer.asset == Asset::Native)
}
