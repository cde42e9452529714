//! Compares the budgets and prices of two documents.
//!
//! A version is a tightening only if every payment that fits a new budget fits the old one with the
//! same id, and is charged to the same counter and no less. Each change that may break this adds
//! one sentence to `loosened`. A new budget is not compared, because budgets allow nothing.
//!
//! Charges also depend on the names and decimals of assets, on the allow-list and address lists of
//! `except_to`, and on the members of the groups in `above`. Other modules compare those.

use super::approvals::missing_approvals;
use super::failed;
use super::matches::{follows_group, recipients_contain, set_contains};
use super::rules::{is_window_kept, reach};
use crate::rules::document::budget::Budget;
use crate::rules::document::{Document, Match};

pub(super) fn compare_budgets(old: &Document, new: &Document, loosened: &mut Vec<String>) {
    for before in old.budgets() {
        let senders = Match {
            wallets: before.wallets.clone(),
            initiators: before.initiators.clone(),
            ..Match::default()
        };
        let Some(remaining) = reach(&senders, new) else {
            continue;
        };

        let id = &before.id;
        let Some(after) = new.budgets().iter().find(|budget| budget.id == *id) else {
            loosened.push(format!("budget {id} is removed or renamed"));
            continue;
        };

        let gains = match_gains(before, &remaining, after).chain(bound_gains(before, after));
        loosened.extend(gains.map(|gain| format!("budget {id}: {gain}")));
        let gains = above_gains(before, after, new).into_iter();
        loosened.extend(gains.map(|gain| format!("budget {id}: {gain}")));
    }
}

/// Reports new and lower prices, also while no budget uses them: the governors who later add such a
/// budget would not see them among the differences. An asset without a price never fits.
pub(super) fn compare_prices(old: &Document, new: &Document, loosened: &mut Vec<String>) {
    for (symbol, after) in new.prices() {
        let gain = match old.prices().get(symbol) {
            None => "is new",
            Some(before) if before.currency != after.currency => "is in another currency",
            Some(before) if after.ceiling < before.ceiling => "is lowered",
            Some(_) => continue,
        };
        loosened.push(format!("the price of {symbol} {gain}"));
    }
}

/// Lists the ways in which payments escape a budget. `remaining` has the old budget's wallets and
/// initiators that still exist.
fn match_gains(
    before: &Budget,
    remaining: &Match,
    after: &Budget,
) -> impl Iterator<Item = &'static str> {
    let keeps_wallets = set_contains(after.wallets.as_ref(), remaining.wallets.as_ref());
    let keeps_initiators = set_contains(after.initiators.as_ref(), remaining.initiators.as_ref());
    let keeps_later_members = after.initiators.is_none()
        || follows_group(after.initiator_group.as_ref(), before.initiator_group.as_ref());
    let keeps_recipients = after.except_to.as_ref().is_none_or(|exempt| {
        before.except_to.as_ref().is_some_and(|old| recipients_contain(old, exempt))
    });
    let keeps_assets = before.ignores_other_assets || !after.ignores_other_assets;

    failed([
        (keeps_wallets, "it covers fewer wallets"),
        (keeps_initiators, "it covers fewer initiators"),
        (keeps_later_members, "it no longer covers those who join its group of initiators"),
        (keeps_recipients, "it exempts other recipients"),
        (keeps_assets, "it ignores other assets"),
    ])
}

/// Lists the ways in which a budget has room for more.
fn bound_gains(before: &Budget, after: &Budget) -> impl Iterator<Item = &'static str> {
    let keeps_window =
        before.window.is_none_or(|old| after.window.is_some_and(|new| is_window_kept(new, old)));

    failed([
        (after.unit == before.unit, "its unit changes, so it starts at zero"),
        (after.per == before.per, "it is split differently, so it starts at zero"),
        (is_bound_kept(after.each, before.each), "its amount per request is raised or removed"),
        (is_bound_kept(after.max, before.max), "its total is raised or removed"),
        (is_bound_kept(after.count, before.count), "its number of payments is raised or removed"),
        (keeps_window, "its window is shortened, removed, or longer by less than a sixtieth"),
    ])
}

/// Lists the ways in which it is easier to pay beyond a budget.
fn above_gains(before: &Budget, after: &Budget, new: &Document) -> Vec<String> {
    match (&before.above, &after.above) {
        (_, None) => Vec::new(),
        (None, Some(_)) => vec!["it is no longer a hard cap".to_owned()],
        (Some(before), Some(after)) if before.require.is_empty() && after.delay < before.delay => {
            vec!["the delay beyond it is shortened or removed".to_owned()]
        }
        // With approvals, the delay of `above` runs from them, so this compares it too.
        (Some(before), Some(after)) => missing_approvals(before, &[after], new),
    }
}

fn is_bound_kept<T: Ord>(new: Option<T>, old: Option<T>) -> bool {
    old.is_none_or(|old| new.is_some_and(|new| new <= old))
}
