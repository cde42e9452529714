//! One FROST signature: drives the robust coordinator with commitments from the pools and shares
//! from the links.
//!
//! The *robust coordinator* is the state machine that forms signer sets from the nodes *offered* to
//! it, each with a nonce commitment, and verifies their shares.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use futures_util::{FutureExt as _, StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use prost::bytes::Bytes;
use quorate_core::{
    Error, Misuse, Rejection,
    frost::{
        Package, SignatureShare, SigningRequest, Tweak, aggregate,
        robust::{Action, Coordinator},
        wire,
    },
    hd::DerivationPath,
    id::{Attempt, PartyIndex, Purpose},
};
use quorate_policy::transaction::{self, Task};
use quorate_proto::{
    convert::reshare::{sharing_of, sharing_to_wire},
    v1::{self, FailureCode, coordinator_frame, node_frame},
};

use super::{
    LATE_MS, Signing, SigningFailure, SigningJob, TaskOutcome, TaskSigned,
    pools::PooledCommitment,
    reservations::{PROOFS_TIMING, SignerEvidence},
    tally::{Tally, encode_evidence},
};
use crate::{
    clock,
    links::{CallError, Link},
};

/// An event that a run waits for.
enum RunEvent {
    /// A node answered, or its call failed.
    Answer { index: u16, attempt: Attempt, result: Box<Result<node_frame::Body, CallError>> },
    /// The other quota holders have answered for an attempt, whose signers can now be asked.
    Reserved { attempt: Attempt, sign: Box<v1::Sign>, evidence: Option<SignerEvidence> },
    /// An attempt is taking longer than expected.
    Late { attempt: Attempt },
    /// A node with an empty pool answered the request for a commitment.
    CommitmentFetched { index: u16, result: Box<Result<PooledCommitment, CallError>> },
}

struct PendingAttempt {
    package: Package,
    signers: Vec<u16>,
}

/// A node's state in this run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SignerState {
    /// Not asked yet.
    Spare,
    /// Its commitment is with the robust coordinator, or on its way.
    Offered,
    /// It was asked for a share and has not answered.
    Owing,
    /// It has returned a valid share and may be asked again.
    Answered,
    /// It refused, cheated or timed out.
    Out,
}

