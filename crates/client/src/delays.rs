//! Chooses default lifetimes that outlast the policy's delays.

use std::time::Duration;

use quorate_policy::{
    document::{Document, Rule},
    intent::MAX_LIFETIME_MS,
    internal::deposit::wallet_id,
};

use crate::{connect::Client, error::Error, requests::with_retries};

/// The rules of the policy and of the restrictions in force, as far as they delay requests.
#[derive(Clone, Debug)]
pub struct Delays(Vec<Rule>);

impl Delays {
    /// Fetches the delays. A policy or restrictions that this client cannot read count as having
    /// none, so that it still works with other builds; a lifetime that is too short pays nothing.
    ///
    /// # Errors
    /// [`Error::Retry`] if the coordinator is unavailable.
    pub async fn fetch(client: &Client) -> Result<Self, Error> {
        let policy = if_readable(Box::pin(with_retries(|| client.policy(0))).await)?;
        let policy = policy.and_then(|info| Document::parse(&info.document).ok());
        let restrictions = if_readable(Box::pin(with_retries(|| client.restrictions())).await)?;

        let of_policy = policy.iter().flat_map(Document::rules);
        let of_restrictions = restrictions.iter().flatten().filter_map(|it| it.restriction.rule());
        let delaying = of_policy.chain(of_restrictions).filter(|rule| rule.delay.as_ms() > 0);
        Ok(Self(delaying.cloned().collect()))
    }

    /// Adds the longest delay that can apply to this initiator's requests from a wallet or one of
    /// its deposit addresses. The result is at most the longest valid lifetime.
    #[must_use]
    pub fn extend(&self, lifetime: Duration, wallet: &str, initiator: &str) -> Duration {
        let wallet = wallet_id(wallet);
        let applies = |rule: &&Rule| {
            let wallets = rule.matches.wallets.as_ref();
            let initiators = rule.matches.initiators.as_ref();
            wallets.is_none_or(|ids| ids.iter().any(|id| id.as_str() == wallet))
                && initiators.is_none_or(|ids| ids.iter().any(|id| id.as_str() == initiator))
        };

        let longest_ms = self.0.iter().filter(applies).map(|rule| rule.delay.as_ms()).max();
        let extended = lifetime.saturating_add(Duration::from_millis(longest_ms.unwrap_or(0)));
        extended.min(Duration::from_millis(MAX_LIFETIME_MS))
    }
}

/// Keeps only the errors that a later call may not have.
fn if_readable<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(error @ Error::Retry(_)) => Err(error),
        other => Ok(other.ok()),
    }
}
