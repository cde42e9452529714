//! Runs a refresh or reshare, key by key. The first key runs alone if it creates the pair setups;
//! the others run concurrently, each with as many attempts as the operation allows.

use std::{collections::BTreeSet, ops::RangeInclusive, sync::Arc, time::Duration};

use quorate_coordinator_store::failure::from_store;
use quorate_core::{
    id::{Attempt, KeyId, NodeId, PartyIndex},
    reshare::Request,
};
use quorate_io::backoff::Backoff;
use quorate_policy::{
    governance::SCHEDULED_ATTEMPTS,
    statement::{Plan, pair_setups::PairSetups},
};
use quorate_proto::{
    convert::reshare,
    states::{OperationStage, OperationState, Stateful as _},
    v1::{self, Failure, FailureCode},
};
use tokio_util::sync::CancellationToken;

use super::{OperationId, attempt::AttemptOutcome, has_ended, key_id_of};
use crate::{clock, engine::key_lifecycle::KeyLifecycle, keys::Key, tasks::join_all};

/// The pauses between attempts.
const PAUSES: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(30));
/// Time to wait for members to acknowledge a certificate. After that the key counts as done anyway.
const ACK_TIMEOUT: Duration = Duration::from_secs(15);

/// The reason why work on a key ends before its shares are replaced.
pub(super) enum Halt {
    Failed(Failure),
    /// The coordinator is shutting down, and resumes the key after its restart.
    Shutdown,
}

impl From<Failure> for Halt {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

/// The handling of a committee's pair setups in the reshare of one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pairs {
    Create,
    Reuse,
}

/// The authority under which a reshare runs.
#[derive(Clone, Debug)]
pub(super) enum ReshareAuthority {
    /// An operation signed by approvers.
    Approved(Arc<Plan>),
    /// The policy's refresh interval.
    Scheduled(Pairs),
}

impl ReshareAuthority {
    /// Builds the request of an attempt, exactly as every node does.
    fn request(
        &self,
        lifecycle: &KeyLifecycle,
        id: &OperationId,
        key: &Key,
        attempt: u32,
    ) -> Result<Request, Failure> {
        let roster = lifecycle.links.roster();
        let request = match self {
            Self::Approved(plan) => {
                reshare::ordered(plan, &key.row.name, &key.package, attempt, roster)?
            }
            Self::Scheduled(pairs) => {
                let dealers: Vec<NodeId> = key.package.nodes().values().copied().collect();
                let fresh_pairs = *pairs == Pairs::Create;
                reshare::refresh(
                    &key.package,
                    &dealers,
                    Attempt(attempt),
                    fresh_pairs,
                    *id,
                    roster,
                )?
            }
        };
        Ok(request.with_possession_proofs())
    }

    /// Returns the attempt numbers allowed for a key.
    fn attempts(&self, key_id: &KeyId) -> Option<RangeInclusive<u32>> {
        match self {
            Self::Approved(plan) => {
                let planned =
                    plan.keys.iter().find(|planned| key_id_of(&planned.key) == *key_id)?;
                Some(planned.first..=planned.last)
            }
            Self::Scheduled(_) => Some(1..=SCHEDULED_ATTEMPTS),
        }
    }
}

impl KeyLifecycle {
    /// Runs a refresh or reshare signed by approvers.
    pub(super) async fn run_reshares(
        self: Arc<Self>,
        id: OperationId,
        plan: Arc<Plan>,
        stop: CancellationToken,
    ) {
        let authority = ReshareAuthority::Approved(Arc::clone(&plan));
        let mut key_ids: Vec<KeyId> =
            plan.keys.iter().map(|planned| key_id_of(&planned.key)).collect();

        if plan.pair_setups != PairSetups::Kept && !key_ids.is_empty() {
            // The other keys reuse the pair setups that the first one creates.
            let first = key_ids.remove(0);
            if !self.run_key(&id, &first, &authority, Pairs::Create, &stop).await {
                for key_id in &key_ids {
                    self.skip_key(&id, key_id).await;
                }
                key_ids.clear();
            }
        }

        let runs =
            key_ids.iter().map(|key_id| self.run_key(&id, key_id, &authority, Pairs::Reuse, &stop));
        join_all(runs).await;
        self.finish_operation(&id).await;
    }

    /// Ends an operation whose keys have all ended. One interrupted by a shutdown is left as it is.
    pub(super) async fn finish_operation(&self, id: &OperationId) {
        let Some(status) = self.operations.status(id) else {
            return;
        };
        if !status.keys.iter().all(has_ended) {
            return;
        }

        let failed = status.keys.iter().find(|key| key.is(OperationStage::Failed));
        match failed {
            None => self.end_operation(id, OperationState::Done, None).await,
            Some(key) => self.end_operation(id, OperationState::Failed, key.failure.clone()).await,
        }
    }

