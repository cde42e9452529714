//! Produces threshold signatures with the available nodes: selects signers and nonces, and handles
//! nodes that time out, refuse or cheat.
//!
//! The rules are those of the robust wrapper in [`quorate_core::frost::robust`]; this module adds
//! the networking.
//!
//! A *job* is one request, and has a *task* for each signature. A *run* produces the signatures of
//! a job or task. In each of its numbered *attempts* it asks one set of signers.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicU32, AtomicUsize, Ordering},
    },
    time::Duration,
};

use futures_util::FutureExt as _;
use parking_lot::Mutex;
use prost::bytes::Bytes;
use quorate_coordinator_store::store::{FailedSet, RequestId, bookings::Plan};
use quorate_core::id::KeyId;
use quorate_policy::{
    evaluate::Approved,
    transaction::{Scheme, Task},
};
use quorate_proto::{batch::MAX_CALLS, convert::wallet_keys::PackageKeys, v1};
use tokio::sync::{Notify, Semaphore, futures::Notified};

use crate::{
    config,
    keys::Key,
    links::{Link, Links},
    tasks::{Tasks, join_all},
};

mod commitments;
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

/// Attempt numbers that one run may use.
const ATTEMPTS_PER_RUN: u32 = 64;

/// Time for which a late node is deprioritised, in milliseconds.
const LATE_MS: u64 = 2_000;

/// Time for which an unresponsive node is deprioritised, in milliseconds.
const SILENT_MS: u64 = 10_000;

/// A request to sign, with everything that the nodes need to verify it.
#[derive(Debug)]
pub(crate) struct SigningJob {
    pub(crate) id: RequestId,
    /// The key of its wallet.
    pub(crate) key: Arc<Key>,
    /// The signed intent as submitted.
    pub(crate) signed_intent: Bytes,
    /// Encoded approvals.
    pub(crate) approvals: Vec<Bytes>,
    /// Encoded first-seen acknowledgements.
    pub(crate) acknowledgements: Vec<Bytes>,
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
    pub(crate) takeovers: u32,
    /// Whether this is the leader among the coordinators that share a store.
    pub(crate) is_leader: bool,
    /// Whether an earlier try to sign it has failed.
    pub(crate) has_failed_before: bool,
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
    observations: Observations,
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
    pub(crate) contributed: BTreeSet<u16>,
    /// Nodes that refused and reserved nothing.
    pub(crate) refused: BTreeSet<u16>,
    /// The refusing nodes that have no remaining quota.
    pub(crate) out_of_quota: BTreeSet<u16>,
}

impl Observations {
    /// Adds the observations of one task. A task asks for no proofs of its own.
    fn add(&mut self, task: Self) {
        self.culprits.extend(task.culprits);
        self.alarms.extend(task.alarms);
        self.unexplained.extend(task.unexplained);
        self.asked.extend(task.asked);
        self.contributed.extend(task.contributed);
        self.refused.extend(task.refused);
        self.out_of_quota.extend(task.out_of_quota);
    }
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
    /// Reports an internal error. Nodes may have released shares in this try or an earlier one,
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
    pub(crate) fault: String,
    /// Encoded evidence; empty if the fault cannot be proved to others.
    pub(crate) evidence: Bytes,
}

