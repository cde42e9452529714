//! Evaluates a relayer's attempt: its transaction must match its transfers, each transfer must pass
//! the policy now, and each earlier round must have ended.

mod cancellation;
mod matching;

use std::collections::{BTreeMap, BTreeSet};

use super::conditions::{Candidate, Conditions, Evaluation};
use super::gate::GateOutcome;
use super::reason::{Code, Reason};
use super::request::Request;
use super::rules::Matched;
use super::transfers::{retry_conditions, transfer_conditions};
use super::{Decision, Facts, Needs, Pass};
use crate::base::amount::Amount;
use crate::base::id::{PrincipalId, RuleId};
use crate::chains::intent::SignedIntent;
use crate::chains::payload::{Attempt, Claim, RetryIntent, RoundEnd, round_id};
use crate::rules::meter::{Counted, Meter, Metered};
use crate::rules::statement::{SignedStatement, Statement};
use crate::rules::transfers::rounds::{Obligations, WaivedRound, observations_end_round};

/// The times at which a party first saw the transfers and retries of an attempt, by request id, in
/// Unix milliseconds. One that is missing counts as first seen now.
pub type FirstSeen = BTreeMap<[u8; 32], u64>;

pub(super) fn decide<'a>(
    evaluation: &Evaluation<'a>,
    (signed, attempt): (&SignedIntent, &Attempt),
    mut request: Request<'a>,
    first_seen: &FirstSeen,
    mut denials: Vec<Reason>,
) -> Decision {
    request.check_wallet_bounds(&mut denials);
    let transfers = match matching::check(evaluation, (signed, attempt), &request) {
        Ok(transfers) => transfers,
        Err(reasons) => {
            denials.extend(reasons);
            return Decision::Denied(denials);
        }
    };
    if transfers.is_empty() {
        return cancellation::decide(evaluation, signed, request, denials);
    }
    check_holders(&request, &evaluation.facts, &mut denials);
    request.reserve_for_fee(reserved_fee(attempt, &request, &transfers));
    let mut findings = Findings {
        first_seen,
        denials,
        needs: Needs {
            reasons: Vec::new(),
            groups: Vec::new(),
            not_before_ms: 0,
            expires_ms: u64::MAX,
        },
        rules: BTreeSet::new(),
        approvers: BTreeSet::new(),
        metered: BTreeMap::new(),
        obligations: Obligations::default(),
    };
    // The attempt itself needs no approvals, but it can be rejected and it expires.
    findings.check(evaluation, signed, |evaluation, denials| {
        let (candidate, no_rules) = (Candidate::new(signed, &request), Matched::default());
        evaluation.check_conditions(&candidate, &no_rules, GateOutcome::No, denials)
    });
    for (index, (claim, transfer)) in attempt.claims.iter().zip(&transfers).enumerate() {
        match request.payment(index, transfer) {
            Ok(payment) => findings.check_transfer(evaluation, claim, transfer, &payment),
            Err(reason) => findings.denials.push(reason),
        }
        findings.check_earlier_rounds(evaluation, claim);
    }
    let Findings { mut denials, needs, rules, approvers, metered, obligations, .. } = findings;
    if transfers.len() > 1 {
        denials.extend(metered.values().find_map(refuse_batch));
    }
    if !denials.is_empty() {
        return Decision::Denied(denials);
    }
    if !needs.reasons.is_empty() {
        return Decision::Needs(needs);
    }
    let pass = Pass::new(signed, request, rules.into_iter().collect(), approvers, needs.expires_ms);
    let (metered, obligations) = (metered.into_values().collect(), Some(obligations));
    Decision::Pass(Box::new(Pass { metered, obligations, ..pass }))
}

/// Returns the fee and rent that a round can cost up to this attempt. It does not depend on the
/// attempt's own fee, so a fee bump needs no further quota.
fn reserved_fee(attempt: &Attempt, request: &Request<'_>, transfers: &[Request<'_>]) -> Amount {
    let cap = matching::total_cap(transfers).min(request.wallet.max_fee);
    let rent = transfers.iter().map(|transfer| transfer.transaction.rent);
    rent.chain((0..=attempt.number).map(|_| cap)).fold(Amount::ZERO, Amount::saturating_add)
}

/// Refuses a batch under a limit on the number of requests. Ledgers would count it as one, while
/// each of its transfers may reach the limit for a single transaction.
fn refuse_batch(demand: &Metered) -> Option<Reason> {
    (demand.meter.counted() == Counted::Requests).then(|| {
        let message = format!("the {} counts each transfer, so it allows no batch", demand.name);
        Reason::new(Code::Limit, message).remedy("pay each transfer in its own transaction")
    })
}

/// Denies an attempt whose conflict keys are held by anything but an attempt of the same rounds.
fn check_holders(request: &Request<'_>, facts: &Facts<'_>, denials: &mut Vec<Reason>) {
    let keys = &request.transaction.conflicts;
    let version = keys.first().map(|key| key.digest());
    let taken = keys.iter().find_map(|key| {
        let name = key.digest();
        let holder = facts.ledger.holder(&name, facts.now_ms)?;
        (facts.ledger.held_version(&name, facts.now_ms) != version).then_some((holder, key))
    });
    if let Some((holder, key)) = taken {
        let message = format!("request {} uses {key} for another payment", hex::encode(holder));
        denials.push(Reason::new(Code::Conflict, message).remedy("wait until it has expired"));
    }
}

