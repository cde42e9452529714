//! Names for the assets and recipients of a request, shown beside its signed summary.
//!
//! The coordinator is never the source of a name. A name comes from the policy only if a threshold
//! of nodes signed summaries under it, and a wallet's address only from a key that a threshold of
//! nodes confirm.

use std::collections::BTreeSet;

use quorate_client::{Client, PublicKey, Review};
use quorate_evidence::receipt::{Roster, is_key_confirmed};
use quorate_policy::{
    chain::{Address, Asset, Chain, implementation, token_accounts, token_address},
    document::{Document, PolicyHash, Wallet, units::format::network_unit},
    reading::summary::decode_intent,
    transaction::Transfer,
};
use quorate_proto::keys::DerivationPath;

use crate::context::ACTIVE_VERSION;

/// The names for one request.
#[derive(Debug, Default)]
pub(in crate::verbs) struct Names {
    /// One sentence for each name.
    pub(super) lines: Vec<String>,
    /// The cluster's wallets among the recipients.
    pub(in crate::verbs) wallets: BTreeSet<String>,
}

/// Returns the active policy if a threshold of nodes signed a review's summary under it.
pub(in crate::verbs) async fn confirmed_policy(
    client: &Client,
    review: &Review,
) -> Option<Document> {
    if review.readings()?.agreeing() < usize::from(client.cluster().threshold) {
        return None;
    }
    let text = client.policy(ACTIVE_VERSION).await.ok()?.document;
    if PolicyHash::of(&text).as_bytes() != review.policy() {
        return None;
    }
    Document::parse(&text).ok()
}

impl Names {
    /// Returns `None` if no name can be authenticated. The summary is complete without them.
    pub(in crate::verbs) async fn of(client: &Client, review: &Review) -> Option<Self> {
        let policy = confirmed_policy(client, review).await?;
        let intent = review.intent();
        let sender = client.reported_wallet(&intent.wallet).await.ok()?;
        let transfers = decode_intent(&policy, intent, &sender).ok()?.transfers;
        let chain = Chain::parse(&intent.chain).ok()?;
        let mut names = Self { lines: assets(&policy, chain, &transfers), ..Self::default() };

        let others = policy.wallets().values();
        let others =
            others.filter(|wallet| wallet.chain == chain && wallet.id.as_str() != intent.wallet);
        let others = Vec::from_iter(others);
        if others.is_empty() {
            return Some(names);
        }

        let (Ok(wallets), Ok(info)) =
            tokio::join!(client.reported_wallets(), client.cluster_info())
        else {
            return Some(names);
        };
        let roster = Roster::from(client.cluster());
        let mut nodes = info.nodes;
        let retired = policy.retired_nodes();
        nodes.retain(|node| !retired.iter().any(|index| u32::from(*index) == node.index));

        for wallet in others {
            let mut keys = wallets.iter().filter_map(|reported| reported.key.as_ref());
            let Some(key) = keys.find(|key| key.id() == wallet.key_id) else {
                continue;
            };
            let accounts = paid_accounts(wallet, key, &transfers).unwrap_or_default();
            if !accounts.is_empty() && is_key_confirmed(key, &roster, &nodes) {
                let line = |to| format!("{to} belongs to this cluster's wallet {}", wallet.id);
                names.lines.extend(accounts.into_iter().map(line));
                names.wallets.insert(wallet.id.to_string());
            }
        }
        Some(names)
    }
}

/// Names the assets that the summary's details give only as coins or by address.
fn assets(policy: &Document, chain: Chain, transfers: &[Transfer]) -> Vec<String> {
    let all =
        BTreeSet::from_iter(transfers.iter().map(|transfer| transfer.asset).chain([Asset::Native]));
    let name = |asset| {
        let (name, decimals) = network_unit(policy, chain, asset)?;
        let symbol = implementation(chain.family()).coin_symbol(chain);
        match asset {
            Asset::Native => (name != symbol).then(|| format!("\"{symbol}\" means {name}")),
            _ => Some(format!("{asset} is {name}, with {decimals} decimals")),
        }
    };
    all.into_iter().filter_map(name).collect()
}

/// Returns the destinations that are a wallet's main address or one of its token accounts.
fn paid_accounts(
    wallet: &Wallet,
    key: &PublicKey,
    transfers: &[Transfer],
) -> Option<BTreeSet<Address>> {
    let child = key.child(&DerivationPath::new(wallet.path.clone()).ok()?).ok()?;
    let own = Address::parse(&child.address(&wallet.chain.to_string()).ok()?).ok()?;
    let is_own = |transfer: &&Transfer| {
        let holds = |mint| token_accounts(own, mint).any(|account| account == transfer.to);
        transfer.to == own || token_address(transfer.asset).is_some_and(holds)
    };
    Some(transfers.iter().filter(is_own).map(|transfer| transfer.to).collect())
}
