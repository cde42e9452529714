//! Parser of partially signed transactions (BIP 174, BIP 370, BIP 371).
//!
//! Fields that determine the transaction or its cost are parsed strictly: a duplicate field, a
//! non-minimal length, trailing bytes or a field of the other PSBT version refuse the PSBT. Fields
//! for other software are skipped: global keys, scripts, proprietary and unknown fields.

mod fields;
mod lock_time;
#[cfg(not(quorate_node_only))]
mod slim;
mod split;

use bitcoin::consensus::{self, Decodable};
use bitcoin::hashes::Hash as _;
use bitcoin::{
    Amount, OutPoint, ScriptBuf, Sequence, Transaction, TxIn, TxOut, Txid, Witness, absolute,
    transaction,
};

use self::fields::{Fields, compact};
use self::lock_time::RequiredLockTime;
#[cfg(not(quorate_node_only))]
pub use self::slim::slim;
pub(crate) use self::split::split_advice;
use super::BitcoinRefusal;

/// The first bytes of every PSBT.
const MAGIC: &[u8; 5] = b"psbt\xff";

// The field types of the global map, named as in the BIPs without the prefix `PSBT_`.
const GLOBAL_UNSIGNED_TX: u8 = 0x00;
const GLOBAL_TX_VERSION: u8 = 0x02;
const GLOBAL_FALLBACK_LOCKTIME: u8 = 0x03;
const GLOBAL_INPUT_COUNT: u8 = 0x04;
const GLOBAL_OUTPUT_COUNT: u8 = 0x05;
const GLOBAL_VERSION: u8 = 0xfb;

// The field types of an input's map.
const IN_NON_WITNESS_UTXO: u8 = 0x00;
const IN_WITNESS_UTXO: u8 = 0x01;
const IN_FINAL_SCRIPTSIG: u8 = 0x07;
const IN_FINAL_SCRIPTWITNESS: u8 = 0x08;

// The field types that only version 2 has (BIP 370).
const V2_GLOBAL_FIELDS: [u8; 5] = [2, 3, 4, 5, 6];
const V2_INPUT_FIELDS: [u8; 5] = [0x0e, 0x0f, 0x10, 0x11, 0x12];
const V2_OUTPUT_FIELDS: [u8; 2] = [3, 4];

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

/// The PSBT's claims about an input.
#[derive(Clone, Debug, Default)]
pub(super) struct Input {
    /// The full previous transaction (`PSBT_IN_NON_WITNESS_UTXO`).
    pub(super) previous: Option<Transaction>,
    /// The spent output (`PSBT_IN_WITNESS_UTXO`).
    pub(super) witness: Option<TxOut>,
    /// The requested sighash type.
    pub(super) sighash: Option<u32>,
    /// The keys that are claimed to own it.
    pub(super) keys: Vec<KeyHint>,
    /// The type of the field with its final script or witness, if it is signed already.
    pub(super) final_field: Option<u8>,
}

impl Input {
    /// Returns the output that `tx_in` is claimed to spend. The claim is not verified.
    pub(super) fn claimed_output(&self, tx_in: &TxIn) -> Option<&TxOut> {
        match &self.previous {
            Some(tx) => tx.output.get(usize::try_from(tx_in.previous_output.vout).ok()?),
            None => self.witness.as_ref(),
        }
    }
}

/// The PSBT's claims about an output.
#[derive(Clone, Debug, Default)]
pub(super) struct Output {
    /// The keys that are claimed to own it.
    pub(super) keys: Vec<KeyHint>,
}

/// A public key in the PSBT, with its derivation path from a root of the writer's choice.
#[derive(Clone, Debug)]
pub(super) struct KeyHint {
    /// 33 bytes, or 32 for an x-only key.
    pub(super) key: Vec<u8>,
    /// `None` if the PSBT gives none that can be read, as for a bare internal key.
    pub(super) path: Option<Vec<u32>>,
}

