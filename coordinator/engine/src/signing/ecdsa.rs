//! One ECDSA signature: a set of exactly `t` signers, one entry of their pool, two rounds, and the
//! combination.
//!
//! The coordinator relays all first-round envelopes to all signers and combines the second-round
//! ones, which needs no secret. After any failure the entry is spent, and another entry or another
//! set is tried.

mod explain;
mod fill;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

use prost::bytes::Bytes;
use quorate_core::{
    Abort, Error,
    ecdsa::{Payload, SigningRequest, combine},
    envelope::{Envelope, Kind, VERSION},
    hd::DerivationPath,
    id::{NodeId, SessionId},
};
use quorate_policy::transaction::{EcdsaHash, Task, ecdsa_hash};
use quorate_proto::{
    convert::reshare::{sharing_of, sharing_to_wire},
    v1::{self, Failure, FailureCode, coordinator_frame, node_frame},
};
use tokio::sync::OwnedSemaphorePermit;

use super::{
    Signing, SigningFailure, SigningJob, TaskOutcome, TaskSigned,
    entries::{FILL_INTERVAL, SignerSet},
    reservations::SignerEvidence,
    tally::{Tally, encode_evidence},
};
use crate::{
    clock,
    links::{CallError, Link},
    tasks::join_all,
};

/// Maximum entries that one run may spend.
const TRIES: usize = 8;

/// Time that a run waits for preprocessing when a pool is empty, and for its turn in round 2.
const FILL_TIMEOUT: Duration = Duration::from_secs(15);

/// With fewer entries than this, more are requested in the background.
const ENTRIES_LOW: usize = 2;
/// A refusal names no generation of the pair setup, so its accusation stands against all of them.
const ALL_GENERATIONS: u32 = u32::MAX;

/// A round that not every signer completed.
struct Incomplete {
    /// Whether all signers refused, leaving the entry unused.
    is_entry_unused: bool,
}

/// The signers' envelopes of both rounds, in the order of their set.
struct Transcript {
    openings: Vec<Vec<u8>>,
    responses: Vec<Vec<u8>>,
}

/// The state of one signature.
pub(super) struct Run<'a> {
    signing: &'a Arc<Signing>,
    job: &'a SigningJob,
    /// The task's position in its request.
    number: u32,
    task: &'a Task,
    first_attempt: u32,
    start: Instant,
    links: BTreeMap<u16, Arc<Link>>,
    /// The nodes that may sign, best first.
    ranked: Vec<u16>,
    /// The entry for the first attempt, if it was taken together with those of other tasks.
    gathered: Option<(SignerSet, SessionId)>,
    /// The nodes that were blamed before this run began.
    blamed: Vec<u16>,
    /// Nodes that are not asked again in this run.
    dropped: BTreeSet<u16>,
    /// Sets that are not asked again in this run.
    barred: BTreeSet<SignerSet>,
    tally: Tally,
    timings_us: BTreeMap<String, u64>,
}

