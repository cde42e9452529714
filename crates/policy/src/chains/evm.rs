//! Ethereum and other EVM chains: decodes a signing payload into transfers, or refuses it.
//!
//! The decoder accepts legacy transactions with a chain id (EIP-155), access lists (EIP-2930) and
//! the fee market (EIP-1559). It refuses contract creation, blobs (EIP-4844), account delegation
//! (EIP-7702) and transactions without replay protection (before EIP-155).
//!
//! | calldata | transfer kind |
//! |---|---|
//! | none | `transfer` of the value |
//! | ERC-20 `transfer`, `transferFrom` | `erc20_transfer`, whoever owns the tokens |
//! | ERC-20 `approve`, `increaseAllowance`, `increaseApproval`, `permit`; `approve` of Permit2, at its address | `erc20_approve` of the whole allowance (attack A102) |
//! | `setApprovalForAll`, `permit` of DAI | `erc20_approve` of an unlimited amount |
//! | anything else | `contract_call`, for which a rule must name contract and selector |
//!
//! A known function must have exactly its ABI-encoded arguments. A malformed call of one is refused
//! and never treated as unknown calldata. The fee counted is the gas limit at the maximum price.
//! Layer-2 fees that are charged outside of gas come on top.

pub(super) mod address;
#[cfg_attr(not(feature = "ethereum"), path = "evm/absent.rs")]
mod decoder;
pub(super) mod family;
pub(crate) mod message;

pub use self::decoder::Refusal;
#[cfg(feature = "ethereum")]
pub use self::decoder::{MAX_DATA, decode};
