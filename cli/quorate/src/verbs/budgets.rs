//! The use of budgets, as text and JSON. All of it is the coordinator's claim.
//!
//! A *bound* is one maximum of a budget: an amount or a count, for one payment or for a window.

use std::cmp::Reverse;

use quorate_client::{
    Client, RequestId,
    budgets::{BudgetList, BudgetStatus},
};
use quorate_policy::{
    digits::group_digits,
    document::Document,
    time::{Period, format_utc},
};
use serde_json::{Value, json};

use crate::output::printable;

/// The most counters in the text of the cluster's status.
const MAX_IN_STATUS: usize = 10;

/// Returns the bounds that apply to a waiting request. They only add to its status, so an error
/// must not hide that status or change its exit code.
pub(super) async fn of_request(client: &Client, id: RequestId) -> Vec<BudgetStatus> {
    client.request_budgets(id).await.map(|list| list.budgets).unwrap_or_default()
}

/// Relabels the budgets in formatted reasons. A reason's `rule` may be the id of a budget, which
/// only the policy can tell.
pub(super) fn relabel(policy: Option<&Document>, reasons: String) -> String {
    let ids = policy.into_iter().flat_map(Document::budgets).map(|budget| budget.id());
    ids.fold(reasons, |text, id| text.replace(&format!("(rule {id})"), &format!("(budget {id})")))
}

/// Formats a number in the unit of a bound.
fn amount(status: &BudgetStatus, number: &str) -> String {
    let unit = match (status.unit.as_deref(), number) {
        (Some(unit), _) => unit,
        (None, "1") => "payment",
        (None, _) => "payments",
    };
    format!("{} {unit}", group_digits(number))
}

/// Describes what is left of a bound, and whether the request fits it.
fn usage(status: &BudgetStatus) -> String {
    let amount = |number: &Option<String>| number.as_deref().map(|text| amount(status, text));
    let asked = amount(&status.asked);
    let max = amount(&status.max).unwrap_or_default();
    let (Some(left), Some(window_ms)) = (amount(&status.left), status.window_ms) else {
        return match asked {
            Some(asked) => format!("{asked} exceeds the {max} for one payment"),
            None => "never fits, because the budget cannot determine its value".to_owned(),
        };
    };

    let cause = if status.is_reduced { " (reduced: a node is or was away)" } else { "" };
    let remainder = format!("{left} left of {max} in {}{cause}", Period::from_ms(window_ms));
    let refill = status.refills_ms.map(format_utc);
    match (asked, refill) {
        (None, None) => remainder,
        (None, Some(time)) => format!("{remainder}; refills from {time}"),
        (Some(asked), _) if !status.is_exceeded => format!("{asked} fits the {remainder}"),
        (Some(asked), None) => format!("{asked} exceeds the {remainder}"),
        (Some(asked), Some(time)) => format!("{asked} exceeds the {remainder}; fits from {time}"),
    }
}

/// Describes a bound on one line.
pub(super) fn sentence(status: &BudgetStatus) -> String {
    let owner = status.initiator.as_ref().or(status.wallet.as_ref());
    let owner = owner.map(|owner| format!(" for {owner}")).unwrap_or_default();
    let cap = if status.is_hard_cap { " (hard cap)" } else { "" };
    let name = printable(&format!("{}{owner}{cap}", status.budget));
    format!("{name}: {}", printable(&usage(status)))
}

/// Formats the counters for the cluster's status, those in use first.
pub(super) fn status_lines(list: &BudgetList) -> String {
    let mut counters = Vec::from_iter(&list.budgets);
    counters.sort_by_key(|status| Reverse(status.left != status.max));
    let shown = counters.into_iter().take(MAX_IN_STATUS);
    let mut text: String =
        shown.map(|status| format!("budget    {}\n", sentence(status))).collect();

    let omitted = usize::try_from(list.omitted).unwrap_or(usize::MAX);
    let more = list.budgets.len().saturating_sub(MAX_IN_STATUS).saturating_add(omitted);
    if more > 0 {
        text.push_str(&format!("budget    and {more} more; --json lists up to 1,000\n"));
    }
    text
}

pub(super) fn objects(budgets: &[BudgetStatus]) -> Value {
    let object = |status: &BudgetStatus| {
        json!({
            "budget": status.budget, "bound": status.bound, "unit": status.unit, "initiator": status.initiator,
            "wallet": status.wallet, "window_ms": status.window_ms, "max": status.max, "used": status.used,
            "left": status.left, "reduced": status.is_reduced.then_some(true),
            "refills_ms": status.refills_ms,
            "hard_cap": status.is_hard_cap, "asked": status.asked, "exceeded": status.is_exceeded,
        })
    };
    budgets.iter().map(object).collect()
}
