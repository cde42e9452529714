//! Whose an input or output is: keys are derived here and compared; the paths beside them only say where to look.
//!
//! A path begins wherever its writer's knowledge does: at a seed, with hardened steps that nobody here can take; at the stored key;
//! at the wallet. Its last plain steps are the same for all of them.

use super::psbt::Named;
use super::{HARDENED, MAX_BELOW};
use crate::chain::BitcoinScript;
use crate::chains::secp256k1::output;
use crate::transaction::{MAX_PATH, Scheme, WalletKeys};

/// A key of the wallet and the output that pays it.
#[derive(Clone, Debug)]
pub(super) struct Own {
    pub(super) path: Vec<u32>,
    pub(super) key: Vec<u8>,
    pub(super) script: BitcoinScript,
}

/// The wallet, as far as its transactions are concerned.
pub(super) struct Wallet<'k> {
    keys: &'k dyn WalletKeys,
    pub(super) scheme: Scheme,
    /// The key at its path.
    pub(super) own: Own,
}

impl<'k> Wallet<'k> {
    /// `None` where there is no key at the path.
    pub(super) fn new(keys: &'k dyn WalletKeys, scheme: Scheme, path: &[u32]) -> Option<Self> {
        let own = derive(keys, scheme, path.to_vec())?;
        Some(Self { keys, scheme, own })
    }

    /// The key that an output pays, if it is the wallet's own or one that is named.
    pub(super) fn owner(&self, script: BitcoinScript, named: &[Named]) -> Option<Own> {
        if script == self.own.script {
            return Some(self.own.clone());
        }
        // What others name costs one hash here, and no derivation.
        let paid = named.iter().filter(|named| self.is_paid(script, named));
        paid.filter_map(|named| self.find(named)).next()
    }

    /// The key of the wallet that is named.
    pub(super) fn find(&self, named: &Named) -> Option<Own> {
        let plain = named.path.iter().rev().take_while(|step| **step < HARDENED);
        let most = plain.count().min(MAX_BELOW);
        (0..=most).rev().find_map(|below| {
            let from = named.path.len().checked_sub(below)?;
            let path = [self.own.path.as_slice(), named.path.get(from..)?].concat();
            let own = derive(self.keys, self.scheme, path)?;
            self.is_same(&named.key, &own.key).then_some(own)
        })
    }

    /// Whether a script is the one of a key.
    fn is_paid(&self, script: BitcoinScript, named: &Named) -> bool {
        let key = match named.key.len() {
            // Either of the two points has the same taproot output.
            32 if self.scheme == Scheme::Bip340 => [&[2], named.key.as_slice()].concat(),
            _ => named.key.clone(),
        };
        output(self.scheme, &key).is_ok_and(|own| own == script)
    }

    /// Whether a key as it is named is one of 33 bytes.
    fn is_same(&self, named: &[u8], key: &[u8]) -> bool {
        match (self.scheme, named.len()) {
            (Scheme::Bip340, 32) => key.get(1..) == Some(named),
            (Scheme::Bip340, _) => key.get(1..) == named.get(1..),
            _ => key == named,
        }
    }
}

fn derive(keys: &dyn WalletKeys, scheme: Scheme, path: Vec<u32>) -> Option<Own> {
    if path.len() > MAX_PATH || path.iter().any(|step| *step >= HARDENED) {
        return None;
    }
    let key = keys.public_key_at(&path)?;
    let script = output(scheme, &key).ok()?;
    Some(Own { path, key, script })
}
