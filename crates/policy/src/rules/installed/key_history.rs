//! Keeps each key either opaque or decoded, through all versions.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::base::problem::{DocumentError, Problem};
use crate::rules::document::undecoded::mixed_key;
use crate::rules::document::{Document, Wallet};

/// The id of each key that a version or its ancestors use, and whether its wallet was decoded.
// Shared between versions, since few of them add a key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct KeyHistory(Arc<BTreeSet<([u8; 32], bool)>>);

impl KeyHistory {
    /// Returns the history as of the next version.
    pub(super) fn after(&self, next: &Document) -> Self {
        let mut uses = Arc::clone(&self.0);
        for wallet in next.wallets().values() {
            let key_use = (wallet.key_id, wallet.chain.decodes_effects());
            if !uses.contains(&key_use) {
                Arc::make_mut(&mut uses).insert(key_use);
            }
        }
        Self(uses)
    }

    /// Returns whether the wallet's key has served a wallet of the other kind.
    pub(crate) fn is_mixed(&self, wallet: &Wallet) -> bool {
        self.0.contains(&(wallet.key_id, !wallet.chain.decodes_effects()))
    }

    /// Refuses a successor that gives a key a wallet of the other kind.
    pub(crate) fn check(&self, next: &Document) -> Result<(), DocumentError> {
        let Some(wallet) = next.wallets().values().find(|it| self.is_mixed(it)) else {
            return Ok(());
        };
        let (path, message) = ("wallet.key_id".to_owned(), mixed_key(wallet));
        Err(DocumentError { problems: vec![Problem { line: 1, column: 1, path, message }] })
    }
}
