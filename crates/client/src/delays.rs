//! Chooses default lifetimes that outlast the policy's delays.

use std::time::Duration;

use quorate_policy::{
    document::{Document, Rule},
    lifetime::lifetime_with_delay,
    rule_keys::escalation_rules,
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

        let of_budgets = policy.as_ref().map(escalation_rules).unwrap_or_default();
        let of_policy = policy.iter().flat_map(Document::rules).chain(&of_budgets);
        let of_restrictions = restrictions.iter().flatten().filter_map(|it| it.restriction.rule());
        let delaying = of_policy.chain(of_restrictions).filter(|rule| rule.delay.as_ms() > 0);
        Ok(Self(delaying.cloned().collect()))
    }

    /// Returns the result of [`lifetime_with_delay`] for these rules.
    #[must_use]
    pub fn extend(&self, lifetime: Duration, wallet: &str, initiator: &str) -> Duration {
        lifetime_with_delay(lifetime, &self.0, wallet, initiator)
    }
}

/// Keeps only the errors that a later call may not have.
fn if_readable<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(error @ Error::Retry(_)) => Err(error),
        other => Ok(other.ok()),
    }
}
