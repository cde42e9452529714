//! Takes a request from reservation to signature: runs its signing task, divides it again if nodes
//! have less remaining quota than estimated, and schedules retries.

use std::{
    collections::{BTreeMap, BTreeSet},
    future::Future,
    sync::Arc,
    time::Instant,
};

use prost::bytes::Bytes;
use quorate_coordinator_store::{
    failure::from_store,
    log,
    state::{Event, State},
    store::{Decision, Move, Record, RequestId, bookings::Plan},
    transfer_machine::is_being_closed,
};
use quorate_policy::limit_counter::LimitCounter;
use quorate_policy::wallet_selector::wallet_id;
use quorate_proto::non_signing::max_evidence;
use quorate_proto::v1::{self, Failure, FailureCode};

use super::{
    Requests,
    decide::SigningPlan,
    release::{no_longer_allowed, too_few_nodes},
};
use crate::{
    clock,
    engine::deadlines::Wake,
    intake::{Intake, Stage, is_escalated, is_limit},
    signing::{MissingProofs, Observations, Signed, SigningFailure, SigningJob},
};

/// Maximum immediate re-divisions of a request before it backs off.
const MAX_DIVISIONS: usize = 4;

/// The outcome of one attempt to sign a request.
pub(super) enum AttemptOutcome {
    /// The request has ended, with or without a signature.
    Ended,
    /// The request is retried later.
    Retry(Failure),
    /// Another coordinator is signing it.
    OwnedByPeer,
}

/// The statements that nodes evaluate along with the intent.
struct SupportingStatements {
    approvals: Vec<Bytes>,
    receipts: Vec<Bytes>,
    replaced: Bytes,
}

/// The error of one signing run.
enum SignError {
    /// Nodes had less remaining quota than estimated. A different division may succeed.
    InsufficientQuota(Failure),
    /// Any other error.
    Other(SigningFailure),
}

/// Returns a `LIMIT` failure if limits are the only reasons against a request.
fn quota_failure(reasons: &[v1::Reason]) -> Option<Failure> {
    let first = reasons.first()?;
    reasons.iter().all(is_limit).then(|| {
        let messages = reasons.iter().map(|reason| reason.message.clone());
        Failure::new(FailureCode::Limit, first.message.clone())
            .hint(first.remedy.clone())
            .reasons(messages)
    })
}

/// Returns the nodes to which a plan assigns quota shares.
fn planned_nodes(plan: &Plan) -> BTreeSet<u16> {
    plan.divisions.iter().flat_map(|division| division.parts.keys().copied()).collect()
}

impl Requests {
    /// Starts a signing task for a request, unless one is running. `signing_plan` comes from the
    /// transaction that reserved it.
    pub(super) fn start_signing(
        self: &Arc<Self>,
        id: RequestId,
        signing_plan: Option<SigningPlan>,
    ) {
        {
            let mut live = self.live();
            let Some(live) = live.get_mut(&id) else {
                return;
            };
            if live.is_signing || self.stopping.is_cancelled() {
                return;
            }
            live.is_signing = true;
        }
        let (requests, load) = (Arc::clone(self), self.load.add());
        self.tasks.spawn(async move {
            let outcome = Box::pin(requests.attempt(id, signing_plan)).await;
            drop(load);
            requests.finish_attempt(id, outcome);
            requests.attempt_ended.notify_waiters();
        });
    }

    fn finish_attempt(&self, id: RequestId, outcome: AttemptOutcome) {
        let mut table = self.live();
        let Some(live) = table.get_mut(&id) else {
            return;
        };
        live.is_signing = false;
        let failure = match outcome {
            AttemptOutcome::Retry(failure) => failure,
            AttemptOutcome::OwnedByPeer => {
                drop(table);
                return self.schedule_recheck(id);
            }
            AttemptOutcome::Ended => return,
        };
        let config = &self.config.signing;
        let doubled =
            config.retry_first_ms.saturating_mul(1_u64.checked_shl(live.tries).unwrap_or(u64::MAX));
        let pause_ms = doubled.min(config.retry_max_ms);
        live.tries = live.tries.saturating_add(1).min(63);
        // Visible to callers, but the store keeps only the final result.
        live.status.send_modify(|status| status.failure = Some(failure));
        drop(table);
        self.deadlines.add(clock::now_ms().saturating_add(pause_ms), Wake::Request(id));
    }

