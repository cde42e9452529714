//! The addresses and tokens that are watched. Once learnt they stay in the journal, so a
//! coordinator cannot hide a wallet by omitting it later.

use std::{
    collections::{BTreeMap, HashSet},
    ops::RangeInclusive,
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use quorate_chain_access::{configured::Chains, directory::Directory, tokens::known_tokens};
use quorate_chain_common::database::storage;
use quorate_client::{PublicKey, admin::Wallet};
use quorate_policy::{
    chain::{Address, Chain},
    child_range::ChildRange,
    document::{Document, children::children_of},
    id::WalletId,
};
use quorate_proto::keys::DerivationPath;

use super::{
    StepError, Task, Wait, Watcher,
    change_bounds::ChangeBounds,
    store::{
        addresses::{self, DerivedAddress, StoredRange},
        screening,
    },
};

const LOG_TARGET: &str = "quorate_relayer::watcher::directory";

const REFRESH_INTERVAL: Duration = Duration::from_secs(10);
const BLOCK_LIST_INTERVAL: Duration = Duration::from_secs(60);
/// The branches below a Bitcoin wallet's path to which nodes allow change.
const CHANGE_BRANCHES: [&[u32]; 3] = [&[], &[0], &[1]];
/// The number of Bitcoin change addresses that are watched beyond the last used one.
const CHANGE_LOOKAHEAD: u32 = 1_000;
/// Addresses are added in multiples of this number, because each addition reloads all of them.
const DERIVATION_STEP: u32 = 1_000;
/// The most addresses that are watched in one range.
const MAX_RANGE: u32 = 4_000_000;

/// The current directory of each chain.
#[derive(Default)]
pub(super) struct Directories(Mutex<BTreeMap<Chain, Arc<Directory>>>);

impl Directories {
    pub(super) fn get(&self, chain: Chain) -> Option<Arc<Directory>> {
        self.0.lock().get(&chain).cloned()
    }

    pub(super) fn all(&self) -> Vec<Arc<Directory>> {
        self.0.lock().values().cloned().collect()
    }

    fn set(&self, directory: Directory) {
        let mut all = self.0.lock();
        all.insert(directory.chain, Arc::new(directory));
    }
}

/// The purpose of a range of addresses.
#[derive(Clone, PartialEq, Eq)]
enum RangeKind {
    Main,
    Deposit(ChildRange),
    /// Keys below a Bitcoin wallet, which its transactions may use for change.
    Change,
}

/// Consecutive children of a wallet's key.
#[derive(Clone)]
struct AddressRange {
    kind: RangeKind,
    wallet: Wallet,
    key: PublicKey,
    parent: Vec<u32>,
    indices: RangeInclusive<u32>,
    /// The number of addresses that are watched even if none is used.
    minimum: u32,
}

impl AddressRange {
    fn all_of(policy: &Document, wallet: &Wallet, chain: Chain, bound: Option<u32>) -> Vec<Self> {
        let Some(key) = &wallet.key else { return Vec::new() };
        let path = wallet.path.indices();
        let children = WalletId::parse(&wallet.id).ok().and_then(|id| children_of(policy, &id));
        // The bound also covers the deposit addresses on a change branch, so that none of them is
        // taken for a change address.
        let count = |parent: &[u32]| {
            let is_branch =
                parent.strip_prefix(path).is_some_and(|it| CHANGE_BRANCHES.contains(&it));
            bound.filter(|_| is_branch).map_or(0, |bound| bound.saturating_add(1))
        };
        let range = |kind, parent: &[u32], indices: RangeInclusive<u32>| Self {
            kind,
            wallet: wallet.clone(),
            key: key.clone(),
            parent: parent.to_vec(),
            minimum: count(parent).saturating_sub(*indices.start()),
            indices,
        };

        let mut ranges = vec![range(RangeKind::Main, path, 0..=0)];
        if let Some(children) = children {
            let kind = RangeKind::Deposit(children.clone());
            ranges.push(range(kind, children.parent(), children.indices()));
        }
        if matches!(chain, Chain::Bitcoin(_)) {
            let change = |branch| range(RangeKind::Change, &[path, branch].concat(), 0..=MAX_RANGE);
            ranges.extend(CHANGE_BRANCHES.map(change));
        }
        ranges
    }

    /// Returns the range's name in the journal. Ranges with one name share their stored addresses.
    fn name(&self) -> String {
        let (key, first) = (hex::encode(self.key.id()), self.indices.start());
        match &self.kind {
            RangeKind::Main => format!("main {key} {:?}", self.parent),
            RangeKind::Deposit(children) => match children.suffix() {
                [] => format!("deposit {key} {:?} {first}", self.parent),
                suffix => format!("deposit {key} {:?} {first} {suffix:?}", self.parent),
            },
            RangeKind::Change => format!("change {key} {:?}", self.parent),
        }
    }

    const fn size(&self) -> u32 {
        self.indices.end().saturating_sub(*self.indices.start()).saturating_add(1)
    }

    /// Returns the number of addresses to watch, if the first `used` ones may have had deposits.
    fn wanted(&self, used: u32, lookahead: u32) -> u32 {
        let used = used.checked_next_multiple_of(DERIVATION_STEP).unwrap_or(used);
        used.saturating_add(lookahead).max(self.minimum).min(self.size()).min(MAX_RANGE)
    }

    fn derive(&self, position: u32) -> Option<DerivedAddress> {
        let (id, index) = (&self.wallet.id, self.indices.start().checked_add(position)?);
        let (path, account) = match &self.kind {
            RangeKind::Main => (self.parent.clone(), id.clone()),
            RangeKind::Deposit(children) => (children.path_of(index)?, format!("{id}/{index}")),
            RangeKind::Change => ([self.parent.as_slice(), &[index]].concat(), id.clone()),
        };
        let path = DerivationPath::new(path).ok()?;
        let address = self.key.address(&self.wallet.chain, &path).ok()?;
        Some(DerivedAddress { position, address, account })
    }

    /// Stores the missing addresses. Returns whether there were any.
    async fn extend(self, watcher: &Watcher, chain: Chain) -> Result<bool, StepError> {
        let (name, key_id, is_change) =
            (self.name(), self.wallet.key_id, self.kind == RangeKind::Change);
        let lookahead = if is_change { CHANGE_LOOKAHEAD } else { watcher.settings.lookahead };
        let open = move |tx: &super::store::Tx<'_>| {
            addresses::range(tx, chain, &name, key_id, is_change, lookahead)
        };
        let StoredRange { id, derived, used } = watcher.database.transact(open).await?;
        let (wanted, range) = (self.wanted(used, lookahead), Arc::new(self));
        if wanted.saturating_sub(derived) > DERIVATION_STEP {
            tracing::info!(
                target: LOG_TARGET,
                wallet = range.wallet.id,
                derived,
                wanted,
                "deriving addresses"
            );
        }
        // Change may have reached the addresses of a new bound before the watcher learnt of it.
        if derived < wanted.min(range.minimum) {
            watcher.database.transact(move |tx| addresses::require_scan(tx, id)).await?;
        }

        let mut start = derived;
        while start < wanted {
            let (end, range) =
                (start.saturating_add(DERIVATION_STEP).min(wanted), Arc::clone(&range));
            let derive = move || Vec::from_iter((start..end).filter_map(|at| range.derive(at)));
            let found = tokio::task::spawn_blocking(derive).await.map_err(storage)?;
            watcher.database.transact(move |tx| addresses::add(tx, chain, id, end, &found)).await?;
            start = end;
        }
        if wanted == range.size() {
            watcher.database.transact(move |tx| addresses::require_scan(tx, id)).await?;
        } else if derived < wanted {
            watcher.database.transact(move |tx| addresses::complete(tx, id, used)).await?;
        }

        if matches!(range.kind, RangeKind::Deposit(_)) {
            let last = derived.max(wanted).saturating_sub(1);
            let highest = range.indices.start().saturating_add(last);
            let record = move |tx: &super::store::Tx<'_>| {
                addresses::set_highest_child(tx, chain, &range.wallet.id, highest)
            };
            watcher.database.transact(record).await?;
        }
        Ok(derived < wanted)
    }
}

