//! Produces threshold signatures with the available nodes: selects signers and nonces, and handles
//! nodes that time out, refuse or cheat.
//!
//! The rules are those of the robust wrapper in [`quorate_core::frost::robust`]; this module adds
//! the networking.

use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicU32, AtomicUsize, Ordering},
    },
    time::Duration,
};

use futures_util::FutureExt as _;
use prost::bytes::Bytes;
use quorate_coordinator_store::{
    log,
    store::{FailedSet, RequestId, bookings::Plan},
};
use quorate_core::id::{KeyId, Purpose};
use quorate_policy::{
    evaluate::Approved,
    transaction::{Scheme, Task},
};
use quorate_proto::{
    batch::MAX_CALLS,
    convert::{
        reshare::{sharing_of, sharing_to_wire},
        wallet_keys::PackageKeys,
    },
    v1::{self, coordinator_frame, node_frame},
};
use tokio::sync::{Notify, Semaphore, futures::Notified};

use crate::{
    config,
    keys::Key,
    links::{CallError, Link, Links},
    tasks::{Tasks, join_all},
};

mod disputes;
mod dissent;
mod ecdsa;
mod entries;
mod frost;
mod pools;
mod reservations;
mod selection;
mod tally;

use disputes::Disputes;
use dissent::Dissenters;
use entries::Entries;
use pools::Pools;
pub(crate) use reservations::{ProofAnswers, counter_to_wire};
pub(crate) use tally::{ALARM_HINT, REFUSED_HINT, is_final_refusal};

/// Signatures of one request that are produced concurrently, unless they fill whole batches.
const SMALL_GROUP: usize = 4;

/// Maximum number of larger groups at a time, which bounds the nonces that they hold.
const LARGE_GROUPS: usize = 2;

/// Maximum commitments per call, so that they fit under one batch signature and into one answer.
const PREPARE_MAX: usize = MAX_CALLS;

/// Attempt numbers that one run may use.
const ATTEMPTS_PER_RUN: u32 = 64;

/// Time for which a late node is deprioritised, in milliseconds.
const LATE_MS: u64 = 2_000;

/// Time for which an unresponsive node is deprioritised, in milliseconds.
const SILENT_MS: u64 = 10_000;

/// A request to sign, with everything that the nodes need to verify it.
#[derive(Debug)]
pub(crate) struct SigningJob {
    /// The request.
    pub(crate) id: RequestId,
    /// The key of its wallet.
    pub(crate) key: Arc<Key>,
    /// The signed intent as submitted.
    pub(crate) signed_intent: Bytes,
    /// Encoded approvals.
    pub(crate) approvals: Vec<Bytes>,
    /// Encoded first-seen acknowledgements.
    pub(crate) receipts: Vec<Bytes>,
    /// The signed intent of the replaced request, whose approvals carry over and are included in
    /// `approvals`; empty for none.
    pub(crate) replaced: Bytes,
    /// The verdict that allows it.
    pub(crate) approved: Box<Approved>,
    /// Its division among the quota holders.
    pub(crate) plan: Plan,
    /// The answers of the plan's holders that have been asked for a reservation proof.
    pub(crate) proofs: ProofAnswers,
    /// Whether the signers need the acknowledgements that come with those proofs.
    pub(crate) needs_acknowledgements: bool,
    /// Nodes that have raised an alarm for the request, and are not asked again.
    pub(crate) alarmed: BTreeSet<u16>,
    /// The number of times that coordinators have taken the request over from each other.
    pub(crate) turn: u32,
    /// Whether this is the first of the coordinators that share a store.
    pub(crate) leads: bool,
    /// Whether an earlier attempt to sign it has failed.
    pub(crate) is_retry: bool,
}

/// All signatures of a request; each verifies.
#[derive(Debug)]
pub(crate) struct Signed {
    /// In the order of the tasks: 64 bytes, or 65 with a recovery id.
    pub(crate) signatures: Vec<Vec<u8>>,
    /// Party indices of all participants, ascending.
    pub(crate) signers: Vec<u32>,
    /// Durations in microseconds; with several signatures, the longest.
    pub(crate) timings_us: BTreeMap<String, u64>,
}

