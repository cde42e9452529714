//! Takes a request from reservation to signature: runs its signing task, divides it again if nodes
//! fail to reserve their quota shares, and schedules retries.

use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};

use prost::bytes::Bytes;
use quorate_coordinator_store::{
    failure::from_store,
    log,
    state::{Event, State},
    store::{Decision, Move, Record, RequestId},
    transfer_machine::is_being_closed,
};
use quorate_io::backoff::Backoff;
use quorate_policy::limit_counter::LimitCounter;
use quorate_proto::{
    non_signing::max_evidence,
    v1::{self, Failure, FailureCode},
};

use super::{
    Requests,
    decide::SigningPlan,
    holder_history::HolderHistory,
    release::{no_longer_allowed, too_few_nodes},
};
use crate::{
    clock,
    engine::deadlines::Wake,
    intake::{Intake, Stage, TOO_FEW_HOLDERS, is_escalated, is_limit},
    signing::{ProofAnswers, Signed, SigningFailure, SigningJob},
};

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
    acknowledgements: Vec<Bytes>,
    /// The signed intent of the replaced request; empty for none.
    replaced: Bytes,
}

/// The error of one signing run.
enum SignError {
    /// A holder of the plan did not reserve its share. A division without it may succeed.
    Unreserved(Failure),
    /// Any other error.
    Other(SigningFailure),
}

/// Returns a `LIMIT` failure if limits are the only reasons against a request.
fn quota_failure(reasons: &[v1::Reason]) -> Option<Failure> {
    let first = reasons.first()?;
    if !reasons.iter().all(is_limit) {
        return None;
    }
    let failure =
        Failure::new(FailureCode::Limit, first.message.clone()).hint(first.remedy.clone());
    Some(failure.reasons(reasons.iter().map(|reason| reason.message.clone())))
}

impl Requests {
    /// Starts a signing task for a request, unless one is running. `signing_plan` comes from the
    /// transaction that reserved it.
    pub(super) fn start_signing(
        self: &Arc<Self>,
        id: RequestId,
        signing_plan: Option<SigningPlan>,
    ) {
        match self.live().get_mut(&id) {
            Some(live) if !live.is_signing && !self.stopping.is_cancelled() => {
                live.is_signing = true;
            }
            _ => return,
        }

        let requests = Arc::clone(self);
        let load = self.load.add();
        self.tasks.spawn(async move {
            let outcome = Box::pin(requests.attempt(id, signing_plan)).await;
            drop(load);
            requests.finish_attempt(id, outcome);
            requests.attempt_ended.notify_waiters();
        });
    }

