//! One threshold signature from the nodes that can be had: who is asked, with which nonces, and what is done about the
//! silent, the refusing and the lying.
//!
//! The rules are those of the robust wrapper in [`quorate_core::frost::robust`]; this module adds the network around it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering},
    },
};

use futures_util::{FutureExt as _, StreamExt as _, future::BoxFuture, stream};
use prost::bytes::Bytes;
use quorate_core::id::Purpose;
use quorate_policy::{
    evaluate::Approved,
    transaction::{Scheme, Task},
};
use quorate_proto::{
    convert::{
        reshare::{sharing_of, sharing_to_wire},
        wallet_keys::PackageKeys,
    },
    v1::{self, coordinator_frame, node_frame},
};
use tokio::sync::{Notify, futures::Notified};
use tokio_util::task::TaskTracker;

use crate::{
    config,
    keys::Key,
    links::{CallError, Link, Links},
    store::{FailedSet, RequestId, bookings::Plan},
};

mod choice;
mod disputes;
mod dissent;
mod ecdsa;
mod entries;
mod pools;
mod run;
mod tally;
mod vouchers;

use disputes::Disputes;
use dissent::Dissenters;
use entries::Entries;
use pools::Pools;
pub(crate) use vouchers::{Lacking, meter_to_wire};

/// Signatures of one request that are made at the same time.
const TASKS_AT_ONCE: usize = 4;

/// Commitments asked for in one call; keeps the answer below its size limit.
const PREPARE_MAX: usize = 256;

/// Attempt numbers that one run may use.
const ATTEMPTS_PER_RUN: u32 = 64;

/// How long a node that was late is asked last, in milliseconds.
const LATE_MS: u64 = 2_000;

/// How long a node that stayed silent is asked last, in milliseconds.
const SILENT_MS: u64 = 10_000;

/// What is to be signed.
#[derive(Debug)]
pub(crate) struct Job {
    /// The request.
    pub(crate) id: RequestId,
    /// The key of its wallet.
    pub(crate) key: Arc<Key>,
    /// The signed intent as submitted.
    pub(crate) signed_intent: Bytes,
    /// Encoded approvals.
    pub(crate) approvals: Vec<Bytes>,
    /// Encoded receipts.
    pub(crate) receipts: Vec<Bytes>,
    /// The signed intent of the earlier request whose approvals hold for this one, with them among the approvals; empty for none.
    pub(crate) replaced: Bytes,
    /// The verdict that allows it.
    pub(crate) approved: Box<Approved>,
    /// How it is divided among the nodes that keep limits.
    pub(crate) plan: Plan,
    /// What nodes have booked of it, by their own signed word.
    pub(crate) vouchers: BTreeMap<u16, Bytes>,
    /// How often coordinators have taken the request over from each other.
    pub(crate) turn: u32,
    /// Whether this is the first of the coordinators that share a store.
    pub(crate) leads: bool,
}

impl Job {
    /// The vouchers that a signer is shown: it knows itself what it has booked.
    fn vouchers_for(&self, signer: u16) -> Vec<Bytes> {
        let others = self.vouchers.iter().filter(|(node, _)| **node != signer);
        others.map(|(_, voucher)| voucher.clone()).collect()
    }
}

/// All signatures of a request; each verifies.
#[derive(Debug)]
pub(crate) struct Signed {
    /// In the order of the tasks: 64 bytes, or 65 with a recovery id.
    pub(crate) signatures: Vec<Vec<u8>>,
    /// Party indices of everybody who took part, ascending.
    pub(crate) signers: Vec<u32>,
    /// Durations in microseconds; of several signatures the longest.
    pub(crate) timings_us: BTreeMap<String, u64>,
}

/// One of them.
#[derive(Debug)]
struct TaskSigned {
    signature: Vec<u8>,
    signers: Vec<u32>,
    timings_us: BTreeMap<String, u64>,
}

/// What came of one of them.
#[derive(Debug)]
struct TaskOutcome {
    result: Result<TaskSigned, NoSignature>,
    found: Found,
}

/// What a run has found out about nodes, whatever its result.
#[derive(Debug, Default)]
pub(crate) struct Found {
    /// Who was caught.
    pub(crate) culprits: Vec<Culprit>,
    /// Who refused with a security abort.
    pub(crate) alarms: Vec<u16>,
    /// Sets of signers whose parts made no valid signature, and nobody can say through whom.
    pub(crate) unexplained: Vec<Vec<u16>>,
    /// Who was asked to sign, and books a share of the request with that.
    pub(crate) asked: BTreeSet<u16>,
    /// Who gave some part of a signature.
    gave: BTreeSet<u16>,
    /// Who refused and has booked nothing.
    pub(crate) refused: BTreeSet<u16>,
    /// Those of them where a limit has no room.
    pub(crate) full: BTreeSet<u16>,
}