/// The combined results for an attempt and the intents embedded in it.
struct Findings<'f> {
    first_seen: &'f FirstSeen,
    denials: Vec<Reason>,
    /// Lists no groups, because approvals go to the transfers and not to the attempt.
    needs: Needs,
    rules: BTreeSet<RuleId>,
    approvers: BTreeSet<PrincipalId>,
    metered: BTreeMap<Meter, Metered>,
    obligations: Obligations,
}

impl Findings<'_> {
    /// Checks one intent with its own statements and first-seen time, and adds the result.
    fn check<'a>(
        &mut self,
        evaluation: &Evaluation<'a>,
        signed: &SignedIntent,
        check: impl FnOnce(&Evaluation<'_>, &mut Vec<Reason>) -> Conditions,
    ) {
        let id = signed.digest();
        let is_about = |it: &&SignedStatement| matches!(it.statement(), Statement::Approval(approval) if approval.request == id);
        let statements: Vec<_> = evaluation.statements.iter().filter(is_about).cloned().collect();
        let facts = Facts { first_seen_ms: self.first_seen.get(&id).copied(), ..evaluation.facts };
        let mut denials = Vec::new();
        let mut conditions =
            check(&Evaluation { statements: &statements, facts, ..*evaluation }, &mut denials);
        self.denials.extend(denials.into_iter().map(|reason| about(signed, reason)));
        self.approvers.append(&mut conditions.approvers);
        let Needs { reasons, not_before_ms, expires_ms, .. } = conditions.into_needs();
        self.needs.reasons.extend(reasons.into_iter().map(|reason| about(signed, reason)));
        self.needs.not_before_ms = self.needs.not_before_ms.max(not_before_ms);
        self.needs.expires_ms = self.needs.expires_ms.min(expires_ms);
    }

    /// Matches the rules against the payment as the attempt makes it, and counts the approvals of
    /// the transfer as approvers saw it.
    fn check_transfer<'a>(
        &mut self,
        evaluation: &Evaluation<'a>,
        claim: &Claim,
        transfer: &Request<'a>,
        payment: &Request<'a>,
    ) {
        let (mut rules, mut metered, mut is_strict) = (Vec::new(), Vec::new(), false);
        self.check(evaluation, &claim.transfer, |evaluation, denials| {
            let (mut matched, demands) = evaluation.check_rules(payment, denials);
            let conditions =
                transfer_conditions(evaluation, &claim.transfer, transfer, &mut matched, denials);
            is_strict = matched.allows().any(|rule| evaluation.document.is_strict(rule));
            rules.extend(matched.allows().map(|rule| rule.id.clone()));
            metered = demands;
            conditions
        });
        self.rules.extend(rules);
        self.obligations.is_strict |= is_strict;
        for demand in metered {
            let limit = demand.limit;
            let known = self.metered.entry(demand.meter.clone()).or_insert(demand);
            known.limit = known.limit.min(limit);
        }
    }

    fn check_earlier_rounds(&mut self, evaluation: &Evaluation<'_>, claim: &Claim) {
        let transfer = &claim.transfer;
        for (round, end) in (0..=u8::MAX).zip(&claim.ended) {
            let problem = match end {
                RoundEnd::Waived(commitments) => {
                    self.obligations.waived.push(WaivedRound {
                        transfer: transfer.clone(),
                        round,
                        round_id: round_id(&transfer.digest(), round),
                        waivers: commitments.clone(),
                    });
                    continue;
                }
                RoundEnd::Observed(all) => {
                    if observations_end_round(evaluation.document, transfer, round, all).is_some() {
                        continue;
                    }
                    "its observations disagree, or are fewer than the policy requires"
                }
                RoundEnd::Retry(signed) => match RetryIntent::decode(&signed.intent().raw_tx) {
                    Ok(retry)
                        if retry.round == round && retry.transfer.digest() == transfer.digest() =>
                    {
                        self.check_retry(evaluation, signed, &retry);
                        continue;
                    }
                    _ => "its retry is for another transfer or round",
                },
            };
            let message = format!("round {round} has not ended: {problem}");
            self.denials.push(about(transfer, Reason::new(Code::Conflict, message)));
        }
    }

    fn check_retry(
        &mut self,
        evaluation: &Evaluation<'_>,
        signed: &SignedIntent,
        retry: &RetryIntent,
    ) {
        match evaluation.request(signed) {
            Ok(request) => self.check(evaluation, signed, |evaluation, denials| {
                retry_conditions(evaluation, (signed, retry), &request, denials)
            }),
            Err(reasons) => self.denials.extend(reasons.into_iter().map(|it| about(signed, it))),
        }
    }
}

/// Names the request that a reason is about.
fn about(signed: &SignedIntent, reason: Reason) -> Reason {
    let message = format!("request {}: {}", hex::encode(signed.digest()), reason.message);
    Reason { message, ..reason }
}
