//! What the risk gate's answer, or its silence, does to a request.

use super::Facts;
use super::reason::{Code, Reason};
use super::request::Request;
use super::rules::Matched;
use crate::credential::CredentialKey;
use crate::document::{Document, Gate};
use crate::gate::{Answer, Said, question};
use crate::intent::Intent;
use crate::statement::SignedStatement;
use crate::time::format_utc;

/// How a request stands with the gate, unless that has refused it.
#[derive(Debug)]
pub(super) enum Gated {
    /// It adds nothing to the rules.
    No,
    /// It has time to answer until then, Unix milliseconds.
    Until(u64, Reason),
    /// Its people must approve, and why.
    Asks(Reason),
}

/// Notes a refusal as a denial, and has the gate's people count among those whom rules ask.
pub(super) fn check<'d>(
    document: &'d Document,
    (intent, request): (&Intent, &Request<'_>),
    statements: &[SignedStatement],
    facts: &Facts<'_>,
    matched: &mut Matched<'d>,
    denials: &mut Vec<Reason>,
) -> Gated {
    let gate = document.gate();
    let Some(gate) = gate.filter(|gate| gate.covers(&request.wallet.id)) else {
        return Gated::No;
    };
    let (id, silence) = (gate.id(), gate.silence());
    let (said, outdated) = strictest(document, gate, intent, request, statements);
    let (answer, why) = match said {
        // A suspension must not take a refusal away: one person can order it.
        Some(said)
            if said.answer < silence
                && document.is_suspended(&CredentialKey::Ed25519(*gate.key())) =>
        {
            let why = format!("the key of risk gate {id} is suspended, which counts as {silence}");
            (silence, why)
        }
        Some(Said { answer, reason, .. }) if reason.is_empty() => {
            (answer, format!("risk gate {id} said {answer}"))
        }
        Some(Said { answer, reason, .. }) => {
            (answer, format!("risk gate {id} said {answer}: {reason:?}"))
        }
        None => {
            let seen_ms = facts.first_seen_ms.unwrap_or(facts.now_ms);
            let until_ms = seen_ms.saturating_add(gate.timeout().as_ms());
            if facts.now_ms < until_ms {
                let until = format_utc(until_ms);
                let reason = Reason::new(Code::Delay, format!("risk gate {id} is to answer first"))
                    .rule(id)
                    .remedy(format!("no answer by {until} counts as {silence}"));
                return Gated::Until(until_ms, reason);
            }
            let timeout = gate.timeout();
            let why = format!(
                "risk gate {id} gave no valid answer within {timeout}, which counts as {silence}"
            );
            (silence, why)
        }
    };
    // Its signature cannot be checked any more, so it ends no request: people decide.
    let (answer, why) = match outdated {
        Some(before) if before > Answer::Go && answer == Answer::Go => {
            let why =
                format!("a risk gate said {before} under another name or key, which counts as ask");
            (Answer::Ask, why)
        }
        _ => (answer, why),
    };
    match answer {
        Answer::Go => Gated::No,
        Answer::Ask => {
            matched.add(gate.rule(), request);
            Gated::Asks(Reason::new(Code::ApprovalsMissing, why).rule(id))
        }
        Answer::Refuse => {
            let reason = Reason::new(Code::DeniedByRule, why).rule(id);
            denials.push(
                reason
                    .remedy("ask the risk gate's operator; its refusal is final for this request"),
            );
            Gated::No
        }
    }
}

/// The strictest of the answers that the gate has signed, and of those that do not verify under its present name and key.
fn strictest(
    document: &Document,
    gate: &Gate,
    intent: &Intent,
    request: &Request<'_>,
    statements: &[SignedStatement],
) -> (Option<Said>, Option<Answer>) {
    let digest = intent.digest();
    let read = |signed| Some((signed, Said::enclosed(&digest, signed)?));
    let mut all = statements.iter().filter_map(read).peekable();
    if all.peek().is_none() {
        return (None, None);
    }
    let question = question(intent, &request.transaction);
    let (valid, others): (Vec<_>, Vec<_>) = all.partition(|(signed, said)| {
        signed.person() == gate.id().as_str() && said.verifies(gate, &question)
    });
    // What a voter has signed is no gate's answer, whatever its form.
    let is_by_voter = |signed: &SignedStatement| {
        let voter = document.enrolled(signed.person(), signed.credential());
        voter.is_some_and(|(_, key)| signed.verify(&key).is_ok())
    };
    let outdated = others.iter().filter(|(signed, _)| !is_by_voter(signed));
    let valid = valid.into_iter().map(|(_, said)| said);
    (valid.max_by_key(|said| said.answer), outdated.map(|(_, said)| said.answer).max())
}