/// The signature of one task.
#[derive(Debug)]
struct TaskSigned {
    signature: Vec<u8>,
    signers: Vec<u32>,
    timings_us: BTreeMap<String, u64>,
}

/// The outcome of one task.
#[derive(Debug)]
struct TaskOutcome {
    result: Result<TaskSigned, SigningFailure>,
    found: Observations,
}

/// Observations about nodes during a run, whatever its result.
#[derive(Debug, Default)]
pub(crate) struct Observations {
    /// Nodes that were blamed.
    pub(crate) culprits: Vec<Culprit>,
    /// Nodes that refused with a security abort.
    pub(crate) alarms: Vec<u16>,
    /// Signer sets whose shares combined to an invalid signature, with no node to blame.
    pub(crate) unexplained: Vec<Vec<u16>>,
    /// Nodes that were asked to sign.
    pub(crate) asked: BTreeSet<u16>,
    /// Quota holders that were asked for a reservation proof and gave none, with the reason.
    pub(crate) unproven: BTreeMap<u16, v1::Failure>,
    /// Nodes that returned a signature share or a reservation proof.
    pub(crate) gave: BTreeSet<u16>,
    /// Nodes that refused and reserved nothing.
    pub(crate) refused: BTreeSet<u16>,
    /// The refusing nodes that have no remaining quota.
    pub(crate) full: BTreeSet<u16>,
}

/// Returns whether a refusal with this code guarantees that the node reserved nothing. With any
/// other code it may have.
const fn reserves_nothing(code: v1::FailureCode) -> bool {
    use v1::FailureCode as Code;
    matches!(
        code,
        Code::Malformed
            | Code::NotAuthorised
            | Code::Denied
            | Code::NotYet
            | Code::Stale
            | Code::Unknown
            | Code::Frozen
            | Code::Limit
            | Code::Version
            | Code::Conflict
            | Code::NeedCertificate
            | Code::StaleSharing
            | Code::ShareLost
            | Code::CatchingUp
    )
}

/// The failure of a signing run.
#[derive(Debug)]
pub(crate) enum SigningFailure {
    /// A retry may succeed.
    Retryable(v1::Failure),
    /// The run must not or cannot be retried.
    Permanent(v1::Failure),
}

impl SigningFailure {
    /// Reports an internal error. Nodes may have released shares in this attempt or an earlier one,
    /// so the hint must not say that nothing was signed.
    fn internal(message: impl Into<String>) -> Self {
        let failure = v1::Failure::new(v1::FailureCode::Internal, message);
        Self::Permanent(failure.hint(
            "report this error; the request may have been signed, so check the chain and the nodes' audit logs before you pay it another way",
        ))
    }
}

/// A node that broke the protocol.
#[derive(Debug)]
pub(crate) struct Culprit {
    /// Its party index.
    pub(crate) index: u16,
    /// A description of the fault.
    pub(crate) fault: String,
    /// Encoded evidence; empty if the fault cannot be proved to others.
    pub(crate) evidence: Bytes,
}

/// The outcome of a signing run.
#[derive(Debug)]
pub(crate) struct Outcome {
    /// The signatures, or the failure.
    pub(crate) result: Result<Signed, SigningFailure>,
    /// Observations about the nodes.
    pub(crate) found: Observations,
}

/// Drives signatures; shared by all requests.
#[derive(Debug)]
pub(crate) struct Signing {
    links: Arc<Links>,
    config: config::Signing,
    pools: Pools,
    entries: Entries,
    disputes: Disputes,
    pub(crate) dissenters: Dissenters,
    tasks: Tasks,
    /// Nodes that operators have drained.
    drained: Mutex<BTreeSet<u16>>,
    /// Nodes that reported a missing certificate, each with the key.
    behind: Mutex<BTreeSet<(u16, KeyId)>>,
    told_behind: Notify,
    /// Blamed nodes. They are asked only if there is no quorum without them.
    blamed: Mutex<BTreeSet<u16>>,
    large_groups: Semaphore,
    next_attempt: AtomicU32,
    turn: AtomicUsize,
}

