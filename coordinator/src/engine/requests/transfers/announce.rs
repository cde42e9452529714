//! Announces a transfer until a majority of quota holders has bound its idempotency key.
//!
//! Only then is it `approved`, so a repetition that the nodes will refuse takes no nonce. Their
//! answers also tell a restored store that a transfer has stopped.

use std::{collections::BTreeSet, sync::Arc};

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use quorate_proto::internal::cause::Cause;

use crate::{
    clock,
    engine::{
        deadlines::Wake,
        requests::{Requests, announce::ANNOUNCE_TIMEOUT, expiry::next_recheck},
    },
    links::Link,
    store::{Record, RequestId, StoreError, transfers::ClosingOutcome},
    transfer_machine::node_refusals::{Refusals, is_key_taken, majority_of},
};

/// Time after which a new transfer is announced again, or by another coordinator, in milliseconds.
pub(in crate::engine::requests) const FIRST_REPEAT_MS: u64 = 1_000;

/// This process's knowledge about the announcement of a live transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine::requests) enum AnnouncementState {
    /// The nodes must be asked.
    Due,
    /// Another coordinator accepted it, and the store shows whether that one has announced it.
    Delegated,
    /// A majority has acknowledged it.
    Done,
}

/// Returns whether a transfer waits for approvals or a delay, so that its attempts may need the
/// nodes' first-seen times. No other transfer's acknowledgements are stored, which saves writes.
pub(in crate::engine::requests) fn needs_first_seen_times(record: &Record) -> bool {
    let needs = record.status.needs.as_ref();
    needs.is_some_and(|it| !it.groups.is_empty() || it.not_before_ms > record.status.created_ms)
}

const fn ends_transfer(cause: Cause) -> bool {
    matches!(cause, Cause::KeyTaken { .. } | Cause::TransferStopped)
}

impl Requests {
    pub(super) fn current_holders(&self) -> BTreeSet<u16> {
        self.governance.quota_holders().at(clock::now_ms()).cloned().unwrap_or_default()
    }

    fn set_announcement(&self, id: RequestId, state: AnnouncementState) {
        if let Some(live) = self.live().get_mut(&id).filter(|live| live.is_transfer) {
            live.announcement = state;
        }
    }

    /// Has a live transfer announced again, because the store may be older than the nodes' records.
    pub(in crate::engine::requests) fn announce_again(&self, id: RequestId) {
        self.set_announcement(id, AnnouncementState::Due);
        self.deadlines.add(0, Wake::Announcement(id));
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
        if !self.stopping.is_cancelled() && !Box::pin(self.try_announcing(id)).await {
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

    async fn announce_transfer(self: &Arc<Self>, id: RequestId) -> Result<bool, StoreError> {
        let live = self.live().get(&id).and_then(|live| {
            let is_open = live.is_transfer && live.record.status.needs.is_some();
            is_open.then(|| (Arc::clone(&live.record), live.announcement))
        });
        let Some((record, state)) = live else { return Ok(true) };
        let is_due = match state {
            AnnouncementState::Due => true,
            AnnouncementState::Delegated => {
                self.transfers.transfer(id).await?.progress.is_unannounced
            }
            AnnouncementState::Done => false,
        };
        let mut links = self.links.all().into_iter();
        let lacks_times = needs_first_seen_times(&record)
            && links.any(|link| !record.receipts.contains_key(&link.index()));
        if is_due || lacks_times {
            match self.ask_for_majority(&record).await {
                Ok(()) => self.transfers.confirm_announcement(id, clock::now_ms()).await?,
                Err(refusals) if refusals.rule_out_majority(ends_transfer) => {
                    self.stop_refused(id, &refusals).await?;
                }
                Err(_) => return Ok(false),
            }
            self.feed.notify();
        }
        self.set_announcement(id, AnnouncementState::Done);
        Ok(true)
    }

    /// Announces a transfer to every node, and returns as soon as the result is certain.
    async fn ask_for_majority(self: &Arc<Self>, record: &Arc<Record>) -> Result<(), Refusals> {
        let _slot = self.node_calls.all.acquire().await;
        let stores_times = needs_first_seen_times(record);
        let ask = |link: Arc<Link>| {
            let (requests, record) = (Arc::clone(self), Arc::clone(record));
            async move {
                let answer = requests.request_acknowledgement(&link, &record).await;
                let is_wanted = stores_times && !record.receipts.contains_key(&link.index());
                if is_wanted && let Ok(receipt) = &answer {
                    requests.store_acknowledgement(&link, record.id, receipt.clone()).await;
                }
                (link.index(), answer)
            }
        };
        let mut answers: FuturesUnordered<_> = self.links.all().into_iter().map(ask).collect();
        let mut refusals = Refusals::new(self.current_holders());
        let mut missing = majority_of(&refusals.holders);
        while missing > 0 && !refusals.rule_out_majority(ends_transfer) {
            match answers.next().await {
                Some((node, Ok(_))) => {
                    missing = missing.saturating_sub(refusals.holders.contains(&node).into());
                }
                Some((node, Err(cause))) => refusals.causes.extend([(node, cause)]),
                None => break,
            }
        }
        if stores_times {
            self.tasks.spawn(answers.count());
        }
        if missing == 0 { Ok(()) } else { Err(refusals) }
    }

    /// Stops a transfer that can never get the acknowledgements for another attempt.
    async fn stop_refused(&self, id: RequestId, refusals: &Refusals) -> Result<(), StoreError> {
        tracing::warn!(request = %id, causes = ?refusals.causes, "the nodes refuse a transfer; stopping it");
        self.transfers.stop_refused(id, clock::now_ms()).await?;
        if refusals.rule_out_majority(is_key_taken) {
            let outcome = ClosingOutcome::Open(refusals.obstacle(None));
            self.transfers.record_closing(id, outcome, clock::now_ms()).await?;
        }
        self.refresh(id).await;
        Ok(())
    }
}
