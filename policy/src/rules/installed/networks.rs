//! Keeps the keys of a main network apart from those of its test networks.
//!
//! A new wallet may not share a secret key between a main network and a test network whose
//! signatures are valid on both. The check covers every path, key id and earlier policy version.
//!
//! Only a version's direct submission is checked. Earlier releases accepted such wallets, and
//! parties know different keys, so refusing a stored, certified or attested version would fork the
//! cluster's history. A test wallet that got into force that way signs nothing: each party refuses
//! its requests with [`check_test_wallet`].

use std::collections::{BTreeMap, BTreeSet};

use super::Installed;
use super::key_history::{KeyHistory, wallet_paths};
use crate::base::id::WalletId;
use crate::base::wallet_selector::wallet_id;
use crate::chains::intent::Intent;
use crate::chains::types::Chain;
use crate::rules::document::{Document, Wallet};

/// Returns the public key at a path below the key with this id, if the caller knows that key.
pub type PublicKeyLookup<'a> = &'a dyn Fn(&[u8; 32], &[u32]) -> Option<Vec<u8>>;

/// A wallet whose key serves both a main network and one of its test networks.
#[derive(Clone, Debug, thiserror::Error)]
#[error(
    "wallet {wallet} on {chain} shares its secret key with a current or former wallet on {other}, and a signature is valid on both networks"
)]
pub struct NetworkConflict {
    wallet: WalletId,
    chain: Chain,
    other: Chain,
}

impl NetworkConflict {
    /// The hint for a refused version.
    pub const HINT: &'static str = "give the wallet a new key from `quorate key create`";

    /// The hint for a refused request.
    pub const REQUEST_HINT: &'static str = "this test wallet could spend real funds, so it signs nothing; replace it with a wallet on a new key from `quorate key create`";
}

/// Returns the main network that accepts the signatures of a test network; `None` for any other
/// chain.
#[must_use]
pub fn main_network_of(chain: Chain) -> Option<Chain> {
    let main = Chain::parse(chain.implementation().info().address_networks.first()?).ok()?;
    let is_test = chain != main && chain.decodes_effects() && chain.shares_transactions_with(main);
    is_test.then_some(main)
}

/// Returns whether a chain is known to be a test network. Any other chain may hold real funds.
#[must_use]
pub fn is_test_network(chain: Chain) -> bool {
    main_network_of(chain).is_some() || chain.implementation().is_known_test_network(chain)
}

/// Checks the wallets that a newly submitted version adds or extends.
///
/// # Errors
/// The first conflict.
pub fn check_networks(
    current: Option<&Installed>,
    next: &Document,
    keys: PublicKeyLookup<'_>,
) -> Result<(), Box<NetworkConflict>> {
    let history = current.map(|current| current.keys.clone()).unwrap_or_default();
    let mut wallets = Vec::from_iter(next.wallets().values());
    if let Some(current) = current {
        wallets.retain(|wallet| !is_established(current, next, wallet));
    }

    check_wallets(&history.after(next), next, &wallets, keys)
}

/// Checks that the wallet of a request is not a test wallet whose key serves the main network, in
/// this version or an earlier one. The result depends on the keys that the caller knows, so it is no
/// part of the policy's verdict or of a receipt.
///
/// # Errors
/// The conflict.
pub fn check_test_wallet(
    policy: &Installed,
    intent: &Intent,
    keys: PublicKeyLookup<'_>,
) -> Result<(), Box<NetworkConflict>> {
    let id = WalletId::parse(wallet_id(&intent.wallet)).ok();
    match id.and_then(|id| policy.document.wallets().get(&id)) {
        Some(wallet) if main_network_of(wallet.chain).is_some() => {
            check_wallets(&policy.keys, &policy.document, &[wallet], keys)
        }
        _ => Ok(()),
    }
}

/// Returns whether a wallet only continues an accepted use of its key.
fn is_established(current: &Installed, next: &Document, wallet: &Wallet) -> bool {
    // A key can always return to its main network; otherwise removing a wallet would lock its funds.
    if main_network_of(wallet.chain).is_none() {
        return current.keys.paths(wallet).is_some();
    }

    let Some(before) = current.document.wallets().get(&wallet.id) else { return false };
    let adds_no_children = next.children_of(&wallet.id).is_none_or(|range| {
        current.document.children_of(&wallet.id).is_some_and(|earlier| earlier.includes(range))
    });
    before.key_id == wallet.key_id
        && before.chain == wallet.chain
        && before.path == wallet.path
        && adds_no_children
}

/// Compares some wallets of a document with those of `history`, which includes the document.
fn check_wallets(
    history: &KeyHistory,
    document: &Document,
    wallets: &[&Wallet],
    keys: PublicKeyLookup<'_>,
) -> Result<(), Box<NetworkConflict>> {
    // Two chains are opposed if one is a test network of the other.
    let are_opposed = |chain, other| {
        main_network_of(chain) == Some(other) || main_network_of(other) == Some(chain)
    };

    // Derivation is slow, so only the keys of opposed networks are derived.
    let chains = BTreeSet::from_iter(wallets.iter().map(|wallet| wallet.chain));
    let mut used: BTreeMap<Chain, BTreeSet<[u8; 32]>> = BTreeMap::new();
    for (key_id, other, paths) in history.uses() {
        if chains.iter().any(|chain| are_opposed(*chain, other)) {
            used.entry(other).or_default().extend(key_identifiers(key_id, paths, keys));
        }
    }

    let conflict = |wallet: &&Wallet| {
        let paths = wallet_paths(document, wallet);
        let (other, _) = used.iter().find(|(other, identifiers)| {
            are_opposed(wallet.chain, **other)
                && !identifiers.is_disjoint(&key_identifiers(wallet.key_id, &paths, keys))
        })?;
        Some(NetworkConflict { wallet: wallet.id.clone(), chain: wallet.chain, other: *other })
    };
    match wallets.iter().find_map(conflict) {
        Some(conflict) => Err(Box::new(conflict)),
        None => Ok(()),
    }
}

/// Returns a key's id and every public key along these paths, since an import can give any of them
/// another id.
fn key_identifiers(
    key_id: [u8; 32],
    paths: &BTreeSet<Vec<u32>>,
    keys: PublicKeyLookup<'_>,
) -> BTreeSet<[u8; 32]> {
    let mut prefixes: BTreeSet<&[u32]> = BTreeSet::new();
    for path in paths {
        prefixes.extend((0..=path.len()).filter_map(|depth| path.get(..depth)));
    }

    // On secp256k1 this leaves out the sign, because the negation of a key signs for it too.
    let public_keys = prefixes.into_iter().filter_map(|path| keys(&key_id, path));
    public_keys.filter_map(|key| key.last_chunk::<32>().copied()).chain([key_id]).collect()
}
