//! Why a transaction is not signed.

use super::{MAX_CHANGE_NUMBER, MAX_RATE, MAX_WEIGHT};

/// Why a transaction is not signed. Inputs and outputs are counted from 0.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The outputs are worth more than the inputs, or the sums are beyond all coins.
    #[error("the outputs are worth more than the inputs")]
    Amounts,
    /// The same output is spent twice.
    #[error("input {input} spends what an earlier one spends")]
    DoubleSpend {
        /// The later input.
        input: usize,
    },
    /// Change that goes where no wallet software would look for it.
    #[error(
        "output {output} is change at {path}; it must be the wallet's own path, or below it 0 or 1 and a number up to {MAX_CHANGE_NUMBER}"
    )]
    FarChange {
        /// Which output.
        output: usize,
        /// The path.
        path: String,
    },
    /// The fee is beyond reason for the size of the transaction.
    #[error("the fee is {fee} satoshi for {vbytes} virtual bytes, more than {MAX_RATE} for each")]
    FeeRate {
        /// The fee.
        fee: u64,
        /// The size of the signed transaction.
        vbytes: u64,
    },
    /// A field by which this is another transaction for one reader than for the next, or one that is signed.
    #[error("{}", field(*.0))]
    Field(u8),
    /// An output that names a key of the wallet and no other, and pays another one.
    #[error("output {output} is said to be the wallet's own and its key gives another one")]
    ForeignChange {
        /// Which output.
        output: usize,
    },
    /// The bytes are not a PSBT that is signed here.
    #[error("the psbt cannot be signed: {0}")]
    Malformed(&'static str),
    /// No output pays anybody, not even the wallet.
    #[error("no output pays anybody, so all of it would be the fee")]
    NoTransfer,
    /// An output that no address names, and that is not data alone.
    #[error("output {output} has a script that no address names, or gives coins away with data")]
    NotAnAddress {
        /// Which output.
        output: usize,
    },
    /// An input that the wallet's key cannot spend.
    #[error(
        "input {input} is not the wallet's: the key at {path} gives another output; if it is the wallet's, the psbt has to name its key and path"
    )]
    NotOurs {
        /// Which input.
        input: usize,
        /// Where the key was looked for.
        path: String,
    },
    /// A key that an input names and that is not found in the wallet.
    #[error(
        "the key that the psbt names at {path} is not the wallet's, nor at most two plain steps below it"
    )]
    Path {
        /// The path as it is named.
        path: String,
    },
    /// What an input spends is not there or does not fit.
    #[error("input {input} needs {needed}")]
    Previous {
        /// Which input.
        input: usize,
        /// What is missing.
        needed: &'static str,
    },
    /// A signature that leaves parts of the transaction open.
    #[error(
        "input {input} asks for sighash type {got:#04x}; only all of the transaction is signed"
    )]
    Sighash {
        /// Which input.
        input: usize,
        /// What it asks for.
        got: u32,
    },
    /// Larger than what nodes relay.
    #[error(
        "the transaction is larger than what nodes relay, {MAX_WEIGHT} units of weight; split it (at most {max} inputs or outputs are read)"
    )]
    TooMany {
        /// The most inputs, and the most outputs.
        max: usize,
    },
    /// An unknown version of the format.
    #[error("psbt version {0} is not known here; use 0 or 2")]
    Version(u32),
    /// A version of the transaction itself that nobody relays.
    #[error("transaction version {0} is not signed; use 1, 2 or 3")]
    TransactionVersion(i32),
    /// Nobody has such coins, and BIP 322 makes a message look like one.
    #[error(
        "input {input} spends an output that is worth nothing, as the proof of a message does; ask for the message itself"
    )]
    Worthless {
        /// Which input.
        input: usize,
    },
}

/// What is wrong with a field of an input (types 7 and 8), or of any map (the others).
fn field(kind: u8) -> String {
    match kind {
        7 | 8 => "the transaction is signed already: an input has its final script".to_owned(),
        _ => format!(
            "a field of type {kind:#04x} has no place in this version of the psbt format; export the transaction again"
        ),
    }
}
