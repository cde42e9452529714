//! Evaluates the policy for a request inside a store transaction, and turns its verdict into a
//! decision for the store.

use std::sync::Arc;

use quorate_coordinator_store::store::{Case, Decision, Judge, Judgement, Record, RequestId};
use quorate_policy::{
    conflict::ConflictKey,
    document::Document,
    evaluate::{
        Approved, Code, Denied, Facts, Fraction, Reason, Verdict,
        approval_times::{has_approval_delay, time_key_of},
        attempt::FirstSeen,
        entry::{evaluate_draft, evaluate_with, obligations},
    },
    governance::{Installed, REACTION_TIME_MS},
    intent::SignedIntent,
    limit_counter::LimitCounter,
    payload::PayloadKind,
    statement::SignedStatement,
    time::Period,
    transfers::rounds::acknowledgement_quorum,
};
use quorate_proto::{convert::wallet_keys::PackageKeys, v1};

use super::{
    Intake, IntentForm, Stage, TOO_FEW_HOLDERS,
    budgets::QueueAccess,
    hold::{Hold, RecipientCheck},
    missing_nodes,
};
use crate::{
    division::{
        Nodes, QuotaPlanner,
        budget_queue::{BudgetQueue, Charges},
    },
    keys::Key,
};

/// The coordinator's state at the time of an evaluation.
pub(crate) struct Conditions {
    pub(crate) policy: Arc<Installed>,
    pub(crate) stage: Stage,
    /// The description of the freeze, if signing is frozen.
    pub(crate) freeze: Option<String>,
    /// Whether the nodes may have governance records that this coordinator lacks. A request then
    /// waits if they could reverse its denial.
    pub(crate) may_lack_records: bool,
    pub(crate) recipients: RecipientCheck,
}

/// A request with the conditions of its evaluation.
struct Evaluation {
    conditions: Conditions,
    signed: Arc<SignedIntent>,
    form: IntentForm,
    key: Arc<Key>,
    embedded: Vec<Arc<Record>>,
}

/// Returns a [`Judge`] that evaluates the policy. It checks rolling limits against the quota of
/// `nodes` and splits the request among them. With `queue`, ready transfers count against budgets.
pub(crate) fn judge(
    intake: &Intake,
    conditions: Conditions,
    nodes: Nodes,
    queue: Option<QueueAccess>,
) -> Judge {
    let kind = intake.kind;
    let stage = conditions.stage;
    let conflict_keys = intake.conflict_keys.clone();
    let evaluation = Evaluation {
        conditions,
        signed: Arc::clone(&intake.signed),
        form: intake.form,
        key: Arc::clone(&intake.key),
        embedded: intake.embedded.clone(),
    };

    Arc::new(move |case: &Case<'_>| {
        case.books.report_conflict_keys(&conflict_keys);
        let Conditions { policy, recipients, .. } = &evaluation.conditions;
        let hold = Hold::new(policy.document(), case, recipients);
        let is_held =
            |counter: &LimitCounter| hold.as_ref().is_some_and(|hold| hold.covers(counter));
        let record_hold = |judgement: &mut Judgement| {
            if let Some(hold) = &hold {
                hold.record(&mut judgement.decision);
            }
        };

        let evaluate_with_queue = |queue: Option<(&BudgetQueue, RequestId)>| {
            let mut charges = Charges::new();
            let mut judgement = missing_nodes::judge(kind, stage, &nodes, |nodes| {
                let planner = QuotaPlanner::new(case, nodes).with_queue(queue).with_hold(&is_held);
                let planner = planner.for_attempt(kind == Some(PayloadKind::Attempt));
                let judgement = evaluation.run(case, nodes, &planner);
                charges = planner.into_charges();
                judgement
            });
            // The queue must not take a held payment for a ready one.
            record_hold(&mut judgement);
            (judgement, charges)
        };
        let mut judgement = match &queue {
            Some(queue) => queue.judge(case, evaluate_with_queue),
            None => evaluate_with_queue(None).0,
        };
        // The queue can have turned a denial into a wait.
        record_hold(&mut judgement);
        judgement
    })
}

