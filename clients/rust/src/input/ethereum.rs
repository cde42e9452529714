//! Recognises the output of Ethereum tools.
//!
//! Fields are only counted here, since three extra ones are the signature. The decoder checks their
//! contents.

use alloy_rlp::Header;

use super::{Found, Kind};

/// The fields of the signature: its parity (or `v`), `r` and `s`.
const SIGNATURE: usize = 3;
/// The number of fields before the signature in a legacy transaction.
const LEGACY: usize = 6;

/// Classifies bytes as a signing payload, or as a transaction with or without a signature.
pub(super) fn recognise(bytes: &[u8]) -> Option<Found> {
    let (kind, list) = match bytes {
        [0xc0..=0xff, ..] => (None, bytes),
        [kind, list @ ..] => (Some(*kind), list),
        [] => return None,
    };
    let items = items(list)?;
    let unsigned = match kind {
        None => LEGACY,
        Some(1) => 8,
        Some(2) => 9,
        Some(3) => 11,
        Some(4) => 10,
        Some(_) => return None,
    };

    let payload = || Some(Found::Unsigned(Kind::EthereumPayload, bytes.to_vec()));
    if items.len() == unsigned {
        return payload();
    }

    let (fields, signature) = items.split_at_checked(unsigned)?;
    let [first, r, s] = signature else {
        return None;
    };
    if !is_zero(r) || !is_zero(s) {
        return Some(Found::Signed);
    }

    let raw_tx = match kind {
        // EIP-155: the signing payload has the chain id in place of `v`, followed by two zeros.
        None => list_of(&[fields, &[first, &[0x80], &[0x80]]].concat()),
        Some(kind) => [vec![kind], list_of(fields)].concat(),
    };
    if raw_tx == bytes {
        return payload();
    }
    Some(Found::Unsigned(Kind::EthereumEmptySignature, raw_tx))
}

/// Splits an RLP list that spans all of `bytes` into its encoded items.
fn items(mut bytes: &[u8]) -> Option<Vec<&[u8]>> {
    let header = Header::decode(&mut bytes).ok()?;
    if !header.list || header.payload_length != bytes.len() {
        return None;
    }
    let mut items = Vec::new();
    // Stop after more items than any transaction has.
    while !bytes.is_empty() && items.len() <= 11_usize.saturating_add(SIGNATURE) {
        let mut rest = bytes;
        let header = Header::decode(&mut rest).ok()?;
        let rest = rest.get(header.payload_length..)?;
        let (item, behind) = bytes.split_at_checked(bytes.len().checked_sub(rest.len())?)?;
        items.push(item);
        bytes = behind;
    }
    Some(items)
}

/// Returns whether an item is a zero of any length.
fn is_zero(mut item: &[u8]) -> bool {
    Header::decode(&mut item).is_ok_and(|header| !header.list) && item.iter().all(|byte| *byte == 0)
}

fn list_of(items: &[&[u8]]) -> Vec<u8> {
    let payload = items.concat();
    let mut out = Vec::new();
    let header = Header { list: true, payload_length: payload.len() };
    header.encode(&mut out);
    out.extend_from_slice(&payload);
    out
}
