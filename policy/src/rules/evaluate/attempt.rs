//! Evaluates a relayer's attempt: its transaction must match its transfers, each transfer must pass
//! the policy now, and each earlier round must have ended (specification, 13.2).
//!
//! An *attempt* is a relayer's request to sign one transaction, with a *claim* for each transfer
//! that the transaction pays. A *round* is a group of attempts for one transfer that share a
//! *conflict key*, such as a nonce or a coin, so the chain confirms at most one of them. A new
//! round could pay again, so it needs proof that every earlier round ended unpaid: the nodes'
//! commitments never to sign it, observations of the chain, or a retry. A *retry* is a request by
//! which approvers declare a round unpaid, so that the next may start.

mod cancellation;
mod matching;

use std::collections::{BTreeMap, BTreeSet};

use super::budgets::AttemptCharges;
use super::conditions::{Candidate, Conditions, Evaluation};
use super::gate::GateOutcome;
use super::reason::{Code, Reason};
use super::request::Request;
use super::rules::Matched;
use super::transfers::{check_gate, retry_conditions};
use super::{Decision, Facts, Needs, Pass};
use crate::base::amount::Amount;
use crate::base::id::{PrincipalId, RuleId};
use crate::chains::intent::SignedIntent;
use crate::chains::payload::{Attempt, Claim, RetryIntent, RoundEnd, round_id};
use crate::rules::limit_counter::{CountedQuantity, LimitCounter, LimitDemand};
use crate::rules::statement::{SignedStatement, Statement};
use crate::rules::transfers::rounds::{Obligations, UnsignedRound, observations_end_round};

/// The times at which a party first saw the transfers and retries of an attempt, by request id, and
/// approvals, by their time key, in Unix milliseconds. One that is missing counts as first seen now.
pub type FirstSeen = BTreeMap<[u8; 32], u64>;

/// Evaluates an attempt. It passes only if it, each of its transfers and each of their retries
/// pass. `denials` holds the reasons that the caller has already found.
pub(super) fn decide<'a>(
    evaluation: &Evaluation<'a>,
    signed: &SignedIntent,
    attempt: &Attempt,
    mut request: Request<'a>,
    mut denials: Vec<Reason>,
) -> Decision {
    request.check_wallet_bounds(&mut denials);
    let transfers = match matching::check(evaluation, signed, attempt, &request) {
        Ok(transfers) => transfers,
        Err(reasons) => {
            denials.extend(reasons);
            return Decision::Denied(denials);
        }
    };
    if transfers.is_empty() {
        return cancellation::decide(evaluation, signed, request, denials);
    }

    check_conflict_keys(&request, &evaluation.facts, &mut denials);
    request.reserve_for_fee(reserved_fee(attempt, &request, &transfers));

    let mut findings = Findings::new(evaluation, denials);
    findings.check_attempt(evaluation, signed, &request);
    for (index, (claim, transfer)) in attempt.claims.iter().zip(&transfers).enumerate() {
        match request.payment(index, transfer) {
            Ok(payment) => {
                findings.check_transfer(evaluation, &claim.transfer, transfer, &payment, &request);
            }
            Err(reason) => findings.denials.push(reason),
        }
        findings.check_earlier_rounds(evaluation, claim);
    }
    if transfers.len() > 1 {
        findings.denials.extend(findings.demands.values().find_map(refuse_batch));
    }
    // A budget's `count` is charged for each transfer, so it allows batches.
    findings.check_budgets(&request, &evaluation.facts);

    findings.into_decision(signed, request)
}

/// Returns the fee and rent that a round can cost up to this attempt. The attempts of a round count
/// once, so a fee bump adds only its increase. Below schema 4 each counts the whole cap.
fn reserved_fee(attempt: &Attempt, request: &Request<'_>, transfers: &[Request<'_>]) -> Amount {
    let cap = matching::total_cap(transfers).min(request.wallet.max_fee);
    let rent = transfers.iter().map(|transfer| transfer.transaction.rent);
    // `number` counts from 0, and rises only on a chain that may charge each attempt a fee.
    let earlier = (0..attempt.number).map(|_| cap);
    let own = if request.document.has_safe_meanings() { request.transaction.fee_max } else { cap };
    rent.chain(earlier).fold(own, Amount::saturating_add)
}

/// Refuses a batch under a limit on the number of requests. Ledgers would count it as one, while
/// each of its transfers may reach the limit for a single transaction.
fn refuse_batch(demand: &LimitDemand) -> Option<Reason> {
    (demand.meter.counted() == CountedQuantity::Requests).then(|| {
        let message = format!("the {} counts each transfer, so it allows no batch", demand.name);
        Reason::new(Code::Limit, message).remedy("pay each transfer in its own transaction")
    })
}