impl Signing {
    /// `start` counts the starts of the process, so that different starts use different attempt
    /// numbers.
    pub(crate) fn new(
        links: Arc<Links>,
        config: config::Signing,
        start: u64,
        tasks: Tasks,
    ) -> Self {
        let low_bits = u32::try_from(start & 0xFFF).unwrap_or_default();
        Self {
            links,
            config,
            pools: Pools::default(),
            entries: Entries::default(),
            disputes: Disputes::default(),
            dissenters: Dissenters::default(),
            tasks,
            drained: Mutex::default(),
            behind: Mutex::default(),
            told_behind: Notify::new(),
            blamed: Mutex::default(),
            large_groups: Semaphore::new(LARGE_GROUPS),
            next_attempt: AtomicU32::new(low_bits << 20),
            turn: AtomicUsize::new(0),
        }
    }

    /// Records that a node was blamed, now or before a restart.
    pub(crate) fn blame(&self, index: u16) {
        self.blamed.lock().insert(index);
    }

    /// Excludes a node from signing, or includes it again.
    pub(crate) fn drain(&self, index: u16, drained: bool) {
        let mut nodes = self.drained.lock();
        if drained {
            nodes.insert(index);
        } else {
            nodes.remove(&index);
        }
    }

    /// Returns whether operators have drained a node.
    pub(crate) fn is_drained(&self, index: u16) -> bool {
        self.drained.lock().contains(&index)
    }

    /// Records that a node lacks a certificate of a key, so that it is sent the missing ones.
    fn record_missing_certificate(&self, index: u16, key: &Key) {
        self.behind.lock().insert((index, key.id()));
        self.told_behind.notify_one();
    }

