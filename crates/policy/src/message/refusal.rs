//! Why a message is not signed.

use super::bounds::{MAX_DEPTH, MAX_JSON, MAX_TYPES, MAX_VALUES};

/// Why a message is not signed. What is quoted of it is printable ASCII.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// A batch that holds something else than plain calls.
    #[error("the batch of the Safe is not one of plain calls, each complete")]
    Batch,
    /// Typed data for another chain than the wallet's.
    #[error("the typed data is for chain id {got}, the wallet is on {expected}")]
    ChainId {
        /// The wallet's.
        expected: u64,
        /// The one of the domain.
        got: String,
    },
    /// A Safe transaction that runs another contract's code as the Safe's own.
    #[error(
        "the Safe would run the code of {to} as its own (operation {operation}), which may do anything; only plain calls are signed, and batches of them by MultiSendCallOnly"
    )]
    Delegate {
        /// Whose code.
        to: String,
        /// The number of the operation.
        operation: String,
    },
    /// The hash of typed data.
    #[error(
        "this is the hash of typed data, which does not say what is signed; send the typed data itself, as JSON"
    )]
    Digest,
    /// The domain is not one that every library hashes alike.
    #[error("the domain of the typed data {0}")]
    Domain(&'static str),
    /// A value that its type does not have, or that not every program reads alike.
    #[error("{at} of the typed data must be {needed}")]
    Field {
        /// Where.
        at: String,
        /// What belongs there.
        needed: String,
    },
    /// Not the JSON of typed data.
    #[error("the typed data does not parse: {0}")]
    Json(String),
    /// The bytes are not in the one form of a message.
    #[error("the message is not in the one form that the chain has for messages")]
    Malformed,
    /// A text that may be the hash of something else.
    #[error(
        "a text of 32 bytes may be the hash of something else, such as a Safe transaction; only letters, digits and blanks are signed at this length"
    )]
    MaybeDigest,
    /// Something else than text.
    #[error("the message is no text: what nobody can read is not signed; use typed data")]
    NotText,
    /// A permit at a contract that would take it for nothing that is known.
    #[error("{name} is none of the permits that Permit2 takes, or one of nothing")]
    Permit {
        /// The primary type.
        name: String,
    },
    /// A Safe transaction that pays whoever sends it.
    #[error(
        "the Safe would refund its gas to whoever sends the transaction, in an amount that is not known; set gasPrice, gasToken and refundReceiver to zero"
    )]
    Refund,
    /// More than a person can be shown.
    #[error("the message takes {shown} bytes to show, and an approval has room for {max}")]
    TooLong {
        /// How many.
        shown: usize,
        /// The most.
        max: usize,
    },
    /// More than is read at all.
    #[error(
        "typed data has at most {MAX_JSON} bytes, {MAX_TYPES} types, and {MAX_VALUES} values {MAX_DEPTH} deep"
    )]
    TooMuch,
    /// A type that is not there, or that not every library hashes alike.
    #[error("type {name} of the typed data {why}")]
    Type {
        /// Its name.
        name: String,
        /// What is wrong.
        why: &'static str,
    },
}