/// The outcome of a signing run.
#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) result: Result<Signed, SigningFailure>,
    pub(crate) observations: Observations,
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
    missing_certificates: Mutex<BTreeSet<(u16, KeyId)>>,
    certificate_missing: Notify,
    /// Blamed nodes. They are asked only if there is no quorum without them.
    blamed: Mutex<BTreeSet<u16>>,
    large_groups: Semaphore,
    next_attempt: AtomicU32,
    /// Rotates the order of members that rank equally.
    rotation: AtomicUsize,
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
            missing_certificates: Mutex::default(),
            certificate_missing: Notify::new(),
            blamed: Mutex::default(),
            large_groups: Semaphore::new(LARGE_GROUPS),
            next_attempt: AtomicU32::new(low_bits << 20),
            rotation: AtomicUsize::new(0),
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
        self.missing_certificates.lock().insert((index, key.id()));
        self.certificate_missing.notify_one();
    }

    /// Resolves when a node has reported a missing certificate.
    pub(crate) fn certificate_missing(&self) -> Notified<'_> {
        self.certificate_missing.notified()
    }

    /// Returns and clears the nodes that reported a missing certificate, each with the key.
    pub(crate) fn take_missing_certificates(&self) -> BTreeSet<(u16, KeyId)> {
        core::mem::take(&mut self.missing_certificates.lock())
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
        self.blamed.lock().iter().copied().collect()
    }

    /// Produces all signatures of a request, a group of tasks at a time. No group starts after a
    /// task has failed, but the tasks of a group finish, so that their observations about nodes are
    /// kept.
    pub(crate) async fn sign(self: &Arc<Self>, job: &SigningJob) -> Outcome {
        if job.plan.is_tight
            && let Err(observations) = self.probe_holders(job).await
        {
            let failure =
                v1::Failure::new(v1::FailureCode::Unavailable, "a quota holder has failed");
            let result = Err(SigningFailure::Retryable(failure));
            return Outcome { result, observations };
        }

        let tasks: Vec<(u32, &Task)> = (0..).zip(job.approved.tasks()).collect();
        // A retry takes small groups in case a large one was too much for a node.
        let is_large = tasks.len() > SMALL_GROUP && !job.has_failed_before;
        let mut outcomes = Vec::with_capacity(tasks.len());
        let mut remaining = tasks.as_slice();
        let mut permit_timeout = self.config.answer_timeout;
        while !remaining.is_empty() {
            let permit = if is_large {
                tokio::time::timeout(permit_timeout, self.large_groups.acquire()).await.ok()
            } else {
                None
            };
            let size = if permit.is_some() {
                MAX_CALLS
            } else {
                // Other large requests may be stalled, so wait for them at most once in vain.
                permit_timeout = Duration::ZERO;
                SMALL_GROUP
            };

            let group = remaining.split_off(..size.min(remaining.len())).unwrap_or_default();
            outcomes.extend(self.sign_group(job, group).await);
            if outcomes.iter().any(|outcome| outcome.result.is_err()) {
                break;
            }
        }
        merge(outcomes, self.observe_proofs(job))
    }

    /// Runs tasks concurrently with the same signers. Their nonces are gathered first and their
    /// calls leave together, so the request travels to each signer, and is evaluated there, once.
    async fn sign_group(
        self: &Arc<Self>,
        job: &SigningJob,
        group: &[(u32, &Task)],
    ) -> Vec<TaskOutcome> {
        let ranked = self.rank_members(job);
        let mut frost = Vec::new();
        let mut ecdsa = Vec::new();
        for &(number, task) in group {
            let first_attempt = self.next_attempt.fetch_add(ATTEMPTS_PER_RUN, Ordering::Relaxed);
            match task.scheme {
                Scheme::Ecdsa => {
                    ecdsa.push(ecdsa::Run::new(self, job, &ranked, number, task, first_attempt));
                }
                Scheme::Bip340 | Scheme::Ed25519 => {
                    frost.push(frost::Run::new(self, job, &ranked, number, task, first_attempt));
                }
            }
        }

        if group.len() > SMALL_GROUP {
            ecdsa::gather_entries(&mut ecdsa).await;
            self.gather_commitments(&job.key, &ranked, frost.len()).await;
        }
        if group.len() > 1 {
            let best =
                || ranked.iter().take(job.key.threshold()).map(|link| link.index()).collect();
            let signers = ecdsa.first().and_then(ecdsa::Run::first_signers).unwrap_or_else(best);
            // Each run finds the answers, and so sends its calls without a wait.
            let _kept_in_job = self.collect_proofs(job, &signers).await;
        }

        // All tasks of a request have the scheme of its key, so the order is kept.
        let frost = frost.into_iter().map(|run| run.finish().boxed());
        let mut runs: Vec<_> =
            frost.chain(ecdsa.into_iter().map(|run| run.finish().boxed())).collect();
        let mut outcomes = match runs.as_mut_slice() {
            [only] => vec![only.await],
            _ => calling_together(&ranked, join_all(runs)).await,
        };

        // Final check before release: verify with independent libraries, under the wallet's key,
        // over exactly the bytes that the verdict covers.
        let keys = PackageKeys(&job.key.package);
        for (outcome, (_, task)) in outcomes.iter_mut().zip(group) {
            if let Ok(signed) = &outcome.result
                && !task.is_signed_by(&keys, &signed.signature)
            {
                let message = "the assembled signature does not verify";
                outcome.result = Err(SigningFailure::internal(message));
            }
        }
        outcomes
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
fn merge(outcomes: Vec<TaskOutcome>, mut observations: Observations) -> Outcome {
    let mut signed = Signed {
        signatures: Vec::with_capacity(outcomes.len()),
        signers: Vec::new(),
        timings_us: BTreeMap::new(),
    };

    let mut failure = None;
    for outcome in outcomes {
        observations.add(outcome.observations);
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
    observations.refused.retain(|node| !observations.contributed.contains(node));
    observations.alarms.sort_unstable();
    observations.alarms.dedup();
    Outcome { result: failure.map_or(Ok(signed), Err), observations }
}
