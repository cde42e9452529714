//! Ethereum and other EVM chains: decodes a signing payload into transfers, or refuses it. A
//! *transfer* here is one effect that rules match and limits count.
//!
//! The decoder accepts legacy transactions with a chain id (EIP-155), access lists (EIP-2930), the
//! fee market (EIP-1559) and delegations of other accounts (EIP-7702). It refuses all other types,
//! and transactions without replay protection (before EIP-155).
//!
//! | calldata | transfer kind |
//! |---|---|
//! | none | `transfer` of the value |
//! | ERC-20 `transfer`, `transferFrom` | `erc20_transfer`, whoever owns the tokens |
//! | ERC-20 `approve`, `increaseAllowance`, `increaseApproval`, `permit`; `approve` of Permit2, at its address | `erc20_approve` of the whole allowance (attack A102) |
//! | `setApprovalForAll`, `permit` of DAI | `erc20_approve` of an unlimited amount |
//! | safe transfers of ERC-721 and ERC-1155 | `erc20_transfer` of the number of items |
//! | `deposit`, `withdraw` of the wrapped coin | `transfer`, `erc20_transfer` to that contract |
//! | staking deposits and validator requests | `stake` |
//! | calls of Safes and smart accounts; functions that the policy defines | the transfers that they make |
//! | anything else, and contract creation | `contract_call`, which a rule must name |
//!
//! A known function must have exactly its ABI-encoded arguments. A malformed call of one is refused
//! and never treated as unknown calldata. The fee counted is the gas limit at the maximum price.
//! Layer-2 fees that are charged outside of gas come on top.

#[cfg(feature = "ethereum")]
pub mod abi;
#[cfg(feature = "ethereum")]
pub mod accounts;
pub(super) mod address;
#[cfg(feature = "ethereum")]
pub mod calls;
#[cfg_attr(not(feature = "ethereum"), path = "evm/absent.rs")]
pub mod decoder;
pub(super) mod family;
pub(crate) mod message;
pub(crate) mod networks;

pub use self::decoder::EvmRefusal;
use self::decoder::{built_in_function, is_withdrawal_request_contract};