    /// Fails a key whose pair setups another key has failed to renew.
    pub(super) async fn skip_key(&self, id: &OperationId, key_id: &KeyId) {
        let why = "the first key, which was to create the pair setups, failed";
        let failure = Failure::new(FailureCode::Aborted, why).hint("see the failure of that key");
        self.fail_key(id, key_id, failure).await;
    }

    async fn fail_key(&self, id: &OperationId, key_id: &KeyId, failure: Failure) {
        tracing::error!(
            key = hex::encode(key_id),
            reason = failure.message,
            "failed to reshare a key"
        );
        self.update_key_status(id, key_id, |key| {
            key.set_state(OperationStage::Failed);
            key.failure = Some(failure);
            key.ended_ms = clock::now_ms();
        });
        self.store_progress(id).await;
    }

    /// Stores a status on which nothing further depends, so a failure is only logged.
    async fn store_progress(&self, id: &OperationId) {
        if let Err(error) = self.store_operation(id).await {
            tracing::error!(order = hex::encode(id), %error, "failed to store the state of a key operation");
        }
    }

    /// Reshares one key of an operation. Returns true if its shares were replaced.
    pub(super) async fn run_key(
        self: &Arc<Self>,
        id: &OperationId,
        key_id: &KeyId,
        authority: &ReshareAuthority,
        pairs: Pairs,
        stop: &CancellationToken,
    ) -> bool {
        let Some(known) = self.operations.key(id, key_id) else {
            return false;
        };
        if has_ended(&known) {
            return known.is(OperationStage::Done);
        }

        let _pair_creation = match pairs {
            Pairs::Create => Some(self.operations.pair_creation.lock().await),
            Pairs::Reuse => None,
        };
        let Ok(slot) = self.operations.slots.acquire().await else {
            return false;
        };
        let result = self.run_attempts(id, key_id, authority, &known, stop).await;
        // Let the next key start at once, so that one write stores both its start and this key's
        // end.
        drop(slot);

        match result {
            Ok(()) => {
                self.update_key_status(id, key_id, |key| {
                    key.set_state(OperationStage::Done);
                    key.ended_ms = clock::now_ms();
                });
                self.store_progress(id).await;
                true
            }
            Err(Halt::Failed(failure)) => {
                self.fail_key(id, key_id, failure).await;
                false
            }
            Err(Halt::Shutdown) => false,
        }
    }

