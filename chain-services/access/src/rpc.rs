//! Calls to the RPC endpoints of one chain, any of which may be down, behind or lying.

mod budget;
mod endpoint;
mod error;
pub(super) mod error_tables;
mod gate;
mod refusals;
mod reply;
#[cfg(any(test, feature = "testing"))]
pub mod scripted;
#[cfg(test)]
mod tests;
mod transport;

use std::{collections::BTreeMap, future::poll_fn, sync::Arc, task::Poll, time::Duration};

use futures_util::{FutureExt as _, StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use parking_lot::Mutex;
use quorate_policy::chain::Chain;
use serde::{Deserialize, Deserializer};
use tokio::time::{Instant, timeout_at};

use self::transport::HttpTransport;
pub use self::{
    endpoint::{Endpoint, IDENTITY_INTERVAL},
    error::{ErrorClass, RpcError, too_few},
    gate::Priority,
    reply::Reply,
};
use crate::settings::RpcSettings;

/// The time for which slower endpoints are awaited once a call has enough answers.
const GRACE: Duration = Duration::from_millis(500);
/// The number of times that a query is repeated at an endpoint that may be behind.
const REPEATS: usize = 2;

/// Returns whether an endpoint serves this chain.
pub type IdentityCheck = fn(Endpoint, Chain) -> BoxFuture<'static, Result<bool, RpcError>>;

/// A question to one endpoint. It is a trait object, so that the code that waits for endpoints is
/// not compiled again for each caller.
type Query<'a, T> = dyn Fn(Endpoint) -> BoxFuture<'a, Result<T, RpcError>> + Sync + 'a;

/// Whether a query needs further answers.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Tally {
    /// More are needed.
    Short,
    /// There are enough, but another could change the result.
    Enough,
    /// No other answer can change the result.
    Decided,
}

/// Reads a field for which `null` is a value, so that only a missing one is `None`.
pub fn present<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    deserializer: D,
) -> Result<Option<T>, D::Error> {
    T::deserialize(deserializer).map(Some)
}

/// The answers and the errors of a chain's endpoints, each in the order of arrival.
pub(crate) struct Answers<T> {
    pub(crate) values: Vec<T>,
    pub(crate) errors: Vec<RpcError>,
}

/// Returns the highest value that `quorum` of these reach, or `None` if there are fewer.
pub(crate) fn reached_by<T: Ord>(quorum: usize, values: impl IntoIterator<Item = T>) -> Option<T> {
    let mut values = Vec::from_iter(values);
    values.sort();
    values.into_iter().nth_back(quorum.saturating_sub(1))
}

fn count_equal<T: PartialEq>(values: &[T], value: &T) -> usize {
    values.iter().filter(|other| *other == value).count()
}

/// The endpoints of one chain.
#[derive(Clone, Debug)]
pub struct Endpoints {
    all: Arc<[Endpoint]>,
    quorum: usize,
}

impl Endpoints {
    /// Loads the CA certificates. Nothing is called yet.
    pub fn new(
        chain: Chain,
        settings: &RpcSettings,
        identify: IdentityCheck,
    ) -> Result<Self, String> {
        let open = |endpoint| {
            let transport = Box::new(HttpTransport::new(endpoint)?);
            Ok(Endpoint::new(chain, settings, endpoint, identify, transport))
        };
        let all = settings.endpoints.iter().map(open).collect::<Result<_, String>>()?;
        Ok(Self { all, quorum: settings.quorum.max(1) })
    }

    /// Returns a set that trusts this endpoint alone.
    pub(crate) fn only(endpoint: Endpoint) -> Self {
        Self { all: Arc::new([endpoint]), quorum: 1 }
    }

    /// Returns the same endpoints, for calls of another priority.
    #[must_use]
    pub fn with_priority(&self, priority: Priority) -> Self {
        Self {
            all: self.iter().map(|endpoint| endpoint.with_priority(priority)).collect(),
            quorum: self.quorum,
        }
    }

    /// Returns the number of endpoints that must agree.
    pub const fn quorum(&self) -> usize {
        self.quorum
    }

    /// Returns them in their configured order.
    pub fn iter(&self) -> impl Iterator<Item = &Endpoint> {
        self.all.iter()
    }

