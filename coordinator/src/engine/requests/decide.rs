//! Evaluates requests against the policy and acts on the stored decision.

use std::{sync::Arc, time::Instant};

use quorate_policy::{evaluate::Approved, governance::Installed};
use quorate_proto::v1::Failure;

use super::Requests;
use crate::{
    clock,
    division::Nodes,
    engine::deadlines::Wake,
    intake::{self, Intake, Stage},
    keys::Key,
    state::State,
    store::{Decided, Judge, Reach, Record, RequestId, StoreError, bookings::Plan},
};

/// What a signature begins with.
pub(super) struct Go {
    /// The verdict that allows it.
    pub(super) approved: Box<Approved>,
    /// How the request is divided among the nodes that keep limits.
    pub(super) plan: Plan,
}

impl Requests {
    /// How far a positive decision may go now.
    pub(super) fn reach(&self, key: &Key) -> Reach {
        if self.signing.has_quorum(key) { Reach::Sign } else { Reach::Reserve }
    }

    /// Takes in what a deciding step has made of a request and does what follows from it.
    pub(super) fn settle(
        self: &Arc<Self>,
        decided: Decided,
        arrived: Option<Instant>,
    ) -> Arc<Record> {
        let Decided { record, changed, token, plan } = decided;
        let go = token.zip(plan);
        let go = go.map(|(approved, plan)| Go { approved, plan });
        let record = match (changed, arrived) {
            (true, Some(_)) => self.admit(record, arrived),
            (true, None) => self.put_or_admit(record),
            (false, _) => Arc::new(record),
        };
        if changed {
            self.schedule(&record);
            match record.state {
                State::Reserved | State::Signing => self.drive(record.id, go),
                State::Denied => self.withdraw(&record, "denied"),
                _ => {}
            }
        }
        self.consult_gate(&record);
        record
    }

    /// Judges an announced request again, on the facts as they are now.
    pub(super) async fn decide_again(self: &Arc<Self>, id: RequestId) {
        let Some(record) = self.peek(id) else { return };
        let Ok((intake, judge)) = self.rejudge(&record) else {
            // Without its initiator or wallet in the policy it can only expire.
            self.schedule(&record);
            return;
        };
        let reach = self.reach(&intake.key);
        match self.store.decide(id, None, judge, reach, clock::now_ms()).await {
            Ok(decided) => {
                if !decided.changed {
                    self.schedule(&decided.record);
                }
                self.settle(decided, None);
            }
            Err(StoreError::WrongState { .. } | StoreError::NotFound) => self.refresh(id).await,
            Err(error) => {
                tracing::error!(request = %id, %error, "a request could not be decided");
                self.deadlines.add(clock::now_ms().saturating_add(1_000), Wake::Request(id));
            }
        }
    }

    /// The nodes as a decision about a request sees them.
    pub(in crate::engine) fn nodes(&self, intake: &Intake) -> Nodes {
        let wallet = &intake.signed.intent().wallet;
        let keepers = self.governance.keepers();
        self.signing.nodes(&intake.key, wallet, keepers, self.cluster.threshold)
    }

    pub(super) fn judge(
        &self,
        policy: &Arc<Installed>,
        intake: &Intake,
        stage: Stage,
        nodes: Nodes,
    ) -> Judge {
        let freeze = self.governance.freeze_remark();
        intake::judge(Arc::clone(policy), freeze, intake, stage, nodes)
    }

    /// Reads a stored request again, under the policy of now.
    pub(in crate::engine) fn reread(
        &self,
        record: &Record,
    ) -> Result<(Intake, Arc<Installed>), Failure> {
        let policy = self.governance.policy_at(clock::now_ms())?;
        let bytes = record.status.signed_intent.clone();
        let intake = intake::read(
            self.cluster.cluster_id.as_str(),
            &policy,
            self.key_lifecycle.keys(),
            bytes,
        )?;
        Ok((intake, policy))
    }

    /// A judge for a request that waits.
    pub(super) fn rejudge(&self, record: &Record) -> Result<(Intake, Judge), Failure> {
        let (intake, policy) = self.reread(record)?;
        let judge = self.judge(&policy, &intake, Stage::Waiting, self.nodes(&intake));
        Ok((intake, judge))
    }
}
