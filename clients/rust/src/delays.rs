//! Chooses default lifetimes that outlast the policy's delays and the waits for its hours.

use std::time::{Duration, Instant};

use quorate_policy::{
    document::{Document, Rule},
    lifetime::lifetime_with_delay,
    rule_keys::escalation_rules,
};

use crate::{connect::Client, error::Error, requests::with_retries};

/// The time for which a client reuses the delays that it has fetched.
const MAX_CACHE_AGE: Duration = Duration::from_secs(30);

/// The delays that a client fetched last, and when.
pub(crate) type DelayCache = tokio::sync::Mutex<Option<(Delays, Instant)>>;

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

        let of_budgets = policy.as_ref().map(escalation_rules).unwrap_or_default();
        let of_policy = policy.iter().flat_map(Document::rules).chain(&of_budgets);
        let of_restrictions = restrictions.iter().flatten().filter_map(|it| it.restriction.rule());
        let can_delay = |rule: &&Rule| rule.delay.as_ms() > 0 || rule.hours.is_some();
        Ok(Self(of_policy.chain(of_restrictions).filter(can_delay).cloned().collect()))
    }

    /// Returns the result of [`lifetime_with_delay`] for these rules.
    #[must_use]
    pub fn extend(&self, lifetime: Duration, wallet: &str, initiator: &str) -> Duration {
        lifetime_with_delay(lifetime, &self.0, wallet, initiator)
    }
}

impl Client {
    /// Adds the longest delay that the policy can impose to a default lifetime.
    pub(crate) async fn extend_default_lifetime(
        &self,
        lifetime: Duration,
        wallet: &str,
        initiator: &str,
    ) -> Result<Duration, Error> {
        let Some(cache) = &self.delays else {
            return Ok(lifetime);
        };
        // Concurrent payments wait here for one fetch.
        let mut cache = cache.lock().await;
        if cache.as_ref().is_none_or(|(_, fetched)| fetched.elapsed() > MAX_CACHE_AGE) {
            let delays = match Delays::fetch(self).await {
                Ok(delays) => delays,
                // A request can be prepared during an outage, with the last known delays.
                Err(error) => cache.take().ok_or(error)?.0,
            };
            *cache = Some((delays, Instant::now()));
        }
        Ok(cache
            .as_ref()
            .map_or(lifetime, |(delays, _)| delays.extend(lifetime, wallet, initiator)))
    }
}

/// Keeps only the errors that a later call may not have.
fn if_readable<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(error @ Error::Retry(_)) => Err(error),
        other => Ok(other.ok()),
    }
}