    /// Marks a request's signing task as ended, and schedules the next attempt if it needs one.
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
        let pauses = Backoff::new(
            Duration::from_millis(config.retry_first_ms),
            Duration::from_millis(config.retry_max_ms),
        );
        let pause_ms =
            u64::try_from(pauses.nth(live.failed_attempts).as_millis()).unwrap_or(u64::MAX);
        live.failed_attempts = live.failed_attempts.saturating_add(1);
        // Visible to callers, but the store keeps only the final result.
        live.status.send_modify(|status| status.failure = Some(failure));
        drop(table);
        self.deadlines.add(clock::now_ms().saturating_add(pause_ms), Wake::Request(id));
    }

    /// Makes one attempt to sign a request.
    async fn attempt(
        self: &Arc<Self>,
        id: RequestId,
        mut signing_plan: Option<SigningPlan>,
    ) -> AttemptOutcome {
        let Some(record) = self.peek(id) else {
            return AttemptOutcome::Ended;
        };
        if let Err(failure) = clock::check_trusted() {
            return self.retry_or_expire(&record, failure).await;
        }

        let intake = match signing_plan.as_mut().and_then(|plan| plan.intake.take()) {
            Some(intake) => intake,
            None => match self.load_intake(&record).await {
                Ok(intake) => intake,
                Err(failure) => return self.retry_or_expire(&record, failure).await,
            },
        };
        // A node that missed the withdrawal would still sign.
        if intake
            .embedded
            .iter()
            .any(|embedded| embedded.state.is_final() || is_being_closed(embedded))
        {
            let failure =
                Failure::new(FailureCode::Denied, "a transfer or retry of the attempt has stopped");
            return self.fail(&record, failure.hint("read the transfer's status again")).await;
        }

        match self.sign_with_holders(record, &intake, signing_plan).await {
            Ok(outcome) | Err(outcome) => outcome,
        }
    }

    /// Signs a request, and divides it again whenever a holder fails. The error is the outcome of a
    /// step that has ended the attempt early.
    async fn sign_with_holders(
        self: &Arc<Self>,
        mut record: Arc<Record>,
        intake: &Intake,
        signing_plan: Option<SigningPlan>,
    ) -> Result<AttemptOutcome, AttemptOutcome> {
        // The transaction that reserves a request may also move it to `Signing`.
        let is_first_run = signing_plan.is_some() || record.state == State::Reserved;
        let nodes = self.cluster.nodes.iter().map(|node| node.index);
        let mut holders =
            HolderHistory::new(if is_first_run { nodes.collect() } else { BTreeSet::new() });

        let mut signing_plan = match signing_plan {
            Some(signing_plan) => signing_plan,
            None => self.divide(&record, intake, &holders).await?,
        };
        if record.state == State::Reserved {
            record = self.begin_signing(&record, intake).await?;
        }

        // Each further division leaves out another holder.
        let mut last_failure = no_longer_allowed(Vec::new());
        for _ in 0..=self.cluster.nodes.len() {
            let SigningPlan { approved, plan, .. } = &signing_plan;
            record = self
                .collect_acknowledgements(&record, &intake.key, approved, &plan.holders())
                .await;
            let job = self.signing_job(&record, intake, signing_plan, &holders).await?;

            let error = match self.sign_as_planned(&job, &mut holders).await {
                Ok(signed) => return Ok(self.release(&record, &job, signed).await),
                Err(error) => error,
            };

            // The nodes may know that one of an attempt's transfers has ended.
            for embedded in &intake.embedded {
                self.announce_again(embedded.id);
            }
            match error {
                SignError::Other(SigningFailure::Retryable(failure)) => {
                    return Ok(self.retry_unless_final(&record, intake, &holders, failure).await);
                }
                SignError::Other(SigningFailure::Permanent(failure)) => {
                    return Ok(self.fail(&record, failure).await);
                }
                SignError::Unreserved(failure) => last_failure = failure,
            }
            signing_plan = self.divide(&record, intake, &holders).await?;
        }
        Ok(self.retry_unless_final(&record, intake, &holders, last_failure).await)
    }

    /// Schedules a retry, unless the holders' answers end the request.
    async fn retry_unless_final(
        self: &Arc<Self>,
        record: &Record,
        intake: &Intake,
        holders: &HolderHistory,
        failure: Failure,
    ) -> AttemptOutcome {
        match holders.final_failure(&self.nodes(intake).all_up(clock::now_ms())) {
            Some(failure) => self.fail(record, failure).await,
            None => self.retry_or_expire(record, holders.explain(failure)).await,
        }
    }

    /// Gathers everything that the nodes are shown for one division of a request.
    async fn signing_job(
        self: &Arc<Self>,
        record: &Record,
        intake: &Intake,
        SigningPlan { approved, plan, .. }: SigningPlan,
        holders: &HolderHistory,
    ) -> Result<SigningJob, AttemptOutcome> {
        let id = record.id;
        let statements = match self.supporting_statements(record, intake, approved.replaced()).await
        {
            Ok(statements) => statements,
            Err(failure) => return Err(self.retry_or_expire(record, failure).await),
        };
        let turn = match self.store.turn(id).await {
            Ok(turn) => turn,
            Err(error) => return Err(self.on_transition_error(id, error).await),
        };

        let has_quorum =
            self.has_acknowledgement_quorum(record, &intake.key, &approved, &BTreeSet::new());
        Ok(SigningJob {
            id,
            key: Arc::clone(&intake.key),
            signed_intent: record.status.signed_intent.clone(),
            approvals: statements.approvals,
            receipts: statements.acknowledgements,
            replaced: statements.replaced,
            approved,
            proofs: ProofAnswers::of(&plan),
            plan,
            needs_acknowledgements: !has_quorum,
            alarmed: holders.alarmed().clone(),
            turn,
            leads: self.store.leads(),
            is_retry: self.is_retry(id),
        })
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
        let earlier = match replaced {
            Some(id) => Some(self.record(RequestId::from_bytes(*id)).await?),
            None => None,
        };
        let mut records = vec![record];
        records.extend(intake.embedded.iter().chain(&earlier).map(Arc::as_ref));

        let approvals = records.iter().flat_map(|record| &record.approvals).cloned().collect();
        let mut acknowledgements: Vec<Bytes> =
            records.iter().flat_map(|record| record.receipts.values()).cloned().collect();

        // If they do not all fit, those of the request's own approvals are left out first.
        records.rotate_left(1);
        let of_approvals = self.approval_acknowledgements(&records, &intake.key).await;
        // Nodes refuse a call with too many, and only a signer that was offline needs these. Each
        // reservation proof may add one.
        let taken = acknowledgements.len().saturating_add(self.cluster.nodes.len());
        let space = max_evidence(intake.kind).saturating_sub(taken);
        acknowledgements.extend(of_approvals.into_iter().take(space));

        let replaced = earlier.map(|earlier| earlier.status.signed_intent.clone());
        Ok(SupportingStatements {
            approvals,
            acknowledgements,
            replaced: replaced.unwrap_or_default(),
        })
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

    /// Signs a request as it is divided, and adds the nodes' answers to `holders`.
    async fn sign_as_planned(
        self: &Arc<Self>,
        job: &SigningJob,
        holders: &mut HolderHistory,
    ) -> Result<Signed, SignError> {
        // A plan that counts on a missing node would only make the others reserve or sign in vain.
        let planned = job.plan.holders();
        if !planned.iter().all(|node| self.signing.is_available(*node)) {
            self.remove_reservations(job.id, &(&planned & holders.unreserved())).await;
            return Err(SignError::Unreserved(too_few_nodes()));
        }

        let begun = Instant::now();
        let outcome = self.signing.sign(job).await;
        self.metrics.count_run(job.key.package.purpose(), begun, &outcome);

        let observations = outcome.observations;
        let has_failed_holder = holders.add(&observations);
        let unreserved = holders.unreserved() | &observations.refused;
        self.remove_reservations(job.id, &(&planned & &unreserved)).await;
        self.record_culprits(job.id, observations.culprits).await;
        self.raise_alarm(job.id, &observations.alarms).await;
        self.report_unexplained(job.id, observations.unexplained).await;

        // The nodes' own reports replace an estimate that was wrong.
        if !observations.out_of_quota.is_empty() {
            let counters = job.plan.divisions.iter().map(|division| division.meter.clone());
            self.refresh_quota_usage(&counters.collect::<Vec<LimitCounter>>()).await;
        }

        // Too many signers have refused for good, unless an alarm or a share's size was the cause.
        let is_refused = observations.out_of_quota.is_empty() && observations.alarms.is_empty();
        outcome.result.map_err(|error| match error {
            error if !has_failed_holder => SignError::Other(error),
            SigningFailure::Permanent(_) if is_refused => SignError::Other(error),
            SigningFailure::Retryable(failure) | SigningFailure::Permanent(failure) => {
                SignError::Unreserved(failure)
            }
        })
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

    /// Evaluates a reserved request again, and divides it among the holders that have not failed.
    async fn divide(
        self: &Arc<Self>,
        record: &Record,
        intake: &Intake,
        holders: &HolderHistory,
    ) -> Result<SigningPlan, AttemptOutcome> {
        let policy = match self.governance.policy_at(clock::now_ms()) {
            Ok(policy) => policy,
            Err(failure) => return Err(self.retry_or_expire(record, failure).await),
        };

        let mut has_refreshed_usage = false;
        loop {
            // Once nodes have been asked, each division adds reservations, so none is made in vain.
            if record.state == State::Signing {
                self.check_quorum(record, intake).await?;
            }

            let mut nodes = self.nodes(intake);
            nodes.failed = holders.failed();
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

            if let Some(reason) = reasons.iter().find(|reason| reason.code == TOO_FEW_HOLDERS) {
                let failure = too_few_nodes().reasons([reason.message.clone()]);
                return Err(self.retry_or_expire(record, failure).await);
            }
            let Some(failure) = quota_failure(&reasons) else {
                return Err(self.retry_or_expire(record, no_longer_allowed(reasons)).await);
            };
            if !has_refreshed_usage {
                // The estimates may be outdated, so refresh them before failing the request.
                self.refresh_quota_usage(&self.limit_counters()).await;
                has_refreshed_usage = true;
                continue;
            }

            let evaluator =
                self.evaluator_with_queue(&policy, intake, Stage::Waiting, everybody, None);
            let evaluated = self.store.weigh(record.id, evaluator, clock::now_ms()).await;
            return Err(match evaluated.map(|evaluation| evaluation.decision) {
                // It fits with the holders that are missing or have failed.
                Ok(Decision::Approve(..)) => {
                    self.retry_unless_final(record, intake, holders, failure).await
                }
                Ok(Decision::Wait(reasons, _) | Decision::Deny(reasons)) => {
                    self.fail(record, quota_failure(&reasons).unwrap_or(failure)).await
                }
                Err(error) => AttemptOutcome::Retry(from_store(error)),
            });
        }
    }
}
