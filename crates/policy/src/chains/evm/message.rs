//! Typed data (EIP-712).

pub(crate) mod effect;
mod safe;
pub(crate) mod typed;
