//! Evaluates an attempt that pays nobody: it uses up a conflict key or reclaims markers.
//!
//! An *attempt* is a relayer's request to sign one transaction. A *conflict key* is something that
//! only one transaction can use, such as a nonce, so using it up cancels a stuck payment. A
//! *marker* is a Solana account whose creation keeps a transfer from being paid twice. Such an
//! attempt still costs a fee, so their number is limited, and the fee must fit the wallet's limits.

use crate::base::amount::Amount;
use crate::chains::intent::SignedIntent;
use crate::chains::types::Asset;
use crate::rules::document::relayer::CancellationLimit;
use crate::rules::document::{Document, Rule, Wallet};
use crate::rules::evaluate::conditions::{Candidate, Evaluation};
use crate::rules::evaluate::gate::GateOutcome;
use crate::rules::evaluate::reason::{Code, Reason};
use crate::rules::evaluate::request::Request;
use crate::rules::evaluate::rules::Matched;
use crate::rules::evaluate::transfers::relayer;
use crate::rules::evaluate::{Decision, Pass, blocked, limits};
use crate::rules::ledger::Debit;
use crate::rules::limit_counter::{CountedQuantity, LimitCounter, LimitDemand};
use crate::rules::scope_key::ScopeKey;

/// Evaluates a cancellation. The relayer's `cancellations` take the place of an allow rule, while
/// deny rules and restrictions still apply. A cancellation may use a conflict key that another
/// request holds.
pub(super) fn decide<'a>(
    evaluation: &Evaluation<'a>,
    signed: &SignedIntent,
    mut request: Request<'a>,
    mut denials: Vec<Reason>,
) -> Decision {
    evaluation.find_rules(&request).check_denies(&request, &mut denials);
    blocked::check(evaluation.document, &request, &mut denials);

    let fee_rule = highest_fee_limits(evaluation.document, request.wallet);
    let mut matched = Matched::default();
    if let Some(rule) = &fee_rule {
        matched.add(rule, &request);
    }
    let mut demands = evaluation.check_limits(&mut matched, &request, &mut denials);
    match relayer(evaluation, &request).map(|relayer| (&relayer.id, relayer.cancellations)) {
        Ok((_, Some(limit))) => demands.push(count(evaluation, limit, &mut request, &mut denials)),
        Ok((id, None)) => denials.push(
            Reason::new(Code::NoRule, format!("relayer {id} may not cancel"))
                .remedy("set its cancellations in the policy"),
        ),
        Err(reason) => denials.push(reason),
    }

    let candidate = Candidate::new(signed, &request);
    let conditions =
        evaluation.check_conditions(&candidate, &matched, GateOutcome::NoEffect, &mut denials);

    if !denials.is_empty() {
        return Decision::Denied(denials);
    }
    if !conditions.are_met() {
        return Decision::Needs(conditions.into_needs());
    }

    // The rule whose limits bound the fee does not allow the cancellation, so it is not named.
    let restrictions = matched.allows().filter(|rule| Some(*rule) != fee_rule.as_ref());
    let rules = restrictions.map(|rule| rule.id.clone()).collect();
    let pass = Pass::new(signed, request, rules, conditions.approvers, conditions.needs.expires_ms);
    Decision::Pass(Box::new(Pass { demands, ..pass }))
}

/// Returns a rule with only the rolling limits on the coin of the wallet's rule that may spend the
/// most. Limits count the spending under every rule, so payments would use up a lower one.
fn highest_fee_limits(document: &Document, wallet: &Wallet) -> Option<Rule> {
    let covers_wallet =
        |rule: &&Rule| rule.matches.wallets.as_ref().is_none_or(|all| all.contains(&wallet.id));
    let widest =
        document.rules().iter().filter(covers_wallet).max_by_key(|rule| rule.fee_bound())?;
    Some(Rule { limits: widest.fee_limits(), ..Rule::requiring(widest.id.clone(), Vec::new()) })
}

/// Checks the limit and adds the debit by which ledgers count the cancellation: nothing, to an
/// address that is derived from the wallet's id. All of the wallet's deposit addresses then share
/// one counter, on which its payments do not count.
fn count(
    evaluation: &Evaluation<'_>,
    CancellationLimit { count, window }: CancellationLimit,
    request: &mut Request<'_>,
    denials: &mut Vec<Reason>,
) -> LimitDemand {
    let wallet = request.wallet.id.clone();
    let chain = request.wallet.chain;
    let to = request.cancellations_address();
    let scope = ScopeKey::Destination { chain, to, asset: None };

    let demand = LimitDemand {
        meter: LimitCounter::new(&scope, window, CountedQuantity::Requests),
        name: format!("{window} limit on cancellations of wallet {wallet}"),
        asked: Amount::from_u64(1),
        limit: Amount::from_u64(count.into()),
    };
    denials.extend(limits::check_requests(&scope, &demand, request, &evaluation.facts));

    let asset = Asset::Native;
    let amount = Amount::ZERO;
    request.debits.insert(0, Debit { wallet, chain, destination: Some(to), asset, amount });
    demand
}