/// Takes the entries for the first attempts of these runs at once, all of one set. A run that gets
/// none finds its own.
pub(super) async fn gather_entries(runs: &mut [Run<'_>]) {
    let count = runs.len();
    let Some(first) = runs.first_mut() else { return };
    let Some(set) = first.choose() else { return };

    let entries = first.take_entries(&set, count).await;
    if entries.is_empty() {
        for run in runs.iter_mut() {
            run.barred.insert(set.clone());
        }
    }
    for (run, entry) in runs.iter_mut().zip(entries) {
        run.gathered = Some((set.clone(), entry));
    }
}

impl<'a> Run<'a> {
    pub(super) fn new(
        signing: &'a Arc<Signing>,
        job: &'a SigningJob,
        ranked: &[Arc<Link>],
        number: u32,
        task: &'a Task,
        first_attempt: u32,
    ) -> Self {
        Self {
            signing,
            job,
            number,
            task,
            first_attempt,
            start: Instant::now(),
            ranked: ranked.iter().map(|link| link.index()).collect(),
            links: ranked.iter().map(|link| (link.index(), Arc::clone(link))).collect(),
            gathered: None,
            blamed: signing.blamed_nodes(),
            dropped: BTreeSet::new(),
            barred: BTreeSet::new(),
            tally: Tally::default(),
            timings_us: BTreeMap::new(),
        }
    }

    /// Runs to completion.
    pub(super) async fn finish(mut self) -> TaskOutcome {
        let result = self.sign().await;
        TaskOutcome { result, observations: self.tally.observations }
    }

    async fn sign(&mut self) -> Result<TaskSigned, SigningFailure> {
        let mut attempt = self.first_attempt;
        for _ in 0..TRIES {
            let (set, entry) = match (self.gathered.take(), self.choose()) {
                (Some((set, entry)), _) => (set, Some(entry)),
                (None, Some(set)) => {
                    let entry = self.take_entries(&set, 1).await.pop();
                    (set, entry)
                }
                (None, None) => break,
            };
            let Some(entry) = entry else {
                tracing::warn!(request = %self.job.id, signers = ?set, "timed out waiting for a pool entry");
                self.barred.insert(set);
                continue;
            };
            self.timings_us.insert("entry".into(), clock::micros_since(self.start));

            let asked = Instant::now();
            let Some(evidence) = self.signing.collect_proofs(self.job, &set).await else {
                self.signing.entries.restore(&set, &entry);
                break;
            };
            evidence.record_wait(&mut self.timings_us, clock::micros_since(asked));

            let request = self.request(&set)?;
            if let Some(signature) = self.attempt(&set, &entry, &request, &evidence, attempt).await
            {
                return Ok(TaskSigned {
                    signature,
                    signers: set.iter().map(|index| u32::from(*index)).collect(),
                    timings_us: core::mem::take(&mut self.timings_us),
                });
            }
            attempt = attempt.wrapping_add(1);
        }
        Err(self.tally.conclude(self.job.key.package.params()))
    }

    /// Returns the signers of the first attempt.
    pub(super) fn first_signers(&self) -> Option<SignerSet> {
        match &self.gathered {
            Some((set, _)) => Some(set.clone()),
            None => self.choose(),
        }
    }

    /// Selects the signers: a set with an entry ready if there is one, otherwise the best-ranked
    /// set.
    fn choose(&self) -> Option<SignerSet> {
        // Another run may have found a node silent since this one began.
        let is_free =
            |index: &u16| !self.dropped.contains(index) && self.signing.is_available(*index);
        let free: Vec<u16> = self.ranked.iter().copied().filter(is_free).collect();
        let trusted: Vec<u16> =
            free.iter().copied().filter(|index| !self.signing.is_blamed(*index)).collect();
        let dissents = |index: &u16| {
            let link = self.links.get(index);
            link.is_some_and(|link| self.signing.dissenters.contains(link))
        };
        let agreeing: Vec<u16> = trusted.iter().copied().filter(|index| !dissents(index)).collect();

        // Dissenting and blamed nodes are used only if no set exists without them.
        [agreeing, trusted, free].iter().find_map(|candidates| self.choose_among(candidates))
    }

    fn choose_among(&self, candidates: &[u16]) -> Option<SignerSet> {
        let size = self.job.key.threshold();
        let mut exclusions = self.signing.disputes.exclusions(&self.links);
        exclusions.bar(&self.barred);

        // A set with a node that is not a candidate has no rank.
        let rank = |set: &SignerSet| -> Option<usize> {
            set.iter().map(|index| candidates.iter().position(|other| other == index)).sum()
        };
        let entries = &self.signing.entries;
        let best_with_entry = entries
            .sets()
            .into_iter()
            .filter(|set| set.len() == size && exclusions.allow(set))
            .filter(|set| entries.depth(set, &self.links) > 0)
            .filter_map(|set| Some((rank(&set)?, set)))
            .min();
        best_with_entry.map(|(_, set)| set).or_else(|| exclusions.pick(candidates, size))
    }

    /// Takes `count` entries of a set in turn with other signatures, and has the nodes make them if
    /// necessary. Returns fewer if a node fails or the time runs out.
    async fn take_entries(&mut self, set: &SignerSet, count: usize) -> Vec<SessionId> {
        let signing = self.signing;
        let links = &self.links;
        let mut waiter = signing.entries.wait_for(set, count);
        let mut taken = Vec::new();
        // Other waiters may have a node's new link, and must not share a request over the old one.
        let closed =
            || set.iter().find(|index| links.get(index).is_some_and(|link| link.is_closed()));
        let refill = async {
            loop {
                if let Some(index) = closed() {
                    return vec![(*index, CallError::Gone)];
                }
                let failures = signing.fill(set, links).await;
                if !failures.is_empty() {
                    return failures;
                }
                tokio::time::sleep(FILL_INTERVAL).await;
            }
        };

        let failures = tokio::select! {
            biased;
            () = waiter.take(links, self.job.is_leader, &mut taken) => Vec::new(),
            failures = refill => failures,
            () = tokio::time::sleep(FILL_TIMEOUT) => Vec::new(),
        };
        drop(waiter);

        let is_low = taken.len() == count && signing.entries.depth(set, links) < ENTRIES_LOW;
        if is_low && closed().is_none() {
            // The request continues in the background.
            drop(signing.fill(set, links));
        }

        for (index, error) in failures {
            if let Some(link) = self.links.get(&index).cloned() {
                self.lose_signer(set, &link, &error);
            }
        }
        taken
    }

    fn request(&self, set: &SignerSet) -> Result<SigningRequest, SigningFailure> {
        let payload = match ecdsa_hash(self.task) {
            Some(EcdsaHash::DoubleSha256) => Payload::DoubleSha256(&self.task.message),
            Some(EcdsaHash::Keccak256) => Payload::Keccak256(&self.task.message),
            Some(EcdsaHash::Sha256) => Payload::Sha256(&self.task.message),
            None => return Err(SigningFailure::internal("ECDSA requires a hashed message")),
        };
        let path = DerivationPath::new(self.task.path.as_slice())
            .map_err(|error| SigningFailure::internal(error.to_string()))?;
        let package = &self.job.key.package;
        let signers: BTreeSet<NodeId> =
            set.iter().filter_map(|index| self.links.get(index)).map(|link| link.node()).collect();
        SigningRequest::new(package, &signers, &path, &payload, self.job.id)
            .map_err(|error| SigningFailure::internal(error.to_string()))
    }

    /// Runs both rounds with one entry, and returns the signature if they succeed. The entry is
    /// spent unless all signers refuse to open it.
    async fn attempt(
        &mut self,
        set: &SignerSet,
        entry: &SessionId,
        request: &SigningRequest,
        evidence: &SignerEvidence,
        attempt: u32,
    ) -> Option<Vec<u8>> {
        let begin_us = clock::micros_since(self.start);

        let open = v1::EcdsaOpen {
            signed_intent: self.job.signed_intent.clone(),
            approvals: self.job.approvals.clone(),
            receipts: evidence.acknowledgements.clone(),
            replaced: self.job.replaced.clone(),
            epoch: self.job.key.package.epoch().0,
            attempt,
            task: self.number,
            entry: entry_to_wire(entry),
            signers: set.iter().map(|index| u32::from(*index)).collect(),
            sharing: Some(sharing_to_wire(sharing_of(&self.job.key.package))),
            vouchers: Vec::new(),
            turn: self.job.takeovers,
        };

        self.tally.observations.asked.extend(set.iter().copied());
        let body = |signer| {
            coordinator_frame::Body::EcdsaOpen(v1::EcdsaOpen {
                vouchers: evidence.proofs_for(signer),
                ..open.clone()
            })
        };
        let openings = match self.round(set, entry, body, Kind::EcdsaOpen).await {
            Ok(openings) => openings,
            Err(Incomplete { is_entry_unused }) => {
                if is_entry_unused {
                    self.signing.entries.restore(set, entry);
                }
                return None;
            }
        };

        let opened_us = clock::micros_since(self.start);
        let Some(_permit) = self.admit_second_round(set).await else {
            self.barred.insert(set.clone());
            return None;
        };
        let finish = v1::EcdsaFinish { entry: entry_to_wire(entry), round1: openings.clone() };
        let body = |_| coordinator_frame::Body::EcdsaFinish(finish.clone());
        let responses = self.round(set, entry, body, Kind::EcdsaRespond).await.ok()?;

        let answered_us = clock::micros_since(self.start);
        self.timings_us.insert("open".into(), opened_us.saturating_sub(begin_us));
        self.timings_us.insert("respond".into(), answered_us.saturating_sub(opened_us));

        let transcript = Transcript {
            openings: openings.into_iter().map(Vec::from).collect(),
            responses: responses.into_iter().map(Vec::from).collect(),
        };
        self.combine(set, entry, request, &transcript).await
    }

    /// Combines the responses into the signature, or finds out who is at fault.
    async fn combine(
        &mut self,
        set: &SignerSet,
        entry: &SessionId,
        request: &SigningRequest,
        transcript: &Transcript,
    ) -> Option<Vec<u8>> {
        let Transcript { openings, responses } = transcript;
        match combine(self.signing.links.roster(), request, entry, openings, responses) {
            Ok(signature) => Some(match ecdsa_hash(self.task) {
                Some(EcdsaHash::Keccak256 | EcdsaHash::Sha256) => {
                    signature.to_recoverable_bytes().to_vec()
                }
                Some(EcdsaHash::DoubleSha256) | None => signature.to_bytes().to_vec(),
            }),
            Err(error) => {
                if self.are_authentic(set, responses)
                    && !self.is_explained(set, entry, request, transcript, &error).await
                {
                    self.record_failed_combination(set, &error);
                }
                None
            }
        }
    }

    /// Waits for the set's turn in round 2. Returns `None` if a signer has cheated in another
    /// signature, or has stopped answering while this one waited.
    async fn admit_second_round(&self, set: &SignerSet) -> Option<OwnedSemaphorePermit> {
        let count_silent = || {
            let links = set.iter().filter_map(|index| self.links.get(index));
            links.filter(|link| link.is_deprioritised()).count()
        };
        let silent_before = count_silent();
        let admission = self.signing.disputes.admit_second_round(set);
        let permit = tokio::time::timeout(FILL_TIMEOUT, admission).await.ok()??;

        let is_newly_blamed =
            |index: &u16| self.signing.is_blamed(*index) && !self.blamed.contains(index);
        if count_silent() > silent_before || set.iter().any(is_newly_blamed) {
            return None;
        }
        Some(permit)
    }

    /// Calls all signers concurrently. Returns their envelopes if every one is valid.
    async fn round(
        &mut self,
        set: &SignerSet,
        entry: &SessionId,
        body: impl Fn(u16) -> coordinator_frame::Body,
        kind: Kind,
    ) -> Result<Vec<Bytes>, Incomplete> {
        let timeout = self.signing.config.answer_timeout;
        let policy = *self.job.approved.policy();
        let calls = set.iter().filter_map(|index| self.links.get(index)).map(|link| {
            let link = Arc::clone(link);
            let body = body(link.index());
            async move {
                let answer = link.call_to_sign(body, policy, timeout).await;
                (link, answer)
            }
        });
        let answers = join_all(calls).await;

        let mut envelopes = Vec::with_capacity(set.len());
        // If a node has lost or already opened the entry, it must not be offered again.
        let is_entry_unused = answers.iter().all(
            |(_, answer)| matches!(answer, Err(CallError::Refused(failure, _)) if !is_gone(failure)),
        );
        for (link, answer) in answers {
            match answer.and_then(|body| envelope_of(body, entry, kind)) {
                Ok(envelope) => {
                    // A valid signature authenticates the responses; see `combine`.
                    if kind == Kind::EcdsaRespond || self.authenticate(&link, kind, &envelope) {
                        self.tally.record_contribution(link.index());
                        envelopes.push(envelope);
                    }
                }
                Err(error) => self.lose_signer(set, &link, &error),
            }
        }
        if envelopes.len() == set.len() {
            Ok(envelopes)
        } else {
            Err(Incomplete { is_entry_unused })
        }
    }

    /// Authenticates every response, so that each signer of a forged one is blamed.
    fn are_authentic(&mut self, set: &SignerSet, responses: &[Vec<u8>]) -> bool {
        let links: Vec<_> = set.iter().filter_map(|index| self.links.get(index).cloned()).collect();
        let mut are_authentic = true;
        for (link, response) in links.iter().zip(responses) {
            are_authentic &= self.authenticate(link, Kind::EcdsaRespond, response);
        }
        are_authentic
    }

    /// Returns whether an envelope is the sender's own, and blames the sender if it is not.
    fn authenticate(&mut self, link: &Link, kind: Kind, envelope: &[u8]) -> bool {
        let is_own = self.is_own(link, kind, envelope);
        if !is_own {
            self.dropped.insert(link.index());
            let fault = "answered with an envelope that is not its own".to_owned();
            self.tally.record_culprit(self.signing, link.index(), fault, Bytes::new());
        }
        is_own
    }

    /// Returns whether an envelope belongs to this round and is signed by the node that sent it.
    fn is_own(&self, link: &Link, kind: Kind, envelope: &[u8]) -> bool {
        Envelope::open(self.signing.links.roster(), envelope)
            .is_ok_and(|opened| opened.header().kind == kind && opened.header().from == link.node())
    }

    /// Handles a signer that returned no envelope. If it accuses another member of the set, that
    /// pair is excluded. Accusations against nodes outside the set are ignored.
    fn lose_signer(&mut self, set: &SignerSet, link: &Link, error: &CallError) {
        tracing::info!(request = %self.job.id, task = self.number, node = link.index(), %error, "no signature share from this node");
        if let CallError::Refused(failure, _) = error {
            // A missing entry is not the node's fault.
            if is_gone(failure) {
                return;
            }
            if failure.code() == FailureCode::NeedCertificate {
                self.signing.record_missing_certificate(link.index(), &self.job.key);
            }

            let peers = failure
                .culprits
                .iter()
                .filter_map(|index| u16::try_from(*index).ok())
                .filter(|index| *index != link.index() && set.contains(index));
            let parties = self.signing.links.roster().len();
            let mut has_accused = false;
            for peer in peers {
                self.signing.disputes.accuse(link.index(), peer, ALL_GENERATIONS, parties);
                has_accused = true;
            }
            if failure.code() == FailureCode::Aborted && has_accused {
                return;
            }
        }

        self.dropped.insert(link.index());
        self.tally.record_failure(link, error);
    }

    /// Handles a failed combination after all signers have answered.
    fn record_failed_combination(&mut self, set: &SignerSet, error: &Error) {
        tracing::error!(request = %self.job.id, task = self.number, signers = ?set, %error, "alert: the signature shares do not combine");
        let Error::Aborted(abort) = error else {
            self.barred.insert(set.clone());
            return;
        };
        if abort.culprits.is_empty() {
            if self.signing.disputes.failed(set, clock::now_ms()) {
                tracing::error!(signers = ?set, "alert: signatures of these signers do not verify; they are not asked together again");
            }
            self.barred.insert(set.clone());
            self.tally.observations.unexplained.push(set.clone());
            return;
        }
        self.accuse(abort);
    }

    fn accuse(&mut self, abort: &Abort) {
        let evidence = encode_evidence(abort);
        for (node, _) in &abort.culprits {
            let Some(index) = self.signing.links.roster().index(node) else {
                continue;
            };
            self.dropped.insert(index.get());
            let fault = abort.fault.to_string();
            self.tally.record_culprit(self.signing, index.get(), fault, evidence.clone());
        }
    }
}

/// Returns whether a refusal only means that the node does not have the entry.
fn is_gone(failure: &Failure) -> bool {
    matches!(failure.code(), FailureCode::Stale | FailureCode::Replayed)
}

fn entry_to_wire(entry: &SessionId) -> Bytes {
    Bytes::copy_from_slice(entry.as_bytes())
}

/// Extracts the envelope from an answer, checking its round and entry.
fn envelope_of(body: node_frame::Body, entry: &SessionId, kind: Kind) -> Result<Bytes, CallError> {
    let (about, envelope) = match (body, kind) {
        (node_frame::Body::EcdsaRound1(answer), Kind::EcdsaOpen) => (answer.entry, answer.envelope),
        (node_frame::Body::EcdsaRound2(answer), Kind::EcdsaRespond) => {
            (answer.entry, answer.envelope)
        }
        _ => return Err(CallError::WrongKind),
    };
    if about.as_ref() != entry.as_bytes() {
        return Err(CallError::WrongKind);
    }
    match envelope.first() {
        Some(version) if *version != VERSION => Err(CallError::OtherVersion(*version)),
        _ => Ok(envelope),
    }
}
