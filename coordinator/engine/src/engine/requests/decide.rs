//! Evaluates requests against the policy and acts on the stored decision.
//!
//! An *evaluator* (`Judge`) is the closure that the store calls inside its transaction to decide.

use std::{sync::Arc, time::Instant};

use prost::bytes::Bytes;
use quorate_coordinator_store::{
    state::State,
    store::{Decided, Judge, Reach, Record, RequestId, StoreError, bookings::Plan},
    transfer_machine::{is_being_closed, kind_of},
};
use quorate_policy::{evaluate::Approved, governance::Installed};
use quorate_proto::v1::{Failure, FailureCode};

use super::{
    Requests,
    transfers::{CHECK_BATCH, announce::needs_first_seen_times, hold_back},
};
use crate::{
    clock,
    division::Nodes,
    intake::{
        self, Intake, IntentForm, Stage,
        budgets::QueueAccess,
        evaluation::{self, Conditions},
        hold::{self, RecipientCheck},
    },
    keys::Key,
    tasks::join_all,
};

/// The inputs for signing an approved request.
pub(super) struct SigningPlan {
    /// The verdict that allows it.
    pub(super) approved: Box<Approved>,
    /// The division of the request among the quota holders.
    pub(super) plan: Plan,
    /// The decoded request, if the verdict is that of its submission.
    pub(super) intake: Option<Intake>,
}

impl Requests {
    /// Returns how far an approved request may advance now: to signing only if a quorum is
    /// connected.
    pub(super) fn reach(&self, key: &Key) -> Reach {
        if self.signing.has_quorum(key) { Reach::Sign } else { Reach::Reserve }
    }

    /// Applies a stored decision: updates the live table, then schedules, signs or withdraws the
    /// request. For a submission, `submitted` has its time of arrival and the decoded request.
    pub(super) fn apply_decision(
        self: &Arc<Self>,
        decided: Decided,
        submitted: Option<(Instant, Intake)>,
    ) -> Arc<Record> {
        let (arrived, mut intake) = submitted.unzip();
        let addresses = intake.as_mut().and_then(|intake| intake.addresses.take());
        let Decided { record, changed, token: approved, plan } = decided;
        // A new policy can add approvals or a delay to a transfer.
        let must_announce =
            arrived.is_none() && record.receipts.is_empty() && needs_first_seen_times(&record);
        let signing_plan = match (approved, plan) {
            (Some(approved), Some(plan)) => Some(SigningPlan { approved, plan, intake }),
            _ => None,
        };

        let record = match (changed, arrived) {
            (true, Some(_)) => self.admit(record, arrived),
            (true, None) => self.update_or_admit(record),
            (false, _) => Arc::new(record),
        };

        if changed {
            if addresses.is_some() {
                self.set_addresses(record.id, addresses);
            }
            self.schedule(&record);
            match record.state {
                State::Reserved | State::Signing => self.start_signing(record.id, signing_plan),
                // The request of a denied transfer is released if an attempt is signed.
                State::Denied | State::Released => self.withdraw(&record, "denied"),
                _ if is_being_closed(&record) => self.withdraw(&record, "denied"),
                State::Announced if must_announce => self.announce(&record),
                _ => {}
            }
        }

        self.forward_approvals(&record);
        self.consult_gate(&record);
        record
    }

    /// Evaluates an announced request again under the current conditions.
    pub(super) async fn reevaluate(self: &Arc<Self>, id: RequestId) {
        let recipients = self.check_live_recipients(id).await;
        self.reevaluate_after_check(id, recipients).await;
    }

    pub(super) async fn reevaluate_all(self: Arc<Self>, ids: Vec<RequestId>) {
        for batch in ids.chunks(CHECK_BATCH) {
            // The checks end in any order, and a budget must admit the requests in the given one.
            let checks = join_all(batch.iter().map(|id| self.check_live_recipients(*id))).await;
            let checked = batch.iter().zip(checks);
            join_all(checked.map(|(id, check)| self.reevaluate_after_check(*id, check))).await;
        }
    }

    async fn check_live_recipients(&self, id: RequestId) -> RecipientCheck {
        let Some(record) = self.peek(id) else { return RecipientCheck::NotMade };
        self.check_recipients(&record).await
    }

