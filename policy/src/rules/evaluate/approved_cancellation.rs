//! Evaluates a raw request by which people cancel a nonce of a relayed wallet.
//!
//! An unused nonce holds up every later transaction of its account. Restored nodes have no quota in
//! a window that began before the restore, so for a day they sign neither a payment with that nonce
//! nor a relayer's cancellation. An *approved cancellation* has a limit of its own, whose window
//! they know after five minutes. It resets no count, and a relayer cannot request it.

use super::conditions::{Candidate, Evaluation};
use super::gate::GateOutcome;
use super::reason::{Code, Reason};
use super::request::Request;
use super::rules::Matched;
use super::transfers::{relayer, retry_rule};
use super::{Decision, Pass, blocked, limits};
use crate::base::amount::Amount;
use crate::base::time::Period;
use crate::chains::conflict::account_nonce;
use crate::chains::intent::{Intent, SignedIntent};
use crate::chains::types::Asset;
use crate::rules::document::relayer::CancellationLimit;
use crate::rules::document::{Document, Rule, Voter};
use crate::rules::limit_counter::{CountedQuantity, LimitCounter, LimitDemand};
use crate::rules::scope_key::ScopeKey;

/// The part before the first colon of an approved cancellation's idempotency key. The request
/// selects this evaluation itself, so that no tightening can switch it on or off.
pub const KEY_PREFIX: &str = "cancel-nonce";

const WINDOW: Period = Period::from_ms(5 * 60_000);

/// Earlier releases let backends choose any idempotency key. So the prefix has no meaning under
/// their schemas, nor for a transaction that does more than use up a nonce.
pub(super) fn is_requested(intent: &Intent, request: &Request<'_>) -> bool {
    intent.idempotency_key.split_once(':').is_some_and(|(prefix, _)| prefix == KEY_PREFIX)
        && request.document.has_safe_meanings()
        && request.is_cancellation()
        && account_nonce(&request.transaction.conflicts).is_some()
}

/// Evaluates it like a relayer's cancellation: no allow rule applies, deny rules and restrictions
/// do, and another request may hold the nonce.
pub(super) fn decide<'a>(
    evaluation: &Evaluation<'a>,
    signed: &SignedIntent,
    mut request: Request<'a>,
    mut denials: Vec<Reason>,
) -> Decision {
    request.check_wallet_bounds(&mut denials);
    evaluation.find_rules(&request).check_denies(&request, &mut denials);
    blocked::check(evaluation.document, &request, &mut denials);

    let (rule, cancellations) = match terms(evaluation, &request) {
        Ok(terms) => terms,
        Err(reason) => {
            denials.push(reason);
            return Decision::Denied(denials);
        }
    };
    let mut matched = Matched::default();
    matched.add(&rule, &request);
    let mut demands = evaluation.check_limits(&mut matched, &request, &mut denials);
    demands.push(count_fee(evaluation, cancellations, &mut request, &mut denials));

    let candidate = Candidate::new(signed, &request);
    let conditions =
        evaluation.check_conditions(&candidate, &matched, GateOutcome::NoEffect, &mut denials);
    if !denials.is_empty() {
        return Decision::Denied(denials);
    }
    if !conditions.are_met() {
        return Decision::Needs(conditions.into_needs());
    }

    let rules = matched.allows().map(|rule| rule.id.clone()).collect();
    let pass = Pass::new(signed, request, rules, conditions.approvers, conditions.needs.expires_ms);
    Decision::Pass(Box::new(Pass { demands, ..pass }))
}

/// Returns the approvals, as a rule with the name of the wallet's relayer, and that relayer's limit.
fn terms(
    evaluation: &Evaluation<'_>,
    request: &Request<'_>,
) -> Result<(Rule, CancellationLimit), Reason> {
    let relayer = relayer(evaluation, request)?;
    let Some(cancellations) = relayer.cancellations else {
        let message = format!("relayer {} allows no cancellations", relayer.id);
        return Err(
            Reason::new(Code::NoRule, message).remedy("set its cancellations in the policy")
        );
    };

    let mut rule = retry_rule(relayer)?;
    count_initiator(evaluation.document, request, &mut rule);
    Ok((rule, cancellations))
}

/// Lets a person's request stand for their approval, because a total loss may leave no backend and
/// no more people than a quorum. Each group still needs somebody else.
fn count_initiator(document: &Document, request: &Request<'_>, rule: &mut Rule) {
    let Some(Voter::Person(person)) = document.voter(request.initiator.as_str()) else {
        return;
    };
    for requirement in &mut rule.require {
        if person.groups.contains(&requirement.group) {
            requirement.min = requirement.min.saturating_sub(1).max(1);
        }
    }
}

/// Checks the limit under which approvers spend fees no faster than the relayer can. The fee is
/// booked to the wallet's address for cancellations, so that no payment takes up this limit.
fn count_fee(
    evaluation: &Evaluation<'_>,
    CancellationLimit { count, window }: CancellationLimit,
    request: &mut Request<'_>,
    denials: &mut Vec<Reason>,
) -> LimitDemand {
    let wallet = request.wallet;
    let to = request.cancellations_address();
    for debit in &mut request.debits {
        debit.destination.get_or_insert(to);
    }

    let share_ms = WINDOW.as_ms().saturating_mul(count.into()).min(window.as_ms());
    let scope = ScopeKey::Destination { chain: wallet.chain, to, asset: Some(Asset::Native) };
    let demand = LimitDemand {
        meter: LimitCounter::new(&scope, WINDOW, CountedQuantity::Amounts),
        name: format!("{WINDOW} limit on approved cancellations of wallet {}", wallet.id),
        asked: request.transaction.fee_max,
        limit: wallet.max_fee.scaled_floor(share_ms, window.as_ms()).unwrap_or(Amount::ZERO),
    };
    let facts = &evaluation.facts;
    denials.extend(limits::check_amount(&scope, &demand, Asset::Native, request, facts));
    demand
}
