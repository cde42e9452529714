//! Lists, search and retention of stored requests and events.

use std::sync::{Arc, atomic::AtomicU64, mpsc};

use parking_lot::Mutex;
use quorate_coordinator_store::store::{Case, Decision, Judgement, RequestId};
use quorate_coordinator_store::{
    failure::from_store,
    store::{
        EventRow, Store,
        lists::{Page, Query},
        transfers::TransferStore,
    },
};
use quorate_proto::v1::{self, Failure};
use tokio_util::sync::CancellationToken;

use super::{
    audit::Audit, governance::Governance, key_lifecycle::KeyLifecycle, requests::Requests,
    resources::Resources,
};
use crate::{clock, config::Config};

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

/// An id that no request has, so that the store excludes no reservation.
const NO_REQUEST: RequestId = RequestId::from_bytes([0; 32]);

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

    /// Reads the ledger as the evaluation of a request finds it, and decides nothing. The store may
    /// call `read` more than once.
    async fn read_ledger<T: Default + Send + 'static>(
        &self,
        id: RequestId,
        read: impl Fn(&Case<'_>) -> T + Send + Sync + 'static,
    ) -> Result<T, Failure> {
        let (sender, receiver) = mpsc::channel();
        let judge = Arc::new(move |case: &Case<'_>| {
            // The caller may have gone away.
            let _gone = sender.send(read(case));
            Judgement { decision: Decision::Wait(Vec::new(), v1::Needs::default()), token: None }
        });
        self.store.weigh(id, judge, clock::now_ms()).await.map_err(from_store)?;
        Ok(receiver.try_iter().last().unwrap_or_default())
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
