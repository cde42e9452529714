//! Threshold signing: FROST, the online rounds of ECDSA, and ECDSA preprocessing.
//!
//! A signer keeps this order: lock the state, authorize, spend the nonces, queue the rows, unlock,
//! await the store and the audit log, check again with `still_allowed`, release.

pub(crate) mod ecdsa;
pub(crate) mod frost;
pub(crate) mod preprocessing;
