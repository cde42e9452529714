//! The hashes of ECDSA signing tasks.
//!
//! A *task* is one signature that a decoded transaction needs. For ECDSA it holds the message
//! before hashing, and names the hash with which each signer computes the digest itself.

use super::{Hash, Scheme, Task};

/// The hash of an ECDSA task. Unlike [`Hash`](enum@Hash) it has the same variants in every build,
/// so signers can match it exhaustively.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EcdsaHash {
    /// SHA-256 twice.
    DoubleSha256,
    /// Keccak-256.
    Keccak256,
    /// SHA-256.
    Sha256,
}

/// Returns the hash of a task, or `None` if it is not an ECDSA task over a hashed message.
#[must_use]
pub const fn ecdsa_hash(task: &Task) -> Option<EcdsaHash> {
    match (task.scheme, task.hash) {
        (Scheme::Ecdsa, Hash::DoubleSha256) => Some(EcdsaHash::DoubleSha256),
        (Scheme::Ecdsa, Hash::Keccak256) => Some(EcdsaHash::Keccak256),
        (Scheme::Ecdsa, Hash::Sha256) => Some(EcdsaHash::Sha256),
        _ => None,
    }
}