/// The state of one signature. A node is identified here by its index in the key, which may differ
/// from its number in the cluster file.
pub(super) struct Run<'a> {
    signing: &'a Arc<Signing>,
    job: &'a SigningJob,
    /// The task's position in its request.
    number: u32,
    task: &'a Task,
    /// The number on the wire of the robust coordinator's attempt 0.
    first_attempt: u32,
    start: Instant,
    links: BTreeMap<u16, Arc<Link>>,
    /// The nodes that may sign, best first.
    ranked: Vec<u16>,
    states: BTreeMap<u16, SignerState>,
    /// The commitments that the robust coordinator has not used yet, by their encoding.
    offered: BTreeMap<Vec<u8>, (u16, PooledCommitment)>,
    asked: BTreeMap<Attempt, PendingAttempt>,
    /// The envelopes of the shares, which are the evidence if one is invalid.
    shares: BTreeMap<(Attempt, u16), Bytes>,
    /// The shares of the first attempt while nothing has gone wrong. If they add up to a valid
    /// signature, none needs a check of its own.
    unchecked: Option<BTreeMap<PartyIndex, SignatureShare>>,
    /// The new commitments that came with the shares.
    next_commitments: Vec<(Arc<Link>, Vec<Bytes>)>,
    events: FuturesUnordered<BoxFuture<'a, RunEvent>>,
    /// The number of outstanding calls, not counting lateness timers.
    open_calls: usize,
    tally: Tally,
    timings_us: BTreeMap<String, u64>,
    signature: Option<[u8; 64]>,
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
        let index_in_key =
            |link: &Arc<Link>| job.key.package.index_of(&link.node()).map(PartyIndex::get);
        let links: BTreeMap<_, _> = ranked
            .iter()
            .filter_map(|link| Some((index_in_key(link)?, Arc::clone(link))))
            .collect();

        Self {
            signing,
            job,
            number,
            task,
            first_attempt,
            start: Instant::now(),
            states: links.keys().map(|index| (*index, SignerState::Spare)).collect(),
            ranked: ranked.iter().filter_map(index_in_key).collect(),
            links,
            offered: BTreeMap::new(),
            asked: BTreeMap::new(),
            shares: BTreeMap::new(),
            unchecked: Some(BTreeMap::new()),
            next_commitments: Vec::new(),
            events: FuturesUnordered::new(),
            open_calls: 0,
            tally: Tally::default(),
            timings_us: BTreeMap::new(),
            signature: None,
        }
    }

    /// Runs to completion.
    pub(super) async fn finish(mut self) -> TaskOutcome {
        let result = match self.sign().await {
            Ok(()) => self.conclude(),
            Err(error) => Err(SigningFailure::internal(error.to_string())),
        };
        self.clean_up();
        TaskOutcome { result, observations: self.tally.observations }
    }

    /// Handles events until the signature is complete or no call is open.
    async fn sign(&mut self) -> Result<(), Error> {
        let key = &self.job.key.package;
        let tweak = match self.task.tweak {
            transaction::Tweak::None if key.purpose() == Purpose::Bip340 => Tweak::PlainBip340,
            transaction::Tweak::None => Tweak::None,
            transaction::Tweak::TaprootKeyPath => Tweak::TaprootKeyPath { merkle_root: None },
        };
        let path = DerivationPath::new(self.task.path.as_slice())
            .map_err(|_| Misuse::InvalidRequest("there is no child key at this path"))?;
        let request =
            SigningRequest::new(key.purpose(), self.task.message.clone(), tweak)?.with_path(path);
        let mut robust = Coordinator::new(key.clone(), request)?;

        let best: Vec<u16> = self.ranked.iter().copied().take(self.job.key.threshold()).collect();
        for index in best {
            self.offer(&mut robust, index)?;
        }

        while self.signature.is_none()
            && self.open_calls > 0
            && let Some(event) = self.events.next().await
        {
            self.on_event(&mut robust, event)?;
        }
        Ok(())
    }

    /// Starts a call, which ends with an event.
    fn start_call(&mut self, call: BoxFuture<'a, RunEvent>) {
        self.open_calls = self.open_calls.saturating_add(1);
        self.events.push(call);
    }

    fn on_event(&mut self, robust: &mut Coordinator, event: RunEvent) -> Result<(), Error> {
        if !matches!(event, RunEvent::Late { .. }) {
            self.open_calls = self.open_calls.saturating_sub(1);
        }

        match event {
            RunEvent::CommitmentFetched { index, result } => match *result {
                Ok(pooled) => self.on_commitment(robust, index, pooled),
                Err(error) => self.lose_signer(robust, index, &error),
            },
            RunEvent::Reserved { attempt, sign, evidence } => {
                if let Some(evidence) = evidence {
                    self.call_signers(attempt, *sign, &evidence);
                }
                Ok(())
            }
            RunEvent::Late { attempt } => self.on_late(robust, attempt),
            RunEvent::Answer { index, attempt, result } => match *result {
                Ok(node_frame::Body::Share(share)) => self.on_share(robust, index, attempt, share),
                Ok(_) => self.lose_signer(robust, index, &CallError::WrongKind),
                Err(error) => self.lose_signer(robust, index, &error),
            },
        }
    }

    /// Takes a commitment of a node out of its pool, or asks the node for one first.
    fn offer(&mut self, robust: &mut Coordinator, index: u16) -> Result<(), Error> {
        let Some(link) = self.links.get(&index).cloned() else {
            return Ok(());
        };
        self.states.insert(index, SignerState::Offered);

        let pooled = self.signing.pools.take(&self.job.key, &link);
        self.signing.refill(&self.job.key, &link);
        if let Some(pooled) = pooled {
            return self.on_commitment(robust, index, pooled);
        }

        let Self { signing, job, .. } = *self;
        self.start_call(Box::pin(async move {
            let result = Box::new(signing.fetch_one(&job.key, &link).await);
            RunEvent::CommitmentFetched { index, result }
        }));
        Ok(())
    }

    fn on_commitment(
        &mut self,
        robust: &mut Coordinator,
        index: u16,
        pooled: PooledCommitment,
    ) -> Result<(), Error> {
        let party = PartyIndex::new(index)?;
        let commitment = pooled.commitment;
        self.offered.insert(commitment.encode(), (index, pooled));
        let actions = robust.on_commitment(party, commitment);
        self.follow(actions)
    }

    /// Executes the robust coordinator's actions. Its refusals are ignored: they mean that an
    /// answer was late or repeated.
    fn follow(&mut self, actions: Result<Vec<Action>, Error>) -> Result<(), Error> {
        let actions = match actions {
            Ok(actions) => actions,
            Err(Error::Rejected(_) | Error::TimedOut { .. } | Error::Aborted(_)) => return Ok(()),
            Err(error) => return Err(error),
        };
        for action in actions {
            match action {
                Action::Ask { attempt, package } => self.ask(attempt, *package),
                Action::Done(signature) => self.signature = Some(*signature.as_bytes()),
                Action::Exclude { index, attempt, .. } => self.exclude(index.get(), attempt),
            }
        }
        Ok(())
    }

    const fn on_wire(&self, attempt: Attempt) -> Attempt {
        Attempt(self.first_attempt.wrapping_add(attempt.0))
    }

    /// Starts an attempt by collecting the reservation proofs that its signers need.
    fn ask(&mut self, attempt: Attempt, package: Package) {
        let elapsed_us = clock::micros_since(self.start);
        self.timings_us.entry("commitments".into()).or_insert(elapsed_us);

        let signers: Vec<u16> = package.signers().keys().map(|index| index.get()).collect();
        let commitments = package
            .signers()
            .keys()
            .filter_map(|index| package.commitment(*index))
            .filter_map(|commitment| self.offered.remove(&commitment.encode()))
            .map(|(_, pooled)| pooled.envelope)
            .collect();

        let sign = v1::Sign {
            signed_intent: self.job.signed_intent.clone(),
            approvals: self.job.approvals.clone(),
            receipts: Vec::new(),
            replaced: self.job.replaced.clone(),
            epoch: self.job.key.package.epoch().0,
            attempt: self.on_wire(attempt).0,
            commitments,
            task: self.number,
            sharing: Some(sharing_to_wire(sharing_of(&self.job.key.package))),
            vouchers: Vec::new(),
            turn: self.job.takeovers,
        };

        let numbers: Vec<u16> = signers.iter().map(|index| self.number_of(*index)).collect();
        let Self { signing, job, .. } = *self;
        self.start_call(Box::pin(async move {
            let evidence = signing.collect_proofs(job, &numbers).await;
            RunEvent::Reserved { attempt, sign: Box::new(sign), evidence }
        }));
        self.states.extend(signers.iter().map(|index| (*index, SignerState::Owing)));
        self.asked.insert(attempt, PendingAttempt { package, signers });
    }

    /// Asks the signers of an attempt for their shares.
    fn call_signers(&mut self, attempt: Attempt, sign: v1::Sign, evidence: &SignerEvidence) {
        let wait_us = clock::micros_since(self.start).saturating_sub(self.timing_us("commitments"));
        evidence.record_wait(&mut self.timings_us, wait_us);

        let sign = v1::Sign { receipts: evidence.acknowledgements.clone(), ..sign };
        let timeout = self.signing.config.answer_timeout;
        let policy = *self.job.approved.policy();
        let signers = self.asked.get(&attempt).map(|asked| asked.signers.clone());
        for index in signers.unwrap_or_default() {
            let Some(link) = self.links.get(&index).cloned() else {
                continue;
            };
            self.tally.observations.asked.insert(link.index());
            let sign = v1::Sign { vouchers: evidence.proofs_for(link.index()), ..sign.clone() };
            let frame = coordinator_frame::Body::Sign(sign);
            self.start_call(Box::pin(async move {
                let result = Box::new(link.call_to_sign(frame, policy, timeout).await);
                RunEvent::Answer { index, attempt, result }
            }));
        }

        self.check_later(attempt, self.signing.config.late_after);
    }

    fn timing_us(&self, name: &str) -> u64 {
        self.timings_us.get(name).copied().unwrap_or_default()
    }

    fn check_later(&self, attempt: Attempt, pause: Duration) {
        self.events
            .push(tokio::time::sleep(pause).map(move |()| RunEvent::Late { attempt }).boxed());
    }

    /// Authenticates a node's share, and accepts it or blames the node.
    fn on_share(
        &mut self,
        robust: &mut Coordinator,
        index: u16,
        attempt: Attempt,
        share: v1::Share,
    ) -> Result<(), Error> {
        if let Some(link) = self.links.get(&index) {
            self.next_commitments.push((Arc::clone(link), share.next_commitments));
        }
        let Some(asked) = self.asked.get(&attempt) else {
            return Ok(());
        };

        let roster = self.signing.links.roster();
        let opened = wire::open_share(
            roster,
            &asked.package,
            self.job.id,
            self.on_wire(attempt),
            &share.envelope,
        );
        match opened {
            Ok((party, value)) if party.get() == index => {
                self.shares.insert((attempt, index), share.envelope);
                self.tally.record_contribution(self.number_of(index));
                self.accept_share(robust, party, attempt, value)
            }
            Ok(_) => {
                self.accuse(robust, index, "answered in another node's name".into(), Bytes::new())
            }
            Err(Error::Aborted(abort)) => {
                self.accuse(robust, index, abort.fault.to_string(), encode_evidence(&abort))
            }
            // A node of another build is not at fault.
            Err(Error::Rejected(Rejection::VersionMismatch { got })) => {
                self.lose_signer(robust, index, &CallError::OtherVersion(got))
            }
            Err(error) => {
                let fault = format!("its share cannot be used: {error}");
                self.accuse(robust, index, fault, Bytes::new())
            }
        }
    }

    /// Holds an authentic share back while nothing has gone wrong, and otherwise verifies it.
    fn accept_share(
        &mut self,
        robust: &mut Coordinator,
        party: PartyIndex,
        attempt: Attempt,
        share: SignatureShare,
    ) -> Result<(), Error> {
        let received_us = clock::micros_since(self.start);
        if let Some(unchecked) = &mut self.unchecked {
            unchecked.insert(party, share);
            if let Some(asked) = self.asked.get(&attempt)
                && unchecked.len() == asked.signers.len()
            {
                let signature = aggregate(&asked.package, unchecked).ok();
                self.signature = signature.map(|signature| *signature.as_bytes());
                self.check_held_shares(robust)?;
            }
        } else {
            self.check_share(robust, party, attempt, share)?;
        }

        if self.signature.is_some() {
            let signed_us = clock::micros_since(self.start);
            let asked_us =
                self.timing_us("commitments").saturating_add(self.timing_us(PROOFS_TIMING));
            self.timings_us.insert("shares".into(), received_us.saturating_sub(asked_us));
            self.timings_us.insert("aggregate".into(), signed_us.saturating_sub(received_us));
        }
        Ok(())
    }

    /// Passes a share to the robust coordinator, which verifies it.
    fn check_share(
        &mut self,
        robust: &mut Coordinator,
        party: PartyIndex,
        attempt: Attempt,
        share: SignatureShare,
    ) -> Result<(), Error> {
        let index = party.get();
        self.states.insert(index, SignerState::Answered);
        match robust.on_share(party, attempt, share) {
            // One cheater too many: the robust coordinator has aborted.
            Err(Error::Aborted(_)) => self.exclude(index, attempt),
            actions => self.follow(actions)?,
        }
        if self.states.get(&index) == Some(&SignerState::Out) || !self.can_still_succeed() {
            self.offer_free_nodes(robust)?;
        }
        Ok(())
    }

    /// Verifies the unchecked shares, unless the signature is complete, and all later ones.
    fn check_held_shares(&mut self, robust: &mut Coordinator) -> Result<(), Error> {
        let held = self.unchecked.take().unwrap_or_default();
        if self.signature.is_none() {
            for (party, share) in held {
                self.check_share(robust, party, Attempt(0), share)?;
            }
        }
        Ok(())
    }

    /// Returns whether some attempt can still succeed with the nodes that owe it a share.
    fn can_still_succeed(&self) -> bool {
        self.asked.values().any(|asked| {
            asked.signers.iter().all(|index| {
                matches!(self.states.get(index), Some(SignerState::Owing | SignerState::Answered))
            })
        })
    }

    /// Blames a node whose share is invalid, with evidence if its envelope proves that.
    fn exclude(&mut self, index: u16, attempt: Attempt) {
        self.states.insert(index, SignerState::Out);

        let roster = self.signing.links.roster();
        let (fault, evidence) = if let Some(asked) = self.asked.get(&attempt)
            && let Some(envelope) = self.shares.get(&(attempt, index))
            && let Ok(abort) =
                wire::convict(roster, &asked.package, self.job.id, self.on_wire(attempt), envelope)
        {
            (abort.fault.to_string(), encode_evidence(&abort))
        } else {
            ("its signature share does not verify".to_owned(), Bytes::new())
        };
        self.tally.record_culprit(self.signing, self.number_of(index), fault, evidence);
    }

    /// Maps an index in the key to the node's number in the cluster file.
    fn number_of(&self, index: u16) -> u16 {
        self.links.get(&index).map_or(index, |link| link.index())
    }

    fn accuse(
        &mut self,
        robust: &mut Coordinator,
        index: u16,
        fault: String,
        evidence: Bytes,
    ) -> Result<(), Error> {
        self.tally.record_culprit(self.signing, self.number_of(index), fault, evidence);
        self.drop_out(robust, index)
    }

    /// Handles a node that refused or could not be reached.
    fn lose_signer(
        &mut self,
        robust: &mut Coordinator,
        index: u16,
        error: &CallError,
    ) -> Result<(), Error> {
        let Some(link) = self.links.get(&index).cloned() else {
            return Ok(());
        };
        if error.is_refusal(FailureCode::Stale) {
            self.signing.pools.clear(&self.job.key, &link);
        }
        if error.is_refusal(FailureCode::NeedCertificate) {
            self.signing.record_missing_certificate(link.index(), &self.job.key);
        }

        self.tally.record_failure(&link, error);
        tracing::info!(request = %self.job.id, node = link.index(), %error, "no share from this node");
        self.drop_out(robust, index)
    }

    fn drop_out(&mut self, robust: &mut Coordinator, index: u16) -> Result<(), Error> {
        self.check_held_shares(robust)?;
        self.states.insert(index, SignerState::Out);
        let actions = robust.on_silence(PartyIndex::new(index)?);
        self.follow(actions)?;
        self.offer_free_nodes(robust)
    }

    /// Replaces the signers of an attempt that are late, as opposed to those whose links are busy.
    fn on_late(&mut self, robust: &mut Coordinator, attempt: Attempt) -> Result<(), Error> {
        self.check_held_shares(robust)?;
        let Some(asked) = self.asked.get(&attempt) else {
            return Ok(());
        };

        let late_after = self.signing.config.late_after;
        // A node can keep a long queue by answering every batch just in time.
        let is_overdue = self.start.elapsed() >= self.signing.config.answer_timeout;
        let is_late = |link: &Arc<Link>| is_overdue || link.is_late(late_after);
        let (late, queued): (Vec<u16>, Vec<u16>) = asked
            .signers
            .iter()
            .filter(|index| self.states.get(index) == Some(&SignerState::Owing))
            .partition(|index| self.links.get(index).is_none_or(is_late));

        // Asking more signers because the links are busy would only add to the load.
        if !queued.is_empty() {
            self.check_later(attempt, late_after.div_f32(4.0));
        } else if late.len() > 1 {
            // One of them may answer, and is then needed to replace another.
            self.check_later(attempt, late_after);
        }

        for index in &late {
            if let Some(link) = self.links.get(index) {
                link.deprioritise(LATE_MS);
            }
            let actions = robust.on_silence(PartyIndex::new(*index)?);
            self.follow(actions)?;
        }
        if late.is_empty() { Ok(()) } else { self.offer_free_nodes(robust) }
    }

    /// Offers every free node to the robust coordinator: those not asked yet, and those that have
    /// answered.
    fn offer_free_nodes(&mut self, robust: &mut Coordinator) -> Result<(), Error> {
        if self.signature.is_some() {
            return Ok(());
        }

        let mut free = self.ranked.clone();
        free.retain(|index| {
            matches!(self.states.get(index), Some(SignerState::Spare | SignerState::Answered))
        });
        for index in free {
            self.offer(robust, index)?;
        }
        Ok(())
    }

    fn conclude(&mut self) -> Result<TaskSigned, SigningFailure> {
        let Some(signature) = self.signature else {
            return Err(self.tally.conclude(self.job.key.package.params()));
        };

        let complete = self.asked.iter().rev().find(|(attempt, asked)| {
            asked.signers.iter().all(|index| self.shares.contains_key(&(**attempt, *index)))
        });
        let signers = complete.map(|(_, asked)| {
            asked.signers.iter().map(|index| u32::from(self.number_of(*index))).collect()
        });
        Ok(TaskSigned {
            signature: signature.to_vec(),
            signers: signers.unwrap_or_default(),
            timings_us: core::mem::take(&mut self.timings_us),
        })
    }

    /// Returns unused commitments to the pools, and verifies new ones in the background.
    fn clean_up(&mut self) {
        for (index, pooled) in core::mem::take(&mut self.offered).into_values() {
            if let Some(link) = self.links.get(&index) {
                self.signing.pools.restore(&self.job.key, link, pooled);
            }
        }

        let next_commitments = core::mem::take(&mut self.next_commitments);
        let signing = Arc::clone(self.signing);
        let key = Arc::clone(&self.job.key);
        self.signing.tasks.spawn(async move {
            for (link, envelopes) in next_commitments {
                signing.pool_commitments(&key, &link, envelopes).await;
                signing.refill(&key, &link);
            }
        });
    }
}