/// Removes the key of each wallet that was first seen with another one. Its deposit addresses have
/// all changed, which the operator must expect.
async fn with_pinned_keys(
    watcher: &Watcher,
    mut wallets: Vec<Wallet>,
) -> Result<Vec<Wallet>, StepError> {
    let rekeyed = watcher.settings.rekeyed_wallets.clone();
    let check = watcher.database.transact(move |tx| {
        for wallet in &mut wallets {
            let Some(key) = &wallet.key else { continue };
            let identity = [key.bytes().as_slice(), key.chain_code(), &wallet.key_id].concat();
            if !addresses::has_pinned_key(tx, &wallet.id, &identity, rekeyed.contains(&wallet.id))? {
                tracing::error!(
                    target: LOG_TARGET,
                    wallet = wallet.id,
                    "the wallet has a new key; if that is intended, list it in watch.rekeyed_wallets"
                );
                wallet.key = None;
            }
        }
        Ok(wallets)
    });
    Ok(check.await?)
}

/// Keeps the directories up to date with the policy, the block lists and the deposits.
pub(super) struct Refresher {
    quorums: BTreeMap<Chain, usize>,
    wallets: Vec<Wallet>,
    /// The wallets of the policy whose key or path the nodes do not confirm.
    unconfirmed: Vec<String>,
    change_bounds: ChangeBounds,
    blocked: Arc<HashSet<Address>>,
    blocked_at: Option<Instant>,
}

impl Refresher {
    pub(super) fn new(chains: &Chains) -> Self {
        let quorums = chains.endpoints().map(|(chain, it)| (chain, it.quorum())).collect();
        Self {
            quorums,
            wallets: Vec::new(),
            unconfirmed: Vec::new(),
            change_bounds: ChangeBounds::default(),
            blocked: Arc::default(),
            blocked_at: None,
        }
    }

