//! Lists, search and retention of stored requests and events.

use parking_lot::Mutex;
use std::sync::{Arc, atomic::AtomicU64};

use quorate_coordinator_store::{
    failure::from_store,
    store::{
        EventRow, Store,
        lists::{Page, Query},
        transfers::TransferStore,
    },
};
use quorate_proto::v1::Failure;
use tokio_util::sync::CancellationToken;

use super::{
    audit::Audit, governance::Governance, key_lifecycle::KeyLifecycle, requests::Requests,
    resources::Resources,
};
use crate::config::Config;

mod blocked_wallets;
mod budgets;
mod conflict_warnings;
mod limits;
mod retention;
mod search;
mod silence;
mod spending;
mod transfers;

pub use self::spending::Spending;
pub(crate) use self::transfers::{Poll, RelayerInstance};

/// Answers queries over the store, and maintains its search index and archive.
pub struct Queries {
    config: Arc<Config>,
    store: Arc<Store>,
    transfers: TransferStore,
    stopping: CancellationToken,
    audit: Arc<Audit>,
    governance: Arc<Governance>,
    key_lifecycle: Arc<KeyLifecycle>,
    requests: Arc<Requests>,
    /// Serialises batches of the payment index.
    indexing: tokio::sync::Mutex<()>,
    /// The time in the newest page of the books when it was last read; zero without books.
    newest_page_ms: AtomicU64,
    /// The result of the last check of the wallets.
    blocked_wallets: Mutex<blocked_wallets::BlockedWallets>,
}

impl core::fmt::Debug for Queries {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Queries").finish_non_exhaustive()
    }
}

impl Queries {
    pub(super) fn new(
        resources: &Resources,
        audit: Arc<Audit>,
        governance: Arc<Governance>,
        key_lifecycle: Arc<KeyLifecycle>,
        requests: Arc<Requests>,
    ) -> Self {
        Self {
            config: Arc::clone(&resources.config),
            store: Arc::clone(&resources.store),
            transfers: resources.transfers.clone(),
            stopping: resources.stopping.clone(),
            audit,
            governance,
            key_lifecycle,
            requests,
            indexing: tokio::sync::Mutex::default(),
            newest_page_ms: AtomicU64::default(),
            blocked_wallets: Mutex::default(),
        }
    }

    /// Returns one page of requests, newest first.
    ///
    /// # Errors
    /// `UNAVAILABLE`.
    pub(crate) async fn page(&self, query: Query) -> Result<Page, Failure> {
        self.store.page(query).await.map_err(from_store)
    }

    /// Returns the rows of the event table after `after`, oldest first.
    ///
    /// # Errors
    /// `UNAVAILABLE`; `INTERNAL` if their hash chain is broken.
    pub(crate) async fn events(&self, after: u64, limit: u32) -> Result<Vec<EventRow>, Failure> {
        self.store.events(after, limit).await.map_err(from_store)
    }
}
