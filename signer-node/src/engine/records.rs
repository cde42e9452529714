//! The engine's decoders, for [`crate::fuzzing`].

use quorate_core::id::NodeId;

use super::{checks, dkg, freeze, image, intents, pairs, policy, pools, sharings};

pub(crate) fn ceremony(bytes: &[u8]) -> Option<Vec<u8>> {
    let (record, digest) = dkg::Record::decode(bytes).ok()?;
    let mut again = record.encode();
    // A stored share comes back without its sealed record, so its digest is not made again.
    again.truncate(again.len().saturating_sub(digest.len()));
    again.extend_from_slice(&digest);
    Some(again)
}

pub(crate) fn check(bytes: &[u8]) -> Option<Vec<u8>> {
    let check = checks::Check::decode(bytes).ok()?;
    Some(check.encode())
}

pub(crate) fn history(bytes: &[u8], me: &NodeId) -> Option<Vec<u8>> {
    let held = sharings::Held::decode_history(bytes, me).ok()?;
    Some(held.history())
}

pub(crate) fn intent(bytes: &[u8]) -> Option<Vec<u8>> {
    let record = intents::Record::decode(bytes).ok()?;
    Some(record.encode())
}

pub(crate) fn order(bytes: &[u8]) -> Option<Vec<u8>> {
    let (statements, at, decision) = freeze::decode(bytes).ok()?;
    Some(freeze::encode(&statements, at, decision))
}

pub(crate) fn pair(bytes: &[u8]) -> Option<Vec<u8>> {
    let record = pairs::Record::decode(bytes).ok()?;
    Some(record.encode())
}

pub(crate) fn peer_message(bytes: &[u8]) -> Option<Vec<u8>> {
    if let Ok(note) = image::wire::Said::decode(bytes) {
        return Some(note.encode());
    }
    let early = dkg::decode_message(NodeId::from_bytes([0; 32]), bytes).ok()?;
    Some(dkg::encode_message(&early.request, early.attempt, &early.envelope))
}

pub(crate) fn policy(bytes: &[u8]) -> Option<Vec<u8>> {
    let (signed, at, decision) = policy::decode(bytes).ok()?;
    Some(policy::encode(&signed, at, decision))
}

pub(crate) fn run_message(bytes: &[u8]) -> Option<Vec<u8>> {
    let message = pools::RunMessage::decode(bytes).ok()?;
    Some(message.encode())
}

pub(crate) fn sharing(bytes: &[u8]) -> Option<Vec<u8>> {
    let record = sharings::Record::decode(bytes).ok()?;
    Some(record.encode())
}
