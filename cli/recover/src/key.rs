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

use crate::{Error, ErrorKind};

/// A scalar in its curve's encoding: big-endian on secp256k1, little-endian on Ed25519.
pub(crate) type SecretKeyBytes = Zeroizing<[u8; 32]>;

/// The source of a rebuilt key. Only backups sign the chain code.
#[derive(Clone, Copy)]
pub(crate) enum KeySource {
    Backups,
    Export,
    ExitKit,
}

/// A secret key that matches the public key of its package.
#[expect(missing_debug_implementations, reason = "it holds a secret")]
pub struct RecoveredKey {
    pub(crate) package: PublicKeyPackage,
    /// Whether a signature or a second copy shows that the package's chain code is undamaged.
    has_confirmed_chain_code: bool,
    pub(crate) source: KeySource,
    secret: SecretKeyBytes,
}

impl RecoveredKey {
    /// Checks a secret against the public key.
    pub(crate) fn new(
        package: PublicKeyPackage,
        secret: SecretKeyBytes,
        source: KeySource,
    ) -> Result<Self, Error> {
        let has_confirmed_chain_code = matches!(source, KeySource::Backups);
        let key = Self { package, has_confirmed_chain_code, source, secret };
        key.secret_at(&DerivationPath::default())?;
        Ok(key)
    }

    /// Interpolates a threshold of shares from signed backups.
    pub(crate) fn from_shares(
        package: PublicKeyPackage,
        shares: &BTreeMap<PartyIndex, KeyShare>,
    ) -> Result<Self, Error> {
        let secret = match package.purpose().suite() {
            Suite::Ed25519 => interpolate::<Ed25519>(shares),
            Suite::Secp256k1 => interpolate::<Secp256k1>(shares),
        };
        Self::new(package, secret.ok_or_else(mismatch)?, KeySource::Backups)
    }

    /// The key's public data.
    #[must_use]
    pub const fn package(&self) -> &PublicKeyPackage {
        &self.package
    }

    /// Returns the chain code, if a signature or a second copy shows that it is undamaged.
    #[must_use]
    pub fn confirmed_chain_code(&self) -> Option<&[u8; 32]> {
        self.has_confirmed_chain_code.then(|| self.package.chain_code())
    }

    /// Confirms the key and its chain code by a second copy of its package, of any epoch.
    ///
    /// # Errors
    /// The package is of another key.
    pub fn confirm(&mut self, expected: &PublicKeyPackage) -> Result<(), Error> {
        if expected.purpose() != self.package.purpose()
            || expected.public_key() != self.package.public_key()
            || expected.chain_code() != self.package.chain_code()
        {
            let message = "the recovered key or its chain code differs from that in --package";
            return Err(Error::new(ErrorKind::Mismatch, message)
                .hint("check that the files are unmodified and belong to the same key"));
        }
        self.has_confirmed_chain_code = true;
        Ok(())
    }

    /// Derives the secret at a path, and checks it against the public key that nodes derive.
    ///
    /// # Errors
    /// They do not match.
    pub fn secret_at(&self, path: &DerivationPath) -> Result<SecretKeyBytes, Error> {
        self.package.derive_secret(&self.secret, path).map_err(|_| mismatch())
    }

    /// Signs with the Ed25519 key at a path.
    pub(crate) fn sign(&self, path: &DerivationPath, message: &[u8]) -> Result<[u8; 64], Error> {
        self.package.sign_ed25519_with_secret(&self.secret, path, message).map_err(Error::internal)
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

fn mismatch() -> Error {
    Error::new(ErrorKind::Mismatch, "the secret does not match the public key")
        .hint("check that all files are unmodified and belong to the same key")
}