    /// Returns the unverified answer of the fastest endpoint that gives one.
    pub async fn first<T, F>(&self, ask: impl Fn(Endpoint) -> F + Sync) -> Result<T, RpcError>
    where
        F: Future<Output = Result<T, RpcError>> + Send,
    {
        let mut order = self.all.to_vec();
        order.sort_by_cached_key(Endpoint::expected_delay);

        let mut errors = Vec::new();
        for endpoint in order {
            match checked(endpoint, &|endpoint| ask(endpoint).boxed()).await {
                Err(error) if error.class().is_endpoint_fault() => errors.push(error),
                answer => return answer,
            }
        }
        Err(too_few(0, 1, errors))
    }

    /// Asks every endpoint, and stops waiting shortly after a quorum has answered.
    pub(crate) async fn answers<T: Send, F>(&self, ask: impl Fn(Endpoint) -> F + Sync) -> Answers<T>
    where
        F: Future<Output = Result<T, RpcError>> + Send,
    {
        self.collect(&|endpoint| ask(endpoint).boxed(), &|values| self.tally(values.len())).await
    }

    /// Returns the answers of all endpoints that reply in time, and then the errors.
    pub async fn all<T: Send, F>(
        &self,
        ask: impl Fn(Endpoint) -> F + Sync,
    ) -> Vec<Result<T, RpcError>>
    where
        F: Future<Output = Result<T, RpcError>> + Send,
    {
        let Answers { values, errors } = self.answers(ask).await;
        values.into_iter().map(Ok).chain(errors.into_iter().map(Err)).collect()
    }

    /// Returns the one answer that a quorum of endpoints gives. Fewer never suffice.
    pub async fn agreed<T: PartialEq + Send, F>(
        &self,
        ask: impl Fn(Endpoint) -> F + Sync,
    ) -> Result<T, RpcError>
    where
        F: Future<Output = Result<T, RpcError>> + Send,
    {
        let quorum = self.quorum;
        let tally = |values: &[T]| self.tally_equal(values).unwrap_or(Tally::Short);
        let Answers { mut values, errors } =
            self.collect(&|endpoint| ask(endpoint).boxed(), &tally).await;
        if values.len() < quorum {
            return Err(too_few(values.len(), quorum, errors));
        }

        // A quorum of half the endpoints or fewer can be reached twice.
        let has_quorum = |value: &T| count_equal(&values, value) >= quorum;
        let has_rival = |value: &T| values.iter().any(|other| other != value && has_quorum(other));
        match values.iter().position(|value| has_quorum(value) && !has_rival(value)) {
            Some(index) => Ok(values.swap_remove(index)),
            None => Err(RpcError::Disagreement(format!(
                "the RPC endpoints disagree, and {quorum} must agree"
            ))),
        }
    }

    /// Returns the highest value that a quorum of endpoints reaches.
    pub async fn ranked<T: Ord + Send, F>(
        &self,
        ask: impl Fn(Endpoint) -> F + Sync,
    ) -> Result<T, RpcError>
    where
        F: Future<Output = Result<T, RpcError>> + Send,
    {
        let tally =
            |values: &[T]| self.tally_equal(values).unwrap_or_else(|| self.tally(values.len()));
        let Answers { values, errors } =
            self.collect(&|endpoint| ask(endpoint).boxed(), &tally).await;
        let count = values.len();
        reached_by(self.quorum, values).ok_or_else(|| too_few(count, self.quorum, errors))
    }

    /// Broadcasts to every endpoint, and succeeds if one does. A rejection needs a quorum.
    pub async fn any<T: Send, F>(&self, ask: impl Fn(Endpoint) -> F + Sync) -> Result<T, RpcError>
    where
        F: Future<Output = Result<T, RpcError>> + Send,
    {
        // One lying endpoint must not cut the others short, so this also waits for a quorum.
        let Answers { mut values, errors } =
            self.with_priority(Priority::Broadcast).answers(ask).await;
        values.pop().ok_or_else(|| too_few(0, self.quorum, errors))
    }

