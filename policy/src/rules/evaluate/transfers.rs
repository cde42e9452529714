//! Evaluates transfers and retries. Neither is ever approved, because neither is signed itself.
//!
//! Nodes sign the relayer's *attempts*: the transactions that pay a transfer. A *round* is a group
//! of attempts for one transfer that share a *conflict key*, such as a nonce or a coin, so the
//! chain confirms at most one of them. A *retry* is a request by which approvers declare a round
//! unpaid, so that the next may start. An *ending* is its counterpart for a transfer that has
//! stopped, so that it can be closed. The best result here is a decision that lists no unmet
//! condition.

use super::conditions::{Candidate, Conditions, Evaluation};
use super::gate::{self, GateOutcome};
use super::reason::{Code, Reason};
use super::request::Request;
use super::rules::Matched;
use super::{Decision, Needs, budgets};
use crate::base::amount::Amount;
use crate::base::id::RuleId;
use crate::base::time::format_utc;
use crate::chains::intent::{Intent, SignedIntent};
use crate::chains::payload::RetryIntent;
use crate::rules::document::Rule;
use crate::rules::document::relayer::{Relayer, relayer_of};

/// Returns whether a transfer or retry has met every condition. Any other request that waits has a
/// reason.
#[must_use]
pub const fn is_ready(needs: &Needs) -> bool {
    needs.reasons.is_empty() && needs.groups.is_empty()
}

/// Evaluates a transfer against the rules. Its wallet must have a relayer.
pub(super) fn decide_transfer<'a>(
    evaluation: &Evaluation<'a>,
    signed: &SignedIntent,
    mut request: Request<'a>,
    mut denials: Vec<Reason>,
) -> Decision {
    // Only an attempt has a fee. The lowest one is assumed here, so that a spent limit denies it.
    if evaluation.document.has_safe_meanings() {
        let fee = request.transaction.fee_max.min(Amount::from_u64(1));
        request.reserve_for_fee(fee.saturating_add(request.transaction.rent));
    }
    let request = &request;

    denials.extend(relayer(evaluation, request).err());
    let (mut matched, _) = evaluation.check_rules(request, &mut denials);
    // Its relayer must still be able to raise the fee of a signed attempt.
    matched.skip_hours_if(|| evaluation.facts.ledger.has_signed(&[]));

    let candidate = Candidate::new(signed, request);
    let gate_outcome = check_gate(evaluation, &candidate, &mut matched, &mut denials);
    let (mut conditions, _) =
        budgets::check_conditions(evaluation, &candidate, &mut matched, gate_outcome, &mut denials);

    // A ready transfer still shows its needs, so they keep the end of a delay from approval.
    if conditions.are_met()
        && let Some(end_ms) = evaluation.approval_delay_end_ms(&candidate, &matched)
    {
        conditions.needs.not_before_ms = conditions.needs.not_before_ms.max(end_ms);
    }
    waiting(conditions, denials)
}

/// Evaluates a retry or an ending. A retry's transfer must still be valid, and the retry expires with
/// it at the latest.
pub(super) fn decide_retry(
    evaluation: &Evaluation<'_>,
    signed: &SignedIntent,
    retry: &RetryIntent,
    request: &Request<'_>,
    mut denials: Vec<Reason>,
) -> Decision {
    if retry.is_ending {
        if !evaluation.document.has_safe_meanings() {
            let reason = Reason::new(Code::NoRule, "approvers can end a round only in schema 4");
            denials.push(reason.remedy("run `quorate policy upgrade`"));
        }
        let conditions = retry_conditions(evaluation, signed, retry, request, &mut denials);
        return waiting(conditions, denials);
    }

    let expires_ms = retry.transfer.intent().expires_ms;
    denials.extend(evaluation.request(&retry.transfer).err().into_iter().flatten());
    if evaluation.facts.now_ms >= expires_ms {
        let message = format!("the transfer expired at {}", format_utc(expires_ms));
        denials.push(Reason::new(Code::Expired, message));
    }

    let mut conditions = retry_conditions(evaluation, signed, retry, request, &mut denials);
    conditions.needs.expires_ms = conditions.needs.expires_ms.min(expires_ms);
    waiting(conditions, denials)
}

fn waiting(conditions: Conditions, denials: Vec<Reason>) -> Decision {
    if denials.is_empty() {
        Decision::Needs(conditions.into_needs())
    } else {
        Decision::Denied(denials)
    }
}