/// Whether a node that refuses with this has booked nothing of the request for that. With any other it may have.
const fn books_nothing(code: v1::FailureCode) -> bool {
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

/// Why there is no signature.
#[derive(Debug)]
pub(crate) enum NoSignature {
    /// Another try may succeed.
    Again(v1::Failure),
    /// It must not, or cannot, be tried again.
    Never(v1::Failure),
}

impl NoSignature {
    /// A fault of this program. Shares may have left the nodes in this attempt or an earlier one,
    /// so the hint must not say that nothing was signed.
    fn internal(message: impl Into<String>) -> Self {
        let failure = v1::Failure::new(v1::FailureCode::Internal, message);
        Self::Never(failure.hint(
            "report this error; the request may have been signed, so check the chain and the nodes' audit logs before you pay it another way",
        ))
    }
}

/// A node that broke the protocol.
#[derive(Debug)]
pub(crate) struct Culprit {
    /// Its party index.
    pub(crate) index: u16,
    /// What it did.
    pub(crate) fault: String,
    /// Encoded evidence; empty if nothing can be shown to others.
    pub(crate) evidence: Bytes,
}

/// What came of a run.
#[derive(Debug)]
pub(crate) struct Outcome {
    /// The signature or the reason.
    pub(crate) result: Result<Signed, NoSignature>,
    /// What it has found out.
    pub(crate) found: Found,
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
    tasks: TaskTracker,
    /// Nodes that operators have taken out of the choice.
    drained: Mutex<BTreeSet<u16>>,
    /// Nodes that have said that they are behind with a key, and the key.
    behind: Mutex<BTreeSet<(u16, [u8; 32])>>,
    told_behind: Notify,
    /// Nodes that were caught; asked only if no quorum exists without them.
    convicted: Mutex<BTreeSet<u16>>,
    /// Until when a node is asked last for a wallet because its own ledger is full, Unix milliseconds.
    crowded: Mutex<BTreeMap<(String, u16), u64>>,
    next_attempt: AtomicU32,
    turn: AtomicUsize,
}

impl Signing {
    /// `start` is the number of this start of the process: attempts of different starts have different numbers.
    pub(crate) fn new(
        links: Arc<Links>,
        config: config::Signing,
        start: u64,
        tasks: TaskTracker,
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
            convicted: Mutex::default(),
            crowded: Mutex::default(),
            next_attempt: AtomicU32::new(low_bits << 20),
            turn: AtomicUsize::new(0),
        }
    }

    /// Remembers that a node was caught, now or before a restart.
    pub(crate) fn convict(&self, index: u16) {
        self.convicted.lock().unwrap_or_else(PoisonError::into_inner).insert(index);
    }

    /// Takes a node out of the choice, or puts it back.
    pub(crate) fn drain(&self, index: u16, drained: bool) {
        let mut nodes = self.drained.lock().unwrap_or_else(PoisonError::into_inner);
        if drained {
            nodes.insert(index);
        } else {
            nodes.remove(&index);
        }
    }

    /// Whether operators have taken a node out of the choice.
    pub(crate) fn is_drained(&self, index: u16) -> bool {
        self.drained.lock().unwrap_or_else(PoisonError::into_inner).contains(&index)
    }

    /// Remembers that a node is behind with a key; it is shown the certificates.
    fn note_behind(&self, index: u16, key: &Key) {
        self.behind.lock().unwrap_or_else(PoisonError::into_inner).insert((index, key.id()));
        self.told_behind.notify_one();
    }

    /// Resolves when a node has said that it is behind.
    pub(crate) fn behind(&self) -> Notified<'_> {
        self.told_behind.notified()
    }

    /// The nodes that have said that they are behind since the last call, with the key.
    pub(crate) fn take_behind(&self) -> BTreeSet<(u16, [u8; 32])> {
        core::mem::take(&mut self.behind.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Takes in how often signatures of a set did not verify before a restart.
    pub(crate) fn remember_failures(&self, set: FailedSet) {
        self.disputes.remember(set);
    }

    /// Sets of signers that are not asked any more, because their signatures did not verify.
    pub(crate) fn stopped_sets(&self) -> Vec<FailedSet> {
        self.disputes.stopped()
    }

    /// Nodes that were caught.
    pub(crate) fn convicts(&self) -> Vec<u16> {
        let convicted = self.convicted.lock();
        let convicted = convicted.unwrap_or_else(PoisonError::into_inner);
        convicted.iter().copied().collect()
    }

    /// Makes all signatures of a request, or says why not. None is begun after one has failed, but all that have begun are seen
    /// to their end: what they find out about nodes is kept.
    pub(crate) async fn sign(self: &Arc<Self>, job: &Job) -> Outcome {
        let failed = AtomicBool::new(false);
        let failed = &failed;
        let runs: Vec<BoxFuture<'_, Option<TaskOutcome>>> = (0_u32..)
            .zip(job.approved.tasks())
            .map(|(number, task)| {
                let run = async move {
                    if failed.load(Ordering::Relaxed) {
                        return None;
                    }
                    let outcome = self.sign_task(job, number, task).await;
                    failed.fetch_or(outcome.result.is_err(), Ordering::Relaxed);
                    Some(outcome)
                };
                run.boxed()
            })
            .collect();
        let ended: Vec<Option<TaskOutcome>> =
            stream::iter(runs).buffered(TASKS_AT_ONCE).collect().await;
        merge(ended)
    }

    async fn sign_task(self: &Arc<Self>, job: &Job, number: u32, task: &Task) -> TaskOutcome {
        let base = self.next_attempt.fetch_add(ATTEMPTS_PER_RUN, Ordering::Relaxed);
        let mut outcome = match task.scheme {
            Scheme::Ecdsa => ecdsa::Run::new(self, job, number, task, base).finish().await,
            Scheme::Bip340 | Scheme::Ed25519 => {
                run::Run::new(self, job, number, task, base).finish().await
            }
        };
        // The last look before anything leaves: by libraries that had no part in it, under the wallet's key, over exactly the
        // bytes that the verdict was about.
        let keys = PackageKeys(&job.key.package);
        let holds = |signed: &TaskSigned| task.is_signed_by(&keys, &signed.signature);
        if outcome.result.as_ref().is_ok_and(|signed| !holds(signed)) {
            let message = "the assembled signature does not verify";
            outcome.result = Err(NoSignature::internal(message));
        }
        outcome
    }

    /// Prepares for signatures that will be wanted as soon as people have approved them.
    pub(crate) fn expect(self: &Arc<Self>, key: &Arc<Key>) {
        self.pools.want(key);
        for link in self.members(key) {
            self.refill(key, &link);
        }
    }

    /// Fetches commitments in the background where a pool of a key in use runs low.
    pub(crate) fn refill(self: &Arc<Self>, key: &Arc<Key>, link: &Arc<Link>) {
        // The nodes keep the pools of ECDSA among themselves.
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
                tracing::debug!(node = link.index(), %error, "no nonce commitments");
            }
            signing.pools.filled(&key, &link);
        });
    }

    /// Asks a node for commitments and keeps those that verify.
    async fn prepare(&self, key: &Key, link: &Link, count: usize) -> Result<(), CallError> {
        let envelopes = self.fetch(key, link, count).await?;
        self.keep(key, link, envelopes).await;
        Ok(())
    }

    /// A commitment for a signature that waits. It does not go through the pool, where another request could take it.
    async fn prepare_one(&self, key: &Key, link: &Link) -> Result<pools::Ready, CallError> {
        let envelope = self.fetch(key, link, 1).await?.into_iter().next();
        let ready = envelope.and_then(|bytes| pools::open(self.links.roster(), key, link, bytes));
        ready.ok_or(CallError::WrongKind)
    }

    /// Asks a node for commitments.
    async fn fetch(&self, key: &Key, link: &Link, count: usize) -> Result<Vec<Bytes>, CallError> {
        let prepare = coordinator_frame::Body::Prepare(v1::Prepare {
            key_id: Bytes::copy_from_slice(&key.id()),
            epoch: key.package.epoch().0,
            count: u32::try_from(count).unwrap_or(u32::MAX),
            sharing: Some(sharing_to_wire(sharing_of(&key.package))),
        });
        let node_frame::Body::Commitments(answer) =
            link.call(prepare, self.config.answer_timeout).await?
        else {
            return Err(CallError::WrongKind);
        };
        Ok(answer.envelopes)
    }

    /// Verifies commitments and puts them into the pool, giving way to other tasks in between.
    async fn keep(&self, key: &Key, link: &Link, envelopes: Vec<Bytes>) {
        for envelope in envelopes.into_iter().take(PREPARE_MAX) {
            match pools::open(self.links.roster(), key, link, envelope) {
                Some(ready) => self.pools.add(key, link, ready, self.config.nonces_high),
                None => {
                    tracing::warn!(
                        node = link.index(),
                        "dropped a nonce commitment that does not verify"
                    );
                    return;
                }
            }
            tokio::task::yield_now().await;
        }
    }
}

/// One outcome of many: a failure that is final counts before one that is not.
fn merge(ended: Vec<Option<TaskOutcome>>) -> Outcome {
    let mut signed = Signed {
        signatures: Vec::with_capacity(ended.len()),
        signers: Vec::new(),
        timings_us: BTreeMap::new(),
    };
    let (mut failure, mut found) = (None, Found::default());
    for outcome in ended.into_iter().flatten() {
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
            (Err(_), Some(NoSignature::Never(_))) => {}
            (Err(NoSignature::Again(_)), Some(_)) => {}
            (Err(reason), _) => failure = Some(reason),
        }
    }
    signed.signers.sort_unstable();
    signed.signers.dedup();
    // Whoever refuses one thing may have booked the request for another.
    let gave = core::mem::take(&mut found.gave);
    found.refused.retain(|node| !gave.contains(node));
    found.alarms.sort_unstable();
    found.alarms.dedup();
    Outcome { result: failure.map_or(Ok(signed), Err), found }
}
