//! Relearns from the nodes the transfers and attempts that a restored store has lost.
//!
//! The coordinator cannot tell a restore from a restart. It therefore asks the nodes for their
//! *histories*: their copies of the transfer with one idempotency key, and of its *attempts*, the
//! relayer's requests to sign. The store *adopts* the copies that it lacks. Relearning is
//! *settled* once a majority of the *quota holders*, who enforce the limits, has answered.
//!
//! An initiator may submit a lost payment again. The new request is the *repetition*, and the
//! nodes' transfer with the same idempotency key is the *original*.
//!
//! # Invariants
//!
//! 1. **Only what an initiator or relayer has signed is adopted**, so one node's answer suffices.
//!    [`copies`] has the rules for keys that have left the policy.
//! 2. **A transfer is neither announced nor closed for good before the nodes have been asked**, and
//!    a relayer gets no permission for an attempt on a transfer that is older than this process.
//! 3. **A transfer replaces its repetition only if they are the same payment**, and the repetition
//!    cannot have been acknowledged by a majority.
//! 4. **A transfer is absent only if enough nodes say so.**
//! 5. **A request that is older than this process is not denied while the coordinator may lack
//!    governance records.** Those arrive independently of the transfers, and in several parts.
//!
//! [`catch_up`] finds the transfers for which nobody has asked.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use quorate_coordinator_store::{
    failure::from_store,
    ids::{IdempotencyKey, TransferId},
    store::{Record, RequestId, StoreError},
    transfer_machine::{TransferRecord, node_refusals::majority_of},
};
use quorate_policy::{
    governance::Installed,
    payload::{RoundEnd, SignedObservation},
};
use quorate_proto::v1::{Failure, FailureCode, HistoryQuery};
use tokio::sync::watch;

use self::{
    catch_up::IndexProgress,
    copies::{AuthenticCopy, claims_about},
    histories::Histories,
};
use super::{amount_text, hold_back, is_same_payment};
use crate::{
    clock,
    engine::requests::Requests,
    intake::{Intake, Stage},
};

mod catch_up;
mod copies;
pub(super) mod histories;

/// The time after the first node's connection for which the others may be about to connect.
const CONNECT_TIME: Duration = Duration::from_secs(20);

/// The start of this process, and the progress of relearning since then.
pub(in crate::engine::requests) struct RelearningQueue {
    first_connection: OnceLock<Instant>,
    /// The time of the start, in Unix milliseconds.
    pub(in crate::engine::requests) started_ms: u64,
    /// The transfers from before the start that are still to be relearnt.
    transfers: Mutex<BTreeSet<TransferId>>,
    /// The progress of reading each node's list of transfers, from its first connection.
    indexes: watch::Sender<BTreeMap<u16, IndexProgress>>,
}

/// The quota holders' answers to one question about their records.
#[derive(Clone, Copy, Default)]
struct AnswerCount {
    answered: usize,
    /// The number of those that have kept all their records.
    complete: usize,
}

impl RelearningQueue {
    pub(in crate::engine::requests) fn new() -> Self {
        Self {
            first_connection: OnceLock::new(),
            started_ms: clock::now_ms(),
            transfers: Mutex::default(),
            indexes: watch::Sender::default(),
        }
    }

    pub(in crate::engine::requests) fn enqueue(&self, id: TransferId) {
        self.transfers.lock().insert(id);
    }

    fn dequeue(&self, id: TransferId) {
        self.transfers.lock().remove(&id);
    }

    /// Returns whether a request is a transfer that is still to be relearnt.
    pub(super) fn is_queued(&self, id: RequestId) -> bool {
        self.transfers.lock().contains(&TransferId::from_request(id))
    }

    fn has_waited_for_nodes(&self) -> bool {
        self.first_connection.get().is_some_and(|first| first.elapsed() > CONNECT_TIME)
    }

    /// Returns whether enough quota holders have answered.
    fn are_enough(&self, holders: &BTreeSet<u16>, answers: AnswerCount) -> bool {
        // Only nodes that have kept all their records count at first. A restored node never has, so
        // its answer counts once no better one is to be expected.
        let expects_no_more = answers.answered == holders.len() || self.has_waited_for_nodes();
        let counted = if expects_no_more { answers.answered } else { answers.complete };
        counted >= majority_of(holders)
    }
}

/// The result of comparing a transfer with the nodes' records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RelearningOutcome {
    /// The store has all that the nodes have.
    Settled,
    /// Too few nodes have answered.
    Unsettled,
    /// It was a repetition, and the original has taken its place.
    Replaced,
}