    async fn reevaluate_after_check(self: &Arc<Self>, id: RequestId, recipients: RecipientCheck) {
        let Some(record) = self.peek(id) else { return };
        let (evaluator, reach) = match self.evaluator_after_check(&record, recipients) {
            Ok(prepared) => prepared,
            Err(failure) if kind_of(&record).is_some() => {
                (hold_back(failure, None), Reach::Reserve)
            }
            Err(failure) if failure.code() == FailureCode::Unavailable => {
                return self.schedule(&record);
            }
            Err(failure) => {
                let expires_ms = record.status.needs.as_ref().map(|needs| needs.expires_ms);
                (hold_back(failure, expires_ms), Reach::Reserve)
            }
        };
        let evaluator = hold::keep_record(self.governance.policy().ok(), evaluator);

        match self.store.decide(id, None, evaluator, reach, clock::now_ms()).await {
            Ok(decided) => {
                if !decided.changed {
                    // Another coordinator may have stored this decision, which has no event.
                    if decided.record.status != record.status {
                        self.update(decided.record.clone());
                    }
                    self.schedule(&decided.record);
                }
                self.apply_decision(decided, None);
            }
            Err(StoreError::WrongState { .. } | StoreError::NotFound) => self.refresh(id).await,
            Err(error) => {
                tracing::error!(request = %id, %error, "failed to evaluate a request");
                self.retry_after_store_error(id);
            }
        }
    }

    /// Returns the state of the nodes that a key's payments need.
    pub(in crate::engine) fn reachable_nodes(&self, key: Option<&Key>) -> Nodes {
        self.signing.nodes(key, self.governance.quota_holders(), self.cluster.threshold)
    }

    /// Returns the state of the nodes, as input for evaluating a request. If too few are connected
    /// to sign, the request waits for more, so all count as connected.
    pub(in crate::engine) fn nodes(&self, intake: &Intake) -> Nodes {
        let nodes = self.reachable_nodes(Some(&intake.key));
        if self.signing.has_quorum(&intake.key) { nodes } else { nodes.all_up(clock::now_ms()) }
    }

    pub(super) fn evaluator(
        &self,
        policy: &Arc<Installed>,
        intake: &Intake,
        stage: Stage,
        nodes: Nodes,
    ) -> Judge {
        self.evaluator_with_queue(policy, intake, stage, nodes, self.queue_access(policy, intake))
    }

    pub(super) fn evaluator_with_queue(
        &self,
        policy: &Arc<Installed>,
        intake: &Intake,
        stage: Stage,
        nodes: Nodes,
        queue: Option<QueueAccess>,
    ) -> Judge {
        let evaluator =
            evaluation::judge(intake, self.conditions(policy, intake, stage), nodes, queue);
        self.wait_for_acknowledgers(policy, intake, evaluator)
    }

    fn conditions(&self, policy: &Arc<Installed>, intake: &Intake, stage: Stage) -> Conditions {
        Conditions {
            policy: Arc::clone(policy),
            stage,
            freeze: self.governance.freeze_description(),
            may_lack_records: self.may_lack_records_for(intake, policy),
            recipients: RecipientCheck::NotMade,
        }
    }

    /// Parses a stored request again under the current policy.
    pub(in crate::engine) fn parse_stored(
        &self,
        record: &Record,
    ) -> Result<(Intake, Arc<Installed>), Failure> {
        let policy = self.governance.policy_at(clock::now_ms())?;
        Ok((self.read_intake(&policy, record.status.signed_intent.clone())?, policy))
    }

    /// Decodes and authenticates a signed intent; see [`intake::read`].
    pub(super) fn read_intake(&self, policy: &Installed, bytes: Bytes) -> Result<Intake, Failure> {
        let cluster_id = self.cluster.cluster_id.as_str();
        intake::read(cluster_id, policy, self.key_lifecycle.keys(), bytes, IntentForm::Signed)
    }

    /// Builds the evaluator for a waiting request, and says how far the request may advance.
    pub(super) fn evaluator_for_waiting(&self, record: &Record) -> Result<(Judge, Reach), Failure> {
        let (evaluator, reach) = self.evaluator_after_check(record, RecipientCheck::NotMade)?;
        Ok((hold::keep_record(self.governance.policy().ok(), evaluator), reach))
    }

    fn evaluator_after_check(
        &self,
        record: &Record,
        recipients: RecipientCheck,
    ) -> Result<(Judge, Reach), Failure> {
        self.metrics.count_evaluation();
        let (mut intake, policy) = self.parse_stored(record)?;
        self.set_addresses(record.id, intake.addresses.take());

        let conditions =
            Conditions { recipients, ..self.conditions(&policy, &intake, Stage::Waiting) };
        let queue = self.queue_access(&policy, &intake);
        let evaluator = evaluation::judge(&intake, conditions, self.nodes(&intake), queue);
        let evaluator = self.wait_for_acknowledgers(&policy, &intake, evaluator);
        Ok((evaluator, self.reach(&intake.key)))
    }
}