impl Psbt {
    pub(super) fn parse(raw: &[u8]) -> Result<Self, BitcoinRefusal> {
        let mut rest = raw
            .strip_prefix(MAGIC)
            .ok_or(BitcoinRefusal::Malformed("it does not start with the PSBT magic bytes"))?;
        let global = Fields::read(&mut rest)?;
        let version = global.number(GLOBAL_VERSION, "the version")?.unwrap_or(0);
        let (tx, inputs, outputs) = match version {
            0 => version0(&global, &mut rest)?,
            2 => version2(&global, &mut rest)?,
            _ => return Err(BitcoinRefusal::Version(version)),
        };
        if !rest.is_empty() {
            return Err(BitcoinRefusal::Malformed("trailing bytes"));
        }
        Ok(Self { version, tx, inputs, outputs })
    }
}

type Parts = (Transaction, Vec<Input>, Vec<Output>);

/// Parses version 0, whose global map holds the whole unsigned transaction.
fn version0(global: &Fields<'_>, rest: &mut &[u8]) -> Result<Parts, BitcoinRefusal> {
    global.forbid(&V2_GLOBAL_FIELDS)?;
    let bytes = global
        .single(GLOBAL_UNSIGNED_TX)?
        .ok_or(BitcoinRefusal::Malformed("the unsigned transaction"))?;
    let tx: Transaction = exact(bytes, "the unsigned transaction")?;
    let signed =
        tx.input.iter().any(|input| !input.script_sig.is_empty() || !input.witness.is_empty());
    if signed || consensus::serialize(&tx) != bytes {
        return Err(BitcoinRefusal::Malformed("the unsigned transaction"));
    }

    let mut inputs = Vec::new();
    for _ in &tx.input {
        let fields = Fields::read(rest)?;
        fields.forbid(&V2_INPUT_FIELDS)?;
        inputs.push(input(&fields)?);
    }

    let mut outputs = Vec::new();
    for _ in &tx.output {
        let fields = Fields::read(rest)?;
        fields.forbid(&V2_OUTPUT_FIELDS)?;
        outputs.push(output(&fields));
    }
    Ok((tx, inputs, outputs))
}

/// Parses version 2, which spreads the transaction over the maps of its inputs and outputs.
fn version2(global: &Fields<'_>, rest: &mut &[u8]) -> Result<Parts, BitcoinRefusal> {
    global.forbid(&[GLOBAL_UNSIGNED_TX])?;
    let tx_version = global
        .number(GLOBAL_TX_VERSION, "the transaction's version")?
        .ok_or(BitcoinRefusal::Malformed("the transaction's version"))?;
    let fallback = global.number(GLOBAL_FALLBACK_LOCKTIME, "the lock time")?.unwrap_or(0);

    let count = |kind, what| {
        let mut bytes = global.single(kind)?.ok_or(BitcoinRefusal::Malformed(what))?;
        let count = compact(&mut bytes)?;
        if bytes.is_empty() && count <= super::MAX_ENDS {
            Ok(count)
        } else {
            Err(BitcoinRefusal::TooMany { max: super::MAX_ENDS })
        }
    };
    let input_count = count(GLOBAL_INPUT_COUNT, "the input count")?;
    let output_count = count(GLOBAL_OUTPUT_COUNT, "the output count")?;

    let mut tx_ins = Vec::new();
    let mut inputs = Vec::new();
    let mut required_lock_times = Vec::new();
    for _ in 0..input_count {
        let fields = Fields::read(rest)?;
        tx_ins.push(tx_in(&fields)?);
        required_lock_times.push(RequiredLockTime::read(&fields)?);
        inputs.push(input(&fields)?);
    }

    let mut tx_outs = Vec::new();
    let mut outputs = Vec::new();
    for _ in 0..output_count {
        let fields = Fields::read(rest)?;
        tx_outs.push(tx_out(&fields)?);
        outputs.push(output(&fields));
    }

    let lock_time = lock_time::determine(fallback, &required_lock_times)?;
    let tx = Transaction {
        version: transaction::Version(i32::from_le_bytes(tx_version.to_le_bytes())),
        lock_time: absolute::LockTime::from_consensus(lock_time),
        input: tx_ins,
        output: tx_outs,
    };
    Ok((tx, inputs, outputs))
}

