//! Adapts a threshold key's public package to the policy's `WalletKeys`.
//!
//! The policy needs a key's scheme and derived public keys to recognise a wallet's own addresses.
//! It does not depend on the MPC crate, so this module connects the two.
use quorate_core::{hd::DerivationPath, id::Purpose, keys::PublicKeyPackage};
use quorate_policy::transaction::{CachingKeys, Memory, Scheme, WalletKeys};

/// A public key package as a source of wallet keys.
#[derive(Clone, Copy, Debug)]
pub struct PackageKeys<'p>(pub &'p PublicKeyPackage);

impl PackageKeys<'_> {
    /// Adds a cache of the transactions decoded for these keys.
    #[must_use]
    pub fn remembering(self, memory: &Memory) -> CachingKeys<'_, Self> {
        let identity = [&self.0.public_key()[..], self.0.chain_code()].concat();
        CachingKeys::new(self, identity, memory)
    }
}

impl WalletKeys for PackageKeys<'_> {
    fn scheme(&self) -> Option<Scheme> {
        match self.0.purpose() {
            Purpose::Bip340 => Some(Scheme::Bip340),
            Purpose::Ecdsa => Some(Scheme::Ecdsa),
            Purpose::Ed25519 => Some(Scheme::Ed25519),
            // The policy cannot evaluate raw digests, so no wallet may use such a key.
            Purpose::EcdsaRaw => None,
        }
    }

    fn public_key_at(&self, path: &[u32]) -> Option<Vec<u8>> {
        let path = DerivationPath::new(path).ok()?;
        self.0.derive(&path).ok().map(|child| child.public_key)
    }
}