    /// Asks all endpoints, until `tally` says that the answers suffice. The answers go into a
    /// shared list, so that [`Self::ask_all`] is not compiled again for each of their types.
    async fn collect<T: Send>(
        &self,
        ask: &Query<'_, T>,
        tally: &(dyn Fn(&[T]) -> Tally + Sync),
    ) -> Answers<T> {
        let values = &Mutex::new(Vec::new());
        let store = |endpoint| {
            let answer = ask(endpoint);
            async move { answer.await.map(|value| values.lock().push(value)) }.boxed()
        };
        let errors = self.ask_all(&store, &|| tally(&values.lock())).await;
        let values = std::mem::take(&mut *values.lock());
        Answers { values, errors }
    }

    /// Runs a query at every endpoint, and returns the errors. Once there are enough answers, the
    /// others get [`GRACE`]. A queued call is not awaited if its endpoint is paused or its answer
    /// cannot matter.
    async fn ask_all(
        &self,
        ask: &Query<'_, ()>,
        current_tally: &(dyn Fn() -> Tally + Sync),
    ) -> Vec<RpcError> {
        let mut pending = FuturesUnordered::new();
        let mut unanswered = BTreeMap::new();
        for (index, endpoint) in self.all.iter().map(Endpoint::for_query).enumerate() {
            unanswered.insert(index, endpoint.clone());
            let answer = ask_repeatedly(endpoint, ask, current_tally);
            pending.push(async move { (index, answer.await) });
        }

        let mut errors = Vec::new();
        let mut deadline = None;
        loop {
            let tally = current_tally();
            if deadline.is_none() && tally != Tally::Short {
                deadline = Instant::now().checked_add(GRACE);
            }

            let is_dispensable = |endpoint: &Endpoint| {
                endpoint.queueing().is_waiting()
                    && (tally == Tally::Decided || endpoint.is_paused())
            };
            let next = match deadline {
                Some(deadline) => {
                    let next = poll_fn(|context| match pending.poll_next_unpin(context) {
                        Poll::Pending if unanswered.values().all(is_dispensable) => {
                            Poll::Ready(None)
                        }
                        next => next,
                    });
                    timeout_at(deadline, next).await.ok().flatten()
                }
                None => pending.next().await,
            };

            let Some((index, answer)) = next else { break };
            unanswered.remove(&index);
            if let Err(error) = answer {
                errors.push(error);
            }
        }

        errors.extend(unanswered.values().map(|endpoint| {
            if endpoint.queueing().has_waited() {
                RpcError::RateLimited(format!("{}: queued behind other calls", endpoint.name()))
            } else {
                endpoint.fail("slower than the others", None)
            }
        }));
        errors
    }

    const fn tally(&self, answers: usize) -> Tally {
        if answers < self.quorum { Tally::Short } else { Tally::Enough }
    }

    /// Returns `None` unless a quorum has given the same answer.
    fn tally_equal<T: PartialEq>(&self, values: &[T]) -> Option<Tally> {
        let equal = values.iter().map(|value| count_equal(values, value)).max()?;
        if equal < self.quorum {
            return None;
        }
        let others = self.all.len().saturating_sub(equal);
        Some(if others < self.quorum { Tally::Decided } else { Tally::Enough })
    }
}

/// Asks one endpoint, which gives at most one answer. While answers are short, a query that it
/// rejects as behind, or for an unknown cause, is repeated.
///
/// A load balancer may pass the next call to a node that has the block. An attempt needs many
/// queries, so starting all of them again after one failure would rarely succeed there.
async fn ask_repeatedly(
    endpoint: Endpoint,
    ask: &Query<'_, ()>,
    current_tally: &(dyn Fn() -> Tally + Sync),
) -> Result<(), RpcError> {
    // A node can answer a second broadcast as a duplicate, which would hide its rejection.
    let limit = if endpoint.priority() == Priority::Broadcast { 0 } else { REPEATS };
    for _ in 0..limit {
        match checked(endpoint.clone(), ask).await {
            Err(RpcError::Rejected { class: ErrorClass::Unavailable, .. })
                if current_tally() == Tally::Short => {}
            answer => return answer,
        }
    }
    checked(endpoint, ask).await
}

/// Asks an endpoint that has shown that it serves the chain.
async fn checked<T>(endpoint: Endpoint, ask: &Query<'_, T>) -> Result<T, RpcError> {
    endpoint.check_identity().await?;
    ask(endpoint).await
}
