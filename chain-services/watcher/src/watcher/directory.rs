//! The addresses and tokens that are watched. Once learnt they stay in the journal, so a
//! coordinator cannot hide a wallet by omitting it later.
//!
//! A chain's *directory* is a snapshot of them. A *range* is a sequence of one wallet's addresses,
//! which is watched up to its *lookahead* beyond the last used one. A *scan* looks up the coins
//! that an address had before it was watched.

#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, HashSet},
    fmt::Display,
    num::NonZero,
    ops::{Range, RangeInclusive},
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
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
        Tx,
        addresses::{self, AddressBatch, DerivedAddress, StoredRange},
        screening,
    },
};

const REFRESH_INTERVAL: Duration = Duration::from_secs(10);
const BLOCK_LIST_INTERVAL: Duration = Duration::from_secs(60);
/// The branches below a Bitcoin wallet's path to which nodes allow change.
const CHANGE_BRANCHES: [&[u32]; 3] = [&[], &[0], &[1]];
/// The number of Bitcoin change addresses that are watched beyond the last used one.
const CHANGE_LOOKAHEAD: u32 = 1_000;
/// Addresses are added in multiples of this number, because each addition reloads all of them.
const DERIVATION_STEP: u32 = 1_000;
/// The most steps that are stored together. Each commit rewrites pages all over the table.
const STEPS_PER_TRANSACTION: usize = 100;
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
}

/// The purpose of a range of addresses.
#[derive(PartialEq, Eq)]
enum RangeKind {
    Main,
    Deposit(ChildRange),
    /// Keys below a Bitcoin wallet, which its transactions may use for change.
    Change,
}

/// Consecutive children of a wallet's key.
struct AddressRange {
    kind: RangeKind,
    wallet: Wallet,
    key: PublicKey,
    parent: Vec<u32>,
    indices: RangeInclusive<u32>,
    /// The number of addresses that are watched even if none is used.
    minimum: u32,
}

/// A range as it is stored, and the number of addresses that it should have.
struct OpenRange {
    range: Arc<AddressRange>,
    stored: StoredRange,
    wanted: u32,
}

impl AddressRange {
    /// Returns a wallet's ranges. `bound` is the highest change index that it ever had.
    fn all_of(policy: &Document, wallet: &Wallet, chain: Chain, bound: Option<u32>) -> Vec<Self> {
        let Some(key) = &wallet.key else { return Vec::new() };
        let path = wallet.path.indices();
        let is_bitcoin = matches!(chain, Chain::Bitcoin(_));

        let range = |kind, parent: &[u32], indices: RangeInclusive<u32>| {
            // The bound also covers the deposit addresses on a change branch, so that none of them
            // is taken for a change address.
            let is_change_branch = is_bitcoin
                && parent
                    .strip_prefix(path)
                    .is_some_and(|branch| CHANGE_BRANCHES.contains(&branch));
            let minimum = match bound {
                Some(bound) if is_change_branch => {
                    bound.saturating_add(1).saturating_sub(*indices.start())
                }
                _ => 0,
            };
            let parent = parent.to_vec();
            Self { kind, wallet: wallet.clone(), key: key.clone(), parent, indices, minimum }
        };

        let mut ranges = vec![range(RangeKind::Main, path, 0..=0)];
        if let Ok(id) = WalletId::parse(&wallet.id)
            && let Some(children) = children_of(policy, &id)
        {
            let kind = RangeKind::Deposit(children.clone());
            ranges.push(range(kind, children.parent(), children.indices()));
        }
        if is_bitcoin {
            for branch in CHANGE_BRANCHES {
                ranges.push(range(RangeKind::Change, &[path, branch].concat(), 0..=MAX_RANGE));
            }
        }
        ranges
    }

