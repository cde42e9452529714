//! Output descriptors (BIP 380 and following), with which Bitcoin Core, Sparrow, BDK or BTCPay can
//! watch a wallet and build its transactions. Their PSBTs then carry the key paths that
//! [`crate::bitcoin`] expects.
//!
//! The stored key is the root: it has depth 0, and every key origin starts with its fingerprint.
//! Its earlier history (the taproot tweak of a generated key, the seed path of an imported one) is
//! not included, so the addresses are those that the nodes sign for.

pub use crate::chains::bitcoin::descriptor::{Descriptors, of};