    async fn attempt(
        self: &Arc<Self>,
        id: RequestId,
        mut signing_plan: Option<SigningPlan>,
    ) -> AttemptOutcome {
        let Some(mut record) = self.peek(id) else {
            return AttemptOutcome::Ended;
        };
        if let Err(failure) = clock::check_trusted() {
            return self.retry_or_expire(&record, failure).await;
        }

        let intake = match signing_plan.as_mut().and_then(|it| it.intake.take()) {
            Some(intake) => intake,
            None => match self.load_intake(&record).await {
                Ok(intake) => intake,
                Err(failure) => return self.retry_or_expire(&record, failure).await,
            },
        };
        // A node that missed the withdrawal would still sign.
        if intake.embedded.iter().any(|it| it.state.is_final() || is_being_closed(it)) {
            let failure =
                Failure::new(FailureCode::Denied, "a transfer or retry of the attempt has stopped");
            return self.fail(&record, failure.hint("read the transfer's status again")).await;
        }

        // The transaction that reserves a request may also move it to `Signing`.
        let mut is_first_run = signing_plan.is_some() || record.state == State::Reserved;
        let mut avoid = BTreeSet::new();
        let signing_plan = match signing_plan {
            Some(signing_plan) => signing_plan,
            None => match self.divide(&record, &intake, &avoid).await {
                Ok(signing_plan) => signing_plan,
                Err(outcome) => return outcome,
            },
        };

        if record.state == State::Reserved {
            record = match self.begin_signing(&record, &intake).await {
                Ok(record) => record,
                Err(outcome) => return outcome,
            };
        }

        record = self.collect_acknowledgements(&record, &intake.key, &signing_plan.approved).await;
        let statements = match self
            .supporting_statements(&record, &intake, signing_plan.approved.replaced())
            .await
        {
            Ok(statements) => statements,
            Err(failure) => return self.retry_or_expire(&record, failure).await,
        };
        let turn = match self.store.turn(id).await {
            Ok(turn) => turn,
            Err(error) => return self.on_transition_error(id, error).await,
        };

        let mut job = SigningJob {
            id,
            key: Arc::clone(&intake.key),
            signed_intent: record.status.signed_intent.clone(),
            approvals: statements.approvals,
            receipts: statements.receipts,
            replaced: statements.replaced,
            approved: signing_plan.approved,
            plan: signing_plan.plan,
            quota_holders: self.governance.quota_holders(),
            reservation_proofs: BTreeMap::new(),
            turn,
            leads: self.store.leads(),
            is_retry: self.live().get(&id).is_some_and(|live| live.tries > 0),
        };

        let mut last = None;
        for _ in 0..MAX_DIVISIONS {
            let signed = self.sign_as_planned(&mut job, &mut avoid, is_first_run).await;
            is_first_run = false;
            if signed.is_err() {
                // The nodes may know that one of an attempt's transfers has ended.
                for embedded in &intake.embedded {
                    self.announce_again(embedded.id);
                }
            }
            match signed {
                Ok(signed) => return self.release(&record, &job, signed).await,
                Err(SignError::Other(SigningFailure::Retryable(failure))) => {
                    return self.retry_or_expire(&record, failure).await;
                }
                Err(SignError::Other(SigningFailure::Permanent(failure))) => {
                    return self.fail(&record, failure).await;
                }
                Err(SignError::InsufficientQuota(failure)) => last = Some(failure),
            }

            match self.divide(&record, &intake, &avoid).await {
                Ok(signing_plan) => {
                    (job.approved, job.plan) = (signing_plan.approved, signing_plan.plan);
                }
                Err(outcome) => return outcome,
            }
        }

        let failure = last.unwrap_or_else(|| no_longer_allowed(Vec::new()));
        self.retry_or_expire(&record, failure).await
    }