/// Denies an attempt whose conflict keys are held by anything but an attempt of the same rounds.
fn check_conflict_keys(request: &Request<'_>, facts: &Facts<'_>, denials: &mut Vec<Reason>) {
    let keys = &request.transaction.conflicts;
    // The first key identifies the set of rounds.
    let version = keys.first().map(|key| key.digest());
    let taken = keys.iter().find_map(|key| {
        let digest = key.digest();
        let holder = facts.ledger.holder(&digest, facts.now_ms)?;
        (facts.ledger.held_version(&digest, facts.now_ms) != version).then_some((holder, key))
    });

    if let Some((holder, key)) = taken {
        let message = format!("request {} uses {key} for another payment", hex::encode(holder));
        denials.push(Reason::new(Code::Conflict, message).remedy("wait until it has expired"));
    }
}

/// The statements and the first-seen time of one intent: the attempt, a transfer or a retry.
struct IntentScope {
    statements: Vec<SignedStatement>,
    first_seen_ms: Option<u64>,
}

impl IntentScope {
    fn of(signed: &SignedIntent, evaluation: &Evaluation<'_>, first_seen: &FirstSeen) -> Self {
        let id = signed.digest();
        let is_about_intent = |statement: &&SignedStatement| match statement.statement() {
            Statement::Approval(approval) => approval.request == id,
            _ => false,
        };
        Self {
            statements: evaluation.statements.iter().filter(is_about_intent).cloned().collect(),
            first_seen_ms: first_seen.get(&id).copied(),
        }
    }

    /// Returns an evaluation with only this intent's statements and first-seen time.
    fn narrow<'a>(&'a self, evaluation: &Evaluation<'a>) -> Evaluation<'a> {
        let facts = Facts { first_seen_ms: self.first_seen_ms, ..evaluation.facts };
        Evaluation { statements: &self.statements, facts, ..*evaluation }
    }
}

/// The combined results for an attempt and the intents embedded in it.
struct Findings<'f> {
    first_seen: &'f FirstSeen,
    denials: Vec<Reason>,
    /// Lists no groups, because approvals go to the transfers and not to the attempt.
    needs: Needs,
    closes_ms: Option<u64>,
    rules: BTreeSet<RuleId>,
    approvers: BTreeSet<PrincipalId>,
    demands: BTreeMap<LimitCounter, LimitDemand>,
    charges: AttemptCharges<'f>,
    obligations: Obligations,
}

impl<'f> Findings<'f> {
    fn new(evaluation: &Evaluation<'f>, denials: Vec<Reason>) -> Self {
        Self {
            first_seen: evaluation.first_seen,
            denials,
            needs: Needs {
                reasons: Vec::new(),
                groups: Vec::new(),
                not_before_ms: 0,
                expires_ms: u64::MAX,
            },
            closes_ms: None,
            rules: BTreeSet::new(),
            approvers: BTreeSet::new(),
            demands: BTreeMap::new(),
            charges: AttemptCharges::new(evaluation.document.budgets()),
            obligations: Obligations::default(),
        }
    }

    /// Checks the attempt itself. It needs no approvals, but it can be rejected and it expires.
    fn check_attempt(
        &mut self,
        evaluation: &Evaluation<'_>,
        signed: &SignedIntent,
        request: &Request<'_>,
    ) {
        let scope = IntentScope::of(signed, evaluation, self.first_seen);
        let evaluation = scope.narrow(evaluation);

        let mut denials = Vec::new();
        let candidate = Candidate::new(signed, request);
        let no_rules = Matched::default();
        let conditions =
            evaluation.check_conditions(&candidate, &no_rules, GateOutcome::NoEffect, &mut denials);
        self.add(signed, conditions, denials);
    }