impl Evaluation {
    fn run(&self, case: &Case<'_>, nodes: &Nodes, planner: &QuotaPlanner<'_>) -> Judgement {
        let Conditions { policy, freeze, may_lack_records, .. } = &self.conditions;
        let embedded_approvals = self.embedded.iter().flat_map(|record| &record.approvals);
        let approvals: Vec<_> = case
            .approvals
            .iter()
            .chain(embedded_approvals)
            .filter_map(|bytes| SignedStatement::decode(bytes).ok())
            .collect();
        let first_seen = first_seen_times(policy.document(), case, &self.embedded);
        let facts = Facts {
            now_ms: case.now_ms,
            first_seen_ms: Some(case.first_seen_ms),
            frozen: freeze.is_some(),
            ledger: planner,
            share_of_limit: Fraction::WHOLE,
        };

        let keys = PackageKeys(&self.key.package);
        let verdict = match self.form {
            IntentForm::Signed => {
                evaluate_with(policy, &keys, &self.signed, &approvals, &facts, &first_seen)
            }
            IntentForm::Draft => evaluate_draft(policy, &keys, &self.signed, &facts),
        };
        let decision = match verdict {
            Verdict::Approved(approved) => match self.divide(case, nodes, planner, &approved) {
                Ok(decision) => return Judgement { decision, token: Some(approved) },
                Err(reason) => self.refuse_for_now(vec![reason]),
            },
            Verdict::Denied(denied) if *may_lack_records && depends_on_records(&denied) => {
                Decision::Wait(vec![records_missing()], v1::Needs::default())
            }
            Verdict::Denied(denied) if denied.may_pass_later() => {
                self.refuse_for_now(self.reasons(&denied))
            }
            Verdict::Denied(denied) => Decision::Deny(self.reasons(&denied)),
            Verdict::Needs(needs) => {
                let reasons = needs.reasons.iter().map(v1::Reason::from).collect();
                Decision::Wait(reasons, v1::Needs::from(&needs))
            }
        };
        Judgement { decision, token: None }
    }

    /// Divides an approved request among the quota holders, and returns its approval.
    ///
    /// # Errors
    /// The reason why the holders cannot take it now.
    fn divide(
        &self,
        case: &Case<'_>,
        nodes: &Nodes,
        planner: &QuotaPlanner<'_>,
        approved: &Approved,
    ) -> Result<Decision, v1::Reason> {
        if self.conditions.stage == Stage::New
            && let Some(obligations) = obligations(approved)
            && let Some(reason) = too_few_holders(nodes, obligations.is_strict, case.now_ms)
        {
            return Err(reason);
        }
        if let Some(reason) = restarting_holder(nodes, approved, case.now_ms) {
            return Err(reason);
        }

        case.books.divide(planner.divide(approved).ok_or_else(no_division)?);
        let conflicts = approved.conflicts().iter().map(ConflictKey::digest).collect();
        Ok(Decision::Approve(approved.debits().to_vec(), conflicts))
    }

    /// Decides on a request that has met a temporary obstacle.
    fn refuse_for_now(&self, reasons: Vec<v1::Reason>) -> Decision {
        match self.conditions.stage {
            Stage::New => Decision::Deny(reasons),
            Stage::Waiting => Decision::Wait(reasons, v1::Needs::default()),
        }
    }

    /// Converts the reasons of a denial, adding the details of a freeze.
    fn reasons(&self, denied: &Denied) -> Vec<v1::Reason> {
        let Conditions { policy, stage, freeze, .. } = &self.conditions;
        let convert = |reason: &Reason| {
            let mut converted = v1::Reason::from(reason);
            if reason.code == Code::Frozen
                && let Some(freeze) = freeze
            {
                converted.message.clone_from(freeze);
                converted.remedy = unfreeze_remedy(policy.document(), *stage, denied);
            }
            converted
        };
        denied.reasons.iter().map(convert).collect()
    }
}

