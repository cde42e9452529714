//! Runs a refresh or reshare, key by key. The first key runs alone if it creates the pair setups;
//! the others run concurrently, each with as many attempts as the operation allows.

use std::{sync::Arc, time::Duration};

use futures_util::{FutureExt as _, future::BoxFuture};
use quorate_coordinator_store::{failure::from_store, log};
use quorate_core::{
    id::{KeyId, NodeId},
    reshare::Request,
};
use quorate_policy::statement::pair_setups::PairSetups;
use quorate_policy::{
    governance::SCHEDULED_ATTEMPTS,
    statement::{Plan, reshare::ReshareKey},
};
use quorate_proto::{
    convert::reshare,
    states::{OperationStage, OperationState, Stateful as _},
    v1::{self, Failure, FailureCode},
};
use tokio_util::sync::CancellationToken;

use super::{OperationId, has_ended, key_id_of, refuse};
use crate::{clock, engine::key_lifecycle::KeyLifecycle, keys::Key, tasks::join_all};

/// Delay before the second attempt. It doubles for each further one.
const PAUSE: Duration = Duration::from_secs(1);
/// Maximum delay between attempts.
const LONGEST_PAUSE: Duration = Duration::from_secs(30);
/// Time to wait for members to acknowledge a certificate. After that the key counts as done anyway.
const ACK_TIMEOUT: Duration = Duration::from_secs(15);

