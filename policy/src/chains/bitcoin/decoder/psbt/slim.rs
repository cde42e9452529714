//! Removes the parts of a PSBT that the decoder ignores.

use bitcoin::{Transaction, TxIn, TxOut, VarInt, Witness, consensus};

use super::super::BitcoinRefusal;
use super::fields::Fields;
use super::{Input, MAGIC, Psbt};
use crate::chains::intent::MAX_RAW_TX;

/// Shrinks a PSBT before it is sent to every node. The result decodes to the same transaction.
///
/// Removes skipped fields and the witnesses of previous transactions. Witnesses do not affect the
/// transaction id and make up most of a large transaction. If the result is too large for a
/// request, also removes the previous transactions of P2TR inputs.
///
/// # Errors
/// [`BitcoinRefusal`](crate::bitcoin::BitcoinRefusal) if the PSBT does not parse, or an input is signed already.
pub fn slim(raw: &[u8]) -> Result<Vec<u8>, BitcoinRefusal> {
    let parsed = Psbt::parse(raw)?;
    if let Some(field) = parsed.inputs.iter().find_map(|input| input.final_field) {
        return Err(BitcoinRefusal::Field(field));
    }
    // Clients derive idempotency keys from the result, so it must not change for a PSBT that fits.
    let slim = rewrite(raw, &parsed, |_, _| None)?;
    if slim.len() <= MAX_RAW_TX { Ok(slim) } else { rewrite(raw, &parsed, taproot_output) }
}

/// Returns the P2TR output that an input spends, if the previous transaction proves it. Taproot
/// signatures commit to it, so the decoder does not need the proof.
fn taproot_output<'p>(tx_in: &TxIn, claims: &'p Input) -> Option<&'p TxOut> {
    let previous = claims.previous.as_ref()?;
    let output = previous.output.get(usize::try_from(tx_in.previous_output.vout).ok()?)?;
    let is_proven = previous.compute_txid() == tx_in.previous_output.txid
        && claims.witness.as_ref().is_none_or(|claimed| claimed == output);
    (is_proven && output.script_pubkey.is_p2tr()).then_some(output)
}

/// Writes the fields that the decoder reads. An output from `substitute` replaces the input's
/// previous transaction.
fn rewrite(
    raw: &[u8],
    parsed: &Psbt,
    substitute: impl for<'p> Fn(&TxIn, &'p Input) -> Option<&'p TxOut>,
) -> Result<Vec<u8>, BitcoinRefusal> {
    let mut rest = raw.get(MAGIC.len()..).unwrap_or_default();
    let mut slim = MAGIC.to_vec();
    write(&mut slim, &Fields::read(&mut rest)?, &[0, 2, 3, 4, 5, 0xfb]);
    for (tx_in, input) in parsed.tx.input.iter().zip(&parsed.inputs) {
        match (substitute(tx_in, input), &input.previous) {
            (Some(output), _) if input.witness.is_none() => {
                field(&mut slim, &[1], &consensus::serialize(output));
            }
            (None, Some(previous)) => field(&mut slim, &[0], &without_witnesses(previous)),
            _ => {}
        }
        let kinds = [1, 3, 0x06, 0x0e, 0x0f, 0x10, 0x11, 0x12, 0x16, 0x17];
        write(&mut slim, &Fields::read(&mut rest)?, &kinds);
    }
    for _ in &parsed.outputs {
        write(&mut slim, &Fields::read(&mut rest)?, &[2, 3, 4, 5, 7]);
    }
    Ok(slim)
}

fn without_witnesses(transaction: &Transaction) -> Vec<u8> {
    let mut bare = transaction.clone();
    for input in &mut bare.input {
        input.witness = Witness::new();
    }
    consensus::serialize(&bare)
}

/// Writes the fields of these types, and ends the map.
fn write(out: &mut Vec<u8>, fields: &Fields<'_>, kinds: &[u8]) {
    for (key, value) in fields.of(kinds) {
        field(out, key, value);
    }
    out.push(0);
}

fn field(out: &mut Vec<u8>, key: &[u8], value: &[u8]) {
    for bytes in [key, value] {
        let length = u64::try_from(bytes.len()).unwrap_or(u64::MAX);
        out.extend(consensus::serialize(&VarInt(length)));
        out.extend(bytes);
    }
}
