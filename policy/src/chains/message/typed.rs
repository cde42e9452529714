//! Typed data (EIP-712). The JSON is parsed into one tree of values, which is then hashed, shown,
//! matched and counted.
//!
//! Libraries parse JSON leniently and differ from each other. Anything that two of them could hash
//! differently is refused: a duplicate key, a surplus or missing value, a number that not every
//! program reads exactly, or a domain that contradicts its type.
//!
//! `types.EIP712Domain` may be omitted, as ethers and others do. It is then inferred from the
//! domain's fields.

pub use super::bounds::{MAX_DEPTH, MAX_JSON, MAX_TYPES, MAX_VALUES};
#[cfg(not(quorate_node_only))]
pub use crate::chains::evm::message::typed::find;