/// The authority under which a reshare runs.
#[derive(Clone, Debug)]
pub(super) enum ReshareAuthority {
    /// An operation signed by approvers.
    Approved(Arc<Plan>),
    /// The policy's refresh interval.
    Scheduled {
        /// Whether to create new pair setups.
        fresh_pairs: bool,
    },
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
            Self::Scheduled { fresh_pairs } => {
                let dealers: Vec<NodeId> = key.package.nodes().values().copied().collect();
                let attempt = quorate_core::id::Attempt(attempt);
                reshare::refresh(&key.package, &dealers, attempt, *fresh_pairs, *id, roster)?
            }
        };
        Ok(request.with_possession_proofs())
    }

    /// Returns the first and last attempt number allowed.
    fn attempts(&self, key: &KeyId) -> Option<(u32, u32)> {
        match self {
            Self::Approved(plan) => {
                let one: Option<&ReshareKey> =
                    plan.keys.iter().find(|one| key_id_of(&one.key) == *key);
                one.map(|one| (one.first, one.last))
            }
            Self::Scheduled { .. } => Some((1, SCHEDULED_ATTEMPTS)),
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
        let mut key_ids: Vec<KeyId> = plan.keys.iter().map(|one| key_id_of(&one.key)).collect();

        if plan.pair_setups != PairSetups::Kept && !key_ids.is_empty() {
            // The other keys reuse the pair setups that the first one creates.
            let first = key_ids.remove(0);
            let done = self.run_key(&id, &first, &authority, true, &stop).await;
            if !done {
                for key_id in &key_ids {
                    self.skip_key(&id, key_id).await;
                }
                key_ids.clear();
            }
        }

        let runs: Vec<BoxFuture<'_, bool>> = key_ids
            .iter()
            .map(|key_id| self.run_key(&id, key_id, &authority, false, &stop).boxed())
            .collect();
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
        let failure = refuse(FailureCode::Aborted, why, "see the failure of that key");
        self.fail_key(id, key_id, failure).await;
    }

    async fn fail_key(&self, id: &OperationId, key_id: &KeyId, failure: Failure) {
        log::error!(key = hex::encode(key_id), reason = failure.message, "failed to reshare a key");
        self.update_key_status(id, key_id, |key| {
            key.set_state(OperationStage::Failed);
            key.failure = Some(failure);
            key.ended_ms = clock::now_ms();
        });
        if let Err(error) = self.store_operation(id).await {
            log::error!(order = hex::encode(id), %error, "failed to store the state of a key operation");
        }
    }

    /// Reshares one key of an operation. Returns true if its shares were replaced.
    pub(super) async fn run_key(
        self: &Arc<Self>,
        id: &OperationId,
        key_id: &KeyId,
        authority: &ReshareAuthority,
        makes_pairs: bool,
        stop: &CancellationToken,
    ) -> bool {
        let Some(known) = self.operations.key(id, key_id) else {
            return false;
        };
        if has_ended(&known) {
            return known.is(OperationStage::Done);
        }

        let _pairs = if makes_pairs { Some(self.operations.pairs.lock().await) } else { None };
        let Ok(slot) = self.operations.slots.acquire().await else {
            return false;
        };
        let tried = self.try_key(id, key_id, authority, &known, stop).await;
        // Let the next key start at once, so that one write stores both its start and this key's
        // end.
        drop(slot);

        match tried {
            Ok(()) => {
                self.update_key_status(id, key_id, |key| {
                    key.set_state(OperationStage::Done);
                    key.ended_ms = clock::now_ms();
                });
                if let Err(error) = self.store_operation(id).await {
                    log::error!(order = hex::encode(id), %error, "failed to store the state of a key operation");
                }
                true
            }
            Err(Some(failure)) => {
                self.fail_key(id, key_id, failure).await;
                false
            }
            // The coordinator is shutting down and resumes from here after the restart.
            Err(None) => false,
        }
    }

    async fn try_key(
        self: &Arc<Self>,
        id: &OperationId,
        key_id: &KeyId,
        authority: &ReshareAuthority,
        known: &v1::OrderKey,
        stop: &CancellationToken,
    ) -> Result<(), Option<Failure>> {
        let unknown =
            || refuse(FailureCode::Unknown, "key not found in the cluster", "list the keys");
        let epoch = known.epoch;
        let (first, last) = authority.attempts(key_id).ok_or_else(unknown)?;

        // An attempt interrupted by a restart may still be running on the nodes, so it is rejoined
        // under the same number.
        let is_queued = known.stage.is_empty() || known.is(OperationStage::Queued);
        let interrupted = !is_queued && known.attempt > 0;
        let mut attempt =
            if interrupted { known.attempt } else { self.next_attempt(key_id, epoch).max(first) };
        let mut pause = PAUSE;

        loop {
            let key = self.keys.get(key_id).ok_or_else(unknown)?;
            if key.package.epoch().0 >= epoch {
                return self.await_acknowledgements(id, &key, epoch).await.map_err(Some);
            }
            if attempt > last {
                let message = format!("all allowed attempts, {first} to {last}, are used up");
                let failure = refuse(
                    FailureCode::Aborted,
                    message,
                    "check the failure of the last attempt, then sign a new key operation",
                );
                let last = self.operations.key(id, key_id).and_then(|key| key.failure);
                let reasons = last.map(|last| last.message);
                return Err(Some(failure.reasons(reasons)));
            }

            let request = authority.request(self, id, &key, attempt)?;
            self.await_participants(&request, authority, stop).await?;

            // From here on the attempt number is used up, whatever happens.
            self.update_key_status(id, key_id, |one| {
                one.attempt = attempt;
                one.set_state(OperationStage::Started);
                one.started_ms = clock::now_ms();
                one.nodes = self.nodes_of(&request);
            });
            self.store_operation(id).await.map_err(from_store)?;

            match self.attempt(id, authority, &key, &request, stop).await? {
                Ok(()) => {}
                // Another attempt would keep the same setups; the next refresh renews them.
                Err(failure)
                    if failure.code() == FailureCode::Stale
                        && matches!(authority, ReshareAuthority::Scheduled { .. }) =>
                {
                    return Err(Some(failure));
                }
                Err(failure) => {
                    log::warn!(key = %key.row.name, epoch, attempt, reason = failure.message, "reshare attempt failed");
                    self.update_key_status(id, key_id, |one| {
                        one.set_state(OperationStage::Queued);
                        one.failure = Some(failure);
                    });
                    self.store_operation(id).await.map_err(from_store)?;

                    attempt = self.next_attempt(key_id, epoch).max(attempt.saturating_add(1));
                    tokio::select! {
                        () = tokio::time::sleep(pause) => {}
                        () = stop.cancelled() => {}
                        () = self.stopping.cancelled() => return Err(None),
                    }
                    pause = pause.saturating_mul(2).min(LONGEST_PAUSE);
                }
            }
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
        let signed = |key: &v1::KeyState| {
            let prepared = key.prepared.iter();
            let places = prepared.filter_map(|prepared| prepared.sharing.as_ref());
            let mine = places.filter(|place| place.epoch == epoch);
            mine.map(|place| place.attempt).max()
        };
        let nodes = key.package.nodes().values();
        let links = nodes.filter_map(|node| self.links.by_node(node));
        let mut claims: Vec<u32> = links.filter_map(|link| link.of_key(key_id, signed)).collect();
        claims.sort_unstable_by(|left, right| right.cmp(left));
        let needed = usize::from(key.package.params().threshold());
        let trusted = claims.get(needed.saturating_sub(1)).copied();
        own.max(trusted.map_or(0, |attempt| attempt.saturating_add(1)))
    }

    /// Waits until the members acknowledge the certificate and new members have caught up on past
    /// spending. After the timeout, reconciliation keeps retrying the rest.
    async fn await_acknowledgements(
        &self,
        id: &OperationId,
        key: &Key,
        epoch: u32,
    ) -> Result<(), Failure> {
        let sharing = key.sharing();
        if sharing.epoch.0 > epoch {
            // Superseded by a later operation: this one has already run, or no longer can.
            return Ok(());
        }

        let key_id = key.id();
        self.update_key_status(id, &key_id, |one| {
            one.set_state(OperationStage::Certified);
            one.attempt = sharing.attempt.0;
            one.sharing = Some(reshare::sharing_to_wire(reshare::sharing_of(&key.package)));
        });

        let begun = std::time::Instant::now();
        loop {
            let more = self.operations.acked(&key_id).notified();
            let acked = self.acked(&key_id, sharing.epoch_and_attempt());
            self.update_key_status(id, &key_id, |one| {
                for node in &mut one.nodes {
                    node.acked = acked.contains(&node.node);
                    node.connected = self.is_connected(node.node);
                }
            });

            let members = key.package.nodes().values();
            let numbers = members.filter_map(|node| self.links.roster().index(node));
            let missing: Vec<u16> = numbers
                .map(quorate_core::id::PartyIndex::get)
                .filter(|number| !acked.contains(&u32::from(*number)) || !self.is_ready(*number))
                .collect();
            if missing.is_empty() {
                return Ok(());
            }
            if begun.elapsed() >= ACK_TIMEOUT {
                log::warn!(key = %key.row.name, nodes = ?missing, "these members have not acknowledged the new sharing; will retry when they connect");
                return Ok(());
            }

            // Poll as well, because a node's status can also acknowledge and does not notify.
            let _look_again = tokio::time::timeout(Duration::from_millis(50), more).await;
        }
    }

    fn is_connected(&self, node: u32) -> bool {
        u16::try_from(node).is_ok_and(|index| self.links.get(index).is_some())
    }

    /// Describes every node involved in a request: dealers, new members, and members that only lose
    /// their share.
    fn nodes_of(&self, request: &Request) -> Vec<v1::OrderNode> {
        let roster = self.links.roster();
        let mut nodes: Vec<NodeId> = request.participants().into_iter().collect();
        nodes.extend(request.active().nodes().values());
        nodes.sort_unstable();
        nodes.dedup();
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
