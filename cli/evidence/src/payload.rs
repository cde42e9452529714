//! Tells transfers and retries from other requests.

use quorate_client::{RequestId, Status};
use quorate_policy::{intent::SignedIntent, payload::Payload};

/// Returns the transfer that a request is, or that it retries.
#[must_use]
pub fn transfer_of(status: &Status) -> Option<RequestId> {
    let signed = SignedIntent::decode(&status.signed_intent).ok()?;
    match Payload::decode(&signed.intent().raw_tx).ok()?? {
        Payload::Transfer(_) => Some(status.id),
        Payload::Retry(retry) => Some(RequestId::from_bytes(retry.transfer.digest())),
        Payload::Attempt(_) => None,
    }
}
