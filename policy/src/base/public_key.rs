//! Validates and compares the public keys inside credentials of every kind.
//!
//! A credential is the key of a person or a service in the policy. Its *material* is its curve and
//! point as text, which is equal for one key in any format. Comparing materials prevents one key
//! from being enrolled for two people.

use ed25519_dalek::VerifyingKey;

/// Error parsing a public key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CredentialError {
    /// The kind is none of `ed25519`, `passkey` and `ssh`.
    #[error("credential kind must be \"ed25519\", \"passkey\" or \"ssh\"")]
    BadKind,
    /// Not 64 lower-case hexadecimal digits.
    #[error("ed25519 key must be 64 lower-case hexadecimal digits")]
    NotHex,
    /// Not a line that OpenSSH would write.
    #[error("ssh key must be one line of an OpenSSH public key file")]
    NotSsh,
    /// An SSH algorithm that is not accepted.
    #[error(
        "ssh key must be ssh-ed25519, sk-ssh-ed25519@openssh.com, ecdsa-sha2-nistp256 or sk-ecdsa-sha2-nistp256@openssh.com"
    )]
    SshAlgorithm,
    /// The point is not on the curve, has small order (so that any signature verifies), or is not
    /// canonically encoded.
    #[error("ed25519 key is not a usable curve point")]
    WeakKey,
}

pub(crate) fn ed25519_material(point: &[u8; 32]) -> String {
    format!("ed25519 {}", hex::encode(point))
}

pub(crate) fn p256_material(point: &[u8]) -> String {
    format!("p256 {}", hex::encode(point))
}

pub(crate) fn check_ed25519(bytes: &[u8; 32]) -> Result<(), CredentialError> {
    match VerifyingKey::from_bytes(bytes) {
        // The library also accepts non-canonical encodings of some points, which a text comparison
        // would treat as different keys.
        Ok(key) if !key.is_weak() && key.to_edwards().compress().as_bytes() == bytes => Ok(()),
        _ => Err(CredentialError::WeakKey),
    }
}
