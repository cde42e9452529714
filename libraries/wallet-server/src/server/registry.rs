//! The open connections of a replica, by wallet.

use std::cmp::Reverse;
use std::collections::{HashMap, VecDeque};
use std::sync::Mutex;
use std::time::Instant;

use quorate_core::party::channel::MAX_CHANNELS;
use quorate_core::party::remote::SignedRequest;
use tokio::sync::{mpsc, watch};

use super::budget::Budget;
use super::connection::QueuedRequest;
use crate::{Login, lock};

/// One search evicts one of this many idle connections, so that a full replica searches rarely.
const EVICTION_RATIO: usize = 256;

/// Requests are boxed because the queue allocates its slots in blocks.
pub(super) type RequestQueue = mpsc::Sender<Box<QueuedRequest>>;

/// The use of a connection. Each kind has its own caps within a wallet, so a stolen login
/// cannot interrupt the device, and a stolen device cannot interrupt its replacement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum ConnectionKind {
    /// A signing channel of the wallet's device.
    Signing,
    /// An exchange with the wallet's device.
    Device,
    /// An exchange with the device of the pending recovery.
    NextDevice,
    /// An exchange with any other key, which may create the wallet or start a recovery.
    UnknownDevice,
    /// An exchange in which the wallet's device can only read the status and veto.
    VetoOnly,
}

impl ConnectionKind {
    const fn max_per_wallet(self) -> usize {
        match self {
            Self::Signing => MAX_CHANNELS,
            Self::Device | Self::NextDevice | Self::UnknownDevice => 4,
            Self::VetoOnly => 2,
        }
    }
}

/// The means to reach a connection's task.
pub(super) struct ConnectionHandle {
    pub(super) kind: ConnectionKind,
    pub(super) queue: RequestQueue,
    /// The login of the running request, or `None` while idle. Closes with the connection.
    pub(super) activity: watch::Receiver<Option<Login>>,
}

struct Entry {
    id: ConnectionId,
    handle: ConnectionHandle,
    /// The start of the last request that ran. Repeats and refused requests do not count.
    used_at: Instant,
    /// Each upload holds a receiver until it has returned its reservations, and ends at a change.
    uploads: watch::Sender<()>,
    /// The start of the first upload since the last request that ran.
    uploading_since: Option<Instant>,
}

impl Entry {
    /// The time from which an eviction counts the cost, or `None` if the connection must stay.
    fn evictable_since(&self, uploader: Option<ConnectionId>) -> Option<Instant> {
        match uploader {
            Some(id) => self.uploading_since.filter(|_| id != self.id && !self.uploads.is_closed()),
            None => self.handle.activity.borrow().is_none().then_some(self.used_at),
        }
    }
}

/// Includes the signing key, so that no other key can address the connection.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct ConnectionId {
    device: [u8; 32],
    /// Random, and private to the device and the server.
    connection: [u8; 32],
}

impl ConnectionId {
    pub(super) fn of(request: &SignedRequest) -> Self {
        Self { device: *request.device().as_bytes(), connection: request.connection() }
    }

    /// Reads the id that follows the version byte of a request, whose signature is still to come.
    pub(super) fn claimed_by(start: &[u8]) -> Option<Self> {
        let (device, rest) = start.get(1..)?.split_first_chunk()?;
        Some(Self { device: *device, connection: *rest.first_chunk()? })
    }
}

pub(super) struct Registry {
    /// Removing an entry ends its task at the next wait.
    wallets: Mutex<HashMap<String, Vec<Entry>>>,
    /// The latest veto connections of all wallets. The oldest gives way, because a veto needs its
    /// connection only briefly, and nobody may prevent one by holding them all.
    vetoes: Mutex<VecDeque<(String, ConnectionId)>>,
    max_vetoes: usize,
}

impl Registry {
    pub(super) fn new(max_vetoes: usize) -> Self {
        Self { wallets: Mutex::default(), vetoes: Mutex::default(), max_vetoes }
    }

    fn with_entry<T>(
        &self,
        wallet: &str,
        id: ConnectionId,
        call: impl FnOnce(&mut Entry) -> T,
    ) -> Option<T> {
        lock(&self.wallets).get_mut(wallet)?.iter_mut().find(|entry| entry.id == id).map(call)
    }

    pub(super) fn find(&self, wallet: &str, id: ConnectionId) -> Option<RequestQueue> {
        self.with_entry(wallet, id, |entry| entry.handle.queue.clone())
    }

