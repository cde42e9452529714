//! One FROST signature: drives the robust coordinator with commitments from the pools and shares
//! from the links.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use futures_util::{FutureExt as _, StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use prost::bytes::Bytes;
use quorate_coordinator_store::log;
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
    tally::Tally,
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

pub(super) struct Run<'a> {
    signing: &'a Arc<Signing>,
    job: &'a SigningJob,
    number: u32,
    task: &'a Task,
    base: u32,
    start: Instant,
    links: BTreeMap<u16, Arc<Link>>,
    order: Vec<u16>,
    states: BTreeMap<u16, SignerState>,
    offered: BTreeMap<Vec<u8>, (u16, PooledCommitment)>,
    asked: BTreeMap<Attempt, PendingAttempt>,
    shares: BTreeMap<(Attempt, u16), Bytes>,
    /// The shares of the first attempt while nothing has gone wrong. If they add up to a valid
    /// signature, none needs a check of its own.
    unchecked: Option<BTreeMap<PartyIndex, SignatureShare>>,
    next: Vec<(u16, Vec<Bytes>)>,
    events: FuturesUnordered<BoxFuture<'a, RunEvent>>,
    /// The number of outstanding calls, not counting lateness timers.
    open: usize,
    tally: Tally,
    timings_us: BTreeMap<String, u64>,
    done: Option<[u8; 64]>,
}

