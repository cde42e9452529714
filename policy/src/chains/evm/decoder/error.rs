//! Errors of the EVM decoder.

use super::DELEGATING_TYPE;
use crate::base::amount::Amount;
use crate::chains::evm::abi::DefinedCallError;
use crate::chains::evm::accounts::AccountError;
use crate::chains::evm::calls::CallError;
use crate::chains::refusal::DecodeError;
use crate::chains::types::Address;

const BLOB_TYPE: u8 = 3;
/// The first byte of the preimage of an EIP-7702 authorisation.
const AUTHORIZATION_MAGIC: u8 = 5;

/// The refusal of EIP-7702 transactions in summary version 1.
pub(super) const DELEGATION: EvmRefusal =
    EvmRefusal::Type { number: DELEGATING_TYPE, why: "they hand the account over to a contract" };

/// The reason for refusing a transaction.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum EvmRefusal {
    /// A known function has the wrong arguments or non-zero padding.
    #[error("the data is a call of {function} with malformed arguments")]
    Arguments {
        /// The function's name.
        function: &'static str,
    },
    /// The chain id is not the wallet's.
    #[error("the transaction is for chain id {got}, the wallet is on {expected}")]
    ChainId {
        /// The wallet's chain id.
        expected: u64,
        /// The transaction's chain id.
        got: u64,
    },
    /// It creates a contract.
    #[error(
        "the transaction creates a contract, which needs init code and a rule that names its hash"
    )]
    Creation,
    /// The calldata has one to three bytes, too few for a selector.
    #[error("the data has {len} bytes, fewer than a selector")]
    DataTooShort {
        /// The length in bytes.
        len: usize,
    },
    /// The calldata is too long.
    #[error("the data has {len} bytes; at most {max} are signed, so split the call")]
    DataTooLong {
        /// The length in bytes.
        len: usize,
        /// The maximum length.
        max: usize,
    },
    /// The payload does not decode, or does not re-encode to the same bytes.
    #[error("the transaction does not decode; submit the canonically encoded signing payload")]
    Malformed,
    /// A legacy transaction without a chain id, which is valid on every chain.
    #[error("the transaction names no chain id and would be valid on every chain; use EIP-155")]
    NoChainId,
    /// The priority fee exceeds the maximum fee per gas.
    #[error("the priority fee is higher than the highest fee")]
    Priority,
    /// An unsupported transaction type.
    #[error("transactions of type {number} are not signed: {why}")]
    Type {
        /// The type number.
        number: u8,
        /// The reason.
        why: &'static str,
    },
    /// A call of a token function carries a value, which the token contract would keep.
    #[error(
        "{value} base units of the coin are sent along with a call of {function}; set the value to 0"
    )]
    ValueWithToken {
        /// The value in base units of the coin.
        value: Amount,
        /// The function's name.
        function: &'static str,
    },
    /// The payload is the preimage of an EIP-7702 authorisation.
    #[error(
        "this is an EIP-7702 authorisation, which would delegate the wallet's account and all its funds to a contract; it is never signed"
    )]
    Authorization,
    /// An EIP-7702 transaction has no authorisation, or too many.
    #[error("the EIP-7702 transaction has {count} authorisations; include 1 to {max}")]
    AuthorizationCount {
        /// The number of authorisations.
        count: usize,
        /// The maximum number.
        max: usize,
    },
    /// An authorisation is for another chain.
    #[error("EIP-7702 authorisation {index} is for another chain; remove it")]
    AuthorizationChain {
        /// Its index, from 0.
        index: usize,
    },
    /// The signer of an authorisation cannot be recovered.
    #[error("EIP-7702 authorisation {index} has an invalid signature; have it signed again")]
    AuthorizationSignature {
        /// Its index, from 0.
        index: usize,
    },
    /// An authorisation delegates an account of the wallet's key.
    #[error(
        "EIP-7702 authorisation {index} would delegate {account}, an account of the wallet's key, to a contract; remove it"
    )]
    OwnDelegation {
        /// Its index, from 0.
        index: usize,
        /// The account.
        account: Address,
    },
    /// The wallet has deposit addresses, which cannot be recognised in an authorisation.
    #[error(
        "an EIP-7702 authorisation could delegate one of the wallet's deposit addresses; send the transaction from a wallet without deposit addresses"
    )]
    PossibleOwnDelegation,
    /// The transaction has a known type that is not supported.
    #[error(
        "{name} (type {number:#04x}) are not supported; build an EIP-1559 transaction (type 2) instead"
    )]
    UnsupportedType {
        /// The type number.
        number: u8,
        /// The name of such transactions.
        name: &'static str,
    },
    /// The call of a Safe or a smart account is refused.
    #[error(transparent)]
    Account(AccountError),
    /// The call of a built-in function is refused.
    #[error(transparent)]
    Call(CallError),
    /// The call of a function that the policy defines is refused.
    #[error(transparent)]
    DefinedCall(DefinedCallError),
}

impl EvmRefusal {
    /// Returns whether the transaction was refused for the data of a call.
    #[must_use]
    pub const fn concerns_arguments(&self) -> bool {
        matches!(
            self,
            Self::Arguments { .. }
                | Self::Call(_)
                | Self::DefinedCall(_)
                | Self::Account(
                    AccountError::Encoding { .. }
                        | AccountError::Arguments { .. }
                        | AccountError::Bundle { .. }
                )
        )
    }
}

impl From<AccountError> for DecodeError {
    fn from(error: AccountError) -> Self {
        EvmRefusal::Account(error).into()
    }
}

impl From<CallError> for DecodeError {
    fn from(error: CallError) -> Self {
        EvmRefusal::Call(error).into()
    }
}

/// Refuses a transaction type, by name if it is known.
pub(super) fn unsupported_type(number: u8) -> DecodeError {
    let name = match number {
        AUTHORIZATION_MAGIC => return EvmRefusal::Authorization.into(),
        BLOB_TYPE => "EIP-4844 transactions with blobs",
        0x71 => "zkSync EIP-712 transactions",
        0x76 => "Tempo transactions",
        0x7b => "Celo CIP-64 transactions with a fee currency",
        0x7e => "OP Stack deposit transactions",
        _ => return EvmRefusal::Type { number, why: "the type is not supported" }.into(),
    };
    EvmRefusal::UnsupportedType { number, name }.into()
}
