//! Public keys in OpenSSH format.

use ssh_key::public::KeyData;
use ssh_key::{Algorithm, EcdsaCurve};

use crate::base::public_key::{CredentialError, check_ed25519, ed25519_material, p256_material};

/// Returns whether a SEC 1 point is not in the form `04 || x || y`.
const fn is_compressed(sec1: &[u8]) -> bool {
    !matches!(sec1, [0x04, ..])
}

/// Validates a key and returns its canonical text.
pub(super) fn parse(text: &str) -> Result<String, CredentialError> {
    let mut key = ssh_key::PublicKey::from_openssh(text).map_err(|_| CredentialError::NotSsh)?;
    match key.algorithm() {
        Algorithm::Ed25519
        | Algorithm::SkEd25519
        | Algorithm::Ecdsa { curve: EcdsaCurve::NistP256 }
        | Algorithm::SkEcdsaSha2NistP256 => {}
        _ => return Err(CredentialError::SshAlgorithm),
    }

    match key.key_data() {
        KeyData::Ed25519(public) => check_ed25519(&public.0)?,
        KeyData::SkEd25519(public) => check_ed25519(&public.public_key().0)?,
        // OpenSSH does not support the compressed form, and it would give one key two encodings.
        KeyData::Ecdsa(public) if is_compressed(public.as_sec1_bytes()) => {
            return Err(CredentialError::NotSsh);
        }
        KeyData::SkEcdsaSha2NistP256(public) if is_compressed(public.ec_point().as_bytes()) => {
            return Err(CredentialError::NotSsh);
        }
        _ => {}
    }

    key.set_comment("");
    key.to_openssh().map(|line| line.trim_end().to_owned()).map_err(|_| CredentialError::NotSsh)
}

/// Returns the curve and the point as text, so that one key compares equal in every format.
pub(super) fn material(line: &str) -> String {
    match ssh_key::PublicKey::from_openssh(line).map(|key| key.key_data().clone()) {
        Ok(KeyData::Ed25519(public)) => ed25519_material(&public.0),
        Ok(KeyData::SkEd25519(public)) => ed25519_material(&public.public_key().0),
        Ok(KeyData::Ecdsa(public)) => p256_material(public.as_sec1_bytes()),
        Ok(KeyData::SkEcdsaSha2NistP256(public)) => p256_material(public.ec_point().as_bytes()),
        _ => line.to_owned(),
    }
}
