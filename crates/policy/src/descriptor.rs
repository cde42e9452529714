//! Output descriptors (BIP 380 and those after it): what Bitcoin Core, Sparrow, BDK or BTCPay need to watch a wallet of the cluster and to
//! build its transactions. The PSBTs that they write then name keys where [`crate::bitcoin`] looks for them.
//!
//! The stored key is the root here: it stands at depth 0, and the origin of every key begins with its fingerprint. What a taproot key
//! had before it was stored (the tweak of a key that the nodes generated, a seed's path of one that was imported) is no part of that,
//! so the addresses are those that the nodes sign for.

pub use crate::chains::bitcoin::descriptor::{Descriptors, of};
