//! Decides whether an input or output belongs to the wallet by deriving keys and comparing them.
//! The paths in a PSBT are only hints.
//!
//! A path may start at a seed (with hardened steps that cannot be derived here), at the stored key,
//! or at the wallet. Its last non-hardened steps are the same in all three cases.

use super::psbt::KeyHint;
use super::{HARDENED, MAX_BELOW};
use crate::base::path::MAX_PATH;
use crate::chains::bitcoin::address::BitcoinScript;
use crate::chains::secp256k1::output;
use crate::chains::transaction::{Scheme, WalletKeys};

/// A key of the wallet and the output that pays it.
#[derive(Clone, Debug)]
pub(super) struct OwnedKey {
    pub(super) path: Vec<u32>,
    pub(super) key: Vec<u8>,
    pub(super) script: BitcoinScript,
}

/// The wallet's keys.
pub(super) struct Wallet<'k> {
    keys: &'k dyn WalletKeys,
    pub(super) scheme: Scheme,
    /// The key at its path.
    pub(super) own: OwnedKey,
}

impl<'k> Wallet<'k> {
    /// Returns `None` if there is no key at the path.
    pub(super) fn new(keys: &'k dyn WalletKeys, scheme: Scheme, path: &[u32]) -> Option<Self> {
        let own = derive(keys, scheme, path.to_vec())?;
        Some(Self { keys, scheme, own })
    }

    /// Returns the wallet key that a script pays: the key at the wallet's path, or one of the
    /// hinted keys.
    pub(super) fn owner(&self, script: BitcoinScript, hints: &[KeyHint]) -> Option<OwnedKey> {
        if script == self.own.script {
            return Some(self.own.clone());
        }
        // Filtering first costs one hash for each third-party key, instead of a derivation.
        let paid = hints.iter().filter(|hint| self.is_paid(script, hint));
        paid.filter_map(|hint| self.find(hint)).next()
    }

    /// Like [`owner`](Self::owner), for any script.
    pub(super) fn owner_of(&self, script: &bitcoin::Script, hints: &[KeyHint]) -> Option<OwnedKey> {
        self.owner(BitcoinScript::read(script)?, hints)
    }

    /// Derives the wallet key that a hint refers to, if there is one.
    pub(super) fn find(&self, hint: &KeyHint) -> Option<OwnedKey> {
        // Try each non-hardened ending of the hinted path below the wallet's path, longest first.
        let steps = hint.path.as_deref().unwrap_or_default();
        let plain = steps.iter().rev().take_while(|step| **step < HARDENED);
        let most = plain.count().min(MAX_BELOW);
        (0..=most).rev().find_map(|below| {
            let from = steps.len().checked_sub(below)?;
            let path = [self.own.path.as_slice(), steps.get(from..)?].concat();
            let own = derive(self.keys, self.scheme, path)?;
            self.is_same(&hint.key, &own.key).then_some(own)
        })
    }

    /// Returns whether a script pays the hinted key.
    fn is_paid(&self, script: BitcoinScript, hint: &KeyHint) -> bool {
        let key = match hint.key.len() {
            // The prefix 2 selects the point with even y. Both points with this x coordinate have
            // the same taproot output.
            32 if self.scheme == Scheme::Bip340 => [&[2], hint.key.as_slice()].concat(),
            _ => hint.key.clone(),
        };
        output(self.scheme, &key).is_ok_and(|own| own == script)
    }

    /// Compares a hinted key, which may be x-only, with a compressed key.
    fn is_same(&self, hint: &[u8], key: &[u8]) -> bool {
        match (self.scheme, hint.len()) {
            (Scheme::Bip340, 32) => key.get(1..) == Some(hint),
            (Scheme::Bip340, _) => key.get(1..) == hint.get(1..),
            _ => key == hint,
        }
    }
}

fn derive(keys: &dyn WalletKeys, scheme: Scheme, path: Vec<u32>) -> Option<OwnedKey> {
    if path.len() > MAX_PATH || path.iter().any(|step| *step >= HARDENED) {
        return None;
    }
    let key = keys.public_key_at(&path)?;
    let script = output(scheme, &key).ok()?;
    Some(OwnedKey { path, key, script })
}
