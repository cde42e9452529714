//! Re-exports of the public key types, for crates that must not depend on the MPC protocols
//! directly.
//!
//! A [`PublicKeyPackage`] is public, and is enough to derive every child key and address offline.

#[cfg(not(quorate_node_only))]
pub use quorate_core::hd::ExtendedKey;
pub use quorate_core::hd::{ChildKey, DerivationPath, HdError, MAX_DEPTH};
pub use quorate_core::id::Purpose;
pub use quorate_core::keys::PublicKeyPackage;
