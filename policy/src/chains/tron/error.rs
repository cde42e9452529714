//! The errors of the Tron decoder.

use super::protobuf::FieldError;
use crate::chains::evm::abi::DefinedCallError;
use crate::chains::refusal::DecodeError;
use crate::chains::types::Address;

/// The reason for refusing a Tron transaction.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum TronError {
    #[error(
        "the arguments of {function} are not in their canonical ABI encoding; an address starts with eleven zero bytes and 00 or 41, and a call has no bytes after its arguments"
    )]
    Arguments { function: &'static str },
    #[error(transparent)]
    DefinedCall(#[from] DefinedCallError),
    #[error(transparent)]
    Field(#[from] FieldError),
    #[error("the delegation is locked for {blocks} blocks; the maximum is {max} (30 days)")]
    LockTooLong { blocks: u64, max: u64 },
    #[error("the transaction is sent by {owner}, not by the wallet's address {wallet}")]
    OtherOwner { owner: String, wallet: String },
    #[error("AccountPermissionUpdateContract is never signed: it gives other keys the account")]
    PermissionUpdate,
    #[error("the call data has {len} bytes, too few for a function selector")]
    ShortCallData { len: usize },
    #[error("the transaction has {len} bytes; the maximum is {max}")]
    TooLarge { len: usize, max: usize },
    #[error("type_url of the contract does not match its type, {name}")]
    TypeMismatch { name: &'static str },
    #[error("contract type {0} is unknown")]
    UnknownType(u64),
    #[error("{0} is not supported")]
    UnsupportedType(&'static str),
    #[error("the call of {function} also sends TRX to the token's contract; set call_value to 0")]
    ValueWithToken { function: &'static str },
}

impl TronError {
    pub(super) fn other_owner(owner: Address, wallet: Address) -> Self {
        Self::OtherOwner { owner: owner.to_string(), wallet: wallet.to_string() }
    }

    pub(super) fn to_decode_error(&self) -> DecodeError {
        DecodeError::Extension(self.to_string())
    }
}
