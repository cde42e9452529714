//! Ethereum transactions: the bytes that are hashed and signed in, typed transfers or a refusal out.
//!
//! The decoder understands legacy transactions with a chain id (EIP-155), access lists (EIP-2930) and the fee market
//! (EIP-1559). Contract creation, blobs (EIP-4844), delegations of the account (EIP-7702) and transactions for every chain
//! (before EIP-155) are refused.
//!
//! | data | becomes |
//! |---|---|
//! | none | [`Kind::Transfer`](crate::chain::Kind::Transfer) of the value |
//! | ERC-20 `transfer`, `transferFrom` | [`Kind::Erc20Transfer`](crate::chain::Kind::Erc20Transfer), whosever the tokens are |
//! | ERC-20 `approve`, `increaseAllowance`, `increaseApproval`, `permit`; `approve` of Permit2, at its address | [`Kind::Erc20Approve`](crate::chain::Kind::Erc20Approve) of the whole allowance (attack A102) |
//! | `setApprovalForAll`, `permit` of DAI | [`Kind::Erc20Approve`](crate::chain::Kind::Erc20Approve) of everything |
//! | anything else | [`Kind::ContractCall`](crate::chain::Kind::ContractCall), for which a rule must name contract and selector |
//!
//! Known functions take exactly their arguments, each padded as the ABI says; a call that nearly is one is refused and never
//! passes as unknown data. The fee counted is the whole gas limit at the highest price; second layers that take a further fee
//! outside of gas take it on top.

pub(super) mod address;
#[cfg_attr(not(feature = "ethereum"), path = "evm/absent.rs")]
mod decoder;
pub(super) mod family;
pub(crate) mod message;

pub use self::decoder::Refusal;
#[cfg(feature = "ethereum")]
pub use self::decoder::{MAX_DATA, decode};