    async fn fetch(&mut self, watcher: &Watcher) -> Result<(), StepError> {
        let cluster = &watcher.cluster;
        if cluster.refresh_policy().await? {
            self.wallets.clear();
        }
        let is_incomplete =
            !self.unconfirmed.is_empty() || self.wallets.iter().any(|wallet| wallet.key.is_none());
        if self.wallets.is_empty() || is_incomplete {
            self.fetch_wallets(watcher).await?;
        }
        // No block is read until `blocked_at` is set, so a new watcher knows every earlier bound
        // first. It would otherwise report change up to that bound as a withdrawal.
        if self.quorums.keys().any(|chain| matches!(chain, Chain::Bitcoin(_))) {
            self.change_bounds.update(&cluster.client, &cluster.policy()).await?;
        }
        if self.blocked_at.is_none_or(|at| at.elapsed() > BLOCK_LIST_INTERVAL) {
            let restrictions = cluster.client.restrictions().await?;
            let lists = restrictions.iter().filter_map(|it| it.restriction.block_list());
            self.blocked = Arc::new(lists.flat_map(|list| &list.addresses).copied().collect());
            self.blocked_at = Some(Instant::now());
        }
        Ok(())
    }

    /// Fetches the wallets that the nodes confirm. A coordinator could otherwise substitute its own
    /// key, and have payments to itself reported as deposits.
    async fn fetch_wallets(&mut self, watcher: &Watcher) -> Result<(), StepError> {
        let cluster = &watcher.cluster;
        let mut all = cluster.client.wallets_of(&cluster.policy_text()).await?;
        all.retain(|id, _| !watcher.settings.ignored_wallets.contains(id));

        let mut wallets = Vec::new();
        let mut unconfirmed = Vec::new();
        for (id, wallet) in all {
            match wallet {
                Ok(wallet) => wallets.push(wallet),
                Err(error) => {
                    tracing::warn!(target: LOG_TARGET, wallet = id, %error, "cannot learn the wallet");
                    unconfirmed.push(id);
                }
            }
        }
        self.wallets = with_pinned_keys(watcher, wallets).await?;
        self.unconfirmed = unconfirmed;
        Ok(())
    }

    async fn refresh(
        &self,
        watcher: &Watcher,
        chain: Chain,
        quorum: usize,
    ) -> Result<(), StepError> {
        let (policy, name) = (watcher.cluster.policy(), chain.to_string());
        let mut known = watcher.directories.get(chain).map(|it| Arc::clone(&it.accounts));
        for wallet in self.wallets.iter().filter(|wallet| wallet.chain == name) {
            let bound =
                self.change_bounds.of(wallet).filter(|_| matches!(chain, Chain::Bitcoin(_)));
            for range in AddressRange::all_of(&policy, wallet, chain, bound) {
                // Recovered rows show the new addresses to be used, and so call for more.
                while range.clone().extend(watcher, chain).await? {
                    known = None;
                }
            }
        }

        let (ignored, blocked) =
            (watcher.settings.ignored_wallets.clone(), Arc::clone(&self.blocked));
        let load = move |tx: &super::store::Tx<'_>| {
            let accounts = match known {
                Some(accounts) => accounts,
                None => {
                    addresses::set_ignored(tx, &ignored)?;
                    screening::add_recipients_of(tx, chain, &policy)?;
                    Arc::new(addresses::load(tx, chain, &ignored)?)
                }
            };
            let tokens = addresses::tokens(tx, chain, &known_tokens(&policy, chain))?;
            let last_scan = addresses::last_scan(tx, chain)?;
            Ok(Directory { chain, quorum, accounts, tokens, last_scan, policy, blocked })
        };

        let directory = watcher.database.transact(load).await?;
        watcher.metrics.set_addresses(chain, directory.accounts.len());
        watcher.directories.set(directory);
        Ok(())
    }
}

impl Task for Refresher {
    fn name(&self) -> String {
        "wallets".to_owned()
    }

    async fn step(&mut self, watcher: &Watcher) -> Result<Wait, StepError> {
        let fetched = self.fetch(watcher).await;
        // Without its first list of wallets, a new watcher would skip blocks.
        if self.blocked_at.is_some() {
            for (chain, quorum) in &self.quorums {
                self.refresh(watcher, *chain, *quorum).await?;
            }
        }
        fetched?;
        let is_watched = |wallet: &&Wallet| {
            wallet.key.is_some()
                && Chain::parse(&wallet.chain).is_ok_and(|it| self.quorums.contains_key(&it))
        };
        let unwatched = self.wallets.iter().filter(|wallet| !is_watched(wallet));
        let unwatched = unwatched.map(|wallet| &wallet.id).chain(&self.unconfirmed);
        watcher.metrics.set_unwatched(unwatched.cloned().collect());
        Ok(Wait::For(REFRESH_INTERVAL))
    }
}
