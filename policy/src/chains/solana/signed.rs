//! The layout of signed transactions. Version 1 puts the signatures after the message; the other
//! formats put their count and the signatures before it.

use super::SIGNATURE;
use super::wire::{Message, v1};

/// Builds a transaction from a message and one signature for each of its signers. A packet holds so
/// few signatures that their count takes one byte.
pub(super) fn join(raw: &[u8], signatures: &[[u8; SIGNATURE]]) -> Vec<u8> {
    let count = u8::try_from(signatures.len()).unwrap_or(u8::MAX);
    match raw {
        [v1::PREFIX, ..] => [raw, signatures.as_flattened()].concat(),
        _ => [&[count], signatures.as_flattened(), raw].concat(),
    }
}

/// Returns the message and the signatures of a transaction.
#[must_use]
pub fn split(signed: &[u8]) -> Option<(&[u8], &[u8])> {
    let size = |count: &u8| usize::from(*count).checked_mul(SIGNATURE);
    match signed {
        [v1::PREFIX, count, ..] => signed.split_at_checked(signed.len().checked_sub(size(count)?)?),
        [count, rest @ ..] => {
            let (signatures, message) = rest.split_at_checked(size(count)?)?;
            Some((message, signatures))
        }
        [] => None,
    }
}

/// Returns the slot of the fee payer's signature.
pub(super) fn first_signature(signed: &[u8]) -> Option<&[u8; SIGNATURE]> {
    let [v1::PREFIX, ..] = signed else {
        return signed.get(1..)?.first_chunk();
    };
    let (message, signatures) = split(signed)?;
    // Require a valid message, because the bare signature of an off-chain message can start with
    // the same byte.
    Message::parse(message).ok()?;
    signatures.first_chunk()
}
