//! Transfers and retries that a person initiates with a passkey.
//!
//! The challenge is the tagged hash of the intent with an empty authorization in its payload. The
//! assertion then fills that field, and the intent's own signature is all zero. An assertion has
//! one encoding, so nobody else can derive a second request id from it.
//!
//! An *intent* is the signed content of a request, and a *retry* is a request to try a transfer
//! again. An *assertion* is a passkey's WebAuthn signature over a challenge. A *synced* passkey can
//! be copied to other devices.

use crate::base::assurance::Assurance;
use crate::base::digest::{self, Tag};
use crate::base::passkey::{Assertion, Passkey};
use crate::chains::intent::{Intent, SignedIntent};
use crate::chains::payload::replace_authorization;
use crate::rules::document::{Document, Person};

const NO_SIGNATURE: [u8; 64] = [0; 64];

/// Returns the challenge for a transfer or retry whose authorization is still empty.
#[must_use]
pub fn transfer_challenge(unauthorized: &Intent) -> [u8; 32] {
    digest::hash(Tag::TRANSFER_AUTHORIZATION, &[&unauthorized.encode()])
}

/// Adds an assertion over its [`transfer_challenge`] to an intent, without verifying it. Returns
/// `None` unless the intent is a valid transfer or retry with an empty authorization.
#[must_use]
#[cfg(not(quorate_node_only))]
pub fn authorize(unauthorized: Intent, assertion: &Assertion) -> Option<SignedIntent> {
    let replaced = replace_authorization(&unauthorized.raw_tx, assertion.to_line().into_bytes());
    let (raw_tx, _) = replaced.filter(|(_, earlier)| earlier.is_empty())?;
    let mut bytes = Intent { raw_tx, ..unauthorized }.encode();
    bytes.extend(NO_SIGNATURE);
    SignedIntent::decode(&bytes).ok()
}

/// Returns whether a passkey of its initiator has authorized a transfer or retry.
#[must_use]
pub fn is_authorized(document: &Document, signed: &SignedIntent) -> bool {
    authorization(document, signed).is_some()
}

/// Verifies an intent's authorization, and returns the passkey with its assertion. The passkey
/// must not be suspended, and the initiator must be in a group that accepts it.
#[must_use]
pub fn authorization(document: &Document, signed: &SignedIntent) -> Option<(Passkey, Assertion)> {
    if *signed.signature() != NO_SIGNATURE {
        return None;
    }

    let intent = signed.intent();
    let (raw_tx, line) = replace_authorization(&intent.raw_tx, Vec::new())?;
    let assertion = Assertion::from_line(str::from_utf8(&line).ok()?)?;
    let challenge = transfer_challenge(&Intent { raw_tx, ..intent.clone() });

    let mut passkeys = document.passkeys(&intent.initiator).into_iter().map(|(_, key)| key);
    let passkey = passkeys.find(|passkey| passkey.verify(&challenge, &assertion).is_ok())?;
    let synced = passkey.is_synced() || assertion.is_backup_eligible();
    is_accepted(document, &intent.initiator, synced).then_some((passkey, assertion))
}

/// Returns whether one of a person's groups accepts this kind of passkey. A person without groups
/// has been offboarded, and initiates nothing.
fn is_accepted(document: &Document, person: &str, synced: bool) -> bool {
    document.voter(person).is_some_and(|voter| {
        let mut groups = voter.groups().iter();
        groups.any(|group| document.objection(group, Assurance::Passkey { synced }).is_none())
    })
}

fn has_passkey(person: &Person) -> bool {
    person.credentials.values().any(|key| key.passkey().is_some())
}

/// Returns the people who may be able to initiate a transfer with a passkey.
pub(crate) fn initiators(document: &Document) -> impl Iterator<Item = &Person> {
    let people = document.people().values();
    people.filter(|person| has_passkey(person) && is_accepted(document, person.id.as_str(), false))
}

/// Returns the people whose groups accept a kind of passkey that they did not accept before.
pub(crate) fn new_initiators<'d>(
    old: &'d Document,
    new: &'d Document,
) -> impl Iterator<Item = &'d Person> {
    initiators(new).filter(move |person| {
        let id = person.id.as_str();
        let is_gained = |synced| is_accepted(new, id, synced) && !is_accepted(old, id, synced);
        is_gained(false) || is_gained(true)
    })
}
