//! Collects the closing commitments for stopped transfers.
//!
//! A *stopped* transfer was denied, cancelled or has expired. It may be refunded only once it is
//! *closed*: a quorum of the *quota holders*, the nodes among which limits are divided, has given a
//! *closing commitment* never to sign it. A node gives one only with evidence that each *round*, a
//! group of conflicting transactions that it has acknowledged, can never pay. An *obstacle* is the
//! reason why a try has failed, and a [`ClosingRun`] holds the answers of one try.
//!
//! The store holds the schedule, so that any coordinator can continue; one of them is the *leader*.
//! Nodes repeat their answers, so two tries at once do no harm.

use std::{
    collections::BTreeSet,
    pin::pin,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use prost::bytes::Bytes;
use quorate_coordinator_store::{
    ids::TransferId,
    store::{Record, StoreError},
    transfer_machine::{
        CLOSING_GRACE_MS, ClosingOutcome, TransferRecord, closing_run::ClosingRun, is_being_closed,
        node_refusals::majority_of,
    },
};
use quorate_policy::transfers::closing::ClosingCommitment;
use quorate_proto::{
    cause::Cause,
    v1::{self, Close, Failure, RequestState, RoundEvidence},
};

use super::{BACKGROUND_CALLS, relearning::RelearningOutcome, rounds::RequiredNodes};
use crate::{
    clock,
    engine::requests::Requests,
    links::{CallError, Link},
    tasks::join_all,
};

/// Timeout for a node to store its commitment.
const NODE_TIMEOUT: Duration = Duration::from_secs(5);
/// Time for which commitments beyond the quorum are awaited. A client may demand them.
const LATE_ANSWER_WAIT: Duration = Duration::from_millis(250);
/// The longest wait of a call that has stopped a transfer. It exceeds [`CLOSING_GRACE_MS`], after
/// which missing nodes make the transfer `unknown`.
const CALLER_WAIT: Duration = Duration::from_secs(8);
/// Interval for reading the schedule.
const INTERVAL: Duration = Duration::from_millis(250);
/// Time for which other coordinators leave a due transfer to the leader, in milliseconds.
const LEADER_HEAD_START_MS: u64 = 1_000;

impl Requests {
    /// Returns a request's status. If it is a transfer that has just stopped, first waits briefly
    /// until the nodes' answer is published.
    pub(in crate::engine::requests) async fn status_after_closing(
        &self,
        record: &Record,
    ) -> Result<v1::RequestStatus, Failure> {
        if !is_being_closed(record) {
            return Ok(record.status.clone());
        }
        let mut status = self.watch(record.id).await?;
        let published = Box::pin(async {
            self.try_closing(TransferId::from_request(record.id)).await;
            // A request that ended before it was loaded into memory causes no notification.
            self.refresh(record.id).await;
            drop(status.wait_for(|latest| latest.state() != RequestState::Announced).await);
        });
        // The latest status is the answer, however the wait ended.
        self.stopping.run_until_cancelled(tokio::time::timeout(CALLER_WAIT, published)).await;
        Ok(status.borrow().clone())
    }

    /// Returns a transfer's closing commitments. A client that knows only the cluster file needs a
    /// threshold of them, so the nodes are asked again if fewer have closed it.
    pub(crate) async fn closing_commitments(&self, transfer: &TransferRecord) -> Vec<Bytes> {
        let Some(proof) = &transfer.closing.proof else { return Vec::new() };
        let stored = &proof.commitments;
        let threshold = usize::from(self.cluster.threshold);
        if stored.len() >= threshold {
            return stored.clone();
        }

        let _slot = self.node_calls.all.acquire().await;
        let mut run = ClosingRun {
            identities: self.cluster.nodes.iter().map(|node| node.identity).collect(),
            needed: threshold,
            ..self.begin_closing(transfer.clone())
        };
        if self.reach_quorum(&mut run).await {
            run.commitments.into_values().collect()
        } else {
            stored.clone()
        }
    }

    /// Closes transfers as they become due. Never returns.
    pub(in crate::engine::requests) async fn close_transfers(self: Arc<Self>) {
        let started_ms = clock::now_ms();
        let mut checked_ms = started_ms;
        loop {
            // A pause that began while the clock was ahead would outlast its correction.
            let now_ms = clock::now_ms();
            if checked_ms > now_ms.saturating_add(CLOSING_GRACE_MS) {
                self.should_retry_closings.store(true, Ordering::Relaxed);
            }
            checked_ms = now_ms;

            let has_stored_any = self.close_due(started_ms).await.unwrap_or_else(|error| {
                tracing::debug!(%error, "failed to read the transfers to close; will retry");
                false
            });
            if !has_stored_any {
                tokio::time::sleep(INTERVAL).await;
            }
        }
    }

    /// Tries one batch, and returns whether any result was stored.
    async fn close_due(&self, started_ms: u64) -> Result<bool, StoreError> {
        let Some(delay_ms) = self.closing_delay_ms(started_ms) else { return Ok(false) };
        let until_ms = clock::now_ms().saturating_sub(delay_ms);
        let due = self.transfers.due_closings(until_ms, BACKGROUND_CALLS.into()).await?;

        let stored = join_all(due.into_iter().map(|id| self.try_closing(id))).await;
        if stored.contains(&true) {
            return Ok(true);
        }

        // A node that has connected may complete a quorum, so all scheduled tries become due. That
        // happens only while none is, so that a node that keeps reconnecting starves no transfer.
        if self.should_retry_closings.swap(false, Ordering::Relaxed)
            && let Err(error) = self.transfers.reset_closing_back_off(clock::now_ms()).await
        {
            self.should_retry_closings.store(true, Ordering::Relaxed);
            return Err(error);
        }
        Ok(false)
    }

    /// Returns the time for which this coordinator leaves a due transfer to others; `None` if it
    /// must try none yet.
    fn closing_delay_ms(&self, started_ms: u64) -> Option<u64> {
        let holders = self.current_holders();
        let connected = holders.iter().filter(|node| self.links.get(**node).is_some()).count();
        if connected >= majority_of(&holders) {
            return Some(if self.store.leads() { 0 } else { LEADER_HEAD_START_MS });
        }

        // The nodes may be about to connect, or be connected to another coordinator.
        let is_starting = clock::now_ms().abs_diff(started_ms) < CLOSING_GRACE_MS;
        if is_starting { None } else { Some(CLOSING_GRACE_MS) }
    }

    /// Makes one try, and returns whether its result was stored.
    async fn try_closing(&self, id: TransferId) -> bool {
        let stored = self.close_transfer(id).await.inspect_err(|error| {
            tracing::warn!(request = %id, %error, "failed to close a transfer; will retry");
        });
        self.feed.notify();
        stored.is_ok()
    }

    async fn close_transfer(&self, id: TransferId) -> Result<(), StoreError> {
        // A restored store may lack a signed attempt, so it is compared with the nodes first.
        let request = self.store.request(id.request()).await?;
        let relearning = self.relearn(&request).await?;

        let transfer = self.transfers.transfer(id.request()).await?;
        if transfer.id() != id {
            // The nodes had the same payment under another id, which has taken this one's place.
            return Ok(());
        }
        if !transfer.needs_closing() {
            // Migrations and earlier builds schedule transfers without that check.
            return self.transfers.unschedule_closing(id, clock::now_ms()).await;
        }

        let mut run = self.begin_closing(transfer);
        for ending in run.transfer.approved_ending_ids() {
            run.approvals.extend(self.store.request(ending).await?.approvals);
        }
        let mut outcome = self.run_closing(run).await;
        if let ClosingOutcome::Open(obstacle) = &mut outcome {
            // A conclusive obstacle can end the tries for good, so enough nodes must have answered
            // that comparison.
            obstacle.is_conclusive &= relearning == RelearningOutcome::Settled;
        }
        self.transfers.record_closing(id, outcome, clock::now_ms()).await
    }

    fn begin_closing(&self, transfer: TransferRecord) -> ClosingRun {
        let holders = self.current_holders();
        let active = holders.iter().filter(|node| !self.links.is_retired(**node));
        let entries = active.filter_map(|node| self.cluster.node(*node));
        let identities = entries.map(|entry| entry.identity).collect();
        let strict_threshold = self.strict_threshold(&transfer);
        ClosingRun::new(transfer, holders, identities, strict_threshold)
    }

    /// Returns the signing threshold if a transfer may be strict. It then needs the commitments of
    /// that many nodes, even if a majority is fewer.
    fn strict_threshold(&self, transfer: &TransferRecord) -> Option<u16> {
        if !self.may_be_strict(&transfer.signed) {
            return None;
        }

        let key = self.key_lifecycle.keys().of_intent(&transfer.signed);
        let key_threshold = key.map_or(0, |key| key.package.params().threshold());
        Some(key_threshold.max(self.cluster.threshold))
    }

    /// Asks for closing commitments. Nodes that were upgraded too late give none, so the fallback
    /// is a statement by every member of the key that it has signed nothing and never will.
    async fn run_closing(&self, mut run: ClosingRun) -> ClosingOutcome {
        let _slot = self.node_calls.all.acquire().await;
        if self.reach_quorum(&mut run).await {
            return run.into_closed();
        }
        if let Err(obstacle) = run.begin_fallback(clock::now_ms()) {
            return ClosingOutcome::Open(obstacle);
        }
        let answer = self.prove_unsigned(&run.transfer_subject(), RequiredNodes::KeyMembers).await;
        run.finish_fallback(answer)
    }

    /// Collects commitments, and returns whether the quorum gave them. If nodes refuse for lack of
    /// evidence about a round, tries to prove that round unsigned, and asks again.
    async fn reach_quorum(&self, run: &mut ClosingRun) -> bool {
        let mut asked_rounds = BTreeSet::new();
        while !self.collect_commitments(run).await {
            let mut has_new_evidence = false;
            for round in run.open_rounds() {
                if asked_rounds.insert(round) {
                    let subject = run.round_subject(round);
                    let answer = self.prove_unsigned(&subject, RequiredNodes::All).await;
                    has_new_evidence |= run.add_round_answer(round, answer);
                }
            }
            if !has_new_evidence {
                return false;
            }
        }
        true
    }

    /// Returns the call that asks a node to close a transfer, with the evidence collected so far.
    fn close_call(&self, run: &ClosingRun) -> Close {
        let rounds = run
            .evidence
            .iter()
            .map(|(round, end)| RoundEvidence { round: (*round).into(), end: end.clone() });
        // Only the approvals of an ending need the key's record.
        let key = if run.approvals.is_empty() {
            None
        } else {
            self.key_lifecycle.keys().of_intent(&run.transfer.signed)
        };
        Close {
            signed_transfer: run.transfer.request.status.signed_intent.clone(),
            rounds: rounds.collect(),
            approvals: run.approvals.clone(),
            key: key.map(|key| self.signing.record_of(&key)),
        }
    }

    /// Asks every node to close the transfer, and returns whether the quorum did.
    async fn collect_commitments(&self, run: &mut ClosingRun) -> bool {
        let close = &self.close_call(run);
        let ask = |link: Arc<Link>| async move {
            (link.close_transfer(close.clone(), NODE_TIMEOUT).await, link)
        };
        let mut answers: FuturesUnordered<_> = self.links.all().into_iter().map(ask).collect();

        // Only answers to the same call count together.
        run.refusals.causes.clear();
        run.commitments.clear();
        while !run.is_closed() {
            let Some((answer, link)) = answers.next().await else { return false };
            self.add_answer(run, &link, answer);
        }

        let mut late = pin!(answers.take_until(tokio::time::sleep(LATE_ANSWER_WAIT)));
        while let Some((answer, link)) = late.next().await {
            self.add_answer(run, &link, answer);
        }
        true
    }

    /// Records a valid commitment, or a refusal with a definite cause. Anything else counts as no
    /// answer.
    fn add_answer(&self, run: &mut ClosingRun, link: &Link, answer: Result<Bytes, CallError>) {
        let id = run.transfer.id();
        let node = link.index();
        match answer {
            Ok(bytes) if self.is_commitment(id, node, &bytes) => {
                run.commitments.insert(node, bytes);
            }
            Ok(_) => tracing::warn!(request = %id, node, "dropped an invalid closing commitment"),
            Err(CallError::Refused(_, cause))
                if !matches!(cause, Cause::Unspecified | Cause::KeysUnknown) =>
            {
                run.refusals.causes.insert(node, cause);
            }
            Err(error) => {
                tracing::info!(request = %id, node, %error, "no closing commitment from this node");
            }
        }
    }

    fn is_commitment(&self, id: TransferId, node: u16, bytes: &[u8]) -> bool {
        let Some(entry) = self.cluster.node(node) else { return false };
        let Ok(commitment) = ClosingCommitment::verify(bytes) else { return false };
        commitment.transfer == *id.as_bytes() && commitment.signer == entry.identity
    }
}
