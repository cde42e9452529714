//! Checks a version's vaults before anybody signs it.
//!
//! Limits do not count a payment to a vault. If one were a deposit address, its customer would be
//! credited with any amount. An address does not reveal its key, so nodes cannot check this; here,
//! the deposit addresses that can be in use are derived and compared.

use std::collections::BTreeSet;

use quorate_client::{DepositAddresses, PublicKey};
use quorate_policy::{
    chain::Chain,
    document::{Document, Wallet},
    id::WalletId,
};
use quorate_proto::keys::DerivationPath;

use super::wallet_keys::confirmed_key;
use crate::{
    context::Context,
    fail::{Exit, Fail},
};

/// The deposit addresses of a wallet that are compared in any case, as many as a new watcher follows.
const MIN_COMPARED: u32 = 100_000;
/// The most that are compared. The coordinator says how many are in use, and could say any number.
const MAX_COMPARED: u32 = 10_000_000;

/// Returns a wallet's key, once a threshold of nodes confirm it.
async fn key_of(context: &Context, wallet: &Wallet) -> Result<PublicKey, Fail> {
    let hint = "deriving a wallet's address needs the coordinator and an approver's or operator's certificate";
    let key = confirmed_key(context, &hex::encode(wallet.key_id), hint).await?.key;
    if key.id() != wallet.key_id {
        let message = format!("the coordinator returned another key for wallet {}", wallet.id);
        return Err(Fail::new(Exit::Security, message).hint("suspect the coordinator"));
    }
    Ok(key)
}

/// Derives a wallet's main address from a key that the nodes confirm.
pub(super) async fn main_address(context: &Context, wallet: &Wallet) -> Result<String, Fail> {
    let path = DerivationPath::new(&*wallet.path).map_err(Fail::invalid)?;
    Ok(key_of(context, wallet).await?.address(&wallet.chain.to_string(), &path)?)
}

/// The doubts that remain about a version's vaults.
#[derive(Default)]
pub(super) struct Doubts {
    /// One for each new vault that is no wallet of the policy, and for each failed comparison.
    pub(super) warnings: Vec<String>,
    /// A failed comparison that the coordinator may have caused, so that nobody may sign.
    pub(super) obstacle: Option<String>,
}

/// Refuses a version in which a vault is a deposit address.
pub(super) async fn check(
    context: &Context,
    old: Option<&Document>,
    new: &Document,
) -> Result<Doubts, Fail> {
    let mut doubts = Doubts::default();
    let with_vaults = new.wallets().values().filter(|wallet| !wallet.vaults.is_empty());
    for chain in BTreeSet::from_iter(with_vaults.map(|wallet| wallet.chain)) {
        check_chain(context, old, new, chain, &mut doubts).await?;
    }
    Ok(doubts)
}

async fn check_chain(
    context: &Context,
    old: Option<&Document>,
    new: &Document,
    chain: Chain,
    doubts: &mut Doubts,
) -> Result<(), Fail> {
    let known = old.map(|old| vaults_on(old, chain)).unwrap_or_default();
    let mut vaults = vaults_on(new, chain);
    let has_new_range = |wallet: &Wallet| {
        let before = old.and_then(|old| old.wallets().get(&wallet.id));
        let is_kept = before.is_some_and(|before| {
            before.chain == wallet.chain
                && before.key_id == wallet.key_id
                && before.children == wallet.children
        });
        wallet.children.is_some() && !is_kept
    };
    if vaults.is_subset(&known) && !wallets_on(new, chain).any(has_new_range) {
        return Ok(());
    }

    // The policy itself keeps a wallet's main address out of every range.
    for wallet in wallets_on(new, chain) {
        if !vaults.is_empty()
            && let Ok(address) = main_address(context, wallet).await
        {
            vaults.remove(&address);
        }
    }
    let added = BTreeSet::from_iter(vaults.difference(&known).cloned());
    doubts.warnings.extend(added.iter().map(|vault| {
        format!("the nodes confirm no wallet of this policy with the new vault {vault}; compare it with your own record, because no limit bounds payments to it")
    }));

    for wallet in wallets_on(new, chain) {
        let compared = if has_new_range(wallet) { &vaults } else { &added };
        match find_deposit_address(context, wallet, compared).await {
            Ok(None) => {}
            Ok(Some((index, vault))) => return Err(is_deposit_address(&vault, &wallet.id, index)),
            Err(fail) => {
                let problem = format!(
                    "cannot check that no vault is a deposit address of wallet {}: {}",
                    wallet.id, fail.message
                );
                // A signer without a certificate works offline, whatever the coordinator does.
                if context.options("operator").tls.cert.exists() {
                    doubts.obstacle = Some(problem.clone());
                }
                doubts.warnings.push(problem);
            }
        }
    }
    Ok(())
}

fn wallets_on(document: &Document, chain: Chain) -> impl Iterator<Item = &Wallet> {
    document.wallets().values().filter(move |wallet| wallet.chain == chain)
}

fn vaults_on(document: &Document, chain: Chain) -> BTreeSet<String> {
    wallets_on(document, chain).flat_map(|wallet| &wallet.vaults).map(ToString::to_string).collect()
}

/// Returns the first of the vaults that is a deposit address of the wallet, with its index.
async fn find_deposit_address(
    context: &Context,
    wallet: &Wallet,
    vaults: &BTreeSet<String>,
) -> Result<Option<(u32, String)>, Fail> {
    let range = match &wallet.children {
        Some(range) if !vaults.is_empty() => range,
        _ => return Ok(None),
    };
    let key = key_of(context, wallet).await?;
    let addresses = DepositAddresses::new(key, &wallet.chain.to_string(), &range.to_string())?;

    // A wallet that is not in force yet has no watched addresses.
    let client = context.connect("client").await?;
    let watched = client.last_watched_index(wallet.id.as_str()).await.ok().flatten();
    let in_use = watched.map_or(0, |last| last.saturating_sub(*range.indices().start()));
    let indices = range.take(in_use.saturating_add(1).clamp(MIN_COMPARED, MAX_COMPARED)).indices();

    context.output.note(&format!(
        "comparing the vaults with deposit addresses {} to {} of wallet {}",
        indices.start(),
        indices.end(),
        wallet.id
    ));
    for index in indices {
        let address = addresses.address(index)?;
        if vaults.contains(&address) {
            return Ok(Some((index, address)));
        }
    }
    Ok(None)
}

fn is_deposit_address(vault: &str, wallet: &WalletId, index: u32) -> Fail {
    Fail::invalid(format_args!(
        "vault {vault} is deposit address {index} of wallet {wallet}, so a customer would be credited with what is moved there"
    ))
    .hint("name the main address of a cold wallet instead")
}
