//! Evaluates a receipt's policy again, as far as that is possible without the nodes' ledgers.

use std::collections::BTreeSet;

use quorate_policy::{
    amount::Amount,
    conflict::ConflictKey,
    context::SummaryVersion,
    evaluate::{
        Explanation, Facts, Fraction, Outline, Reason,
        approval_times::{approval_delays, has_approval_delay, time_key_of},
        explanation::{explain_as, explain_with},
    },
    ledger::{EarlierRequest, LedgerView, ScopeKey},
    limit_counter::{LimitCounter, LimitDemand, LimitOutcome},
    payload::Attempt,
    statement::SignedStatement,
    time::Period,
};

use super::{VerifyError, attestation::Attestation, statements::ApprovalContext};

/// Maximum number of policy evaluations, since each one verifies every statement again.
pub(super) const MAX_EVALUATIONS: usize = 256;

/// A ledger without other payments. Earlier spending cannot be verified here, so the nodes are
/// trusted for it.
struct IsolatedLedger {
    /// The request that this one replaces.
    replaced: Option<EarlierRequest>,
    /// Whether the request is a relayer's cancellation.
    is_cancellation: bool,
}

impl LedgerView for IsolatedLedger {
    fn sum(&self, _: &ScopeKey, _: u64) -> Amount {
        Amount::ZERO
    }

    fn count(&self, _: &ScopeKey, _: u64) -> u64 {
        0
    }

    fn charged(&self, _: &LimitCounter, _: u64) -> Option<Amount> {
        Some(Amount::ZERO)
    }

    fn conflict(&self, _: &[u8; 32]) -> Option<[u8; 32]> {
        None
    }

    fn holder(&self, _: &[u8; 32], _: u64) -> Option<[u8; 32]> {
        None
    }

    fn earlier(&self, _: &[ConflictKey], _: u64) -> Option<EarlierRequest> {
        self.replaced.clone()
    }

    /// A cancellation may exceed a limit by taking the place of an attempt that only nodes know.
    fn weigh(&self, _: &LimitDemand, _: &[ConflictKey]) -> Option<LimitOutcome> {
        self.is_cancellation.then_some(LimitOutcome::Fits)
    }

    /// Only the nodes know whether they had signed the payment that a fee bump repeats.
    fn has_signed(&self, _: &[ConflictKey]) -> bool {
        true
    }
}

/// Evaluates the policy at the times at which nodes released their signature shares, with the
/// decoders of the version that they logged.
///
/// The receipt does not say when a node first saw the request, so each rule's delay, and the risk
/// gate's timeout, is tried in turn as having just ended. The same time serves for the approvals.
pub(super) fn evaluate_policy(
    context: &ApprovalContext,
    statements: &[SignedStatement],
    attestations: &[Attestation],
    version: SummaryVersion,
) -> Result<Box<Outline>, VerifyError> {
    let document = &context.document;
    let rule_delays = document.rules().iter().map(|rule| rule.delay);
    let delays = rule_delays.chain(approval_delays(document)).map(Period::as_ms);
    let gate_timeout = document.gate().map(|gate| gate.timeout().as_ms());
    let delays = BTreeSet::from_iter(delays.chain(gate_timeout).chain([0]));
    let times = BTreeSet::from_iter(attestations.iter().map(|node| node.logged.entry.at_ms));
    let combinations =
        times.iter().flat_map(|time| delays.iter().map(move |delay| (*time, *delay)));

    // The requests and approvals that have a delay of their own.
    let mut delayed =
        Vec::from_iter(context.embedded.iter().map(|request| request.signed.digest()));
    if has_approval_delay(document) {
        delayed.extend(statements.iter().filter_map(time_key_of));
    }

    let attempt = Attempt::decode(&context.request.signed.intent().raw_tx);
    let is_cancellation = attempt.is_ok_and(|attempt| attempt.claims.is_empty());
    let mut fewest_reasons: Option<Vec<Reason>> = None;
    for (now_ms, delay_ms) in combinations.take(MAX_EVALUATIONS) {
        let first_seen_ms = now_ms.saturating_sub(delay_ms);
        let replaced = context.replaced.as_ref().map(|request| EarlierRequest {
            signed: request.signed.clone(),
            approvals: Vec::new(),
            first_seen_ms,
        });
        let ledger = IsolatedLedger { replaced, is_cancellation };
        let facts = Facts {
            now_ms,
            first_seen_ms: Some(first_seen_ms),
            frozen: false,
            ledger: &ledger,
            share_of_limit: Fraction::WHOLE,
        };

        let ApprovalContext { hash, wallet, request, .. } = context;
        let policy = (document, hash);
        let explanation = if delayed.is_empty() {
            explain_as(version, policy, wallet, &request.signed, statements, &facts)
        } else {
            let first_seen = delayed.iter().map(|digest| (*digest, first_seen_ms));
            explain_with(policy, wallet, &request.signed, statements, &facts, &first_seen.collect())
        };

        let reasons = match explanation {
            Explanation::WouldSign { outline, .. } => return Ok(outline),
            Explanation::Denied(denied) => denied.reasons,
            Explanation::Needs(needs) => needs.reasons,
        };
        if fewest_reasons.as_ref().is_none_or(|fewest| reasons.len() < fewest.len()) {
            fewest_reasons = Some(reasons);
        }
    }

    let reasons = Vec::from_iter(fewest_reasons.into_iter().flatten().map(|reason| reason.message));
    let mut why = format!("it does not allow the request: {}", reasons.join("; "));
    if times.len().saturating_mul(delays.len()) > MAX_EVALUATIONS {
        why.push_str("; too many combinations of delay and time to try them all");
    }
    Err(VerifyError::new("policy", why))
}
