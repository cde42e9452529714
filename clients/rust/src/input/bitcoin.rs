//! Recognises the output of Bitcoin tools.

use bitcoin::{Transaction, consensus};

use super::{Found, Kind};

/// The first bytes of every PSBT (BIP 174).
const MAGIC: &[u8] = b"psbt\xff";

/// Classifies bytes as a PSBT or a raw transaction.
pub(super) fn recognise(bytes: &[u8]) -> Option<Found> {
    if bytes.starts_with(MAGIC) {
        // The PSBT goes to every node, so drop what they ignore. If that fails, the decoder reports
        // why.
        let raw = quorate_policy::bitcoin::slim(bytes).unwrap_or_else(|_| bytes.to_vec());
        return Some(Found::Unsigned(Kind::Psbt, raw));
    }
    let bare: Transaction = consensus::deserialize(bytes).ok()?;
    // A few zero bytes also parse, as an empty transaction.
    if bare.input.is_empty() || bare.output.is_empty() {
        return None;
    }
    let signed = |input: &bitcoin::TxIn| !input.script_sig.is_empty() || !input.witness.is_empty();
    Some(if bare.input.iter().any(signed) { Found::Signed } else { Found::Bare })
}
