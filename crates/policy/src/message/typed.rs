//! Typed data (EIP-712): JSON in, one tree of values out. What is hashed, shown, matched and counted are the values of that tree.
//!
//! Libraries read JSON loosely, and not alike. Whatever two of them could hash differently is refused here: a name that is there twice,
//! a value that no type asks for or that is missing, a number that not every program reads exactly, a domain whose type says something
//! else than the domain.
//!
//! `types.EIP712Domain` may be left out, as ethers and others do it: the domain has the fields that are there.

pub use super::bounds::{MAX_DEPTH, MAX_JSON, MAX_TYPES, MAX_VALUES};
pub use crate::chains::evm::message::typed::find;
