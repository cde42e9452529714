//! Applies the risk gate's answer, or its absence, to a request.
//!
//! The risk gate is an external service that screens requests. Its signed answers are, from the
//! mildest to the strictest: `go`, `ask` (more approvers are needed) and `refuse`. It can never
//! allow what the rules do not. The policy's `silence` is the answer that is assumed after a
//! timeout.

use super::Facts;
use super::reason::{Code, Reason};
use super::request::Request;
use super::rules::Matched;
use crate::base::credential::CredentialKey;
use crate::base::time::format_utc;
use crate::chains::intent::Intent;
use crate::rules::document::gate_answer::Answer;
use crate::rules::document::{Document, Gate};
use crate::rules::gate::{SignedGateAnswer, question};
use crate::rules::statement::SignedStatement;

impl Reason {
    /// The start of the message of a wait for the risk gate's answer, whose code is that of a delay.
    #[doc(hidden)]
    pub const AWAITS_GATE: &str = "waiting for the answer of risk gate";
}

/// The effect of the risk gate on a request that it has not refused.
#[derive(Debug)]
pub(super) enum GateOutcome {
    /// It adds nothing to the rules.
    NoEffect,
    /// It may still answer until this time, in Unix milliseconds.
    Until(u64, Reason),
    /// The gate's approvers must approve, for this reason.
    Asks(Reason),
}

/// Adds a denial if the gate refuses, and requires the gate's approvers if it asks.
pub(super) fn check<'d>(
    document: &'d Document,
    intent: &Intent,
    request: &Request<'_>,
    statements: &[SignedStatement],
    facts: &Facts<'_>,
    matched: &mut Matched<'d>,
    denials: &mut Vec<Reason>,
) -> GateOutcome {
    let gate = document.gate();
    let Some(gate) = gate.filter(|gate| gate.covers(&request.wallet.id)) else {
        return GateOutcome::NoEffect;
    };

    let id = gate.id();
    let silence = gate.silence();
    let (signed_answer, outdated) = strictest(document, gate, intent, request, statements);
    let (answer, why) = match signed_answer {
        // A suspended gate's answer is raised to `silence`, but never lowered: one person can order
        // a suspension, so it must not cancel a refusal.
        Some(signed_answer)
            if signed_answer.answer < silence
                && document.is_suspended(&CredentialKey::Ed25519(*gate.key())) =>
        {
            let why = format!("the key of risk gate {id} is suspended, which counts as {silence}");
            (silence, why)
        }
        Some(SignedGateAnswer { answer, reason, .. }) if reason.is_empty() => {
            (answer, format!("risk gate {id} said {answer}"))
        }
        Some(SignedGateAnswer { answer, reason, .. }) => {
            (answer, format!("risk gate {id} said {answer}: {reason:?}"))
        }
        None => {
            let seen_ms = facts.first_seen_ms.unwrap_or(facts.now_ms);
            let until_ms = seen_ms.saturating_add(gate.timeout().as_ms());
            if facts.now_ms < until_ms {
                let until = format_utc(until_ms);
                let reason = Reason::new(Code::Delay, format!("{} {id}", Reason::AWAITS_GATE))
                    .rule(id)
                    .remedy(format!("no answer by {until} counts as {silence}"));
                return GateOutcome::Until(until_ms, reason);
            }
            let timeout = gate.timeout();
            let why = format!(
                "risk gate {id} gave no valid answer within {timeout}, which counts as {silence}"
            );
            (silence, why)
        }
    };

    // An answer under a former name or key cannot be verified, so it only escalates to approvers.
    let (answer, why) = match outdated {
        Some(before) if before > Answer::Go && answer == Answer::Go => {
            let why =
                format!("a risk gate said {before} under another name or key, which counts as ask");
            (Answer::Ask, why)
        }
        _ => (answer, why),
    };

    match answer {
        Answer::Go => GateOutcome::NoEffect,
        Answer::Ask => {
            matched.add(gate.rule(), request);
            GateOutcome::Asks(Reason::new(Code::ApprovalsMissing, why).rule(id))
        }
        Answer::Refuse => {
            let reason = Reason::new(Code::DeniedByRule, why).rule(id);
            denials.push(
                reason
                    .remedy("ask the risk gate's operator; its refusal is final for this request"),
            );
            GateOutcome::NoEffect
        }
    }
}

/// Returns the strictest verified answer, and the strictest of those that do not verify under the
/// gate's current name and key.
fn strictest(
    document: &Document,
    gate: &Gate,
    intent: &Intent,
    request: &Request<'_>,
    statements: &[SignedStatement],
) -> (Option<SignedGateAnswer>, Option<Answer>) {
    let digest = intent.digest();
    let read = |signed| Some((signed, SignedGateAnswer::enclosed(&digest, signed)?));
    let mut all = statements.iter().filter_map(read).peekable();
    if all.peek().is_none() {
        return (None, None);
    }

    let question = question(intent, &request.transaction);
    let (valid, others): (Vec<_>, Vec<_>) = all.partition(|(signed, signed_answer)| {
        signed.person() == gate.id().as_str() && signed_answer.verifies(gate, &question)
    });

    // A statement signed by an approver is never a gate's answer, whatever its form.
    let is_by_voter = |signed: &SignedStatement| {
        let voter = document.enrolled(signed.person(), signed.credential());
        voter.is_some_and(|(_, key)| signed.verify(&key).is_ok())
    };
    let outdated = others.iter().filter(|(signed, _)| !is_by_voter(signed));
    let valid = valid.into_iter().map(|(_, signed_answer)| signed_answer);
    (
        valid.max_by_key(|signed_answer| signed_answer.answer),
        outdated.map(|(_, signed_answer)| signed_answer.answer).max(),
    )
}