    pub(super) fn mark_used(&self, wallet: &str, id: ConnectionId) {
        self.with_entry(wallet, id, |entry| {
            entry.used_at = Instant::now();
            // An upload that is still under way must stay evictable.
            entry.uploading_since = (!entry.uploads.is_closed()).then_some(entry.used_at);
        });
    }

    /// Returns the connection's kind, and a receiver that wakes when the upload must end.
    pub(super) fn start_upload(
        &self,
        wallet: &str,
        id: ConnectionId,
    ) -> Option<(ConnectionKind, watch::Receiver<()>)> {
        self.with_entry(wallet, id, |entry| {
            entry.uploading_since.get_or_insert_with(Instant::now);
            (entry.handle.kind, entry.uploads.subscribe())
        })
    }

    /// Adds a connection, or returns the one that a concurrent repeat of its request has added.
    pub(super) fn insert(
        &self,
        wallet: &str,
        id: ConnectionId,
        handle: ConnectionHandle,
    ) -> Option<RequestQueue> {
        let mut wallets = lock(&self.wallets);
        let (kind, entries) = (handle.kind, wallets.entry(wallet.to_owned()).or_default());
        if let Some(entry) = entries.iter().find(|entry| entry.id == id) {
            return Some(entry.handle.queue.clone());
        }

        let same_kind = entries.iter().filter(|entry| entry.handle.kind == kind);
        if same_kind.clone().count() >= kind.max_per_wallet() {
            let oldest = same_kind.min_by_key(|entry| entry.used_at).map(|entry| entry.id);
            entries.retain(|entry| Some(entry.id) != oldest);
        }
        let (now, uploads) = (Instant::now(), watch::Sender::default());
        entries.push(Entry { id, handle, used_at: now, uploads, uploading_since: None });

        if kind == ConnectionKind::VetoOnly {
            let mut vetoes = lock(&self.vetoes);
            vetoes.push_back((wallet.to_owned(), id));
            if vetoes.len() > self.max_vetoes
                && let Some((wallet, oldest)) = vetoes.pop_front()
                && let Some(entries) = wallets.get_mut(&wallet)
            {
                entries.retain(|entry| entry.id != oldest);
            }
        }
        None
    }

    /// Closes the connections that cost `budget` most, and returns whether there were any. Other
    /// uploads give way to an `uploader`, and idle connections to every other need.
    pub(super) async fn evict(&self, budget: &Budget, uploader: Option<ConnectionId>) -> bool {
        let mut evicted = Vec::new();
        for Entry { handle, uploads, .. } in self.remove_costliest(budget, uploader) {
            uploads.send_replace(());
            evicted.push((uploads, handle.activity));
        }

        for (uploads, activity) in &mut evicted {
            uploads.closed().await;
            // One that has just started a request closes only after it, which may take long.
            drop(activity.wait_for(Option::is_some).await);
        }
        !evicted.is_empty()
    }

    /// The cost is the idle or upload time multiplied by all that the wallet holds for that kind of
    /// connection. So abandoned connections go first, and a greedy wallet's before a modest one's.
    fn remove_costliest(&self, budget: &Budget, uploader: Option<ConnectionId>) -> Vec<Entry> {
        let (mut wallets, now, mut costs) = (lock(&self.wallets), Instant::now(), Vec::new());
        for (wallet, entries) in &*wallets {
            for entry in entries {
                let Some(since) = entry.evictable_since(uploader) else { continue };
                let held =
                    u32::try_from(budget.held(wallet, entry.handle.kind)).unwrap_or(u32::MAX);
                if held > 0 {
                    let cost = now.duration_since(since).saturating_mul(held);
                    costs.push((cost, wallet.clone(), entry.id));
                }
            }
        }
        costs.sort_unstable_by_key(|(cost, ..)| Reverse(*cost));
        costs.truncate(costs.len().div_ceil(EVICTION_RATIO));

        let removed = costs.into_iter().filter_map(|(_, wallet, id)| {
            wallets.get_mut(&wallet)?.extract_if(.., |entry| entry.id == id).next()
        });
        removed.collect()
    }

    pub(super) fn remove_closed(&self, wallet: &str) {
        let mut wallets = lock(&self.wallets);
        if let Some(entries) = wallets.get_mut(wallet) {
            entries.retain(|entry| !entry.handle.queue.is_closed());
            if entries.is_empty() {
                wallets.remove(wallet);
            }
        }
    }
}
