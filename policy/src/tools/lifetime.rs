//! Default lifetimes that outlast the policy's delays and the waits for its hours.

use core::time::Duration;

use crate::base::wallet_selector::wallet_id;
use crate::chains::intent::MAX_LIFETIME_MS;
use crate::rules::document::{Document, Rule};
use crate::rules::evaluate::approval_times::has_approval_delay;

/// Returns each of `rules` that can make requests from a wallet or its deposit addresses wait, with
/// the longest wait in milliseconds.
#[must_use]
pub fn longest_waits<'a>(
    rules: impl IntoIterator<Item = &'a Rule>,
    wallet: &str,
) -> Vec<(&'a Rule, u64)> {
    let wallet = wallet_id(wallet);
    let applies = |rule: &&Rule| {
        let wallets = rule.matches.wallets.as_ref();
        wallets.is_none_or(|ids| ids.iter().any(|id| id.as_str() == wallet))
    };
    let rules: Vec<&Rule> = rules.into_iter().filter(applies).collect();

    // The delay of any other rule can end just after the hours do.
    let longest_delay_ms = rules.iter().map(|rule| rule.delay.as_ms()).max().unwrap_or(0);
    let wait_ms = |rule: &Rule| match &rule.hours {
        Some(hours) => hours.longest_wait_ms().saturating_add(longest_delay_ms),
        None => rule.delay.as_ms(),
    };
    rules.into_iter().map(|rule| (rule, wait_ms(rule))).filter(|(_, ms)| *ms > 0).collect()
}

/// Adds to `lifetime` the longest wait that `rules` can impose on this initiator's requests from a
/// wallet or one of its deposit addresses. The result is at most the longest valid lifetime.
#[must_use]
pub fn lifetime_with_delay<'a>(
    lifetime: Duration,
    rules: impl IntoIterator<Item = &'a Rule>,
    wallet: &str,
    initiator: &str,
) -> Duration {
    let mut waits = longest_waits(rules, wallet);
    waits.retain(|(rule, _)| {
        let initiators = rule.matches.initiators.as_ref();
        initiators.is_none_or(|ids| ids.iter().any(|id| id.as_str() == initiator))
    });

    let longest_ms = waits.into_iter().map(|(_, wait_ms)| wait_ms).max();
    let extended = lifetime.saturating_add(Duration::from_millis(longest_ms.unwrap_or(0)));
    extended.min(Duration::from_millis(MAX_LIFETIME_MS))
}

/// Returns whether the end of a request's wait can depend on when its last approval arrives. The
/// earlier approvals must then last as long as the request.
#[must_use]
pub fn has_open_ended_wait(document: &Document) -> bool {
    has_approval_delay(document) || document.rules().iter().any(|rule| rule.hours.is_some())
}
