//! Errors of the message decoders.

use super::bounds::{MAX_DEPTH, MAX_JSON, MAX_TYPES, MAX_VALUES};

/// The reason for refusing a message. Text quoted from the message is printable ASCII.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MessageRefusal {
    /// A Safe batch that is malformed or holds anything but plain calls.
    #[error("the Safe batch is malformed or holds something other than plain calls")]
    Batch,
    /// Typed data for another chain than the wallet's.
    #[error("the typed data is for chain id {got}, the wallet is on {expected}")]
    ChainId {
        /// The wallet's chain id.
        expected: u64,
        /// The domain's chain id.
        got: String,
    },
    /// A Safe transaction that makes a delegate call.
    #[error(
        "the Safe would run the code of {to} as its own (operation {operation}), which may do anything; only plain calls are signed, and batches of them by MultiSendCallOnly"
    )]
    Delegate {
        /// The called contract.
        to: String,
        /// The number of the operation.
        operation: String,
    },
    /// The hash of typed data.
    #[error(
        "this is the hash of typed data, which does not say what is signed; send the typed data itself, as JSON"
    )]
    Digest,
    /// The domain is incomplete, or libraries would hash it differently.
    #[error("the domain of the typed data {0}")]
    Domain(&'static str),
    /// A value does not fit its type, or programs would read it differently.
    #[error("{at} of the typed data must be {needed}")]
    Field {
        /// The path of the value.
        at: String,
        /// The expected form.
        needed: String,
    },
    /// Not the JSON of typed data.
    #[error("the typed data does not parse: {0}")]
    Json(String),
    /// The bytes are not a canonically encoded message.
    #[error("the message is not in the chain's canonical message format")]
    Malformed,
    /// A text that may be the hash of something else.
    #[error(
        "a text of 32 bytes may be the hash of something else, such as a Safe transaction; change its length, or use only digits, spaces and ASCII letters of one case"
    )]
    MaybeDigest,
    /// The message is not readable text.
    #[error(
        "the message is not readable text, and a hash is never signed; send the data that was hashed, as typed data"
    )]
    NotText,
    /// Typed data for Permit2 that is not a known permit, or lists no tokens.
    #[error("{name} is not a permit that Permit2 accepts, or lists no tokens")]
    Permit {
        /// The primary type.
        name: String,
    },
    /// A Safe transaction that refunds gas to its submitter.
    #[error(
        "the Safe would refund its gas to whoever sends the transaction, in an amount that is not known; set gasPrice, gasToken and refundReceiver to zero"
    )]
    Refund,
    /// The summary does not fit an approval.
    #[error("the message takes {shown} bytes to show, and an approval has room for {max}")]
    TooLong {
        /// The size of the summary in bytes.
        shown: usize,
        /// The maximum size.
        max: usize,
    },
    /// The typed data exceeds a size limit.
    #[error(
        "typed data has at most {MAX_JSON} bytes besides its calldata, {MAX_TYPES} types, and {MAX_VALUES} values {MAX_DEPTH} deep"
    )]
    TooMuch,
    /// A type is undefined, or libraries would hash it differently.
    #[error("type {name} of the typed data {why}")]
    Type {
        /// Its name.
        name: String,
        /// The problem.
        why: &'static str,
    },
}
