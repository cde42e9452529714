//! Reasons for refusing the call of a built-in function.

use crate::chains::evm::abi::AbiError;
use crate::chains::types::Address;

/// The reason for refusing a contract call.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CallError {
    /// The arguments of a built-in function are not canonically encoded.
    #[error("the arguments of {function} are malformed: {cause}")]
    Arguments {
        /// The function's name.
        function: &'static str,
        /// The fault in the encoding.
        cause: AbiError,
    },
    /// A staking deposit has withdrawal credentials of an unknown form.
    #[error(
        "the withdrawal credentials of the deposit have an unknown form; use 0x01 or 0x02, 11 zero bytes and the withdrawal address"
    )]
    Credentials,
    /// A field of a built-in call has the wrong length.
    #[error("{field} has {len} bytes instead of {expected}; rebuild the call")]
    Length {
        /// The field and its call.
        field: &'static str,
        /// Its length in bytes.
        len: usize,
        /// The required length.
        expected: usize,
    },
    /// An ERC-1155 batch has lists of different lengths, or empty ones.
    #[error(
        "safeBatchTransferFrom has {ids} ids and {amounts} amounts; give one amount per id, and at least one id"
    )]
    NftBatch {
        /// The number of ids.
        ids: usize,
        /// The number of amounts.
        amounts: usize,
    },
    /// A token call has bytes after its arguments. A contract can act on them: under ERC-2771, they
    /// name the sender.
    #[error(
        "the call of {function} has {len} bytes after its arguments, whose effect cannot be checked; remove them, for example by turning off the wallet library's data suffix"
    )]
    Suffix {
        /// The function's name.
        function: &'static str,
        /// The number of bytes.
        len: usize,
    },
    /// Calls are nested too deeply.
    #[error("the call of {contract} is nested more than {max} calls deep; flatten the batch")]
    TooDeep {
        /// The contract of the first call that is too deep.
        contract: Address,
        /// The maximum depth.
        max: usize,
    },
    /// There are too many calls or transfers.
    #[error("the batch has more than {max} calls or transfers; split it")]
    TooMany {
        /// The maximum number.
        max: usize,
    },
}
