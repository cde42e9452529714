//! Default lifetimes that outlast the policy's delays.

use core::time::Duration;

use crate::base::wallet_selector::wallet_id;
use crate::chains::intent::MAX_LIFETIME_MS;
use crate::rules::document::Rule;

/// Adds to `lifetime` the longest delay that `rules` can impose on this initiator's requests from a
/// wallet or one of its deposit addresses. The result is at most the longest valid lifetime.
#[must_use]
pub fn lifetime_with_delay<'a>(
    lifetime: Duration,
    rules: impl IntoIterator<Item = &'a Rule>,
    wallet: &str,
    initiator: &str,
) -> Duration {
    let wallet = wallet_id(wallet);
    let applies = |rule: &&Rule| {
        let wallets = rule.matches.wallets.as_ref();
        let initiators = rule.matches.initiators.as_ref();
        wallets.is_none_or(|ids| ids.iter().any(|id| id.as_str() == wallet))
            && initiators.is_none_or(|ids| ids.iter().any(|id| id.as_str() == initiator))
    };

    let longest_ms = rules.into_iter().filter(applies).map(|rule| rule.delay.as_ms()).max();
    let extended = lifetime.saturating_add(Duration::from_millis(longest_ms.unwrap_or(0)));
    extended.min(Duration::from_millis(MAX_LIFETIME_MS))
}