fn still_relearning() -> Failure {
    let message = "too few nodes have reported their transfers to the coordinator";
    Failure::new(FailureCode::Unavailable, message).hint(
        "check the nodes with `quorate cluster status`, and ask again; a transfer that is missing here may be paid",
    )
}

impl Requests {
    /// Returns whether a relayer may make an attempt for a transfer (invariant 2).
    pub(crate) fn may_attempt(&self, transfer: &TransferRecord) -> bool {
        transfer.may_attempt() && !transfer.needs_relearning(self.relearning.started_ms)
    }

    /// Returns whether a request may rely on governance records that `policy` lacks (invariant 5).
    pub(in crate::engine::requests) fn may_lack_records_for(
        &self,
        intake: &Intake,
        policy: &Arc<Installed>,
    ) -> bool {
        if intake.signed.intent().created_ms >= self.relearning.started_ms {
            return false;
        }
        if !self.has_records_of_majority() {
            return true;
        }

        // The last records may have arrived after the caller read the policy.
        !self.governance.policy().is_ok_and(|current| Arc::ptr_eq(&current, policy))
    }

    /// Returns whether a majority of quota holders reports the coordinator's governance records.
    fn has_records_of_majority(&self) -> bool {
        let own = self.governance.records_digest();
        let holders = self.current_holders();
        let statuses = holders.iter().filter_map(|node| self.links.get(*node)?.status());
        let agreeing = statuses.filter(|status| status.records == own);
        agreeing.count() >= majority_of(&holders)
    }

    /// Adopts what the nodes have under the idempotency key of a stored transfer.
    pub(super) async fn relearn(&self, request: &Record) -> Result<RelearningOutcome, StoreError> {
        self.relearn_listed(request, None).await
    }

    /// Like [`Self::relearn`]. A node that has listed the transfer must be among those that answer.
    async fn relearn_listed(
        &self,
        request: &Record,
        listed_by: Option<u16>,
    ) -> Result<RelearningOutcome, StoreError> {
        let id = TransferId::from_request(request.id);
        let signed_transfer = request.status.signed_intent.clone();
        let query = HistoryQuery { signed_transfer, ..HistoryQuery::default() };
        let histories = self.ask_for_histories(query, listed_by).await;
        let outcome = if histories.is_settled {
            RelearningOutcome::Settled
        } else {
            RelearningOutcome::Unsettled
        };

        // An older transfer must be marked as relearnt even if the nodes add nothing. The queue
        // alone misses a new one that seems older after a correction of the clock.
        let predates_start = self.relearning.is_queued(request.id)
            || request.status.created_ms < self.relearning.started_ms;
        let has_copies = !histories.transfers().is_empty() || !histories.attempts(id).is_empty();
        if !predates_start && !has_copies {
            return Ok(outcome);
        }

        // The id of a repetition that has been replaced finds the original.
        let transfer = self.transfers.transfer(request.id).await?;
        let was_replaced = transfer.id() != id;
        if was_replaced || self.replace_repetition(&transfer, &histories).await? {
            self.relearning.dequeue(id);
            return Ok(RelearningOutcome::Replaced);
        }

        self.adopt_attempts(&transfer, &histories).await?;
        self.adopt_observations(&transfer, &histories).await;
        if histories.is_settled {
            self.relearning.dequeue(id);
        }
        Ok(outcome)
    }

    /// Adopts the transfer that the nodes have under an idempotency key which the store lacks. A
    /// node that has listed it must be among those that answer.
    ///
    /// # Errors
    /// `UNAVAILABLE` unless the store now has all that enough nodes have (invariant 4).
    pub(in crate::engine) async fn relearn_by_key(
        &self,
        key: &IdempotencyKey,
        listed_by: Option<u16>,
    ) -> Result<(), Failure> {
        let query = HistoryQuery {
            initiator: key.initiator.clone(),
            idempotency_key: key.key.clone(),
            ..HistoryQuery::default()
        };
        let histories = self.ask_for_histories(query, listed_by).await;
        if !histories.is_settled {
            return Err(still_relearning());
        }

        let original = self
            .authentic_transfers(&histories)
            .find(|copy| IdempotencyKey::of(copy.signed.intent()) == *key);
        let Some(original) = original else { return Ok(()) };

        // The text that approvers read depends on the wallet's public key, which an empty store may
        // still be recovering from the nodes.
        let has_wallet_key = self.key_lifecycle.keys().of_intent(&original.signed).is_some();
        if !has_wallet_key && !self.relearning.has_waited_for_nodes() {
            return Err(still_relearning());
        }

        match self.adopt_transfer(original, None, &histories).await {
            // Another request has taken the idempotency key in the meantime. It may be a
            // repetition, which the original replaces.
            Err(StoreError::Conflict { existing }) => {
                if let Some(other) = self.transfers.find(existing).await.map_err(from_store)? {
                    self.relearn_listed(&other.request, listed_by).await.map_err(from_store)?;
                }
                Ok(())
            }
            adopted => adopted.map_err(from_store),
        }
    }