    async fn load_intake(&self, record: &Record) -> Result<Intake, Failure> {
        let (mut intake, _) = self.parse_stored(record)?;
        self.load_embedded(&mut intake).await?;
        Ok(intake)
    }

    /// Collects the approvals and first-seen acknowledgements for the nodes: the request's own, those
    /// of an attempt's transfers and retries, and those of the replaced request whose approvals
    /// carry over.
    async fn supporting_statements(
        &self,
        record: &Record,
        intake: &Intake,
        replaced: Option<&[u8; 32]>,
    ) -> Result<SupportingStatements, Failure> {
        let mut statements = SupportingStatements {
            approvals: record.approvals.clone(),
            receipts: record.receipts.values().cloned().collect(),
            replaced: Bytes::new(),
        };
        for embedded in &intake.embedded {
            statements.approvals.extend(embedded.approvals.iter().cloned());
            statements.receipts.extend(embedded.receipts.values().cloned());
        }
        let earlier = match replaced {
            Some(id) => Some(self.record(RequestId::from_bytes(*id)).await?),
            None => None,
        };
        if let Some(earlier) = &earlier {
            statements.approvals.extend(earlier.approvals.iter().cloned());
            statements.receipts.extend(earlier.receipts.values().cloned());
            statements.replaced = earlier.status.signed_intent.clone();
        }

        let others = intake.embedded.iter().chain(&earlier).map(Arc::as_ref);
        let approved: Vec<&Record> = others.chain([record]).collect();
        let of_approvals = self.approval_acknowledgements(&approved, &intake.key).await;
        // Nodes refuse a call with too many, and only a signer that was offline needs these.
        let space = max_evidence(intake.kind).saturating_sub(statements.receipts.len());
        statements.receipts.extend(of_approvals.into_iter().take(space));
        Ok(statements)
    }

    /// Moves a request to `Signing`. From here on it may have been signed.
    async fn begin_signing(
        self: &Arc<Self>,
        record: &Record,
        intake: &Intake,
    ) -> Result<Arc<Record>, AttemptOutcome> {
        self.check_quorum(record, intake).await?;
        let step = Move::plain(Event::Sign, clock::now_ms());
        match self.store.advance(record.id, step).await {
            Ok(moved) => Ok(self.update(moved)),
            Err(error) => Err(self.on_transition_error(record.id, error).await),
        }
    }

    /// Postpones a request for which too few members can be asked to sign.
    async fn check_quorum(
        self: &Arc<Self>,
        record: &Record,
        intake: &Intake,
    ) -> Result<(), AttemptOutcome> {
        if self.signing.has_quorum(&intake.key) {
            return Ok(());
        }
        let failure = too_few_nodes().reasons(self.nodes(intake).describe_missing());
        Err(self.retry_or_expire(record, failure).await)
    }

