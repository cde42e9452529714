//! Reads transfers and balances, and hands work to relayers and observers.
//!
//! The store may have been restored from a backup, so a transfer that it lacks may still exist. A
//! lookup therefore fails only once the coordinator has *caught up*: it has copied the missing
//! transfers from the nodes.
//!
//! An *observer* confirms from the chain that a transfer is unpaid. Of a relayer's processes, only
//! the one with the *lease* gets work. The *change counter* rises with every change of a transfer.

use std::{collections::BTreeSet, time::Duration};

use quorate_coordinator_store::{
    failure::from_store,
    ids::IdempotencyKey,
    store::{
        RequestId, StoreError,
        transfers::{PageBounds, TransferFilter, TransferPage, TransferStore},
    },
    transfer_machine::TransferRecord,
};
use quorate_proto::v1::{self, Failure};
use tokio::time::Instant;

use super::Queries;
use crate::clock;

/// Time after a poll for which its instance keeps the relayer's lease.
const LEASE: Duration = Duration::from_secs(5);

/// One of the processes that run a relayer.
#[derive(Debug)]
pub(crate) struct RelayerInstance {
    pub(crate) relayer: String,
    pub(crate) instance: String,
}

/// A poll of a relayer or observer.
#[derive(Debug)]
pub(crate) struct Poll {
    /// The instance that needs its relayer's lease.
    pub(crate) lease: Option<RelayerInstance>,
    pub(crate) wallets: BTreeSet<String>,
    /// Whether it also gets transfers that have long been `unknown`. Observers can still end their
    /// rounds.
    pub(crate) is_observer: bool,
    /// The change counter of the previous poll; zero for all open transfers.
    pub(crate) since: u64,
    /// The longest wait for a change.
    pub(crate) wait: Duration,
    pub(crate) bounds: PageBounds,
}

impl Queries {
    /// Returns a transfer by its id or that of one of its retries.
    pub(crate) async fn transfer(&self, id: RequestId) -> Result<TransferRecord, Failure> {
        // Read first, because the transfer may be copied just after the lookup has missed it.
        let has_caught_up = self.requests.has_caught_up();
        match self.transfers.transfer(id).await {
            Err(StoreError::NotFound) if !has_caught_up => self.requests.await_catch_up().await?,
            found => return found.map_err(from_store),
        }
        self.transfers.transfer(id).await.map_err(from_store)
    }

    /// Returns the transfer that has an idempotency key, even if only the nodes remember it.
    pub(crate) async fn transfer_by_key(
        &self,
        key: IdempotencyKey,
    ) -> Result<TransferRecord, Failure> {
        match self.transfers.transfer_by_key(key.clone()).await {
            Err(StoreError::NotFound) => self.requests.await_catch_up().await?,
            found => return found.map_err(from_store),
        }

        // Catching up copies only what the nodes list, and no node lists a transfer that ended
        // before it was sent to them. So they are also asked for this key.
        self.requests.relearn_by_key(&key, None).await?;
        self.transfers.transfer_by_key(key).await.map_err(from_store)
    }

    /// Returns the transfers among these requests.
    pub(crate) async fn transfers_among(
        &self,
        ids: Vec<RequestId>,
    ) -> Result<Vec<TransferRecord>, Failure> {
        self.transfers.transfers(ids).await.map_err(from_store)
    }

    /// Returns one page of transfers, newest first.
    pub(crate) async fn list_transfers(
        &self,
        filter: TransferFilter,
        bounds: PageBounds,
    ) -> Result<TransferPage, Failure> {
        // An empty result for a hash says that no such payment exists, so it needs all transfers.
        // Other lists must work while the nodes are down.
        if filter.transaction_hash.is_some() {
            self.requests.await_catch_up().await?;
        }
        self.transfers.list(filter, bounds, clock::now_ms()).await.map_err(from_store)
    }

    /// Returns the store of transfers, which also holds the reports of watchers.
    pub(crate) const fn transfer_store(&self) -> &TransferStore {
        &self.transfers
    }

    /// Returns the reported balances of one wallet, or of all.
    pub(crate) async fn balances(
        &self,
        wallet: Option<String>,
    ) -> Result<Vec<v1::Balance>, Failure> {
        self.transfers.balances(wallet).await.map_err(from_store)
    }

    /// Returns one page of work, waiting for a change if there is none. Returns `None` while
    /// another instance holds the lease.
    pub(crate) async fn poll_transfers(&self, poll: Poll) -> Result<Option<TransferPage>, Failure> {
        let Poll { lease, wallets, is_observer, mut since, wait, bounds } = poll;
        let deadline = Instant::now().checked_add(wait).unwrap_or_else(Instant::now);
        if let Some(instance) = lease
            && !self.take_lease(instance, wait).await?
        {
            self.stopping.run_until_cancelled(tokio::time::sleep(wait.min(LEASE))).await;
            return Ok(None);
        }

        // A relayer could give the nonce or coin of a missing transfer to another one.
        if !is_observer {
            self.requests.await_catch_up().await?;
        }

        let mut changes = self.requests.watch_transfers();
        loop {
            // No transfer has aged out at time zero, so an observer gets them all.
            let open_at_ms = if is_observer { 0 } else { clock::now_ms() };
            let page = self.transfers.poll(wallets.clone(), since, bounds, open_at_ms);
            let page = page.await.map_err(from_store)?;

            // Only an empty first page of changes waits. A full list or a later page has its
            // answer.
            let may_wait = since > 0 && bounds.after.is_none();
            if !may_wait || !page.transfers.is_empty() || page.next.is_some() {
                return Ok(Some(page));
            }

            since = page.as_of;
            tokio::select! {
                biased;
                () = tokio::time::sleep_until(deadline) => return Ok(Some(page)),
                () = self.stopping.cancelled() => return Ok(Some(page)),
                _ = changes.changed() => {}
            }
        }
    }

    /// Takes or renews the lease for a poll that waits this long. Returns false while another
    /// instance holds it.
    async fn take_lease(&self, claimant: RelayerInstance, wait: Duration) -> Result<bool, Failure> {
        let RelayerInstance { relayer, instance } = claimant;
        let now_ms = clock::now_ms();
        let needed_ms = u64::try_from(wait.saturating_add(LEASE).as_millis()).unwrap_or(0);
        let until_ms = now_ms.saturating_add(needed_ms);
        self.transfers.lease(relayer, instance, until_ms, now_ms).await.map_err(from_store)
    }
}
