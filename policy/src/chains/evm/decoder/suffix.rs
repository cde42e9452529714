//! Separates a call from the bytes after its arguments. Only the wallet server signs such calls.

use super::Unsigned;

/// Cuts a transaction's calldata after `len` bytes. Returns the signing payload of the shorter
/// transaction and the removed bytes, if there are any.
pub(crate) fn split_calldata(raw: &[u8], len: usize) -> Option<(Vec<u8>, Vec<u8>)> {
    let mut unsigned = Unsigned::parse(raw).ok()?;
    let calldata = match &mut unsigned {
        Unsigned::Eip1559(tx) => &mut tx.input,
        Unsigned::Eip2930(tx) => &mut tx.input,
        Unsigned::Eip7702(tx) => &mut tx.input,
        Unsigned::Legacy(tx) => &mut tx.input,
    };
    let suffix = calldata.get(len..).filter(|suffix| !suffix.is_empty())?.to_vec();
    calldata.0.truncate(len);
    Some((unsigned.encode(), suffix))
}
