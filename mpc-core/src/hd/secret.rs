//! Child keys of a whole private key, for an import, or for moving funds after a recovery or an
//! export.

use zeroize::Zeroizing;

use super::{DerivationPath, Derive};
use crate::Misuse;
use crate::group::{Ed25519, Scalar, Secp256k1};
use crate::id::Suite;
use crate::keys::PublicKeyPackage;
use crate::secret::SecretScalar;
use crate::transcript::ciphersuite::{sha256, sha512};
use crate::verify::ed25519_verify_strict;

const CHAIN_CODE_LABEL: &[u8] = b"quorate/import/chain-code/v1\n";
const NONCE_KEY_LABEL: &[u8] = b"quorate/recover/nonce/v1\n";

/// The chain code for importing a private key that has none. `secret` is the scalar: big-endian for
/// secp256k1, and little-endian for Ed25519.
///
/// With a constant chain code, anybody could derive the children from the public key, which the
/// key's first payment reveals. This one is a hash of the secret, so a second import of the same
/// key has the same children.
#[must_use]
pub fn chain_code_from_secret(secret: &[u8; 32]) -> [u8; 32] {
    sha256(&[CHAIN_CODE_LABEL, secret])
}

impl PublicKeyPackage {
    /// The private key at `path`, from `root`, the private key at `m`. Both are scalars: big-endian
    /// for secp256k1, and little-endian for Ed25519. The result also reveals `root` to anyone who
    /// has the chain code.
    ///
    /// # Errors
    /// [`Misuse::InvalidKey`] if `root` is not this key's, or the path has no child.
    pub fn derive_secret(
        &self,
        root: &[u8; 32],
        path: &DerivationPath,
    ) -> Result<Zeroizing<[u8; 32]>, Misuse> {
        Ok(match self.purpose().suite() {
            Suite::Ed25519 => child_secret::<Ed25519>(self, root, path)?.dangerous_to_bytes(),
            Suite::Secp256k1 => child_secret::<Secp256k1>(self, root, path)?.dangerous_to_bytes(),
        })
    }

    /// Signs `message` with the Ed25519 key at `path`, from `root`, the private key at `m`. Other
    /// libraries need a seed, which a threshold key does not have. The signature is deterministic.
    ///
    /// # Errors
    /// [`Misuse::InvalidKey`] for a key of another curve, or as [`Self::derive_secret`].
    pub fn sign_ed25519_with_secret(
        &self,
        root: &[u8; 32],
        path: &DerivationPath,
        message: &[u8],
    ) -> Result<[u8; 64], Misuse> {
        let secret = child_secret::<Ed25519>(self, root, path)?;
        let public_key = secret.mul_base().encode();

        // RFC 8032 takes the key of its deterministic nonces from the seed. Here the scalar gives it.
        let secret_bytes = secret.dangerous_to_bytes();
        let nonce_key = Zeroizing::new(sha256(&[NONCE_KEY_LABEL, secret_bytes.as_slice()]));
        let nonce_hash = Zeroizing::new(sha512(&[nonce_key.as_slice(), message]));
        let nonce = SecretScalar::<Ed25519>::take(&mut Scalar::from_wide_le(&nonce_hash));

        let commitment = nonce.mul_base().encode();
        let challenge_hash = sha512(&[commitment.as_slice(), public_key.as_slice(), message]);
        let challenge = Scalar::<Ed25519>::from_wide_le(&challenge_hash);
        let response = *nonce.expose_secret() + challenge * *secret.expose_secret();

        let mut signature = [0; 64];
        let (first_half, second_half) = signature.split_at_mut(32);
        first_half.copy_from_slice(commitment.as_slice());
        second_half.copy_from_slice(&response.encode());

        // With a deterministic nonce, one faulty signature and one correct one reveal the key.
        let key = public_key.as_slice().first_chunk();
        if !key.is_some_and(|key| ed25519_verify_strict(key, message, &signature)) {
            return Err(Misuse::InvalidKey("its signature does not verify; use another machine"));
        }
        Ok(signature)
    }
}

fn child_secret<G: Derive>(
    package: &PublicKeyPackage,
    root: &[u8; 32],
    path: &DerivationPath,
) -> Result<SecretScalar<G>, Misuse> {
    let points = package.view::<G>().ok_or(Misuse::InvalidKey("the key is of another curve"))?;
    let child = super::derive(&points.group_key, package.chain_code(), path)
        .map_err(|_| Misuse::InvalidKey("the path has no child key; use the next index"))?;

    let mismatch = || Misuse::InvalidKey("the private key does not match the public key");
    let root = SecretScalar::<G>::decode("private key", root).map_err(|_| mismatch())?;
    let secret = SecretScalar::take(&mut (*root.expose_secret() + child.tweak));
    if secret.mul_base() != child.point {
        return Err(mismatch());
    }
    Ok(secret)
}
