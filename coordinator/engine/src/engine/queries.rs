//! Lists, search and retention of stored requests and events.

use std::{
    collections::BTreeSet,
    sync::{Arc, atomic::AtomicU64},
};

use parking_lot::Mutex;
use quorate_coordinator_store::{
    failure::from_store,
    store::{
        Case, Decision, EventRow, Judgement, RequestId, Store,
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
    /// The time in the newest page of the books when it was last read; zero without books.
    newest_page_ms: AtomicU64,
    /// The result of the last check of the wallets.
    blocked_wallets: Mutex<blocked_wallets::BlockedWallets>,
    /// The approved transfers that the same check found held up.
    stuck_transfers: Mutex<BTreeSet<RequestId>>,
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
            newest_page_ms: AtomicU64::default(),
            blocked_wallets: Mutex::default(),
            stuck_transfers: Mutex::default(),
        }
    }

    /// Returns what `read` finds in the ledger, which it sees as the evaluation of a request would.
    ///
    /// The store shows the ledger only to a judge, whose only result is a judgement. So this judge
    /// leaves its findings in `found`, and returns a judgement that is neither stored nor read.
    async fn read_ledger<T: Default + Send + 'static>(
        &self,
        id: RequestId,
        read: impl Fn(&Case<'_>) -> T + Send + Sync + 'static,
    ) -> Result<T, Failure> {
        let found = Arc::new(Mutex::new(T::default()));
        let found_by_judge = Arc::clone(&found);
        let judge = Arc::new(move |case: &Case<'_>| {
            *found_by_judge.lock() = read(case);
            Judgement { decision: Decision::Wait(Vec::new(), v1::Needs::default()), token: None }
        });
        self.store.weigh(id, judge, clock::now_ms()).await.map_err(from_store)?;
        Ok(std::mem::take(&mut *found.lock()))
    }

    /// Returns one page of requests, newest first.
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
