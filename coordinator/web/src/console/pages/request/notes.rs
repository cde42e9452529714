//! The notes above a request: why it waits, what happens if nobody acts, and how it has ended.

use quorate_coordinator_engine::intake::hold;
use quorate_coordinator_store::{state::State, store::Record};
use quorate_policy::{document::Document, evaluate::Code};
use quorate_proto::{
    states::{Stateful as _, TransferState},
    v1::{self, BudgetStatus, TransferClosing},
};

use crate::console::{
    display::{Time, Tone},
    pages::{budgets, inbox::deadline_ms, review::Review},
    text::Text,
    transfer_status,
    visit::Visit,
};

pub(in crate::console::pages) struct Note {
    /// Its class in the page.
    pub(in crate::console::pages) kind: &'static str,
    pub(in crate::console::pages) tone: Tone,
    pub(in crate::console::pages) title: String,
    pub(in crate::console::pages) text: String,
    /// The time with which the text ends.
    pub(in crate::console::pages) time: Option<Time>,
}

impl Note {
    pub(super) fn shortfall(t: Text) -> Self {
        let title = t.say("request.shortfall").to_owned();
        Self {
            kind: "shortfall unverified",
            tone: Tone::Wait,
            title,
            text: String::new(),
            time: None,
        }
    }

    /// Says whether and when a payment that exceeds a budget goes on by itself.
    pub(super) fn budget(
        visit: &Visit,
        record: &Record,
        review: &Review,
        bounds: &[BudgetStatus],
    ) -> Option<Self> {
        let t = visit.guest.t;
        let document = visit.document();
        let reasons = &record.status.reasons;
        let exceeded = Vec::from_iter(bounds.iter().filter(|bound| bound.is_exceeded));
        let note = |tone, title, text: &str| Self {
            kind: "budget-note",
            tone,
            title,
            text: text.to_owned(),
            time: None,
        };

        let mut holds = reasons.iter().filter(|reason| hold::is_hold(reason));
        if holds.any(|reason| hold::takes_no_approvals(document, &reason.rule)) {
            let title = t.say("budget.unapprovable").to_owned();
            return Some(note(Tone::Bad, title, t.say("budget.unapprovable_lead")));
        }

        if let Some(bound) = exceeded.iter().find(|bound| budgets::never_fits(bound)) {
            let title = t.one("budget.exceeds", &bound.budget);
            return Some(note(Tone::Wait, title, t.say("budget.never_fits")));
        }

        // A new warning is recorded as a hold only by the next evaluation.
        let is_hold = |reason: &&v1::Reason| {
            hold::is_hold(reason)
                || (!review.warnings.is_empty() && hold::awaits_budget_approval(document, reason))
        };
        if let Some(reason) = reasons.iter().find(is_hold) {
            let title = t.one("budget.held_by", &reason.rule);
            return Some(note(Tone::Bad, title, t.say("budget.held_lead")));
        }

        let title = t.one("budget.exceeds", &exceeded.first()?.budget);
        let ends_with_refill = |reason: &v1::Reason| {
            reason.code == Code::ApprovalIgnored.as_str()
                || exceeded.iter().any(|bound| bound.budget == reason.rule)
        };
        if !reasons.iter().all(ends_with_refill)
            || visit.calls.lacks_approvals_despite_refill(record)
        {
            return Some(note(Tone::Wait, title, t.say("budget.waits_for_more")));
        }

        let refills_ms = exceeded.iter().map(|bound| bound.refills_ms).max()?;
        if exceeded.iter().any(|bound| bound.refills_ms == 0) {
            return Some(note(Tone::Wait, title, t.say("budget.goes_on")));
        }
        // The delay of a budget that requires no approval may end before it refills.
        let delay_end_ms = match &record.status.needs {
            Some(needs) if needs.groups.is_empty() && has_reason(record, Code::Delay) => {
                needs.not_before_ms
            }
            _ => u64::MAX,
        };
        let time_ms = refills_ms.min(delay_end_ms);
        if time_ms >= deadline_ms(record) {
            return Some(note(Tone::Wait, title, t.say("budget.expires_waiting")));
        }
        Some(Self {
            time: Some(Time::at(time_ms)),
            ..note(Tone::Wait, title, t.say("budget.goes_on_at"))
        })
    }

    /// Names who has rejected a request, and says whether a stopped transfer can still pay.
    pub(super) fn ending(
        t: Text,
        document: &Document,
        record: &Record,
        transfer: Option<&v1::TransferStatus>,
        closing: &TransferClosing,
    ) -> Option<Self> {
        let rejection = rejecter(document, record).map(|name| t.one("request.rejected_by", name));
        let note = |tone, title, text: &str| Self {
            kind: "ending",
            tone,
            title,
            text: text.to_owned(),
            time: None,
        };
        let Some(transfer) = transfer else {
            return Some(note(Tone::Calm, rejection?, ""));
        };

        let is_stopped = record.state != State::Announced || record.status.needs.is_none();
        let is_closed_unpaid = transfer_status::is_safe_to_pay_again(transfer)
            || (transfer.is(TransferState::Failed) && !closing.commitments.is_empty());
        if transfer.is(TransferState::Final) {
            Some(note(Tone::Wait, rejection?, t.say("request.paid_anyway")))
        } else if is_closed_unpaid {
            let text = t.one("request.safe", transfer_status::next_reference(transfer));
            Some(note(Tone::Calm, rejection.unwrap_or_default(), &text))
        } else if is_stopped {
            let title = rejection.unwrap_or_else(|| t.say("request.stopped").to_owned());
            Some(note(Tone::Bad, title, t.say("request.can_still_pay")))
        } else {
            None
        }
    }
}

/// Returns whose rejection has ended a request. That of a machine counts only under some rules.
fn rejecter<'r>(document: &Document, record: &'r Record) -> Option<&'r str> {
    let vote = record.status.approvals.iter().rfind(|vote| vote.decision == "reject")?;
    let is_person = document.voter(&vote.person).is_none_or(|voter| voter.is_person());
    (is_person || has_reason(record, Code::Rejected)).then_some(vote.person.as_str())
}

fn has_reason(record: &Record, code: Code) -> bool {
    record.status.reasons.iter().any(|reason| reason.code == code.as_str())
}