/// Applies the risk gate to a transfer.
pub(super) fn check_gate<'a>(
    evaluation: &Evaluation<'a>,
    transfer: &Candidate<'_>,
    matched: &mut Matched<'a>,
    denials: &mut Vec<Reason>,
) -> GateOutcome {
    let Evaluation { document, statements, facts, .. } = *evaluation;
    let intent = transfer.signed.intent();
    gate::check(document, intent, transfer.request, statements, &facts, matched, denials)
}

/// Counts the approvals of a retry or an ending. They are needed even if the transfer needed none.
pub(super) fn retry_conditions(
    evaluation: &Evaluation<'_>,
    signed: &SignedIntent,
    retry: &RetryIntent,
    request: &Request<'_>,
    denials: &mut Vec<Reason>,
) -> Conditions {
    let transfer = retry.transfer.intent();
    if !has_same_sender(signed.intent(), transfer) {
        let message = "a retry must name the cluster, wallet, key and chain of its transfer";
        denials.push(Reason::new(Code::Undecodable, message));
    }
    if !retry.authorization.is_empty() {
        denials.extend(check_named(evaluation, request).err());
    }

    let rule = relayer(evaluation, request).and_then(retry_rule);
    let mut matched = Matched::default();
    match &rule {
        Ok(rule) => matched.add(rule, request),
        Err(reason) => denials.push(reason.clone()),
    }

    let other_initiator = Some(transfer.initiator.as_str());
    let candidate = Candidate { other_initiator, ..Candidate::new(signed, request) };
    let mut conditions =
        evaluation.check_conditions(&candidate, &matched, GateOutcome::NoEffect, denials);

    // The coordinator chooses what a passkey signs, so passkeys alone must not allow a second payment.
    if let Ok(rule) = &rule
        && evaluation.document.has_safe_meanings()
        && conditions.needs.groups.is_empty()
        && let Some(missing) = evaluation.quorums(&candidate).missing_key(rule)
    {
        let reason = Reason::new(Code::ApprovalsMissing, "all its approvals are passkeys'");
        let remedy = format!("needs one of {} to run `quorate approve` with a key", missing.group);
        conditions.needs.reasons.push(reason.rule(&rule.id).remedy(remedy));
        conditions.needs.groups.push(missing);
    }
    conditions
}

/// Checks that a rule for this payment names the person who requests its retry with a passkey. A
/// passkey does not show what it signs, so it initiates only what governors have chosen for it.
fn check_named<'a>(evaluation: &Evaluation<'a>, request: &Request<'a>) -> Result<(), Reason> {
    let matched = evaluation.find_rules(request);
    let mut allowing = matched.allow().iter().filter(|found| !found.transfers.is_empty());
    if allowing.any(|found| found.rule.matches.initiators.is_some()) {
        return Ok(());
    }

    let person = &request.initiator;
    let message = format!(
        "no rule for this payment names {person}, so a passkey of {person} cannot request its retry"
    );
    Err(Reason::new(Code::NoRule, message)
        .remedy("use `quorate transfer retry`, or name the person in the rule's match.initiator"))
}

/// Returns a relayer's `retry_approvals` as a rule with the relayer's name.
pub(super) fn retry_rule(relayer: &Relayer) -> Result<Rule, Reason> {
    let id = match RuleId::parse(relayer.id.as_str()) {
        Ok(id) if !relayer.retry_approvals.is_empty() => id,
        _ => {
            let message = format!("relayer {} allows no retries", relayer.id);
            return Err(
                Reason::new(Code::NoRule, message).remedy("set its retry_approvals in the policy")
            );
        }
    };

    Ok(Rule::requiring(id, relayer.retry_approvals.clone()))
}

/// Returns the relayer of the request's wallet.
pub(super) fn relayer<'a>(
    evaluation: &Evaluation<'a>,
    request: &Request<'_>,
) -> Result<&'a Relayer, Reason> {
    let wallet = &request.wallet.id;
    relayer_of(evaluation.document, wallet.as_str()).ok_or_else(|| {
        Reason::new(Code::NoRule, format!("wallet {wallet} has no relayer"))
            .remedy("add the wallet to a [[relayer]] of the policy")
    })
}

/// Returns whether two intents name the same cluster, wallet selector, key and chain.
pub(super) fn has_same_sender(intent: &Intent, other: &Intent) -> bool {
    (&intent.cluster_id, &intent.wallet, intent.key_id, &intent.chain)
        == (&other.cluster_id, &other.wallet, other.key_id, &other.chain)
}