    /// Resolves when a node has reported a missing certificate.
    pub(crate) fn certificate_missing(&self) -> Notified<'_> {
        self.told_behind.notified()
    }

    /// Returns and clears the nodes that reported a missing certificate, each with the key.
    pub(crate) fn take_missing_certificates(&self) -> BTreeSet<(u16, KeyId)> {
        core::mem::take(&mut self.behind.lock())
    }

    /// Restores a signer set's stored count of invalid signatures.
    pub(crate) fn remember_failures(&self, set: FailedSet) {
        self.disputes.remember(set);
    }

    /// Returns the signer sets that are no longer used because their signatures did not verify.
    pub(crate) fn stopped_sets(&self) -> Vec<FailedSet> {
        self.disputes.stopped()
    }

    /// Returns the blamed nodes.
    pub(crate) fn blamed_nodes(&self) -> Vec<u16> {
        let blamed = self.blamed.lock();
        let blamed = blamed;
        blamed.iter().copied().collect()
    }

    /// Produces all signatures of a request, a group of tasks at a time. No group starts after a
    /// task has failed, but the tasks of a group finish, so that their observations about nodes are
    /// kept.
    pub(crate) async fn sign(self: &Arc<Self>, job: &SigningJob) -> Outcome {
        if job.plan.is_tight
            && let Err(found) = self.probe_holders(job).await
        {
            let failure =
                v1::Failure::new(v1::FailureCode::Unavailable, "a quota holder has failed");
            let result = Err(SigningFailure::Retryable(failure));
            return Outcome { result, found };
        }

        let tasks: Vec<(u32, &Task)> = (0..).zip(job.approved.tasks()).collect();
        // A retry takes small groups in case a large one was too much for a node.
        let is_large = tasks.len() > SMALL_GROUP && !job.is_retry;
        let mut ended = Vec::with_capacity(tasks.len());
        let (mut rest, mut patience) = (tasks.as_slice(), self.config.answer_timeout);
        while !rest.is_empty() {
            // Other large requests may be stalled, so wait for them at most once in vain.
            let turn = tokio::time::timeout(patience, self.large_groups.acquire());
            let turn = if is_large { turn.await.ok() } else { None };
            if turn.is_none() {
                patience = Duration::ZERO;
            }
            let size = if turn.is_some() { MAX_CALLS } else { SMALL_GROUP };
            let group = rest.split_off(..size.min(rest.len())).unwrap_or_default();
            ended.extend(self.sign_group(job, group).await);
            if ended.iter().any(|outcome| outcome.result.is_err()) {
                break;
            }
        }
        merge(ended, self.observe_proofs(job))
    }

    /// Runs tasks concurrently with the same signers. Their nonces are gathered first and their
    /// calls leave together, so the request travels to each signer, and is evaluated there, once.
    async fn sign_group(
        self: &Arc<Self>,
        job: &SigningJob,
        group: &[(u32, &Task)],
    ) -> Vec<TaskOutcome> {
        let ranked = self.rank_members(job);
        let (mut frost, mut ecdsa) = (Vec::new(), Vec::new());
        for task in group {
            let base = self.next_attempt.fetch_add(ATTEMPTS_PER_RUN, Ordering::Relaxed);
            match task.1.scheme {
                Scheme::Ecdsa => ecdsa.push(ecdsa::Run::new(self, job, &ranked, *task, base)),
                Scheme::Bip340 | Scheme::Ed25519 => {
                    frost.push(frost::Run::new(self, job, &ranked, *task, base));
                }
            }
        }

        if group.len() > SMALL_GROUP {
            ecdsa::gather_entries(&mut ecdsa).await;
            self.gather_commitments(&job.key, &ranked, frost.len()).await;
        }
        if group.len() > 1 {
            let threshold = job.key.package.params().threshold().into();
            let best = || ranked.iter().take(threshold).map(|link| link.index()).collect();
            let signers = ecdsa.first().and_then(ecdsa::Run::first_signers).unwrap_or_else(best);
            // Each run finds the answers, and so sends its calls without a wait.
            let _kept_in_job = self.collect_proofs(job, &signers).await;
        }

        // All tasks of a request have the scheme of its key, so the order is kept.
        let frost = frost.into_iter().map(|run| run.finish().boxed());
        let mut runs: Vec<_> =
            frost.chain(ecdsa.into_iter().map(|run| run.finish().boxed())).collect();
        let mut ended = match runs.as_mut_slice() {
            [only] => vec![only.await],
            _ => calling_together(&ranked, join_all(runs)).await,
        };

        // Final check before release: verify with independent libraries, under the wallet's key,
        // over exactly the bytes that the verdict covers.
        let keys = PackageKeys(&job.key.package);
        for (outcome, (_, task)) in ended.iter_mut().zip(group) {
            let holds = |signed: &TaskSigned| task.is_signed_by(&keys, &signed.signature);
            if outcome.result.as_ref().is_ok_and(|signed| !holds(signed)) {
                let message = "the assembled signature does not verify";
                outcome.result = Err(SigningFailure::internal(message));
            }
        }
        ended
    }

    /// Fills the pools of the best-ranked signers up to `count` commitments. After a failure each
    /// task asks for its own.
    async fn gather_commitments(&self, key: &Key, ranked: &[Arc<Link>], count: usize) {
        let signers = ranked.iter().take(key.package.params().threshold().into());
        let fetches = signers.map(|link| async move {
            let missing = count.saturating_sub(self.pools.depth(key, link));
            if missing > 0
                && let Err(error) = self.prepare(key, link, missing).await
            {
                log::debug!(node = link.index(), %error, "failed to fetch nonce commitments");
            }
        });
        join_all(fetches).await;
    }

    /// Prefetches commitments for a request that is waiting for approvals.
    pub(crate) fn prefetch_commitments(self: &Arc<Self>, key: &Arc<Key>) {
        self.pools.want(key);
        for link in self.members(key) {
            self.refill(key, &link);
        }
    }

    /// Fetches commitments in the background if the pool of a key in use runs low.
    pub(crate) fn refill(self: &Arc<Self>, key: &Arc<Key>, link: &Arc<Link>) {
        // The nodes maintain the ECDSA pools among themselves.
        if matches!(key.package.purpose(), Purpose::Ecdsa | Purpose::EcdsaRaw) {
            return;
        }
        if key.package.index_of(&link.node()).is_none() {
            return;
        }
        let (low, high) = (self.config.nonces_low, self.config.nonces_high);
        let Some(count) = self.pools.begin_fill(key, link, low, high) else {
            return;
        };
        let (signing, key, link) = (Arc::clone(self), Arc::clone(key), Arc::clone(link));
        self.tasks.spawn(async move {
            if let Err(error) = signing.prepare(&key, &link, count.min(PREPARE_MAX)).await {
                log::debug!(node = link.index(), %error, "failed to fetch nonce commitments");
            }
            signing.pools.filled(&key, &link);
        });
    }

    /// Asks a node for commitments and keeps those that verify.
    async fn prepare(&self, key: &Key, link: &Link, count: usize) -> Result<(), CallError> {
        let envelopes = self.fetch(key, link, count).await?;
        self.pool_commitments(key, link, envelopes).await;
        Ok(())
    }

    /// Fetches a commitment for a waiting signature. It bypasses the pool, where another request
    /// could take it.
    async fn prepare_one(
        &self,
        key: &Key,
        link: &Link,
    ) -> Result<pools::PooledCommitment, CallError> {
        let envelope = self.fetch(key, link, 1).await?.into_iter().next();
        let ready = envelope.and_then(|bytes| pools::open(self.links.roster(), key, link, bytes));
        ready.ok_or(CallError::WrongKind)
    }

    /// Asks a node for commitments.
    async fn fetch(&self, key: &Key, link: &Link, count: usize) -> Result<Vec<Bytes>, CallError> {
        let prepare = coordinator_frame::Body::Prepare(v1::Prepare {
            key_id: Bytes::copy_from_slice(key.id().as_bytes()),
            epoch: key.package.epoch().0,
            count: u32::try_from(count).unwrap_or(u32::MAX),
            sharing: Some(sharing_to_wire(sharing_of(&key.package))),
        });
        let node_frame::Body::Commitments(answer) =
            link.call_or_mark_silent(prepare, self.config.answer_timeout).await?
        else {
            return Err(CallError::WrongKind);
        };
        Ok(answer.envelopes)
    }

    /// Verifies commitments and adds them to the pool, yielding to other tasks now and then.
    async fn pool_commitments(&self, key: &Key, link: &Link, envelopes: Vec<Bytes>) {
        for envelope in envelopes.into_iter().take(PREPARE_MAX) {
            match pools::open(self.links.roster(), key, link, envelope) {
                Some(ready) => self.pools.add(key, link, ready, self.config.nonces_high),
                None => {
                    log::warn!(
                        node = link.index(),
                        "dropped a nonce commitment that does not verify"
                    );
                    return;
                }
            }
            tokio::task::consume_budget().await;
        }
    }
}

