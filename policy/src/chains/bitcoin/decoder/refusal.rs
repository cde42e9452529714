//! Errors of the PSBT decoder.

use super::anchor::MAX_ANCHOR;
use super::{MAX_CHANGE_NUMBER, MAX_RATE, MAX_WEIGHT};

/// The reason for refusing a PSBT. Inputs and outputs are counted from 0.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BitcoinRefusal {
    /// The outputs are worth more than the inputs, or a sum overflows.
    #[error("the outputs are worth more than the inputs")]
    Amounts,
    /// The same output is spent twice.
    #[error("input {input} spends the same output as an earlier input")]
    DoubleSpend {
        /// The later input.
        input: usize,
    },
    /// Change goes to a path where wallet software would not find it.
    #[error(
        "output {output} is change at {path}; it must be the wallet's own path, or below it 0 or 1 and a number up to {MAX_CHANGE_NUMBER}"
    )]
    FarChange {
        /// The index of the output.
        output: usize,
        /// The path.
        path: String,
    },
    /// The fee rate is above [`MAX_RATE`].
    #[error("the fee is {fee} satoshi for {vbytes} virtual bytes, more than {MAX_RATE} for each")]
    FeeRate {
        /// The fee.
        fee: u64,
        /// The size of the signed transaction.
        vbytes: u64,
    },
    /// A field that makes the transaction ambiguous, or shows that it is already signed.
    #[error("{}", field(*.0))]
    Field(u8),
    /// An output lists only a wallet key but pays another key.
    #[error("output {output} is marked as change but does not pay the wallet's key")]
    ForeignChange {
        /// The index of the output.
        output: usize,
    },
    /// The bytes are not a supported PSBT.
    #[error("the psbt cannot be signed: {0}")]
    Malformed(&'static str),
    /// No output pays anybody, not even the wallet.
    #[error("no output pays anybody, so all of it would be the fee")]
    NoTransfer,
    /// An output has no address and is not a zero-value `OP_RETURN`.
    #[error(
        "output {output} has an unsupported script: a bare script, an unknown witness version, an OP_RETURN with a value, or a large or second anchor (P2A)"
    )]
    NotAnAddress {
        /// The index of the output.
        output: usize,
    },
    /// An input that the wallet's key cannot spend.
    #[error(
        "input {input} is not the wallet's: the key at {path} gives another output; if it is the wallet's, the psbt has to name its key and path"
    )]
    NotOurs {
        /// The index of the input.
        input: usize,
        /// The derivation path that was tried.
        path: String,
    },
    /// An input lists a key that is not in the wallet.
    #[error(
        "the key that the psbt names at {path} is not the wallet's, nor at most two plain steps below it"
    )]
    Path {
        /// The path in the PSBT.
        path: String,
    },
    /// The data about the spent output is missing or inconsistent.
    #[error("input {input} needs {needed}")]
    Previous {
        /// The index of the input.
        input: usize,
        /// The missing data.
        needed: &'static str,
    },
    /// A sighash type that does not cover the whole transaction.
    #[error(
        "input {input} asks for sighash type {got:#04x}; only SIGHASH_ALL and SIGHASH_DEFAULT are signed"
    )]
    Sighash {
        /// The index of the input.
        input: usize,
        /// The requested type.
        got: u32,
    },
    /// The transaction is larger than Bitcoin nodes relay.
    #[error(
        "the transaction is larger than what nodes relay, {MAX_WEIGHT} units of weight; split it (at most {max} inputs or outputs are read)"
    )]
    TooMany {
        /// The maximum number of inputs, and of outputs.
        max: usize,
    },
    /// An unknown version of the format.
    #[error("psbt version {0} is not supported; use 0 or 2")]
    Version(u32),
    /// A non-standard transaction version.
    #[error("transaction version {0} is not signed; use 1, 2 or 3")]
    TransactionVersion(i32),
    /// An input spends a zero-value output, as the virtual transaction of a BIP 322 message does.
    #[error(
        "input {input} spends a zero-value output, like a BIP 322 message proof; submit the message itself"
    )]
    Worthless {
        /// The index of the input.
        input: usize,
    },
    /// An anchor output holds too much.
    #[error(
        "output {output} is an anchor (P2A) of {satoshi} satoshi, which anybody can spend; lower it to at most {MAX_ANCHOR}"
    )]
    AnchorValue {
        /// The index of the output.
        output: usize,
        /// Its value.
        satoshi: u64,
    },
    /// There are two anchor outputs.
    #[error("output {output} is a second anchor (P2A); remove it")]
    SecondAnchor {
        /// The index of the output.
        output: usize,
    },
    /// No input needs a signature.
    #[error("all inputs are anchors (P2A), so there is nothing to sign; add a coin of the wallet")]
    OnlyAnchors,
    /// The wallet cannot spend the script type of an input.
    #[error(
        "input {input} is {found}, which is not supported: this wallet spends only {supported}; remove the input from the transaction"
    )]
    InputType {
        /// The index of the input.
        input: usize,
        /// Its script type.
        found: &'static str,
        /// The script type of the wallet.
        supported: &'static str,
    },
    /// A third party has signed an input.
    #[error(
        "input {input} is already signed and is not the wallet's: payjoin and other transactions with third-party inputs are not supported; submit a PSBT that spends only the wallet's coins"
    )]
    Payjoin {
        /// The index of the input.
        input: usize,
    },
    /// The transaction would be relayed with fewer inputs.
    #[error(
        "the transaction is larger than what Bitcoin nodes relay, {MAX_WEIGHT} weight units; split it: {fit} of its {inputs} inputs fit with these outputs"
    )]
    TooManyInputs {
        /// The number of inputs.
        inputs: usize,
        /// The number that fit.
        fit: u64,
    },
    /// An input names a key other than the wallet's main one, without its derivation path.
    #[error(
        "input {input} names its key without a derivation path, so the key cannot be found in the wallet; export the psbt with the BIP 32 derivation of every input"
    )]
    NoPath {
        /// The index of the input.
        input: usize,
    },
}

/// Describes a refused field: types 7 (final script) and 8 (final witness) in an input, other types
/// in any map.
fn field(kind: u8) -> String {
    match kind {
        7 | 8 => "an input is signed already: it has its final script".to_owned(),
        _ => format!(
            "a field of type {kind:#04x} has no place in this version of the psbt format; export the transaction again"
        ),
    }
}
