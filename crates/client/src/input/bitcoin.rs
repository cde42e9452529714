//! What Bitcoin's tools write.

use bitcoin::{Transaction, consensus};

use super::{Found, Kind};

/// What every PSBT begins with (BIP 174).
const MAGIC: &[u8] = b"psbt\xff";

/// Whether these bytes are one of Bitcoin's transactions.
pub(super) fn recognise(bytes: &[u8]) -> Option<Found> {
    if bytes.starts_with(MAGIC) {
        // Every node gets what decides of it, and not what is most of a large one. What does not decode is refused by the decoder.
        let raw = quorate_policy::bitcoin::slim(bytes).unwrap_or_else(|_| bytes.to_vec());
        return Some(Found::Unsigned(Kind::Psbt, raw));
    }
    let bare: Transaction = consensus::deserialize(bytes).ok()?;
    // Any few zeros are a transaction that spends nothing.
    if bare.input.is_empty() || bare.output.is_empty() {
        return None;
    }
    let signed = |input: &bitcoin::TxIn| !input.script_sig.is_empty() || !input.witness.is_empty();
    Some(if bare.input.iter().any(signed) { Found::Signed } else { Found::Bare })
}