/// Runs `work` so that the signing calls of each of its steps leave together.
async fn calling_together<T>(links: &[Arc<Link>], work: impl Future<Output = T>) -> T {
    // The runtime's budget would end a step after a part of the calls.
    let mut work = core::pin::pin!(tokio::task::unconstrained(work));
    core::future::poll_fn(|context| {
        let _holds: Vec<_> = links.iter().map(|link| link.hold_batches()).collect();
        work.as_mut().poll(context)
    })
    .await
}

/// Merges the outcomes of all tasks. A permanent failure takes precedence over a retryable one.
fn merge(ended: Vec<TaskOutcome>, mut found: Observations) -> Outcome {
    let mut signed = Signed {
        signatures: Vec::with_capacity(ended.len()),
        signers: Vec::new(),
        timings_us: BTreeMap::new(),
    };

    let mut failure = None;
    for outcome in ended {
        found.culprits.extend(outcome.found.culprits);
        found.alarms.extend(outcome.found.alarms);
        found.unexplained.extend(outcome.found.unexplained);
        found.asked.extend(outcome.found.asked);
        found.gave.extend(outcome.found.gave);
        found.refused.extend(outcome.found.refused);
        found.full.extend(outcome.found.full);

        match (outcome.result, &failure) {
            (Ok(task), _) => {
                signed.signatures.push(task.signature);
                signed.signers.extend(task.signers);
                for (name, took_us) in task.timings_us {
                    let longest = signed.timings_us.entry(name).or_default();
                    *longest = took_us.max(*longest);
                }
            }
            (Err(_), Some(SigningFailure::Permanent(_))) => {}
            (Err(SigningFailure::Retryable(_)), Some(_)) => {}
            (Err(reason), _) => failure = Some(reason),
        }
    }

    signed.signers.sort_unstable();
    signed.signers.dedup();
    // A node that refused one task may have reserved quota for another task of the request.
    found.refused = found.refused.difference(&found.gave).copied().collect();
    found.alarms.sort_unstable();
    found.alarms.dedup();
    Outcome { result: failure.map_or(Ok(signed), Err), found }
}