    /// Runs attempts until the key has reached its new epoch, or none is left.
    async fn run_attempts(
        self: &Arc<Self>,
        id: &OperationId,
        key_id: &KeyId,
        authority: &ReshareAuthority,
        known: &v1::OrderKey,
        stop: &CancellationToken,
    ) -> Result<(), Halt> {
        let unknown = || {
            Failure::new(FailureCode::Unknown, "key not found in the cluster").hint("list the keys")
        };
        let epoch = known.epoch;
        let (first, last) = authority.attempts(key_id).ok_or_else(unknown)?.into_inner();

        // An attempt interrupted by a restart may still be running on the nodes, so it is rejoined
        // under the same number.
        let is_queued = known.stage.is_empty() || known.is(OperationStage::Queued);
        let interrupted = !is_queued && known.attempt > 0;
        let mut attempt =
            if interrupted { known.attempt } else { self.next_attempt(key_id, epoch).max(first) };
        let mut pause = PAUSES.first();

        loop {
            let key = self.keys.get(key_id).ok_or_else(unknown)?;
            if key.package.epoch().0 >= epoch {
                self.await_acknowledgements(id, &key, epoch).await;
                return Ok(());
            }
            if attempt > last {
                let message = format!("all allowed attempts, {first} to {last}, are used up");
                let failure = Failure::new(FailureCode::Aborted, message)
                    .hint("check the failure of the last attempt, then sign a new key operation");
                let last_failure = self.operations.key(id, key_id).and_then(|key| key.failure);
                return Err(failure.reasons(last_failure.map(|failure| failure.message)).into());
            }

            let request = authority.request(self, id, &key, attempt)?;
            self.await_participants(&request, authority, stop).await?;

            // From here on the attempt number is used up, whatever happens.
            self.update_key_status(id, key_id, |status| {
                status.attempt = attempt;
                status.set_state(OperationStage::Started);
                status.started_ms = clock::now_ms();
                status.nodes = self.nodes_of(&request);
            });
            self.store_operation(id).await.map_err(from_store)?;

            let failure = match self.attempt(id, authority, &key, &request, stop).await {
                AttemptOutcome::Certified => continue,
                AttemptOutcome::Failed(failure) => failure,
                AttemptOutcome::Halted(halt) => return Err(halt),
            };
            // Another attempt would keep the same setups; the next refresh renews them.
            if failure.code() == FailureCode::Stale
                && matches!(authority, ReshareAuthority::Scheduled(_))
            {
                return Err(failure.into());
            }

            tracing::warn!(key = %key.row.name, epoch, attempt, reason = failure.message, "reshare attempt failed");
            self.update_key_status(id, key_id, |status| {
                status.set_state(OperationStage::Queued);
                status.failure = Some(failure);
            });
            self.store_operation(id).await.map_err(from_store)?;

            attempt = self.next_attempt(key_id, epoch).max(attempt.saturating_add(1));
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                () = stop.cancelled() => {}
                () = self.stopping.cancelled() => return Err(Halt::Shutdown),
            }
            pause = PAUSES.after(pause);
        }
    }

    /// Returns the lowest attempt of an epoch that is not known to be used. An attempt reported by
    /// nodes counts only if a threshold of members report it, so that one is honest; otherwise a
    /// single node could claim that all numbers are used up.
    pub(in crate::engine::key_lifecycle) fn next_attempt(&self, key_id: &KeyId, epoch: u32) -> u32 {
        let own = self.operations.next_attempt(key_id, epoch);
        let Some(key) = self.keys.get(key_id) else {
            return own;
        };

        let highest_prepared = |state: &v1::KeyState| {
            let sharings = state.prepared.iter().filter_map(|prepared| prepared.sharing.as_ref());
            sharings.filter(|sharing| sharing.epoch == epoch).map(|sharing| sharing.attempt).max()
        };
        let members = self.links.connected_members(&key.package);
        let mut reported: Vec<u32> =
            members.iter().filter_map(|link| link.of_key(key_id, highest_prepared)).collect();
        reported.sort_unstable_by(|left, right| right.cmp(left));

        let trusted = reported.get(key.threshold().saturating_sub(1));
        own.max(trusted.map_or(0, |attempt| attempt.saturating_add(1)))
    }

    /// Waits until the members acknowledge the certificate and new members have caught up on past
    /// spending. After the timeout, reconciliation keeps retrying the rest.
    async fn await_acknowledgements(&self, id: &OperationId, key: &Key, epoch: u32) {
        let sharing = key.sharing();
        if sharing.epoch.0 > epoch {
            // Superseded by a later operation: this one has already run, or no longer can.
            return;
        }

        let key_id = key.id();
        self.update_key_status(id, &key_id, |status| {
            status.set_state(OperationStage::Certified);
            status.attempt = sharing.attempt.0;
            status.sharing = Some(reshare::sharing_to_wire(reshare::sharing_of(&key.package)));
        });

        let begun = std::time::Instant::now();
        loop {
            let next_ack = self.operations.deliveries.next_ack(&key_id);
            let acked = self.acknowledging_nodes(key);
            self.update_key_status(id, &key_id, |status| {
                for node in &mut status.nodes {
                    node.acked = acked.contains(&node.node);
                    node.connected = self.is_connected(node.node);
                }
            });

            let members = key.package.nodes().values();
            let missing: Vec<u16> = members
                .filter_map(|node| self.links.roster().index(node))
                .map(PartyIndex::get)
                .filter(|number| !acked.contains(&u32::from(*number)) || !self.is_ready(*number))
                .collect();
            if missing.is_empty() {
                return;
            }
            if begun.elapsed() >= ACK_TIMEOUT {
                tracing::warn!(key = %key.row.name, nodes = ?missing, "these members have not acknowledged the new sharing; will retry when they connect");
                return;
            }

            // Poll as well, because a node's status can also acknowledge and does not notify.
            let _timed_out = tokio::time::timeout(Duration::from_millis(50), next_ack).await;
        }
    }

    fn is_connected(&self, node: u32) -> bool {
        u16::try_from(node).is_ok_and(|index| self.links.get(index).is_some())
    }

    /// Describes every node involved in a request: dealers, new members, and members that only lose
    /// their share.
    fn nodes_of(&self, request: &Request) -> Vec<v1::OrderNode> {
        let roster = self.links.roster();
        let mut nodes: BTreeSet<NodeId> = request.participants();
        nodes.extend(request.active().nodes().values());

        let mut shown: Vec<v1::OrderNode> = nodes
            .iter()
            .filter_map(|node| {
                let number = u32::from(roster.index(node)?.get());
                Some(v1::OrderNode {
                    node: number,
                    dealer: request.is_dealer(node),
                    member: request.is_member(node),
                    connected: self.is_connected(number),
                    ..Default::default()
                })
            })
            .collect();
        shown.sort_by_key(|node| node.node);
        shown
    }
}