    /// Runs one signing round: reservation proofs if the plan needs them, then the signature.
    async fn sign_as_planned(
        self: &Arc<Self>,
        job: &mut SigningJob,
        avoid: &mut BTreeSet<u16>,
        is_first_run: bool,
    ) -> Result<Signed, SignError> {
        // A plan that counts on a missing node would only make the others reserve or sign in vain.
        let planned = planned_nodes(&job.plan);
        if !planned.iter().all(|node| self.signing.is_available(*node)) {
            if is_first_run {
                self.remove_reservations(job.id, &planned).await;
            }
            return Err(SignError::InsufficientQuota(too_few_nodes()));
        }

        let begun = Instant::now();
        job.reservation_proofs = match self.signing.collect_reservation_proofs(job).await {
            Ok(proofs) => proofs,
            Err(missing) => return Err(self.on_missing_proofs(job, avoid, missing).await),
        };
        let proofs_us = job.plan.vouched.then(|| clock::micros_since(begun));

        let outcome = self.signing.sign(job).await;
        self.metrics.run(job.key.package.purpose(), begun, &outcome);

        let found = outcome.found;
        let is_only_run = is_first_run && outcome.result.is_ok();
        self.correct_reservations(job, &found, is_only_run).await;
        let alarmed = !found.alarms.is_empty();
        self.record_culprits(job.id, found.culprits).await;
        self.raise_alarm(job.id, &found.alarms).await;
        self.report_unexplained(job.id, found.unexplained).await;

        match outcome.result {
            Ok(mut signed) => {
                if !found.full.is_empty() {
                    self.tasks.spawn(self.refresh_after_refusal(job, found.full));
                }
                let proofs_timing = proofs_us.map(|us| ("vouchers".to_owned(), us));
                signed.timings_us.extend(proofs_timing);
                Ok(signed)
            }
            Err(reason) if found.full.is_empty() || alarmed => Err(SignError::Other(reason)),
            Err(SigningFailure::Retryable(failure) | SigningFailure::Permanent(failure)) => {
                self.refresh_after_refusal(job, found.full).await;
                Err(SignError::InsufficientQuota(failure))
            }
        }
    }

    async fn on_missing_proofs(
        self: &Arc<Self>,
        job: &SigningJob,
        avoid: &mut BTreeSet<u16>,
        missing: MissingProofs,
    ) -> SignError {
        avoid.extend(missing.others);
        self.remove_reservations(job.id, &missing.refused).await;
        self.refresh_after_refusal(job, missing.full).await;
        let message = "not all nodes reserved their quota share";
        let failure = Failure::new(FailureCode::Unavailable, message);
        let failure = failure.hint("signing is retried until the request expires");
        SignError::InsufficientQuota(failure.reasons(missing.reasons))
    }

    /// Corrects the stored reservations after signing, and adds those of substitute signers.
    ///
    /// A reservation is removed only if the node has none: it refused, or it was not asked in the
    /// request's only run.
    async fn correct_reservations(
        &self,
        job: &SigningJob,
        found: &Observations,
        is_only_run: bool,
    ) {
        // With reservation proofs, everything was reserved beforehand.
        if job.plan.vouched || job.plan.divisions.is_empty() {
            return;
        }
        self.remove_reservations(job.id, &found.refused).await;

        let planned = planned_nodes(&job.plan);
        let unasked: BTreeSet<u16> = planned.difference(&found.asked).copied().collect();
        // A coordinator that has taken the request over may have asked these nodes.
        if is_only_run
            && !unasked.is_empty()
            && self.store.turn(job.id).await.is_ok_and(|turn| turn == job.turn)
        {
            self.remove_reservations(job.id, &unasked).await;
        }

        let holders = self.governance.quota_holders();
        let holders = holders.at(clock::now_ms());
        let others = found.asked.difference(&found.refused).copied();
        let others: Vec<u16> = others
            .filter(|node| !planned.contains(node))
            .filter(|node| holders.is_some_and(|holders| holders.contains(node)))
            .collect();
        if others.is_empty() {
            return;
        }
        let threshold = job.key.package.params().threshold();
        let plan = job.plan.of_others(&others, threshold);
        if let Err(error) = self.store.book(job.id, plan, clock::now_ms()).await {
            log::warn!(request = %job.id, %error, "failed to store the quota reservations of substitute signers");
        }
    }

    async fn remove_reservations(&self, id: RequestId, nodes: &BTreeSet<u16>) {
        if nodes.is_empty() {
            return;
        }
        let nodes = nodes.iter().copied().collect();
        if let Err(error) = self.store.unbook(id, nodes).await {
            log::warn!(request = %id, %error, "failed to remove quota reservations");
        }
    }

