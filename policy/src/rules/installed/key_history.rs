//! Records the use of each key through all versions, and keeps it either opaque or decoded.
//!
//! An *opaque* wallet signs bytes that no decoder reads. Those bytes could be a payment of a
//! *decoded* wallet with the same key, which would avoid that wallet's rules. A key therefore never
//! serves both kinds, not even in different versions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::base::problem::{DocumentError, Problem};
use crate::chains::types::Chain;
use crate::rules::document::undecoded::mixed_key;
use crate::rules::document::{Document, Wallet};

/// The [paths](wallet_paths) at which one key has served each chain.
type KeyUses = BTreeMap<Chain, BTreeSet<Vec<u32>>>;

/// The uses of each key id in a policy version and its ancestors.
// Shared between versions, since few of them add a wallet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyHistory(Arc<BTreeMap<[u8; 32], Arc<KeyUses>>>);

impl KeyHistory {
    /// Returns the history with the wallets of another version.
    #[must_use]
    pub fn after(&self, next: &Document) -> Self {
        let mut history = self.clone();
        for wallet in next.wallets().values() {
            let paths = wallet_paths(next, wallet);
            if history.paths(wallet).is_some_and(|known| known.is_superset(&paths)) {
                continue;
            }

            let uses = Arc::make_mut(&mut history.0).entry(wallet.key_id).or_default();
            Arc::make_mut(uses).entry(wallet.chain).or_default().extend(paths);
        }
        history
    }

    /// Returns the paths at which the wallet's key has served the wallet's chain, if it has.
    pub(super) fn paths(&self, wallet: &Wallet) -> Option<&BTreeSet<Vec<u32>>> {
        self.0.get(&wallet.key_id)?.get(&wallet.chain)
    }

    /// Returns the paths at which a key has served any chain.
    pub(crate) fn paths_of_key(&self, key_id: &[u8; 32]) -> impl Iterator<Item = &Vec<u32>> {
        self.0.get(key_id).into_iter().flat_map(|uses| uses.values().flatten())
    }

    /// Iterates over each key id and chain, with the paths.
    pub(super) fn uses(&self) -> impl Iterator<Item = ([u8; 32], Chain, &BTreeSet<Vec<u32>>)> {
        self.0.iter().flat_map(|(key_id, uses)| {
            uses.iter().map(move |(chain, paths)| (*key_id, *chain, paths))
        })
    }

    /// Returns whether the wallet's key has served a wallet of the other kind.
    pub(crate) fn is_mixed(&self, wallet: &Wallet) -> bool {
        let differs = |chain: &Chain| chain.decodes_effects() != wallet.chain.decodes_effects();
        self.0.get(&wallet.key_id).is_some_and(|uses| uses.keys().any(differs))
    }

    /// Refuses a successor that gives a key a wallet of the other kind.
    pub(crate) fn check(&self, next: &Document) -> Result<(), DocumentError> {
        let Some(wallet) = next.wallets().values().find(|wallet| self.is_mixed(wallet)) else {
            return Ok(());
        };
        let path = "wallet.key_id".to_owned();
        let message = mixed_key(wallet);
        Err(DocumentError { problems: vec![Problem { line: 1, column: 1, path, message }] })
    }
}

/// Returns the paths of a wallet's main address and of the first address of each of its branches.
pub(super) fn wallet_paths(document: &Document, wallet: &Wallet) -> BTreeSet<Vec<u32>> {
    let mut paths = BTreeSet::from([wallet.path.clone()]);
    if let Some(range) = document.children_of(&wallet.id) {
        paths.extend(range.path_of(*range.indices().start()));
    }
    if wallet.chain.implementation().info().owns_child_keys {
        // Branch 0 has the receiving addresses, and branch 1 the change addresses.
        paths.extend([0, 1].map(|branch| [wallet.path.as_slice(), &[branch, 0]].concat()));
    }
    paths
}
