//! Removes the parts of a PSBT that the decoder ignores.

use bitcoin::{Transaction, VarInt, Witness, consensus};

use super::super::Refusal;
use super::fields::Fields;
use super::{MAGIC, Psbt};

/// Shrinks a PSBT before it is sent to every node. The result decodes to the same transaction.
///
/// Removes skipped fields and the witnesses of previous transactions. Witnesses do not affect the
/// transaction id and make up most of a large transaction.
///
/// # Errors
/// [`Refusal`] if the PSBT does not parse.
pub fn slim(raw: &[u8]) -> Result<Vec<u8>, Refusal> {
    let parsed = Psbt::parse(raw)?;
    let mut rest = raw.get(MAGIC.len()..).unwrap_or_default();
    let mut slim = MAGIC.to_vec();
    write(&mut slim, &Fields::read(&mut rest)?, &[0, 2, 3, 4, 5, 0xfb], None);
    for input in &parsed.inputs {
        let kinds = [1, 3, 0x06, 0x0e, 0x0f, 0x10, 0x11, 0x12, 0x16, 0x17];
        let previous = input.previous.as_ref().map(without_witnesses);
        write(&mut slim, &Fields::read(&mut rest)?, &kinds, previous.as_deref());
    }
    for _ in &parsed.outputs {
        write(&mut slim, &Fields::read(&mut rest)?, &[2, 3, 4, 5, 7], None);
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

/// Writes a map with the previous transaction, if given, and then the fields of these types.
fn write(out: &mut Vec<u8>, fields: &Fields<'_>, kinds: &[u8], previous: Option<&[u8]>) {
    if let Some(previous) = previous {
        string(out, &[0]);
        string(out, previous);
    }
    for (key, value) in fields.of(kinds) {
        string(out, key);
        string(out, value);
    }
    out.push(0);
}

fn string(out: &mut Vec<u8>, bytes: &[u8]) {
    let length = u64::try_from(bytes.len()).unwrap_or(u64::MAX);
    out.extend(consensus::serialize(&VarInt(length)));
    out.extend(bytes);
}
