//! Announces a transfer until a majority of quota holders has bound its idempotency key.
//!
//! To *announce* a transfer is to send it to the nodes. A node that acknowledges it *binds* the
//! idempotency key, by refusing any other request with it, and signs the time at which it *first
//! saw* the transfer, from which delays count. The *quota holders* are the nodes among which limits
//! are divided. A *live* request is one that has not ended and is kept in memory. A *stopped*
//! transfer accepts no more *attempts*, the relayer's requests to sign.
//!
//! # Invariants
//!
//! 1. **An open transfer is announced until the answers decide**: either its key is bound, so that
//!    it can become `approved`, or the nodes refuse it for good, and it stops. Missing answers and
//!    store errors only schedule another try. [`AnnouncementTally`] counts the answers.
//! 2. **The outcome is stored before the announcement counts as done.**
//! 3. **The nodes' records override the store**, which may have been restored from an older copy.
//!    A transfer is therefore announced again at startup and whenever signing an attempt fails,
//!    each time after [relearning](super::relearning) from the nodes what the store lacks.

use std::{collections::BTreeSet, sync::Arc};

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use quorate_coordinator_store::{
    ids::TransferId,
    store::{Record, RequestId, StoreError},
    transfer_machine::{
        ClosingOutcome,
        announcement::{AnnouncementOutcome, AnnouncementTally},
        node_refusals::majority_of,
    },
};

use super::relearning::RelearningOutcome;
use crate::{
    clock,
    engine::{
        deadlines::{AT_ONCE, Wake},
        requests::{
            Requests,
            announce::{ANNOUNCE_TIMEOUT, has_acknowledged},
            expiry::next_recheck,
        },
    },
    links::Link,
};

/// Time after which a new transfer is announced again, or by another coordinator, in milliseconds.
pub(in crate::engine::requests) const FIRST_REPEAT_MS: u64 = 1_000;

/// This process's knowledge about the announcement of a live transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine::requests) enum AnnouncementState {
    /// This coordinator must ask the nodes.
    Due,
    /// Another coordinator accepted it, and the store shows whether that one has announced it.
    Delegated,
    /// The outcome is stored.
    Done,
}

/// A live transfer that has not stopped.
struct OpenTransfer {
    record: Arc<Record>,
    announcement: AnnouncementState,
}

/// Returns whether a transfer waits for approvals or a delay, so that its attempts may need the
/// nodes' first-seen times. No other transfer's acknowledgements are stored, which saves writes.
pub(in crate::engine::requests) fn needs_first_seen_times(record: &Record) -> bool {
    let Some(needs) = &record.status.needs else { return false };
    !needs.groups.is_empty() || needs.not_before_ms > record.status.created_ms
}

impl Requests {
    pub(super) fn current_holders(&self) -> BTreeSet<u16> {
        self.governance.quota_holders().at(clock::now_ms()).cloned().unwrap_or_default()
    }

    fn set_announcement(&self, id: RequestId, state: AnnouncementState) {
        if let Some(live) = self.live().get_mut(&id)
            && live.is_transfer
        {
            live.announcement = state;
        }
    }

    /// Has a live transfer announced again, because the store may be older than the nodes' records.
    pub(in crate::engine::requests) fn announce_again(&self, id: RequestId) {
        self.set_announcement(id, AnnouncementState::Due);
        self.deadlines.add(AT_ONCE, Wake::Announcement(id));
    }

    /// Announces a transfer while its submitter waits.
    pub(in crate::engine::requests) async fn announce_new_transfer(
        self: &Arc<Self>,
        id: RequestId,
    ) {
        if tokio::time::timeout(ANNOUNCE_TIMEOUT, self.try_announcing(id)).await != Ok(true) {
            let at_ms = clock::now_ms().saturating_add(FIRST_REPEAT_MS);
            self.deadlines.add(at_ms, Wake::Announcement(id));
        }
    }

    /// Announces a transfer in the background, if it still needs that.
    pub(in crate::engine::requests) async fn on_announcement_due(self: Arc<Self>, id: RequestId) {
        let _slot = self.node_calls.background.acquire().await;
        if self.stopping.is_cancelled() {
            return;
        }

        // After a start the nodes connect one by one, and only a majority can settle relearning.
        let is_early = self.relearning.is_queued(id)
            && self.links.count() < majority_of(&self.current_holders());
        let is_done = !is_early && Box::pin(self.try_announcing(id)).await;
        if !is_done {
            let at_ms = next_recheck(id, self.live().len(), clock::now_ms());
            self.deadlines.add(at_ms, Wake::Announcement(id));
        }
    }

    /// Returns false if the announcement must be repeated.
    async fn try_announcing(self: &Arc<Self>, id: RequestId) -> bool {
        self.announce_transfer(id).await.unwrap_or_else(|error| {
            tracing::warn!(request = %id, %error, "failed to store an announcement; will retry");
            false
        })
    }