/// Reads a version 2 input: `IN_PREVIOUS_TXID` (0x0e), `IN_OUTPUT_INDEX` (0x0f) and `IN_SEQUENCE`
/// (0x10).
fn tx_in(fields: &Fields<'_>) -> Result<TxIn, BitcoinRefusal> {
    let missing = BitcoinRefusal::Malformed("the spent output's transaction id");
    let txid = fields.single(0x0e)?.ok_or_else(|| missing.clone())?;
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

/// Reads a version 2 output: `OUT_AMOUNT` (3) and `OUT_SCRIPT` (4).
fn tx_out(fields: &Fields<'_>) -> Result<TxOut, BitcoinRefusal> {
    let amount = fields
        .single(3)?
        .and_then(|bytes| <[u8; 8]>::try_from(bytes).ok())
        .ok_or(BitcoinRefusal::Malformed("an output's amount"))?;
    let script = fields.single(4)?.ok_or(BitcoinRefusal::Malformed("an output's script"))?;
    Ok(TxOut {
        value: Amount::from_sat(u64::from_le_bytes(amount)),
        script_pubkey: ScriptBuf::from_bytes(script.to_vec()),
    })
}

fn input(fields: &Fields<'_>) -> Result<Input, BitcoinRefusal> {
    // Some wallets finalise an anchor with an empty script or witness, which is no signature.
    let mut finals = fields.of(&[IN_FINAL_SCRIPTSIG, IN_FINAL_SCRIPTWITNESS]);
    let signed = finals.find(|field| {
        !matches!(field, ([IN_FINAL_SCRIPTSIG], []) | ([IN_FINAL_SCRIPTWITNESS], [0]))
    });

    let previous = fields.single(IN_NON_WITNESS_UTXO)?;
    let witness = fields.single(IN_WITNESS_UTXO)?;
    Ok(Input {
        previous: previous.map(|bytes| exact(bytes, "a previous transaction")).transpose()?,
        witness: witness.map(|bytes| exact(bytes, "a spent output")).transpose()?,
        sighash: fields.number(3, "the sighash type")?,
        // `IN_BIP32_DERIVATION`, `IN_TAP_BIP32_DERIVATION` and `IN_TAP_INTERNAL_KEY`.
        keys: keys(fields, [0x06, 0x16, 0x17]),
        final_field: signed.and_then(|(key, _)| key.first().copied()),
    })
}

fn output(fields: &Fields<'_>) -> Output {
    // The types are `OUT_BIP32_DERIVATION`, `OUT_TAP_BIP32_DERIVATION` and `OUT_TAP_INTERNAL_KEY`.
    Output { keys: keys(fields, [0x02, 0x07, 0x05]) }
}

/// Collects the key hints of an input or output, given the field types of the BIP 32 derivation,
/// the taproot derivation and the internal key. Unreadable hints are skipped, which is safe because
/// each is compared with a derived key before use.
fn keys(fields: &Fields<'_>, [plain, taproot, internal]: [u8; 3]) -> Vec<KeyHint> {
    let named = |(key, value): (&[u8], &[u8])| KeyHint { key: key.to_vec(), path: steps(value) };
    let plain = fields.all(plain).filter(|(key, _)| key.len() == 33);
    let taproot = fields.all(taproot).filter(|(key, _)| key.len() == 32);
    let taproot = taproot.map(|(key, value)| (key, after_leaf_hashes(value).unwrap_or_default()));
    let mut keys: Vec<KeyHint> = plain.chain(taproot).map(named).collect();

    let internal = fields.all(internal).filter(|(key, _)| key.is_empty());
    for (_, key) in internal {
        if key.len() == 32 && keys.iter().all(|known| known.key != key) {
            keys.push(named((key, &[])));
        }
    }
    keys
}

/// Skips the list of leaf hashes in a taproot derivation: a count, then 32 bytes each.
fn after_leaf_hashes(value: &[u8]) -> Option<&[u8]> {
    let mut rest = value;
    let leaves = compact(&mut rest).ok()?;
    rest.get(leaves.checked_mul(32)?..)
}

/// Parses the derivation path that follows the 4-byte root fingerprint.
fn steps(value: &[u8]) -> Option<Vec<u32>> {
    let (_, path) = value.split_first_chunk::<4>()?;
    let (steps, rest) = path.as_chunks::<4>();
    let steps = steps.iter().map(|step| u32::from_le_bytes(*step));
    rest.is_empty().then(|| steps.collect())
}

/// Decodes a value that must span all of `bytes`.
fn exact<T: Decodable>(bytes: &[u8], what: &'static str) -> Result<T, BitcoinRefusal> {
    consensus::deserialize(bytes).map_err(|_| BitcoinRefusal::Malformed(what))
}