    /// Returns the range's name in the journal. Ranges with one name share their stored addresses.
    fn name(&self) -> String {
        let key = hex::encode(self.key.id());
        let first = self.indices.start();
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

    /// Fails rather than leave an address out, because its deposits would then never be seen.
    fn derive(&self, positions: Range<u32>) -> Result<Vec<DerivedAddress>, StepError> {
        let id = &self.wallet.id;
        let failed = |cause: &dyn Display| StepError::Derivation {
            wallet: id.clone(),
            cause: cause.to_string(),
        };
        let path = DerivationPath::new(self.parent.as_slice()).map_err(|error| failed(&error))?;
        let parent = self.key.child(&path).map_err(|error| failed(&error))?;

        let derive = |position: u32| {
            let index = self.indices.start().saturating_add(position);
            let (steps, account) = match &self.kind {
                RangeKind::Main => (Vec::new(), id.clone()),
                RangeKind::Deposit(children) => {
                    ([&[index], children.suffix()].concat(), format!("{id}/{index}"))
                }
                RangeKind::Change => (vec![index], id.clone()),
            };
            let child = parent.child(&steps).map_err(|error| failed(&error))?;
            let address = child.address(&self.wallet.chain).map_err(|error| failed(&error))?;
            Ok(DerivedAddress { position, address, account })
        };
        positions.map(derive).collect()
    }

    /// Finds or creates the range in the journal.
    async fn open(
        self: Arc<Self>,
        watcher: &Watcher,
        chain: Chain,
    ) -> Result<OpenRange, StepError> {
        let database = &watcher.database;
        let name = self.name();
        let key_id = self.wallet.key_id;
        let is_change = self.kind == RangeKind::Change;
        let lookahead = if is_change { CHANGE_LOOKAHEAD } else { watcher.settings.lookahead };
        let open = move |tx: &Tx<'_>| {
            addresses::open_range(tx, chain, &name, key_id, is_change, lookahead)
        };
        let stored = database.transact(open).await?;
        let StoredRange { id, derived, used } = stored;

        let wanted = self.wanted(used, lookahead);
        if wanted.saturating_sub(derived) > DERIVATION_STEP {
            tracing::info!(wallet = self.wallet.id, derived, wanted, "deriving addresses");
        }
        // Change may have reached the addresses of a new bound before the watcher learnt of it.
        if derived < wanted.min(self.minimum) {
            database.transact(move |tx| addresses::require_scan(tx, id)).await?;
        }
        Ok(OpenRange { range: self, stored, wanted })
    }
}

impl OpenRange {
    /// Iterates over the positions of the missing addresses, one step at a time.
    fn missing(&self) -> impl Iterator<Item = Range<u32>> {
        let starts = (self.stored.derived..self.wanted).step_by(DERIVATION_STEP as usize);
        starts.map(|start| start..start.saturating_add(DERIVATION_STEP).min(self.wanted))
    }

    /// Records that the wanted addresses are stored.
    async fn finish(self, watcher: &Watcher, chain: Chain) -> Result<(), StepError> {
        let Self { range, stored: StoredRange { id, derived, used }, wanted } = self;
        let database = &watcher.database;
        if wanted == range.size() {
            // Only a new policy can add further addresses, and those may have been paid already.
            database.transact(move |tx| addresses::require_scan(tx, id)).await?;
        } else if derived < wanted {
            database.transact(move |tx| addresses::require_no_scan(tx, id, used)).await?;
        }

        if matches!(range.kind, RangeKind::Deposit(_)) {
            let wallet = range.wallet.id.clone();
            let last_position = derived.max(wanted).saturating_sub(1);
            let highest = range.indices.start().saturating_add(last_position);
            database
                .transact(move |tx| addresses::set_highest_child(tx, chain, &wallet, highest))
                .await?;
        }
        Ok(())
    }
}

