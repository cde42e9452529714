//! The editors' refusals and warnings in the reader's language. Their own messages name the CLI's
//! flags and the document's keys.

use quorate_policy::{
    document::Document,
    lint::budgets::{BudgetFinding, Concern},
};
use quorate_policy_editors::{Cause, Caution, EditError, ErrorKind, TokenGap};

use super::{change::Refusal, subjects::Topic};
use crate::console::{display, text::Text};

pub(super) fn refusal(t: Text, topic: Topic, error: &EditError) -> Refusal {
    let say = |key| t.say(key).to_owned();
    let Some(cause) = &error.cause else {
        return Refusal::general(match error.kind {
            ErrorKind::Layout => t.say("edits.layout"),
            _ => t.name("edit_invalid", topic.name),
        });
    };

    let (field, text) = match cause {
        Cause::TooManyDecimals(decimals) => (None, t.one("edits.too_precise", decimals)),
        Cause::ThresholdAboveLimit => (Some("above"), say("edits.above_limit")),
        Cause::UnclearRule => (Some("rule"), say("edits.unclear_rule")),
        Cause::UnclearGroup => (Some("group"), say("edits.unclear_group")),
        Cause::UnknownToken => (Some("contract"), say("edits.unknown_token")),
        Cause::TokenNamed { name, decimals } => {
            (Some("unit"), t.fill("edits.token_named", &[name, decimals]))
        }
        Cause::TokenAlreadyPaid => (None, say("edits.token_paid")),
        Cause::Bypass(rules) => (Some("widen"), t.one("edits.bypass", t.list(rules))),
        Cause::UnmetQuorum(asked) => {
            (None, t.one("edits.unmet_quorum", display::requirement(t, asked)))
        }
        Cause::TooFewKeys => (None, say("edits.too_few_keys")),
        Cause::OldSchema => (None, say("edits.old_schema")),
    };
    Refusal { field, text }
}

pub(super) fn caution(t: Text, caution: &Caution) -> String {
    match caution {
        Caution::UnboundRule(rule) => t.one("edits.unbound_rule", rule),
        Caution::LowerServiceLimit(rule) => t.one("edits.lower_service_limit", rule),
        Caution::LimitBelowThreshold(rule) => t.one("edits.limit_below_threshold", rule),
        Caution::UnlistedToken { list, token } => t.fill("edits.unlisted_token", &[list, token]),
        Caution::UncheckedDecimals { token, decimals } => {
            t.fill("edits.unchecked_decimals", &[token, decimals])
        }
        Caution::AnyRecipient { wallet, daily_limit, approve_above } => {
            t.fill("edits.any_recipient", &[wallet, daily_limit, approve_above])
        }
        Caution::TokenUnderRule { rule, token, gap } => {
            let key = match gap {
                TokenGap::AlreadyAllowed => "edits.token_already_allowed",
                TokenGap::NotSwept => "edits.token_not_swept",
                TokenGap::NoConditions => "edits.token_without_conditions",
                TokenGap::NotDenied => "edits.token_not_denied",
            };
            t.fill(key, &[rule, token])
        }
        Caution::ValidUntilInForce { holder, .. } => t.one("edits.valid_until_in_force", holder),
    }
}

pub(super) fn finding(t: Text, document: &Document, finding: &BudgetFinding) -> String {
    let id = &finding.budget;
    let mut hard_caps = document.budgets().iter().filter(|budget| budget.is_hard_cap());
    let outcome = if hard_caps.any(|cap| cap.id() == id) {
        t.say("edits.always_refused")
    } else {
        t.say("edits.always_beyond")
    };

    match &finding.concern {
        Concern::CoversNothing => t.one("edits.covers_nothing", id),
        Concern::NeedsNoApproval => t.one("edits.needs_no_approval", id),
        Concern::TooFewApprovers => t.one("edits.too_few_approvers", id),
        Concern::PasskeysSuffice => t.one("edits.passkeys_suffice", id),
        Concern::IgnoresOtherAssets => t.one("edits.ignores_assets", id),
        Concern::NeverCharged(rule) => t.fill("edits.never_charged", &[id, rule]),
        Concern::ExpiresFirst(rule) => t.fill("edits.expires_first", &[id, rule]),
        Concern::Unbounded(rule) => t.fill("edits.unbounded", &[id, rule]),
        Concern::Unmeasured(names) => t.fill("edits.unmeasured", &[id, &t.list(names), &outcome]),
        Concern::UnmeasuredRent(wallet) => t.fill("edits.unmeasured_rent", &[id, wallet, &outcome]),
    }
}