impl<'a> Run<'a> {
    pub(super) fn new(
        signing: &'a Arc<Signing>,
        job: &'a SigningJob,
        ranked: &[Arc<Link>],
        (number, task): (u32, &'a Task),
        base: u32,
    ) -> Self {
        // From here on nodes are identified by their index in the key.
        let order: Vec<(u16, Arc<Link>)> = ranked
            .iter()
            .filter_map(|link| {
                Some((job.key.package.index_of(&link.node())?.get(), Arc::clone(link)))
            })
            .collect();
        let links: BTreeMap<_, _> =
            order.iter().map(|(index, link)| (*index, Arc::clone(link))).collect();

        Self {
            signing,
            job,
            number,
            task,
            base,
            start: Instant::now(),
            states: links.keys().map(|index| (*index, SignerState::Spare)).collect(),
            order: order.iter().map(|(index, _)| *index).collect(),
            links,
            offered: BTreeMap::new(),
            asked: BTreeMap::new(),
            shares: BTreeMap::new(),
            unchecked: Some(BTreeMap::new()),
            next: Vec::new(),
            events: FuturesUnordered::new(),
            open: 0,
            tally: Tally::default(),
            timings_us: BTreeMap::new(),
            done: None,
        }
    }

    /// Runs to completion.
    pub(super) async fn finish(mut self) -> TaskOutcome {
        let result = match self.work().await {
            Ok(()) => self.conclude(),
            Err(error) => Err(SigningFailure::internal(error.to_string())),
        };
        self.clean_up();
        TaskOutcome { result, found: self.tally.found }
    }

    async fn work(&mut self) -> Result<(), Error> {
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
        let threshold = usize::from(key.params().threshold());
        let first: Vec<u16> = self.order.iter().copied().take(threshold).collect();
        for index in first {
            self.offer(&mut robust, index)?;
        }
        while self.done.is_none() && self.open > 0 {
            let Some(events) = self.events.next().await else {
                break;
            };
            self.on(&mut robust, events)?;
        }
        Ok(())
    }

    fn on(&mut self, robust: &mut Coordinator, events: RunEvent) -> Result<(), Error> {
        match events {
            RunEvent::CommitmentFetched { index, result } => {
                self.open = self.open.saturating_sub(1);
                match *result {
                    Ok(ready) => self.give(robust, index, ready),
                    Err(error) => self.lose(robust, index, &error),
                }
            }
            RunEvent::Reserved { attempt, sign, evidence } => {
                self.open = self.open.saturating_sub(1);
                if let Some(evidence) = evidence {
                    self.call_signers(attempt, *sign, &evidence);
                }
                Ok(())
            }
            RunEvent::Late { attempt } => self.late(robust, attempt),
            RunEvent::Answer { index, attempt, result } => {
                self.open = self.open.saturating_sub(1);
                match *result {
                    Ok(node_frame::Body::Share(share)) => self.share(robust, index, attempt, share),
                    Ok(_) => self.lose(robust, index, &CallError::WrongKind),
                    Err(error) => self.lose(robust, index, &error),
                }
            }
        }
    }

    /// Takes a commitment of a node out of its pool, or asks the node for one first.
    fn offer(&mut self, robust: &mut Coordinator, index: u16) -> Result<(), Error> {
        let Some(link) = self.links.get(&index).cloned() else {
            return Ok(());
        };
        self.states.insert(index, SignerState::Offered);
        let ready = self.signing.pools.take(&self.job.key, &link);
        self.signing.refill(&self.job.key, &link);
        if let Some(ready) = ready {
            return self.give(robust, index, ready);
        }
        let (signing, key) = (Arc::clone(self.signing), Arc::clone(&self.job.key));
        self.open = self.open.saturating_add(1);
        self.events.push(
            async move {
                let result = Box::new(signing.prepare_one(&key, &link).await);
                RunEvent::CommitmentFetched { index, result }
            }
            .boxed(),
        );
        Ok(())
    }

    fn give(
        &mut self,
        robust: &mut Coordinator,
        index: u16,
        ready: PooledCommitment,
    ) -> Result<(), Error> {
        let party = PartyIndex::new(index)?;
        let commitment = ready.commitment;
        self.offered.insert(commitment.encode(), (index, ready));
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
                Action::Done(signature) => self.done = Some(*signature.as_bytes()),
                Action::Exclude { index, attempt, .. } => self.exclude(index.get(), attempt),
            }
        }
        Ok(())
    }

    const fn on_wire(&self, attempt: Attempt) -> Attempt {
        Attempt(self.base.wrapping_add(attempt.0))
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
            .map(|(_, ready)| ready.envelope)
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
            turn: self.job.turn,
        };

        let numbers: Vec<u16> = signers.iter().map(|index| self.number_of(*index)).collect();
        let Self { signing, job, .. } = *self;
        self.open = self.open.saturating_add(1);
        self.events.push(
            async move {
                let evidence = signing.collect_proofs(job, &numbers).await;
                RunEvent::Reserved { attempt, sign: Box::new(sign), evidence }
            }
            .boxed(),
        );
        self.states.extend(signers.iter().map(|index| (*index, SignerState::Owing)));
        self.asked.insert(attempt, PendingAttempt { package, signers });
    }

    fn call_signers(&mut self, attempt: Attempt, sign: v1::Sign, evidence: &SignerEvidence) {
        let wait_us = clock::micros_since(self.start).saturating_sub(self.timing_us("commitments"));
        evidence.record_wait(&mut self.timings_us, wait_us);

        let sign = v1::Sign { receipts: evidence.acknowledgements.clone(), ..sign };
        let (deadline, policy) = (self.signing.config.answer_timeout, *self.job.approved.policy());
        for index in self.asked.get(&attempt).into_iter().flat_map(|asked| &asked.signers) {
            let Some(link) = self.links.get(index).cloned() else {
                continue;
            };
            self.tally.found.asked.insert(link.index());
            let sign = v1::Sign { vouchers: evidence.proofs_for(link.index()), ..sign.clone() };
            let (index, frame) = (*index, coordinator_frame::Body::Sign(sign));
            self.open = self.open.saturating_add(1);
            self.events.push(
                async move {
                    let result = Box::new(link.call_to_sign(frame, policy, deadline).await);
                    RunEvent::Answer { index, attempt, result }
                }
                .boxed(),
            );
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

    fn share(
        &mut self,
        robust: &mut Coordinator,
        index: u16,
        attempt: Attempt,
        share: v1::Share,
    ) -> Result<(), Error> {
        self.next.push((index, share.next_commitments));
        let Some(asked) = self.asked.get(&attempt) else {
            return Ok(());
        };

        let (request, on_wire) = (self.job.id, self.on_wire(attempt));
        let roster = self.signing.links.roster();
        match wire::open_share(roster, &asked.package, request, on_wire, &share.envelope) {
            Ok((party, value)) if party.get() == index => {
                self.shares.insert((attempt, index), share.envelope);
                self.tally.gave(self.number_of(index));
                let before = clock::micros_since(self.start);
                match &mut self.unchecked {
                    Some(unchecked) => {
                        unchecked.insert(party, value);
                        if unchecked.len() == asked.signers.len() {
                            let signature = aggregate(&asked.package, unchecked).ok();
                            self.done = signature.map(|signature| *signature.as_bytes());
                            self.check_held_shares(robust)?;
                        }
                    }
                    None => self.check_share(robust, party, attempt, value)?,
                }

                if self.done.is_some() {
                    let after = clock::micros_since(self.start);
                    let asked_us =
                        self.timing_us("commitments").saturating_add(self.timing_us(PROOFS_TIMING));
                    self.timings_us.insert("shares".into(), before.saturating_sub(asked_us));
                    self.timings_us.insert("aggregate".into(), after.saturating_sub(before));
                }
                Ok(())
            }
            Ok(_) => {
                self.accuse(robust, index, "answered in another node's name".into(), Bytes::new())
            }
            Err(Error::Aborted(abort)) => {
                let evidence = abort.evidence.map(|evidence| evidence.encode()).unwrap_or_default();
                self.accuse(robust, index, abort.fault.to_string(), evidence.into())
            }
            // A node of another build is not at fault.
            Err(Error::Rejected(Rejection::VersionMismatch { got })) => {
                self.lose(robust, index, &CallError::OtherVersion(got))
            }
            Err(error) => self.accuse(
                robust,
                index,
                format!("its share cannot be used: {error}"),
                Bytes::new(),
            ),
        }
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
        let held = self.unchecked.take().filter(|_| self.done.is_none()).unwrap_or_default();
        held.into_iter()
            .try_for_each(|(party, share)| self.check_share(robust, party, Attempt(0), share))
    }

    /// Returns whether some attempt can still succeed with the nodes that owe it a share.
    fn can_still_succeed(&self) -> bool {
        self.asked.values().any(|asked| {
            asked.signers.iter().all(|index| {
                matches!(self.states.get(index), Some(SignerState::Owing | SignerState::Answered))
            })
        })
    }

    fn exclude(&mut self, index: u16, attempt: Attempt) {
        self.states.insert(index, SignerState::Out);
        let blamed = self.asked.get(&attempt).zip(self.shares.get(&(attempt, index))).map(
            |(asked, envelope)| {
                let roster = self.signing.links.roster();
                wire::convict(roster, &asked.package, self.job.id, self.on_wire(attempt), envelope)
            },
        );
        let (fault, evidence) = match blamed {
            Some(Ok(abort)) => {
                let evidence = abort.evidence.map(|evidence| evidence.encode()).unwrap_or_default();
                (abort.fault.to_string(), Bytes::from(evidence))
            }
            Some(Err(_)) | None => ("its signature share does not verify".to_owned(), Bytes::new()),
        };
        self.record_culprit(index, fault, evidence);
    }

    fn record_culprit(&mut self, index: u16, fault: String, evidence: Bytes) {
        let number = self.number_of(index);
        self.tally.record_culprit(self.signing, number, fault, evidence);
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
        self.record_culprit(index, fault, evidence);
        self.drop_out(robust, index)
    }

    /// Handles a node that refused or could not be reached.
    fn lose(
        &mut self,
        robust: &mut Coordinator,
        index: u16,
        error: &CallError,
    ) -> Result<(), Error> {
        let Some(link) = self.links.get(&index).cloned() else {
            return Ok(());
        };
        if matches!(error, CallError::Refused(failure, _) if failure.code() == FailureCode::Stale) {
            self.signing.pools.clear(&self.job.key, &link);
        }
        if matches!(error, CallError::Refused(failure, _) if failure.code() == FailureCode::NeedCertificate)
        {
            self.signing.record_missing_certificate(link.index(), &self.job.key);
        }
        self.tally.lost(&link, error);
        log::info!(request = %self.job.id, node = link.index(), %error, "no share from this node");
        self.drop_out(robust, index)
    }

    fn drop_out(&mut self, robust: &mut Coordinator, index: u16) -> Result<(), Error> {
        self.check_held_shares(robust)?;
        self.states.insert(index, SignerState::Out);
        let actions = robust.on_silence(PartyIndex::new(index)?);
        self.follow(actions)?;
        self.offer_free_nodes(robust)
    }

    fn late(&mut self, robust: &mut Coordinator, attempt: Attempt) -> Result<(), Error> {
        self.check_held_shares(robust)?;
        let Some(asked) = self.asked.get(&attempt) else {
            return Ok(());
        };

        let late_after = self.signing.config.late_after;
        // A node can keep a long queue by answering every batch just in time.
        let is_overdue = self.start.elapsed() >= self.signing.config.answer_timeout;
        let is_late = |link: &Arc<Link>| is_overdue || link.is_late(late_after);
        let (owing, queued): (Vec<u16>, Vec<u16>) = asked
            .signers
            .iter()
            .filter(|index| self.states.get(index) == Some(&SignerState::Owing))
            .partition(|index| self.links.get(index).is_none_or(is_late));

        // Asking more signers because the links are busy would only add to the load.
        if !queued.is_empty() {
            self.check_later(attempt, late_after.div_f32(4.0));
        } else if owing.len() > 1 {
            // One of them may answer, and is then needed to replace another.
            self.check_later(attempt, late_after);
        }

        for index in &owing {
            if let Some(link) = self.links.get(index) {
                link.deprioritise(LATE_MS);
            }
            let actions = robust.on_silence(PartyIndex::new(*index)?);
            self.follow(actions)?;
        }
        if owing.is_empty() { Ok(()) } else { self.offer_free_nodes(robust) }
    }

    /// Offers every free node to the robust coordinator: those not asked yet, and those that have
    /// answered.
    fn offer_free_nodes(&mut self, robust: &mut Coordinator) -> Result<(), Error> {
        if self.done.is_some() {
            return Ok(());
        }
        let free: Vec<u16> = self
            .order
            .iter()
            .copied()
            .filter(|index| {
                matches!(self.states.get(index), Some(SignerState::Spare | SignerState::Answered))
            })
            .collect();
        for index in free {
            self.offer(robust, index)?;
        }
        Ok(())
    }

    fn conclude(&mut self) -> Result<TaskSigned, SigningFailure> {
        let Some(signature) = self.done else {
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
        for (index, ready) in core::mem::take(&mut self.offered).into_values() {
            if let Some(link) = self.links.get(&index) {
                self.signing.pools.restore(&self.job.key, link, ready);
            }
        }
        let next = core::mem::take(&mut self.next).into_iter();
        let next = next.filter_map(|(index, envelopes)| {
            Some((Arc::clone(self.links.get(&index)?), envelopes))
        });
        let next: Vec<_> = next.collect();
        let (signing, key) = (Arc::clone(self.signing), Arc::clone(&self.job.key));
        self.signing.tasks.spawn(async move {
            for (link, envelopes) in next {
                signing.pool_commitments(&key, &link, envelopes).await;
                signing.refill(&key, &link);
            }
        });
    }
}
