//! Advice for a PSBT that is too large for a request.

use super::fields::Fields;
use super::{MAGIC, Psbt};
use crate::chains::bitcoin::decoder::weight::SignedWeight;
use crate::chains::intent::MAX_RAW_TX;
use crate::chains::transaction::Scheme;

/// Says how many inputs of a PSBT that is too large for a request fit in one.
pub(crate) fn split_advice(raw: &[u8]) -> Option<String> {
    let parsed = Psbt::parse(raw).ok()?;
    let mut rest = raw.get(MAGIC.len()..)?;
    // Skip the global map. One map for each input follows it.
    Fields::read(&mut rest).ok()?;

    // Measure the bytes that each input adds to the PSBT.
    let mut sizes = Vec::new();
    for input in &parsed.tx.input {
        let before = rest.len();
        Fields::read(&mut rest).ok()?;
        // In version 0 an input is also part of the global transaction.
        let shared = if parsed.version == 0 { input.base_size() } else { 0 };
        sizes.push(before.saturating_sub(rest.len()).saturating_add(shared));
    }

    // Drop inputs from the end until the rest fits a request.
    let mut size = raw.len();
    while size > MAX_RAW_TX {
        size = size.saturating_sub(sizes.pop()?);
    }

    // The signed transaction must also be small enough for Bitcoin nodes to relay.
    let mut inputs = parsed.tx.input.iter().zip(&parsed.inputs);
    let is_taproot = inputs.any(|(tx_in, claims)| {
        claims.claimed_output(tx_in).is_some_and(|spent| spent.script_pubkey.is_p2tr())
    });
    let scheme = if is_taproot { Scheme::Bip340 } else { Scheme::Ecdsa };
    // The 0 is the number of inputs that need no signature.
    let relayable = SignedWeight::of(&parsed, scheme, 0).relayable_inputs();

    Some(match sizes.len().min(usize::try_from(relayable).ok()?) {
        0 => "not even its first input fits with these outputs".to_owned(),
        fit => format!("split it: the first {fit} of its {} inputs fit", parsed.inputs.len()),
    })
}
