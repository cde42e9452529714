//! Takes a reserved request to its signature, in as many *tries* as that needs.
//!
//! A try *divides* the request: it gives each quota holder a part of the amount to reserve. It then
//! asks the nodes to sign. If a holder fails to reserve, it divides the request again without that
//! holder. An *attempt* is not a try, but the relayer's request to sign a transaction for transfers.

use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};

use prost::bytes::Bytes;
use quorate_coordinator_store::{
    state::{Event, State},
    store::{Decision, Move, Record, RequestId, StoreError},
    transfer_machine::is_being_closed,
};
use quorate_io::backoff::Backoff;
use quorate_policy::{evaluate::Code, governance::Installed, limit_counter::LimitCounter};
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
    division::Nodes,
    engine::deadlines::Wake,
    intake::{Intake, Stage, TOO_FEW_HOLDERS, is_escalated, is_limit},
    signing::{ProofAnswers, Signed, SigningFailure, SigningJob},
};

/// The outcome of one try to sign a request.
pub(super) enum TryOutcome {
    /// The request has ended, with or without a signature.
    Ended,
    /// The request is retried later.
    Retry(Failure),
    /// Another coordinator is signing it.
    OwnedByPeer,
}

/// The reason why a try has produced no signature.
enum Setback {
    /// The request is tried again, unless it has expired.
    Temporary(Failure),
    /// The request fails.
    Permanent(Failure),
    Store(StoreError),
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

/// Returns the reasons why a reserved request cannot be divided now. Fails if it never can.
fn reasons_to_wait(decision: Decision) -> Result<Vec<v1::Reason>, Setback> {
    let is_over_budget = is_escalated(&decision);
    match decision {
        Decision::Approve(..) => Ok(Vec::new()),
        // A reserved request takes no more approvals, so the budget acts as a limit.
        Decision::Wait(reasons, _) if is_over_budget => {
            Ok(reasons.into_iter().filter(is_limit).collect())
        }
        Decision::Wait(reasons, _) => Ok(reasons),
        Decision::Deny(reasons) => Err(Setback::Permanent(no_longer_allowed(reasons))),
    }
}

/// Returns the failure of a request that waits for something other than quota.
fn waiting_failure(reasons: Vec<v1::Reason>) -> Failure {
    if !reasons.is_empty() && reasons.iter().all(|reason| reason.code == Code::Delay.as_str()) {
        return Failure::new(FailureCode::NotYet, "the request waits for its hours or a delay")
            .hint("it continues automatically, so do not send the payment again")
            .reasons(
                reasons.iter().map(|reason| format!("{}; {}", reason.message, reason.remedy)),
            );
    }
    match reasons.iter().find(|reason| reason.code == TOO_FEW_HOLDERS) {
        Some(reason) => too_few_nodes().reasons([reason.message.clone()]),
        None => no_longer_allowed(reasons),
    }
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
            let outcome = Box::pin(requests.try_signing(id, signing_plan)).await;
            drop(load);
            requests.finish_try(id, outcome);
            requests.try_ended.notify_waiters();
        });
    }

    /// Marks a request's signing task as ended, and schedules the next try if it needs one.
    fn finish_try(&self, id: RequestId, outcome: TryOutcome) {
        let mut table = self.live();
        let Some(live) = table.get_mut(&id) else {
            return;
        };
        live.is_signing = false;
        let failure = match outcome {
            TryOutcome::Retry(failure) => failure,
            TryOutcome::OwnedByPeer => {
                drop(table);
                return self.schedule_recheck(id);
            }
            TryOutcome::Ended => return,
        };

        let config = &self.config.signing;
        let pauses = Backoff::new(
            Duration::from_millis(config.retry_first_ms),
            Duration::from_millis(config.retry_max_ms),
        );
        let pause_ms = u64::try_from(pauses.nth(live.failed_tries).as_millis()).unwrap_or(u64::MAX);
        live.failed_tries = live.failed_tries.saturating_add(1);
        // Visible to callers, but the store keeps only the final result.
        live.status.send_modify(|status| status.failure = Some(failure));
        drop(table);
        self.deadlines.add(clock::now_ms().saturating_add(pause_ms), Wake::Request(id));
    }

    /// Makes one try, and stores its result.
    async fn try_signing(
        self: &Arc<Self>,
        id: RequestId,
        signing_plan: Option<SigningPlan>,
    ) -> TryOutcome {
        let Some(mut record) = self.peek(id) else {
            return TryOutcome::Ended;
        };
        match self.collect_signatures(&mut record, signing_plan).await {
            Ok((job, signed)) => self.release(&record, &job, signed).await,
            Err(Setback::Temporary(failure)) => self.retry_or_expire(&record, failure).await,
            Err(Setback::Permanent(failure)) => self.fail(&record, failure).await,
            Err(Setback::Store(error)) => self.on_transition_error(id, error).await,
        }
    }

    /// Has a request signed, and divides it again whenever a holder fails. Keeps `record` current.
    async fn collect_signatures(
        &self,
        record: &mut Arc<Record>,
        mut signing_plan: Option<SigningPlan>,
    ) -> Result<(SigningJob, Signed), Setback> {
        clock::check_trusted().map_err(Setback::Temporary)?;
        let intake = &match signing_plan.as_mut().and_then(|plan| plan.intake.take()) {
            Some(intake) => intake,
            None => self.load_intake(record).await.map_err(Setback::Temporary)?,
        };
        // A node that missed the withdrawal would still sign.
        if intake.embedded.iter().any(|other| other.state.is_final() || is_being_closed(other)) {
            let failure =
                Failure::new(FailureCode::Denied, "a transfer or retry of the attempt has stopped");
            return Err(Setback::Permanent(failure.hint("read the transfer's status again")));
        }

        // The transaction that reserves a request may also move it to `Signing`.
        let is_first_try = signing_plan.is_some() || record.state == State::Reserved;
        let nodes = self.cluster.nodes.iter().map(|node| node.index);
        let unasked = if is_first_try { nodes.collect() } else { BTreeSet::new() };
        let mut holders = HolderHistory::new(unasked);

        let mut signing_plan = match signing_plan {
            Some(signing_plan) => signing_plan,
            None => self.divide(record, intake, &holders).await?,
        };
        if record.state == State::Reserved {
            self.check_quorum(intake)?;
            // From here on it may have been signed.
            let moved = self.store.advance(record.id, Move::plain(Event::Sign, clock::now_ms()));
            *record = self.update(moved.await.map_err(Setback::Store)?);
        }

        // Each further division leaves out another holder.
        let mut last_failure = no_longer_allowed(Vec::new());
        for _ in 0..=self.cluster.nodes.len() {
            let SigningPlan { approved, plan, .. } = &signing_plan;
            *record =
                self.collect_acknowledgements(record, &intake.key, approved, &plan.holders()).await;
            let job = self.signing_job(record, intake, signing_plan, &holders).await?;

            let error = match self.sign_as_planned(&job, &mut holders).await {
                Ok(signed) => return Ok((job, signed)),
                Err(error) => error,
            };

            // The nodes may know that one of an attempt's transfers has ended.
            for embedded in &intake.embedded {
                self.announce_again(embedded.id);
            }
            match error {
                SignError::Other(SigningFailure::Retryable(failure)) => {
                    return Err(self.setback_after(&holders, intake, failure));
                }
                SignError::Other(SigningFailure::Permanent(failure)) => {
                    return Err(Setback::Permanent(failure));
                }
                SignError::Unreserved(failure) => last_failure = failure,
            }
            signing_plan = self.divide(record, intake, &holders).await?;
        }
        Err(self.setback_after(&holders, intake, last_failure))
    }

    /// Returns a temporary setback, unless the holders' answers end the request.
    fn setback_after(&self, holders: &HolderHistory, intake: &Intake, failure: Failure) -> Setback {
        match holders.final_failure(&self.nodes(intake).all_up(clock::now_ms())) {
            Some(failure) => Setback::Permanent(failure),
            None => Setback::Temporary(holders.explain(failure)),
        }
    }

    /// Gathers everything that the nodes are shown for one division of a request.
    async fn signing_job(
        &self,
        record: &Record,
        intake: &Intake,
        SigningPlan { approved, plan, .. }: SigningPlan,
        holders: &HolderHistory,
    ) -> Result<SigningJob, Setback> {
        let id = record.id;
        let statements = self.supporting_statements(record, intake, approved.replaced());
        let statements = statements.await.map_err(Setback::Temporary)?;
        let takeovers = self.store.turn(id).await.map_err(Setback::Store)?;

        let has_quorum =
            self.has_acknowledgement_quorum(record, &intake.key, &approved, &BTreeSet::new());
        Ok(SigningJob {
            id,
            key: Arc::clone(&intake.key),
            signed_intent: record.status.signed_intent.clone(),
            approvals: statements.approvals,
            acknowledgements: statements.acknowledgements,
            replaced: statements.replaced,
            approved,
            proofs: ProofAnswers::of(&plan),
            plan,
            needs_acknowledgements: !has_quorum,
            alarmed: holders.alarmed().clone(),
            takeovers,
            is_leader: self.store.leads(),
            has_failed_before: self.has_failed_before(id),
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
        let related = Vec::from_iter(intake.embedded.iter().chain(&earlier).map(Arc::as_ref));
        let records = [&[record], related.as_slice()].concat();

        let approvals = records.iter().flat_map(|record| &record.approvals).cloned().collect();
        let mut acknowledgements: Vec<Bytes> =
            records.iter().flat_map(|record| record.receipts.values()).cloned().collect();

        // If they do not all fit, those of the request's own approvals are left out first.
        let by_priority = [related.as_slice(), &[record]].concat();
        let of_approvals = self.approval_acknowledgements(&by_priority, &intake.key).await;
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

    /// Checks that enough members can be asked to sign.
    fn check_quorum(&self, intake: &Intake) -> Result<(), Setback> {
        if self.signing.has_quorum(&intake.key) {
            return Ok(());
        }
        Err(Setback::Temporary(too_few_nodes().reasons(self.nodes(intake).describe_missing())))
    }

    /// Signs a request as it is divided, and adds the nodes' answers to `holders`.
    async fn sign_as_planned(
        &self,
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
            tracing::warn!(request = %id, %error, "failed to remove quota reservations");
        }
    }

    /// Evaluates a reserved request again, and divides it among the holders that have not failed.
    async fn divide(
        &self,
        record: &Record,
        intake: &Intake,
        holders: &HolderHistory,
    ) -> Result<SigningPlan, Setback> {
        let policy = self.governance.policy_at(clock::now_ms()).map_err(Setback::Temporary)?;

        let mut has_refreshed_usage = false;
        loop {
            // Once nodes have been asked, each division adds reservations, so none is made in vain.
            if record.state == State::Signing {
                self.check_quorum(intake)?;
            }

            let nodes = Nodes { failed: holders.failed(), ..self.nodes(intake) };
            let all_up = nodes.all_up(clock::now_ms());
            // It is reserved, so it precedes the transfers in the budget queue.
            let evaluator = self.evaluator_with_queue(&policy, intake, Stage::Waiting, nodes, None);
            let divided = self.store.divide(record.id, evaluator, clock::now_ms());
            let divided = divided.await.map_err(Setback::Store)?;
            if let Decision::Approve(..) = divided.judgement.decision
                && let Some(approved) = divided.judgement.token
            {
                return Ok(SigningPlan { approved, plan: divided.plan, intake: None });
            }

            let reasons = reasons_to_wait(divided.judgement.decision)?;
            let Some(failure) = quota_failure(&reasons) else {
                return Err(Setback::Temporary(waiting_failure(reasons)));
            };
            if has_refreshed_usage {
                return Err(self.quota_setback(&policy, intake, holders, all_up, failure).await);
            }
            // The estimates may be outdated, so refresh them before failing the request.
            self.refresh_quota_usage(&self.limit_counters()).await;
            has_refreshed_usage = true;
        }
    }

    /// Decides on a request for which the available holders lack quota. It may be tried again only
    /// if it would fit with the missing and failed holders too, as in `all_up`.
    async fn quota_setback(
        &self,
        policy: &Arc<Installed>,
        intake: &Intake,
        holders: &HolderHistory,
        all_up: Nodes,
        failure: Failure,
    ) -> Setback {
        let evaluator = self.evaluator_with_queue(policy, intake, Stage::Waiting, all_up, None);
        let evaluated = self.store.weigh(intake.id, evaluator, clock::now_ms()).await;
        match evaluated.map(|evaluation| evaluation.decision) {
            Ok(Decision::Approve(..)) => self.setback_after(holders, intake, failure),
            Ok(Decision::Wait(reasons, _) | Decision::Deny(reasons)) => {
                Setback::Permanent(quota_failure(&reasons).unwrap_or(failure))
            }
            Err(error) => Setback::Store(error),
        }
    }
}
