//! Chain families: the conformance suite, published vectors, comparisons with other
//! implementations, consensus checks and every refusal. Names starting with `a` and a number follow
//! the catalogue of attacks.

#![expect(
    clippy::arithmetic_side_effects,
    clippy::cast_possible_truncation,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    reason = "helpers of tests stand outside test functions and fail the test just the same"
)]

mod abi;
mod bitcoin_anchors;
mod bitcoin_fields;
mod bitcoin_memory;
mod bitcoin_refusals;
mod bitcoin_rules;
mod bitcoin_signed;
mod bitcoin_sizes;
mod bitcoin_unsupported;
mod bitcoin_wallets;
mod boundary;
mod conformance;
mod ethereum;
mod ethereum_calls;
pub(crate) mod ethereum_payloads;
pub(crate) mod keys;
mod messages;
#[cfg(feature = "opaque")]
mod opaque;
mod pinned;
pub(crate) mod psbt;
#[cfg(feature = "tron")]
mod tron;