    /// Matches the rules against the payment as the attempt makes it, and counts the approvals of
    /// the transfer as approvers saw it.
    fn check_transfer<'a>(
        &mut self,
        evaluation: &Evaluation<'a>,
        signed: &SignedIntent,
        transfer: &Request<'a>,
        payment: &Request<'a>,
        attempt: &Request<'_>,
    ) {
        let scope = IntentScope::of(signed, evaluation, self.first_seen);
        let evaluation = scope.narrow(evaluation);

        let mut denials = Vec::new();
        let (mut matched, demands) = evaluation.check_rules(payment, &mut denials);
        // A signed attempt of the same rounds has made the same payments already.
        matched
            .skip_hours_if(|| evaluation.facts.ledger.has_signed(&attempt.transaction.conflicts));
        let candidate = Candidate::new(signed, transfer);
        let gate_outcome = check_gate(&evaluation, &candidate, &mut matched, &mut denials);
        // Budgets measure `transfer`, because `payment` has the debits of the whole attempt.
        let conflict_keys = &payment.transaction.conflicts;
        self.charges.add(&evaluation, &candidate, conflict_keys, &mut matched, &mut denials);
        let conditions =
            evaluation.check_conditions(&candidate, &matched, gate_outcome, &mut denials);
        self.add(signed, conditions, denials);

        let closes_ms = matched.closes_ms(evaluation.facts.now_ms);
        self.closes_ms = self.closes_ms.into_iter().chain(closes_ms).min();
        self.obligations.is_strict |= evaluation.document.has_strict_transfers();
        for rule in matched.allows() {
            self.rules.insert(rule.id.clone());
            self.obligations.is_strict |= evaluation.document.is_strict(&rule.id);
        }

        // Transfers that share a limit counter are held to the lowest of their limits.
        for demand in demands {
            let limit = demand.limit;
            let known = self.demands.entry(demand.meter.clone()).or_insert(demand);
            known.limit = known.limit.min(limit);
        }
    }

    /// Weighs the summed charges of all transfers.
    fn check_budgets(&mut self, request: &Request<'_>, facts: &Facts<'_>) {
        // The first key identifies the attempts that count once.
        let first_key = request.transaction.conflicts.get(..1).unwrap_or_default();
        for demand in self.charges.check(first_key, facts, &mut self.denials) {
            self.demands.insert(demand.meter.clone(), demand);
        }
    }

    /// Denies the attempt for each earlier round of a transfer that is not shown to have ended.
    fn check_earlier_rounds(&mut self, evaluation: &Evaluation<'_>, claim: &Claim) {
        for (round, end) in (0..=u8::MAX).zip(&claim.ended) {
            if let Err(problem) = self.check_round_end(evaluation, &claim.transfer, round, end) {
                let message = format!("round {round} has not ended: {problem}");
                self.denials.push(about(&claim.transfer, Reason::new(Code::Conflict, message)));
            }
        }
    }

    /// Checks that `end` ends this round of this transfer, and otherwise returns the problem.
    fn check_round_end(
        &mut self,
        evaluation: &Evaluation<'_>,
        transfer: &SignedIntent,
        round: u8,
        end: &RoundEnd,
    ) -> Result<(), &'static str> {
        match end {
            // The policy does not know the key's members, so the node verifies the commitments.
            RoundEnd::Waived(commitments) => self.obligations.waived.push(UnsignedRound {
                transfer: transfer.clone(),
                round,
                round_id: round_id(&transfer.digest(), round),
                waivers: commitments.clone(),
            }),
            RoundEnd::Observed(all) => {
                observations_end_round(evaluation.document, transfer, round, all)
                    .ok_or("its observations disagree, or are fewer than the policy requires")?;
            }
            RoundEnd::Retry(signed) => {
                let retry = RetryIntent::decode(&signed.intent().raw_tx)
                    .ok()
                    .filter(|retry| {
                        retry.round == round && retry.transfer.digest() == transfer.digest()
                    })
                    .ok_or("its retry is for another transfer or round")?;
                if retry.is_ending {
                    return Err("its approvers allowed a refund, and no further round");
                }
                self.check_retry(evaluation, signed, &retry);
            }
        }
        Ok(())
    }

    /// Authenticates a retry and counts its approvals.
    fn check_retry(
        &mut self,
        evaluation: &Evaluation<'_>,
        signed: &SignedIntent,
        retry: &RetryIntent,
    ) {
        let request = match evaluation.request(signed) {
            Ok(request) => request,
            Err(reasons) => {
                self.denials.extend(reasons.into_iter().map(|reason| about(signed, reason)));
                return;
            }
        };

        let scope = IntentScope::of(signed, evaluation, self.first_seen);
        let evaluation = scope.narrow(evaluation);
        let mut denials = Vec::new();
        let conditions = retry_conditions(&evaluation, signed, retry, &request, &mut denials);
        self.add(signed, conditions, denials);
    }

    /// Adds the result for one intent. The attempt may be signed only while every intent may be, so
    /// it takes the latest start and the earliest expiry.
    fn add(&mut self, signed: &SignedIntent, mut conditions: Conditions, denials: Vec<Reason>) {
        self.denials.extend(denials.into_iter().map(|reason| about(signed, reason)));
        self.approvers.append(&mut conditions.approvers);

        let Needs { reasons, not_before_ms, expires_ms, .. } = conditions.into_needs();
        self.needs.reasons.extend(reasons.into_iter().map(|reason| about(signed, reason)));
        self.needs.not_before_ms = self.needs.not_before_ms.max(not_before_ms);
        self.needs.expires_ms = self.needs.expires_ms.min(expires_ms);
    }

    /// Returns the decision on the attempt. A denial takes precedence over an unmet condition.
    fn into_decision(self, signed: &SignedIntent, request: Request<'_>) -> Decision {
        let Self { denials, needs, closes_ms, rules, approvers, demands, obligations, .. } = self;
        if !denials.is_empty() {
            return Decision::Denied(denials);
        }
        if !needs.reasons.is_empty() {
            return Decision::Needs(needs);
        }

        let rules = rules.into_iter().collect();
        Decision::Pass(Box::new(Pass {
            demands: demands.into_values().collect(),
            closes_ms,
            obligations: Some(obligations),
            ..Pass::new(signed, request, rules, approvers, needs.expires_ms)
        }))
    }
}

/// Names the request that a reason is about.
fn about(signed: &SignedIntent, reason: Reason) -> Reason {
    let message = format!("request {}: {}", hex::encode(signed.digest()), reason.message);
    Reason { message, ..reason }
}