    /// Relearns and then announces a transfer, each only if needed, and stores the outcome. Returns
    /// false if the nodes' answers decide nothing.
    async fn announce_transfer(self: &Arc<Self>, id: RequestId) -> Result<bool, StoreError> {
        let Some(open) = self.open_transfer(id) else { return self.relearn_stopped(id).await };
        let record = open.record;

        let must_bind_key = match open.announcement {
            AnnouncementState::Due => true,
            AnnouncementState::Done => false,
            AnnouncementState::Delegated => {
                let transfer = self.transfers.transfer(record.id).await?;
                // Even if the other coordinator has announced it, a restore may have lost attempts.
                if transfer.needs_relearning(self.relearning.started_ms) {
                    self.relearning.enqueue(TransferId::from_request(record.id));
                }
                !transfer.progress.is_announced
            }
        };

        // The nodes may know more about this idempotency key than the store (invariant 3).
        if must_bind_key || self.relearning.is_queued(id) {
            match self.relearn(&record).await? {
                RelearningOutcome::Settled => {}
                RelearningOutcome::Unsettled => return Ok(false),
                // The nodes' request for the same payment took its place, and is announced instead.
                RelearningOutcome::Replaced => return Ok(true),
            }
        }

        // An acknowledgement both binds the key and carries the node's first-seen time.
        if must_bind_key || self.lacks_first_seen_times(&record) {
            let transfer_id = TransferId::from_request(id);
            let tally = self.ask_for_majority(&record).await;
            match tally.outcome() {
                Some(AnnouncementOutcome::Bound) => {
                    self.transfers.confirm_announcement(transfer_id, clock::now_ms()).await?;
                }
                Some(AnnouncementOutcome::Refused) => {
                    self.stop_refused(transfer_id, &tally).await?;
                }
                None => return Ok(false),
            }
            self.feed.notify();
        }

        // A node refuses approvals for a request that it does not know, so they follow now.
        self.set_announcement(id, AnnouncementState::Done);
        if let Some(record) = self.peek(id) {
            self.forward_approvals(&record);
        }
        Ok(true)
    }

    /// Relearns a queued transfer that has stopped, since the nodes may have signed an
    /// attempt before. Returns false if too few of them answer.
    async fn relearn_stopped(&self, id: RequestId) -> Result<bool, StoreError> {
        if !self.relearning.is_queued(id) {
            return Ok(true);
        }
        let request = self.store.request(id).await?;
        Ok(self.relearn(&request).await? != RelearningOutcome::Unsettled)
    }

    /// Returns a live transfer unless it has stopped, which removes the `needs` from its status.
    fn open_transfer(&self, id: RequestId) -> Option<OpenTransfer> {
        let table = self.live();
        let live = table.get(&id)?;
        if !live.is_transfer || live.record.status.needs.is_none() {
            return None;
        }
        Some(OpenTransfer { record: Arc::clone(&live.record), announcement: live.announcement })
    }

    /// Returns whether a connected node's first-seen time is needed and not stored.
    fn lacks_first_seen_times(&self, record: &Record) -> bool {
        needs_first_seen_times(record)
            && self.links.all().iter().any(|link| !has_acknowledged(link, record))
    }

    /// Announces a transfer to every connected node. Returns as soon as the outcome is certain, or
    /// else when all calls have ended.
    async fn ask_for_majority(self: &Arc<Self>, record: &Arc<Record>) -> AnnouncementTally {
        let _slot = self.node_calls.all.acquire().await;
        let stores_times = needs_first_seen_times(record);
        let ask = |link: Arc<Link>| {
            let requests = Arc::clone(self);
            let record = Arc::clone(record);
            async move {
                let answer = requests.request_acknowledgement(&link, &record).await;
                let is_wanted = stores_times && !has_acknowledged(&link, &record);
                if is_wanted && let Ok(acknowledgement) = &answer {
                    requests.store_acknowledgement(&link, record.id, acknowledgement.clone()).await;
                }
                (link.index(), answer.map(drop))
            }
        };

        let mut answers: FuturesUnordered<_> = self.links.all().into_iter().map(ask).collect();
        let mut tally = AnnouncementTally::new(self.current_holders());
        while tally.outcome().is_none()
            && let Some((node, answer)) = answers.next().await
        {
            tally.add(node, answer);
        }

        if stores_times {
            // The remaining calls continue, to store the first-seen times of the slower nodes.
            self.tasks.spawn(answers.count());
        }
        tally
    }

    /// Stops a transfer that can never get the acknowledgements for another attempt.
    async fn stop_refused(
        &self,
        id: TransferId,
        tally: &AnnouncementTally,
    ) -> Result<(), StoreError> {
        tracing::warn!(request = %id, causes = ?tally.refusals.causes, "the nodes refuse a transfer; stopping it");
        self.transfers.stop_refused(id, clock::now_ms()).await?;

        // If another request has its idempotency key, that one may have paid. The store must know,
        // so that this transfer never becomes `void`.
        if let Some(obstacle) = tally.closing_obstacle() {
            let outcome = ClosingOutcome::Open(obstacle);
            self.transfers.record_closing(id, outcome, clock::now_ms()).await?;
        }
        self.refresh(id.request()).await;
        Ok(())
    }
}