    /// Queries all nodes for their reservations on a request's limit counters, after some had no
    /// remaining quota.
    fn refresh_after_refusal(
        self: &Arc<Self>,
        job: &SigningJob,
        full: BTreeSet<u16>,
    ) -> impl Future<Output = ()> + Send + use<> {
        let requests = Arc::clone(self);
        let wallet = wallet_id(&job.approved.intent().wallet).to_owned();
        let metered = job.approved.metered().iter();
        let counters: Vec<LimitCounter> = metered.map(|asked| asked.meter.clone()).collect();
        async move {
            if full.is_empty() {
                return;
            }
            let silent = requests.refresh_quota_usage(&counters).await;
            let silent = full.intersection(&silent).copied().collect();
            requests.signing.mark_out_of_quota(&wallet, &silent);
        }
    }

    /// Evaluates a reserved request again and divides it by the nodes' current reservations. Nodes
    /// in `avoid` are not asked for reservation proofs.
    async fn divide(
        self: &Arc<Self>,
        record: &Record,
        intake: &Intake,
        avoid: &BTreeSet<u16>,
    ) -> Result<SigningPlan, AttemptOutcome> {
        let policy = match self.governance.policy_at(clock::now_ms()) {
            Ok(policy) => policy,
            Err(failure) => return Err(self.retry_or_expire(record, failure).await),
        };

        let mut asked = false;
        loop {
            // Once nodes have been asked, each division adds reservations, so none is made in vain.
            if record.state == State::Signing {
                self.check_quorum(record, intake).await?;
            }

            let mut nodes = self.nodes(intake);
            nodes.mute.extend(avoid);
            let everybody = nodes.all_up(clock::now_ms());
            // It is reserved, so it precedes the transfers in the budget queue.
            let evaluator = self.evaluator_with_queue(&policy, intake, Stage::Waiting, nodes, None);
            let divided = match self.store.divide(record.id, evaluator, clock::now_ms()).await {
                Ok(divided) => divided,
                Err(error) => return Err(self.on_transition_error(record.id, error).await),
            };

            let plan = divided.plan;
            let is_over_budget = is_escalated(&divided.judgement.decision);
            let reasons = match (divided.judgement.decision, divided.judgement.token) {
                (Decision::Approve(..), Some(approved)) => {
                    return Ok(SigningPlan { approved, plan, intake: None });
                }
                (Decision::Approve(..), None) => Vec::new(),
                // A reserved request takes no more approvals, so the budget acts as a limit.
                (Decision::Wait(reasons, _), _) if is_over_budget => {
                    reasons.into_iter().filter(is_limit).collect()
                }
                (Decision::Wait(reasons, _), _) => reasons,
                (Decision::Deny(reasons), _) => {
                    return Err(self.fail(record, no_longer_allowed(reasons)).await);
                }
            };

            let Some(failure) = quota_failure(&reasons) else {
                return Err(self.retry_or_expire(record, no_longer_allowed(reasons)).await);
            };
            if !asked {
                // The estimates may be outdated, so refresh them before failing the request.
                self.refresh_quota_usage(&self.limit_counters()).await;
                asked = true;
                continue;
            }

            let evaluator =
                self.evaluator_with_queue(&policy, intake, Stage::Waiting, everybody, None);
            let evaluated = self.store.weigh(record.id, evaluator, clock::now_ms()).await;
            return Err(match evaluated.map(|evaluation| evaluation.decision) {
                // The disconnected nodes have the remaining quota.
                Ok(Decision::Approve(..)) => self.retry_or_expire(record, failure).await,
                Ok(Decision::Wait(..) | Decision::Deny(_)) => self.fail(record, failure).await,
                Err(error) => AttemptOutcome::Retry(from_store(error)),
            });
        }
    }
}
