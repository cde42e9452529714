//! A whole secret key, and the secrets of its children.
#![expect(clippy::arithmetic_side_effects, reason = "field operations wrap by definition")]

use std::collections::BTreeMap;

use quorate_core::{
    group::{Ed25519, Scalar, Secp256k1},
    hd::DerivationPath,
    id::{PartyIndex, Suite},
    keys::{KeyGroup, KeyShare, PublicKeyPackage},
    polynomial::lagrange_at_zero,
    secret::SecretScalar,
};
use zeroize::Zeroizing;

use crate::fail::{Exit, Fail};

/// A scalar in its curve's encoding: big-endian on secp256k1, little-endian on Ed25519.
pub(super) type SecretKeyBytes = Zeroizing<[u8; 32]>;

/// A secret key that matches the public key of its package.
pub(super) struct RecoveredKey {
    pub(super) package: PublicKeyPackage,
    /// Whether a signature or a second copy shows that the package's chain code is undamaged.
    pub(super) has_confirmed_chain_code: bool,
    secret: SecretKeyBytes,
}

impl RecoveredKey {
    /// Checks a secret against the public key. The chain code is not confirmed.
    pub(super) fn new(package: PublicKeyPackage, secret: SecretKeyBytes) -> Result<Self, Fail> {
        let key = Self { package, has_confirmed_chain_code: false, secret };
        key.secret_at(&DerivationPath::default())?;
        Ok(key)
    }

    /// Interpolates a threshold of shares from signed backups.
    pub(super) fn from_shares(
        package: PublicKeyPackage,
        shares: &BTreeMap<PartyIndex, KeyShare>,
    ) -> Result<Self, Fail> {
        let secret = match package.purpose().suite() {
            Suite::Ed25519 => interpolate::<Ed25519>(shares),
            Suite::Secp256k1 => interpolate::<Secp256k1>(shares),
        };
        let key = Self::new(package, secret.ok_or_else(mismatch)?)?;
        Ok(Self { has_confirmed_chain_code: true, ..key })
    }

    /// Derives the secret at a path, and checks it against the public key that nodes derive.
    pub(super) fn secret_at(&self, path: &DerivationPath) -> Result<SecretKeyBytes, Fail> {
        self.package.derive_secret(&self.secret, path).map_err(|_| mismatch())
    }

    /// Signs with the Ed25519 key at a path.
    pub(super) fn sign(&self, path: &DerivationPath, message: &[u8]) -> Result<[u8; 64], Fail> {
        self.package.sign_ed25519_with_secret(&self.secret, path, message).map_err(Fail::failed)
    }
}

fn interpolate<G: KeyGroup>(shares: &BTreeMap<PartyIndex, KeyShare>) -> Option<SecretKeyBytes> {
    let weights = lagrange_at_zero::<G>(&shares.keys().copied().collect()).ok()?;
    let mut sum = SecretScalar::new(Scalar::<G>::zero());
    for (index, weight) in weights {
        let (_, share) = shares.get(&index)?.view::<G>()?;
        sum = SecretScalar::take(&mut (*sum.expose_secret() + weight * *share.expose_secret()));
    }
    Some(sum.dangerous_to_bytes())
}

fn mismatch() -> Fail {
    Fail::new(Exit::CheckFailed, "the secret does not match the public key")
        .hint("check that all files are unmodified and belong to the same key")
}
