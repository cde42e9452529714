//! Partially signed transactions: BIP 174, BIP 370 and BIP 371.
//!
//! What decides which transaction is signed, and what it costs, is read strictly: a field twice, a length that is not in its
//! shortest form, a byte behind the end, a field of the other version refuse the whole. All else is for other software, which
//! writes what it likes: global keys, scripts, proprietary and unknown fields are passed over.

mod fields;
mod lock_time;
mod slim;

use bitcoin::{
    Amount, OutPoint, ScriptBuf, Sequence, Transaction, TxIn, TxOut, Txid, Witness, absolute,
    consensus::{self, Decodable},
    hashes::Hash as _,
    transaction,
};

use self::fields::{Fields, compact};
use self::lock_time::Earliest;
pub use self::slim::slim;
use super::Refusal;

/// What every PSBT starts with.
const MAGIC: &[u8; 5] = b"psbt\xff";

/// A parsed PSBT.
#[derive(Clone, Debug)]
pub(super) struct Psbt {
    /// 0 or 2.
    pub(super) version: u32,
    /// The transaction, without signatures.
    pub(super) tx: Transaction,
    pub(super) inputs: Vec<Input>,
    pub(super) outputs: Vec<Output>,
}

/// What is said about an input.
#[derive(Clone, Debug, Default)]
pub(super) struct Input {
    /// The whole transaction whose output it spends.
    pub(super) previous: Option<Transaction>,
    /// That output alone.
    pub(super) witness: Option<TxOut>,
    /// The sighash type that is asked for.
    pub(super) sighash: Option<u32>,
    /// Whose it is.
    pub(super) keys: Vec<Named>,
}

/// What is said about an output.
#[derive(Clone, Debug, Default)]
pub(super) struct Output {
    /// Whose it is.
    pub(super) keys: Vec<Named>,
}

/// A public key that is named, and the way to it from wherever its writer begins.
#[derive(Clone, Debug)]
pub(super) struct Named {
    /// 33 bytes, or the 32 of an x-only key.
    pub(super) key: Vec<u8>,
    pub(super) path: Vec<u32>,
}

impl Psbt {
    pub(super) fn parse(raw: &[u8]) -> Result<Self, Refusal> {
        let mut rest = raw
            .strip_prefix(MAGIC)
            .ok_or(Refusal::Malformed("the first bytes are not those of a psbt"))?;
        let global = Fields::read(&mut rest)?;
        let version = global.number(0xfb, "the version")?.unwrap_or(0);
        let (tx, inputs, outputs) = match version {
            0 => version0(&global, &mut rest)?,
            2 => version2(&global, &mut rest)?,
            _ => return Err(Refusal::Version(version)),
        };
        if !rest.is_empty() {
            return Err(Refusal::Malformed("bytes behind the end"));
        }
        Ok(Self { version, tx, inputs, outputs })
    }
}

type Parts = (Transaction, Vec<Input>, Vec<Output>);

fn version0(global: &Fields<'_>, rest: &mut &[u8]) -> Result<Parts, Refusal> {
    global.without(&[2, 3, 4, 5, 6])?;
    let bytes = global.one(0)?.ok_or(Refusal::Malformed("the unsigned transaction"))?;
    let tx: Transaction = exact(bytes, "the unsigned transaction")?;
    let signed =
        tx.input.iter().any(|input| !input.script_sig.is_empty() || !input.witness.is_empty());
    if signed || consensus::serialize(&tx) != bytes {
        return Err(Refusal::Malformed("the unsigned transaction"));
    }
    let mut inputs = Vec::new();
    for _ in &tx.input {
        let fields = Fields::read(rest)?;
        fields.without(&[0x0e, 0x0f, 0x10, 0x11, 0x12])?;
        inputs.push(input(&fields)?);
    }
    let mut outputs = Vec::new();
    for _ in &tx.output {
        let fields = Fields::read(rest)?;
        fields.without(&[3, 4])?;
        outputs.push(output(&fields));
    }
    Ok((tx, inputs, outputs))
}

fn version2(global: &Fields<'_>, rest: &mut &[u8]) -> Result<Parts, Refusal> {
    global.without(&[0])?;
    let tx_version = global
        .number(2, "the transaction's version")?
        .ok_or(Refusal::Malformed("the transaction's version"))?;
    let fallback = global.number(3, "the lock time")?.unwrap_or(0);
    let count = |kind, what| {
        let mut bytes = global.one(kind)?.ok_or(Refusal::Malformed(what))?;
        let count = compact(&mut bytes)?;
        if bytes.is_empty() && count <= super::MAX_ENDS {
            Ok(count)
        } else {
            Err(Refusal::TooMany { max: super::MAX_ENDS })
        }
    };
    let (ins, outs) = (count(4, "the input count")?, count(5, "the output count")?);
    let (mut tx_ins, mut inputs, mut earliest) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..ins {
        let fields = Fields::read(rest)?;
        tx_ins.push(tx_in(&fields)?);
        earliest.push(Earliest::read(&fields)?);
        inputs.push(input(&fields)?);
    }
    let (mut tx_outs, mut outputs) = (Vec::new(), Vec::new());
    for _ in 0..outs {
        let fields = Fields::read(rest)?;
        tx_outs.push(tx_out(&fields)?);
        outputs.push(output(&fields));
    }
    let lock_time = lock_time::determine(fallback, &earliest)?;
    let tx = Transaction {
        version: transaction::Version(i32::from_le_bytes(tx_version.to_le_bytes())),
        lock_time: absolute::LockTime::from_consensus(lock_time),
        input: tx_ins,
        output: tx_outs,
    };
    Ok((tx, inputs, outputs))
}

