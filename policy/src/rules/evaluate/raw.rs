//! Evaluates a request that holds a raw transaction or a message.
//!
//! Two cases are special. A Solana transaction may be *open*: it has no blockhash yet, and its
//! initiator supplies one once every other condition is met. A fee bump may have a *predecessor*:
//! the request that it replaces, whose approvals it inherits.

use super::conditions::{Candidate, Evaluation};
use super::late::{self, Payload};
use super::reason::{Code, Reason};
use super::request::Request;
use super::{Decision, Pass, budgets, change, earlier, gate};
use crate::base::time::Period;
use crate::chains::intent::{self, SignedIntent};

/// Evaluates the request. `denials` holds the reasons that the caller has already found.
pub(super) fn decide<'a>(
    evaluation: &Evaluation<'a>,
    signed: &SignedIntent,
    mut request: Request<'a>,
    mut denials: Vec<Reason>,
) -> Decision {
    let Evaluation { document, statements, ref facts, .. } = *evaluation;
    let intent = signed.intent();
    let payload = late::complete(document, &mut request, signed, statements, facts, &mut denials);
    let raw_digest = match &payload {
        Payload::Completed(message) => intent::raw_digest(&intent.chain, message),
        Payload::Unchanged | Payload::Open => intent.raw_digest(),
    };

    // Two messages without a blockhash may or may not end up equal, so they are not compared.
    let duplicate = if payload == Payload::Open {
        None
    } else {
        facts.ledger.duplicate(&raw_digest, &request.transaction.conflicts)
    };
    if let Some(other) = duplicate.map(hex::encode) {
        let message = format!("the same transaction was already submitted as request {other}");
        let remedy = "follow that request; a second one for the same bytes is never signed";
        denials.push(Reason::new(Code::Conflict, message).remedy(remedy));
    } else {
        request.check_conflicts(facts, &mut denials);
    }

    let (mut matched, mut demands) = evaluation.check_rules(&request, &mut denials);
    let mut bumped = None;
    matched.skip_hours_if(|| {
        bumped = earlier::signed_version(evaluation, &request, signed);
        bumped.is_some() || request.is_cancellation()
    });
    let gate_outcome =
        gate::check(document, intent, &request, statements, facts, &mut matched, &mut denials);

    let (predecessor, not_inherited) = match earlier::find(evaluation, &request, signed) {
        Ok(predecessor) => (predecessor, None),
        Err(why) => (None, Some(why)),
    };
    // An expired request passes on no approvals.
    let predecessor = predecessor.as_ref().filter(|predecessor| {
        let lasts = |period: Period| predecessor.first_seen_ms.saturating_add(period.as_ms());
        matched.expires().is_none_or(|period| facts.now_ms < lasts(period))
    });

    let candidate = Candidate { predecessor, ..Candidate::new(signed, &request) };
    let (mut conditions, charges) =
        budgets::check_conditions(evaluation, &candidate, &mut matched, gate_outcome, &mut denials);
    demands.extend(charges);
    if !denials.is_empty() {
        change::explain_gain(&request, &mut denials);
        return Decision::Denied(denials);
    }

    if conditions.are_met() && payload == Payload::Open {
        conditions.needs.reasons.push(late::missing());
    }
    if !conditions.are_met() {
        let needs = &mut conditions.needs;
        if !needs.groups.is_empty() {
            needs.reasons.extend(not_inherited);
        }
        return Decision::Needs(conditions.into_needs());
    }

    let rules = matched.allows().map(|rule| rule.id.clone()).collect();
    let pass = Pass::new(signed, request, rules, conditions.approvers, conditions.needs.expires_ms);
    Decision::Pass(Box::new(Pass {
        demands,
        closes_ms: matched.closes_ms(facts.now_ms),
        raw_digest,
        completed: match payload {
            Payload::Completed(message) => Some(message),
            Payload::Unchanged | Payload::Open => None,
        },
        replaced: predecessor.map(|predecessor| predecessor.signed.digest()).or(bumped),
        ..pass
    }))
}