/// Returns the times at which an attempt's transfers and retries arrived and, if a delay can run
/// from them, the approvals.
fn first_seen_times(document: &Document, case: &Case<'_>, embedded: &[Arc<Record>]) -> FirstSeen {
    let mut times: FirstSeen =
        embedded.iter().map(|record| (*record.id.as_bytes(), record.status.created_ms)).collect();
    if !has_approval_delay(document) {
        return times;
    }

    let with_approvals = embedded.iter().filter(|record| !record.approvals.is_empty());
    let ids: Vec<RequestId> = with_approvals.map(|record| record.id).collect();
    for (bytes, at_ms) in case.books.approval_arrivals(&ids, case.now_ms) {
        if let Some(key) = SignedStatement::decode(&bytes).ok().as_ref().and_then(time_key_of) {
            let earliest_ms = times.entry(key).or_insert(at_ms);
            *earliest_ms = at_ms.min(*earliest_ms);
        }
    }
    times
}

/// Builds the remedy for a freeze: who can lift it, and what then happens to the request. The store
/// discards a request that was refused only for a freeze.
fn unfreeze_remedy(document: &Document, stage: Stage, denied: &Denied) -> String {
    let clause = &document.authority().unfreeze;
    let quorum: Vec<String> = clause
        .quorum
        .iter()
        .map(|requirement| format!("{} of {}", requirement.min, requirement.group))
        .collect();
    let quorum = quorum.join(" and ");
    let after = match clause.delay {
        Period::ZERO => "once".to_owned(),
        delay => format!("{delay} after"),
    };
    let then = match stage {
        Stage::New if denied.reasons.len() == 1 => {
            "; then send this request again; its idempotency key has not been used up"
        }
        Stage::New => "",
        Stage::Waiting => "; then this request continues automatically",
    };
    let wait = if document.has_safe_meanings() && clause.delay.as_ms() < REACTION_TIME_MS {
        ", or an hour after their signatures if a person who froze has not signed it"
    } else {
        ""
    };
    format!(
        "signing resumes {after} {quorum} have signed an unfreeze (`quorate unfreeze`){wait}{then}"
    )
}

/// Returns whether a denial is final, and another policy version or address could prevent it.
fn depends_on_records(denied: &Denied) -> bool {
    let has_ended = |reason: &Reason| matches!(reason.code, Code::Rejected | Code::Expired);
    !denied.may_pass_later() && !denied.reasons.iter().any(has_ended)
}

fn records_missing() -> v1::Reason {
    v1::Reason {
        code: "unavailable".to_owned(),
        rule: String::new(),
        message: "the coordinator does not allow it, but may still lack a policy version or an address that the nodes have"
            .to_owned(),
        remedy: "it is evaluated again automatically; if this lasts, check the nodes with `quorate cluster status`"
            .to_owned(),
    }
}

/// Returns a reason if too few quota holders are connected to acknowledge an attempt.
fn too_few_holders(nodes: &Nodes, is_strict: bool, now_ms: u64) -> Option<v1::Reason> {
    let holders = nodes.quota_holders.at(now_ms)?;
    let needed = acknowledgement_quorum(holders.len(), nodes.threshold, is_strict);
    let connected = holders.intersection(&nodes.up).count();
    if connected >= needed {
        return None;
    }
    Some(v1::Reason {
        code: TOO_FEW_HOLDERS.to_owned(),
        rule: String::new(),
        message: format!(
            "{needed} quota holders must acknowledge the attempt, and {connected} are connected"
        ),
        remedy: "submit it again when more nodes are connected".to_owned(),
    })
}

/// Returns a reason if an attempt should wait for a quota holder that may be back in a moment.
/// Without it, the attempt would take quota that later transfers were accepted on.
fn restarting_holder(nodes: &Nodes, approved: &Approved, now_ms: u64) -> Option<v1::Reason> {
    if obligations(approved).is_none() || approved.metered().is_empty() {
        return None;
    }
    let holders = nodes.quota_holders.at(now_ms)?;
    let node = holders.intersection(&nodes.restarting).find(|node| !nodes.up.contains(node))?;
    Some(v1::Reason {
        code: TOO_FEW_HOLDERS.to_owned(),
        rule: String::new(),
        message: format!("node {node} has just disconnected, and may be restarting"),
        remedy: "submit it again in a few seconds".to_owned(),
    })
}

/// The reason given when an approved request cannot be divided among the quota holders.
fn no_division() -> v1::Reason {
    v1::Reason {
        code: Code::Limit.as_str().to_owned(),
        rule: String::new(),
        message: "too few quota holders have their share of the request left".to_owned(),
        remedy: "wait until all quota holders are online".to_owned(),
    }
}