fn tx_in(fields: &Fields<'_>) -> Result<TxIn, Refusal> {
    let missing = Refusal::Malformed("the spent output's name");
    let txid = fields.one(0x0e)?.ok_or_else(|| missing.clone())?;
    let txid = <[u8; 32]>::try_from(txid).map_err(|_| missing.clone())?;
    let vout = fields.number(0x0f, "the spent output's index")?;
    let sequence = fields.number(0x10, "the sequence")?;
    Ok(TxIn {
        previous_output: OutPoint { txid: Txid::from_byte_array(txid), vout: vout.ok_or(missing)? },
        script_sig: ScriptBuf::new(),
        sequence: sequence.map_or(Sequence::MAX, Sequence),
        witness: Witness::new(),
    })
}

fn tx_out(fields: &Fields<'_>) -> Result<TxOut, Refusal> {
    let amount = fields
        .one(3)?
        .and_then(|bytes| <[u8; 8]>::try_from(bytes).ok())
        .ok_or(Refusal::Malformed("an output's amount"))?;
    let script = fields.one(4)?.ok_or(Refusal::Malformed("an output's script"))?;
    Ok(TxOut {
        value: Amount::from_sat(u64::from_le_bytes(amount)),
        script_pubkey: ScriptBuf::from_bytes(script.to_vec()),
    })
}

fn input(fields: &Fields<'_>) -> Result<Input, Refusal> {
    // Final scripts: whoever hands them over has a signed transaction in mind.
    fields.without(&[0x07, 0x08])?;
    let previous = fields.one(0)?;
    let witness = fields.one(1)?;
    Ok(Input {
        previous: previous.map(|bytes| exact(bytes, "a previous transaction")).transpose()?,
        witness: witness.map(|bytes| exact(bytes, "a spent output")).transpose()?,
        sighash: fields.number(3, "the sighash type")?,
        keys: keys(fields, [0x06, 0x16, 0x17]),
    })
}

fn output(fields: &Fields<'_>) -> Output {
    Output { keys: keys(fields, [0x02, 0x07, 0x05]) }
}

/// The keys that an input or output names, by the types of the derivation, the taproot derivation and the internal key. What
/// cannot be read names nothing: a key is held against the wallet's own before it counts.
fn keys(fields: &Fields<'_>, [plain, taproot, internal]: [u8; 3]) -> Vec<Named> {
    let named = |(key, value): (&[u8], &[u8])| Named {
        key: key.to_vec(),
        path: steps(value).unwrap_or_default(),
    };
    let plain = fields.all(plain).filter(|(key, _)| key.len() == 33);
    let taproot = fields.all(taproot).filter(|(key, _)| key.len() == 32);
    let taproot = taproot.map(|(key, value)| (key, behind_leaves(value).unwrap_or_default()));
    let mut keys: Vec<Named> = plain.chain(taproot).map(named).collect();
    let internal = fields.all(internal).filter(|(key, _)| key.is_empty());
    for (_, key) in internal {
        if key.len() == 32 && keys.iter().all(|known| known.key != key) {
            keys.push(named((key, &[])));
        }
    }
    keys
}

/// What follows the hashes of the scripts that use a key: how many, and 32 bytes for each.
fn behind_leaves(value: &[u8]) -> Option<&[u8]> {
    let mut rest = value;
    let leaves = compact(&mut rest).ok()?;
    rest.get(leaves.checked_mul(32)?..)
}

/// A path behind the four bytes of a fingerprint, which names the root.
fn steps(value: &[u8]) -> Option<Vec<u32>> {
    let (_, path) = value.split_first_chunk::<4>()?;
    let (steps, rest) = path.as_chunks::<4>();
    let steps = steps.iter().map(|step| u32::from_le_bytes(*step));
    rest.is_empty().then(|| steps.collect())
}

/// Decodes all of the bytes.
fn exact<T: Decodable>(bytes: &[u8], what: &'static str) -> Result<T, Refusal> {
    consensus::deserialize(bytes).map_err(|_| Refusal::Malformed(what))
}