/// Stores the missing addresses of a chain's ranges. Returns whether there were any.
async fn extend(
    watcher: &Watcher,
    chain: Chain,
    ranges: &[Arc<AddressRange>],
) -> Result<bool, StepError> {
    let mut opened = Vec::new();
    let mut growing = HashSet::new();
    let mut steps = Vec::new();
    for range in ranges {
        // It shares its addresses with an earlier range, so the next call adds what is left.
        if growing.contains(&range.name()) {
            continue;
        }

        let open = Arc::clone(range).open(watcher, chain).await?;
        for positions in open.missing() {
            growing.insert(range.name());
            steps.push((Arc::clone(range), open.stored.id, positions));
        }
        opened.push(open);
    }

    let derive = |(range, id, positions): (Arc<AddressRange>, i64, Range<u32>)| {
        tokio::task::spawn_blocking(move || {
            let derived = positions.end;
            range.derive(positions).map(|addresses| AddressBatch { range: id, derived, addresses })
        })
    };
    let threads = thread::available_parallelism().map_or(1, NonZero::get);
    let batches = stream::iter(steps).map(derive).buffered(threads);
    let mut groups = batches.try_chunks(STEPS_PER_TRANSACTION);
    while let Some(group) = groups.try_next().await.map_err(storage)? {
        let group = group.into_iter().collect::<Result<Vec<_>, _>>()?;
        watcher.database.transact(move |tx| addresses::add(tx, chain, &group)).await?;
    }

    for open in opened {
        open.finish(watcher, chain).await?;
    }
    Ok(!growing.is_empty())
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
            if !addresses::pin_key(tx, &wallet.id, &identity, rekeyed.contains(&wallet.id))? {
                tracing::error!(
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
    /// The addresses on the active block lists.
    blocked: Arc<HashSet<Address>>,
    /// The time of their fetch. That comes last, so `None` means that no fetch has been complete.
    blocked_at: Option<Instant>,
}

impl Refresher {
    pub(super) fn new(chains: &Chains) -> Self {
        let quorums =
            chains.endpoints().map(|(chain, endpoints)| (chain, endpoints.quorum())).collect();
        Self {
            quorums,
            wallets: Vec::new(),
            unconfirmed: Vec::new(),
            change_bounds: ChangeBounds::default(),
            blocked: Arc::default(),
            blocked_at: None,
        }
    }

    /// Fetches the policy, and the wallets and block lists if they are due.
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
            let lists = restrictions.iter().filter_map(|active| active.restriction.block_list());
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
                    tracing::warn!(wallet = id, %error, "cannot learn the wallet");
                    unconfirmed.push(id);
                }
            }
        }
        self.wallets = with_pinned_keys(watcher, wallets).await?;
        self.unconfirmed = unconfirmed;
        Ok(())
    }

    /// Derives a chain's missing addresses, and replaces its directory.
    async fn refresh(
        &self,
        watcher: &Watcher,
        chain: Chain,
        quorum: usize,
    ) -> Result<(), StepError> {
        let policy = watcher.cluster.policy();
        let name = chain.to_string();

        let mut ranges = Vec::new();
        for wallet in self.wallets.iter().filter(|wallet| wallet.chain == name) {
            let bound = self.change_bounds.of(wallet);
            let of_wallet = AddressRange::all_of(&policy, wallet, chain, bound);
            ranges.extend(of_wallet.into_iter().map(Arc::new));
        }

        // Loading all addresses is slow, so they are kept unless some are added.
        let mut unchanged_accounts =
            watcher.directories.get(chain).map(|directory| Arc::clone(&directory.accounts));
        // Recovered rows show the new addresses to be used, and so call for more.
        while extend(watcher, chain, &ranges).await? {
            unchanged_accounts = None;
        }

        let ignored = watcher.settings.ignored_wallets.clone();
        let blocked = Arc::clone(&self.blocked);
        let load = move |tx: &Tx<'_>| {
            let accounts = match unchanged_accounts {
                Some(accounts) => accounts,
                None => {
                    addresses::set_ignored(tx, &ignored)?;
                    screening::add_recipients_of(tx, chain, &policy)?;
                    Arc::new(addresses::load(tx, chain, &ignored)?)
                }
            };
            let tokens = addresses::add_tokens(tx, chain, &known_tokens(&policy, chain))?;
            let last_scan = addresses::last_scan(tx, chain)?;
            Ok(Directory { chain, quorum, accounts, tokens, last_scan, policy, blocked })
        };

        let directory = watcher.database.transact(load).await?;
        watcher.metrics.set_addresses(chain, directory.accounts.count());
        watcher.directories.0.lock().insert(chain, Arc::new(directory));
        Ok(())
    }
}

impl Task for Refresher {
    fn name(&self) -> String {
        "wallets".to_owned()
    }

    async fn step(&mut self, watcher: &Watcher) -> Result<Wait, StepError> {
        let mut result = self.fetch(watcher).await;
        // Without its first list of wallets, a new watcher would skip blocks.
        if self.blocked_at.is_some() {
            for (chain, quorum) in &self.quorums {
                match self.refresh(watcher, *chain, *quorum).await {
                    // The other chains can still be watched.
                    Err(error @ StepError::Derivation { .. }) => result = result.and(Err(error)),
                    refreshed => refreshed?,
                }
            }
        }
        result?;

        let is_watched = |wallet: &Wallet| {
            wallet.key.is_some()
                && Chain::parse(&wallet.chain).is_ok_and(|chain| self.quorums.contains_key(&chain))
        };
        let unwatched = self.wallets.iter().filter(|wallet| !is_watched(wallet));
        let unwatched = unwatched.map(|wallet| &wallet.id).chain(&self.unconfirmed);
        watcher.metrics.set_unwatched(unwatched.cloned().collect());
        Ok(Wait::For(REFRESH_INTERVAL))
    }
}
