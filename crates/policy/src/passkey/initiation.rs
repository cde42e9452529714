//! Transfers that a person initiates with a passkey.
//!
//! The challenge is the tagged hash of the intent with an empty
//! [`authorization`](TransferIntent::authorization). The assertion then fills that field, and the
//! intent's own signature is all zero. An assertion has one encoding, so nobody else can derive a
//! second transfer id from it.

use super::{Assertion, Passkey};
use crate::digest::{self, Tag};
use crate::document::Document;
use crate::intent::{Intent, SignedIntent};
use crate::statement::Assurance;
use crate::transfers::TransferIntent;

const NO_SIGNATURE: [u8; 64] = [0; 64];

/// Returns the challenge for a transfer whose authorization is still empty.
#[must_use]
pub fn transfer_challenge(unauthorized: &Intent) -> [u8; 32] {
    digest::hash(Tag::TRANSFER_AUTHORIZATION, &[&unauthorized.encode()])
}

/// Adds an assertion over its [`transfer_challenge`] to a transfer, without verifying it. Returns
/// `None` unless the intent is a valid transfer with an empty authorization.
#[must_use]
pub fn authorize(unauthorized: Intent, assertion: &Assertion) -> Option<SignedIntent> {
    let transfer = TransferIntent::decode(&unauthorized.raw_tx).ok();
    let transfer = transfer.filter(|transfer| transfer.authorization.is_empty())?;
    let authorization = assertion.to_line().into_bytes();
    let raw_tx = TransferIntent { authorization, ..transfer }.encode();
    let mut bytes = Intent { raw_tx, ..unauthorized }.encode();
    bytes.extend(NO_SIGNATURE);
    SignedIntent::decode(&bytes).ok()
}

/// Returns whether an intent is a transfer that a passkey of its initiator has authorized.
#[must_use]
pub fn is_authorized(document: &Document, signed: &SignedIntent) -> bool {
    authorization(document, signed).is_some()
}

/// Verifies a transfer's authorization, and returns the passkey with its assertion. The passkey
/// must not be suspended, and one of the initiator's groups must accept it.
#[must_use]
pub fn authorization(document: &Document, signed: &SignedIntent) -> Option<(Passkey, Assertion)> {
    if *signed.signature() != NO_SIGNATURE {
        return None;
    }
    let intent = signed.intent();
    let mut transfer = TransferIntent::decode(&intent.raw_tx).ok()?;
    let line = String::from_utf8(core::mem::take(&mut transfer.authorization)).ok()?;
    let assertion = Assertion::from_line(&line)?;
    let challenge = transfer_challenge(&Intent { raw_tx: transfer.encode(), ..intent.clone() });
    let mut passkeys = document.passkeys(&intent.initiator).into_iter().map(|(_, key)| key);
    let passkey = passkeys.find(|passkey| passkey.verify(&challenge, &assertion).is_ok())?;
    let synced = passkey.is_synced() || assertion.is_backup_eligible();
    let groups = document.voter(&intent.initiator)?.groups().iter();
    let objection = document.objection_of_all(groups, Assurance::Passkey { synced });
    objection.is_none().then_some((passkey, assertion))
}
