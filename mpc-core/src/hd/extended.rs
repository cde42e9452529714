//! Derivation of many children of one key, as for a range of deposit addresses.

use super::{DerivationPath, Derive, HdError, direct_child};
use crate::group::{Ed25519, EncodedPoint, Scalar, Secp256k1, Table};
use crate::keys::PublicKeyPackage;

/// A public key with its chain code, from which children are derived in variable time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExtendedKey {
    point: KeyPoint,
    chain_code: [u8; 32],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum KeyPoint {
    Ed25519(EncodedPoint<Ed25519>),
    Secp256k1(EncodedPoint<Secp256k1>),
}

impl ExtendedKey {
    /// The stored key itself; `None` if its curve has no child keys.
    #[must_use]
    pub fn root(package: &PublicKeyPackage) -> Option<Self> {
        let point = match package.view::<Ed25519>() {
            Some(points) => KeyPoint::Ed25519(EncodedPoint::new(points.group_key)),
            None => KeyPoint::Secp256k1(EncodedPoint::new(package.view::<Secp256k1>()?.group_key)),
        };
        Some(Self { point, chain_code: *package.chain_code() })
    }

    /// The key at `path` below this one.
    ///
    /// # Errors
    /// [`HdError::NoSuchChild`].
    pub fn derive(&self, path: &DerivationPath) -> Result<Self, HdError> {
        let mut chain_code = self.chain_code;
        let point = match self.point {
            KeyPoint::Ed25519(key) => KeyPoint::Ed25519(descend(key, &mut chain_code, path)?),
            KeyPoint::Secp256k1(key) => KeyPoint::Secp256k1(descend(key, &mut chain_code, path)?),
        };
        Ok(Self { point, chain_code })
    }

    /// 32 bytes (Ed25519) or 33 bytes SEC1 compressed (secp256k1).
    #[must_use]
    pub fn public_key(&self) -> &[u8] {
        match &self.point {
            KeyPoint::Ed25519(key) => key.as_slice(),
            KeyPoint::Secp256k1(key) => key.as_slice(),
        }
    }

    /// The chain code.
    #[must_use]
    pub const fn chain_code(&self) -> &[u8; 32] {
        &self.chain_code
    }
}

/// Returns the key at `path` below `key`, and replaces `chain_code` by that key's.
fn descend<G: Derive>(
    mut key: EncodedPoint<G>,
    chain_code: &mut [u8; 32],
    path: &DerivationPath,
) -> Result<EncodedPoint<G>, HdError> {
    // This table needs half the additions of the curve libraries' tables.
    let mul_base = |tweak: &Scalar<G>| Table::<G>::generator().mul_vartime(tweak);
    for index in path.indices() {
        let child = direct_child(&key, chain_code, *index, mul_base)?;
        key = EncodedPoint::new(child.point);
        *chain_code = child.chain_code;
    }
    Ok(key)
}
