//! Signing: FROST shares, ECDSA's online rounds, and the preprocessing that fills its pools.

pub(crate) mod batch;
pub(crate) mod ecdsa;
mod explanations;
pub(crate) mod frost;
pub(crate) mod preprocessing;
pub(crate) mod request;
