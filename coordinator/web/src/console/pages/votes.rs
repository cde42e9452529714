//! The votes on a request, and the reasons why it waits or has ended.

use std::collections::BTreeMap;

use quorate_coordinator_engine::intake::hold::is_hold;
use quorate_coordinator_store::{state::State, store::Record};
use quorate_policy::evaluate::Code;
use quorate_proto::v1::{self, BudgetStatus};

use super::review::is_from_gate;
use crate::console::{
    display::{self, Fact, Mark, Time, Tone},
    rejection,
    text::Text,
};

pub(super) struct Vote<'a> {
    pub(super) person: &'a str,
    pub(super) decision: Mark,
    pub(super) time: Time,
    pub(super) reason: Option<String>,
}

/// Returns the groups whose approvals a request waits for.
fn missing_groups(record: &Record) -> &[v1::GroupNeed] {
    match &record.status.needs {
        Some(needs) if record.state == State::Announced => &needs.groups,
        _ => &[],
    }
}

/// Returns whether a group still lacks this person's approval.
pub(super) fn is_missing(record: &Record, person: &String) -> bool {
    missing_groups(record).iter().any(|need| need.candidates.contains(person))
}

/// Returns each person's latest vote. `may_be_paid` is for a transfer that a rejection has not ended.
pub(super) fn latest(t: Text, record: &Record, may_be_paid: bool) -> Vec<Vote<'_>> {
    let reasons = record.approvals.iter().filter_map(|statement| rejection::reason_of(statement));
    let mut reasons = BTreeMap::from_iter(reasons);

    let mut votes = BTreeMap::new();
    for vote in &record.status.approvals {
        let person = &vote.person;
        let (tone, key, reason) = match vote.decision.as_str() {
            "approve" if is_missing(record, person) => (Tone::Calm, "request.void", None),
            "approve" => (Tone::Good, "request.approved", None),
            "reject" if may_be_paid => {
                (Tone::Wait, "request.asked_to_stop", reasons.remove(person))
            }
            "reject" => (Tone::Bad, "request.rejected", reasons.remove(person)),
            _ => continue,
        };
        let decision = tone.says(t.say(key));
        votes.insert(person, Vote { person, decision, time: Time::at(vote.issued_ms), reason });
    }
    votes.into_values().collect()
}

/// Explains why a request is waiting, or how it ended. `is_raw` is false for a transfer or a retry.
pub(super) fn explain(
    t: Text,
    record: &Record,
    is_raw: bool,
    budgets: &[BudgetStatus],
) -> Vec<Fact> {
    let status = &record.status;
    if record.state == State::Released && is_raw {
        let signed_by = t.one("request.signed_by", t.list(&status.signers));
        return vec![Fact::new(signed_by, t.say("request.broadcast"))];
    }

    let groups = missing_groups(record);
    let mut facts = Vec::new();
    for need in groups {
        let progress = t.fill("request.progress", &[&need.have, &need.min, &need.group]);
        facts.push(Fact::new(progress, display::candidates(t, &need.candidates)));
    }

    let has_void_vote = status.approvals.iter().any(|vote| is_missing(record, &vote.person));
    for reason in &status.reasons {
        let is = |code: Code| reason.code == code.as_str();
        // The page's notes explain budgets, holds and rejections.
        let is_budget =
            budgets.iter().any(|bound| bound.is_exceeded && bound.budget == reason.rule);
        let is_shown_above = is(Code::ApprovalsMissing)
            || is(Code::Rejected)
            || is_hold(reason)
            || (is(Code::Limit) && is_budget);
        let is_outdated = is(Code::ApprovalIgnored) && !has_void_vote;
        // For these codes the page already shows the details in the reader's language.
        let has_translation = is(Code::Delay) || is(Code::Frozen);
        let detail = if has_translation { "" } else { &reason.message };
        if is_from_gate(reason) {
            facts.push(Fact::new(t.say("request.gate"), detail));
        } else if !is_shown_above && !is_outdated {
            facts.push(Fact::new(t.name("reason", &reason.code), detail));
        }
    }

    // The request of a transfer fails while the transfer may be paid.
    if is_raw && let Some(failure) = &status.failure {
        facts.push(Fact::new(t.say("request.failure"), &failure.message));
    }
    facts
}
