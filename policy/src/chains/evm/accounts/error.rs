//! The reasons for refusing the calls of a Safe or a smart account.
//!
//! These are contract wallets that make calls for their owners.

use crate::chains::evm::abi::AbiError;

/// Error of decoding a Safe batch, a user operation or the `execute` call of a smart account.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AccountError {
    /// The arguments are not canonically encoded.
    #[error("the call of {function} has malformed arguments: {cause}")]
    Encoding {
        /// The function's name.
        function: &'static str,
        /// The fault in the encoding.
        cause: AbiError,
    },
    /// The arguments decode, but do not describe a list of calls.
    #[error("the call of {function} has malformed arguments: {problem}")]
    Arguments {
        /// The function's name.
        function: &'static str,
        /// The inconsistency.
        problem: &'static str,
    },
    /// A Safe batch is not canonically encoded.
    #[error("the Safe batch is malformed: {0}")]
    BatchEncoding(AbiError),
    /// One entry of a Safe batch is not a plain call.
    #[error("call {number} of the Safe batch {problem}; a batch may hold only plain calls")]
    BatchEntry {
        /// Its position, from 1.
        number: usize,
        /// The problem.
        problem: &'static str,
    },
    /// A smart account would run other code with its own storage and funds.
    #[error(
        "the smart account would make a delegate call, which runs other code as its own and may do anything; use a plain call or a batch"
    )]
    DelegateCall,
    /// An execution mode of ERC-7579 or ERC-7821 that is not supported.
    #[error(
        "execution mode 0x{} is not supported; use a single call or a batch, without opData",
        hex::encode(.0)
    )]
    Mode([u8; 32]),
    /// A smart account would call itself.
    #[error(
        "the smart account {0} would call itself (or the zero address, which may mean itself), which can change its owners, modules or code; only calls of other addresses are signed"
    )]
    SelfCall(String),
    /// A user operation calls a function of the account that is not decoded.
    #[error(
        "the user operation calls function 0x{} of the smart account {account}; only execute and executeBatch are signed",
        hex::encode(.selector)
    )]
    UnknownFunction {
        /// The account.
        account: String,
        /// The first bytes of `callData`, at most four.
        selector: Vec<u8>,
    },
    /// A user operation is for another entry point than the policy names.
    #[error(
        "the user operation is for entry point {got}, but the policy names {expected} for this smart account"
    )]
    EntryPoint {
        /// The entry point in the policy.
        expected: String,
        /// The verifying contract.
        got: String,
    },
    /// `initCode` holds the marker that the entry point replaces before hashing.
    #[error(
        "initCode starts with the EIP-7702 marker, so the entry point would hash other bytes; replace the marker with the address of the account's delegate"
    )]
    Eip7702Marker,
    /// `initCode` is neither empty, nor an address, nor an address with a function call.
    #[error(
        "initCode is truncated; it must be empty, or an address with an optional function call"
    )]
    InitCode,
    /// `paymasterAndData` is truncated or names the zero address.
    #[error(
        "paymasterAndData must be empty, or start with a non-zero paymaster address and two gas limits of 16 bytes"
    )]
    Paymaster,
    /// The highest cost of a user operation exceeds 256 bits.
    #[error("the gas cost of the user operation overflows; lower its gas limits")]
    GasOverflow,
    /// The wallet would submit a user operation of a smart account of the policy.
    #[error(
        "{function} would submit a user operation of the smart account {account}; sign the operation as typed data and send it to a bundler, or call the account's execute directly"
    )]
    Bundle {
        /// The entry point's function.
        function: &'static str,
        /// The account.
        account: String,
    },
}
