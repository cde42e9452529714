//! Translates between a wallet's key and items and the decoders' keys and signing tasks.

use std::cell::Cell;

use bitcoin::TapSighash;
use bitcoin::hashes::Hash as _;
use quorate_core::hd::DerivationPath;
use quorate_core::id::Purpose;
use quorate_core::keys::PublicKeyPackage;
use quorate_core::party::channel::{self, Item};
use quorate_policy::transaction::{Hash, Scheme, Task, Tweak, WalletKeys};

/// The most keys that are derived for one batch. A PSBT could otherwise ask for thousands. An
/// output whose key is not derived counts as a payment, and such an input is refused.
const MAX_DERIVATIONS: usize = 512;

/// The public keys of the wallet whose batch is reviewed.
pub(super) struct BatchKeys<'a> {
    public: &'a PublicKeyPackage,
    derivations_left: Cell<usize>,
}

impl<'a> BatchKeys<'a> {
    pub(super) const fn new(public: &'a PublicKeyPackage) -> Self {
        Self { public, derivations_left: Cell::new(MAX_DERIVATIONS) }
    }
}

impl WalletKeys for BatchKeys<'_> {
    fn scheme(&self) -> Option<Scheme> {
        match self.public.purpose() {
            Purpose::Bip340 => Some(Scheme::Bip340),
            Purpose::Ecdsa => Some(Scheme::Ecdsa),
            Purpose::Ed25519 => Some(Scheme::Ed25519),
            Purpose::EcdsaRaw => None,
        }
    }

    fn public_key_at(&self, path: &[u32]) -> Option<Vec<u8>> {
        self.derivations_left.set(self.derivations_left.get().checked_sub(1)?);
        let child = self.public.derive(&DerivationPath::new(path).ok()?).ok()?;
        Some(child.public_key)
    }
}

/// Returns whether the items are exactly the tasks, in any order.
pub(super) fn are_same(items: &[Item], tasks: &[Task]) -> bool {
    // A payload's tasks differ from each other, so no item can stand for two of them.
    items.len() == tasks.len()
        && tasks.iter().all(|task| items.iter().any(|item| is_same(item, task)))
}

fn is_same(item: &Item, task: &Task) -> bool {
    let sighash;
    let (algorithm, message) = match item.scheme {
        channel::Scheme::EcdsaDoubleSha256 => {
            ((Scheme::Ecdsa, Hash::DoubleSha256, Tweak::None), item.preimage.as_slice())
        }
        channel::Scheme::EcdsaKeccak256 => {
            ((Scheme::Ecdsa, Hash::Keccak256, Tweak::None), item.preimage.as_slice())
        }
        channel::Scheme::Ed25519 => {
            ((Scheme::Ed25519, Hash::None, Tweak::None), item.preimage.as_slice())
        }
        channel::Scheme::TaprootKeyPath { merkle_root: None } => {
            sighash = TapSighash::hash(&item.preimage).to_byte_array();
            ((Scheme::Bip340, Hash::None, Tweak::TaprootKeyPath), sighash.as_slice())
        }
        _ => return false,
    };
    algorithm == (task.scheme, task.hash, task.tweak)
        && item.path.indices() == task.path
        && message == task.message
}
