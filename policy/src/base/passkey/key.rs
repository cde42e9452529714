//! The public key of a passkey.
//!
//! DER gives a `SubjectPublicKeyInfo` one encoding, so each accepted algorithm is a fixed prefix
//! and a point.

use super::PasskeyError;
use crate::base::public_key::{check_ed25519, ed25519_material, p256_material};

/// RFC 5480: `id-ecPublicKey` on `secp256r1`, and a bit string of 65 bytes.
const P256_PREFIX: &[u8] = b"\x30\x59\x30\x13\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07\x03\x42\x00";
/// RFC 8410: `id-Ed25519`, and a bit string of 32 bytes.
const ED25519_PREFIX: &[u8] = b"\x30\x2a\x30\x05\x06\x03\x2b\x65\x70\x03\x21\x00";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum PublicKey {
    Ed25519([u8; 32]),
    /// `04 || x || y`.
    P256([u8; 65]),
}

impl PublicKey {
    pub(super) fn from_spki(spki: &[u8]) -> Result<Self, PasskeyError> {
        if let Some(point) = spki.strip_prefix(ED25519_PREFIX) {
            let point = point.try_into().map_err(|_| PasskeyError::Point)?;
            check_ed25519(&point).map_err(|_| PasskeyError::Point)?;
            return Ok(Self::Ed25519(point));
        }

        let point = spki.strip_prefix(P256_PREFIX).ok_or(PasskeyError::Key)?;
        let point = point.try_into().map_err(|_| PasskeyError::Point)?;
        #[cfg(feature = "passkey")]
        if !super::es256::is_point(&point) {
            return Err(PasskeyError::Point);
        }
        Ok(Self::P256(point))
    }

    pub(super) fn to_spki(&self) -> Vec<u8> {
        match self {
            Self::Ed25519(point) => [ED25519_PREFIX, point].concat(),
            Self::P256(point) => [P256_PREFIX, point].concat(),
        }
    }

    /// Returns the curve and point as text, which is equal for one key in any credential format.
    pub(super) fn material(&self) -> String {
        match self {
            Self::Ed25519(point) => ed25519_material(point),
            Self::P256(point) => p256_material(point),
        }
    }

    #[cfg(feature = "passkey")]
    pub(super) fn verify(&self, message: &[u8], signature: &[u8]) -> bool {
        match self {
            Self::Ed25519(point) => signature.try_into().is_ok_and(|signature| {
                crate::base::ed25519::verify_ed25519(point, message, signature)
            }),
            Self::P256(point) => super::es256::verify(point, message, signature),
        }
    }
}