    /// Lets an adopted transfer continue, if this authenticated submission repeats it. It waits for
    /// that because the store may have lost its cancellation too.
    pub(super) async fn on_repeated(
        &self,
        stored_id: RequestId,
        submitted: &Intake,
    ) -> Result<(), StoreError> {
        let Some(stored) = self.transfers.find(stored_id).await? else { return Ok(()) };
        if stored.awaits_repetition() && is_same_payment(&stored, &submitted.signed) {
            self.transfers.confirm_repetition(stored.id(), clock::now_ms()).await?;
            self.feed.notify();
        }
        Ok(())
    }

    /// Replaces a transfer with its original if it is a repetition (invariant 3), and returns
    /// whether it did.
    async fn replace_repetition(
        &self,
        transfer: &TransferRecord,
        histories: &Histories,
    ) -> Result<bool, StoreError> {
        let id = transfer.id();
        if !transfer.is_replaceable() || histories.may_be_bound_to(id) {
            return Ok(false);
        }

        let is_original = |copy: &AuthenticCopy| {
            copy.row.id != id.request() && is_same_payment(transfer, &copy.signed)
        };
        let Some(original) = self.authentic_transfers(histories).find(is_original) else {
            return Ok(false);
        };

        self.adopt_transfer(original, Some(id), histories).await?;
        self.refresh(id.request()).await;
        Ok(true)
    }

    /// Stores a lost transfer with its attempts, in place of its repetition if it has one.
    async fn adopt_transfer(
        &self,
        original: AuthenticCopy,
        repetition: Option<TransferId>,
        histories: &Histories,
    ) -> Result<(), StoreError> {
        let AuthenticCopy { signed, row, intake } = original;
        let id = row.id;
        let policy = self.governance.policy().map_err(|_| StoreError::NotFound)?;
        let evaluator = match intake {
            // It was accepted before, so neither a used-up limit nor a freeze may end it now.
            Ok(intake) => self.evaluator(&policy, &intake, Stage::Waiting, self.nodes(&intake)),
            // The policy no longer accepts it, so it only waits, and no rule shortens its life.
            Err(failure) => hold_back(failure, None),
        };

        let amount = amount_text(&policy, &signed);
        let decided = self
            .transfers
            .adopt_transfer(row, amount, repetition, evaluator, clock::now_ms())
            .await?;
        if decided.changed {
            tracing::warn!(request = %id, "relearnt a transfer from the nodes");
            self.schedule(&self.update_or_admit(decided.record));
            self.announce_again(id);
        }

        let transfer = self.transfers.transfer(id).await?;
        self.adopt_attempts(&transfer, histories).await?;
        self.adopt_observations(&transfer, histories).await;
        Ok(())
    }

    /// Stores the attempts that the store lacks, and whether relearning has finished.
    async fn adopt_attempts(
        &self,
        transfer: &TransferRecord,
        histories: &Histories,
    ) -> Result<(), StoreError> {
        let started_ms = self.relearning.started_ms;
        let is_settled = histories.is_settled;
        let attempts = self.attempts_to_adopt(transfer, histories);
        let finishes_relearning = is_settled && transfer.needs_relearning(started_ms);
        if attempts.is_empty() && !finishes_relearning {
            return Ok(());
        }

        self.transfers
            .adopt_attempts(transfer.id(), attempts, started_ms, is_settled, clock::now_ms())
            .await?;
        self.refresh(transfer.request.id).await;
        Ok(())
    }

    /// Submits the observers' statements that attempts carry as proof that earlier attempts can
    /// never pay. They count only once they are verified like new ones.
    async fn adopt_observations(&self, transfer: &TransferRecord, histories: &Histories) {
        let mut encoded = BTreeSet::new();
        for attempt in histories.attempts(transfer.id()).into_keys() {
            let claims = claims_about(transfer, attempt);
            for end in claims.iter().flat_map(|claim| &claim.ended) {
                if let RoundEnd::Observed(observations) = end {
                    encoded.extend(observations.iter().map(SignedObservation::encode));
                }
            }
        }

        for observation in encoded {
            if let Err(failure) = self.observe(&observation).await {
                let request = transfer.request.id;
                let reason = failure.message;
                tracing::info!(%request, reason, "dropped a relearnt observation");
            }
        }
    }
}
