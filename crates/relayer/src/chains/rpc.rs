//! Calls to the RPC endpoints of one chain, any of which may be down, behind or lying.

mod endpoint;
#[cfg(test)]
mod tests;

use std::{
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use futures_util::{FutureExt as _, StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use quorate_policy::chain::Chain;
use serde::{Deserialize, Deserializer};
use tokio::time::{Instant, timeout_at};

pub(crate) use self::endpoint::Endpoint;
use crate::chains::settings::RpcSettings;

/// The time for which slower endpoints are awaited once a call has enough answers.
const GRACE: Duration = Duration::from_millis(500);

/// Returns whether an endpoint serves this chain.
pub(crate) type IdentityCheck = fn(Endpoint, Chain) -> BoxFuture<'static, Result<bool, RpcError>>;

/// A question to one endpoint. It is a trait object, so that the code that waits for endpoints is
/// not compiled again for each caller.
type Query<'a, T> = dyn Fn(Endpoint) -> BoxFuture<'a, Result<T, RpcError>> + Sync + 'a;

/// A failed call. Its text holds no URL or credential.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RpcError {
    /// The endpoint is down, slow, rate-limited or on another chain, or too few have answered.
    #[error("{0}")]
    Unavailable(String),
    #[error("invalid RPC response: {0}")]
    Invalid(String),
    /// A JSON-RPC error object.
    #[error("RPC error {code}: {message}")]
    Rejected { code: i64, message: String, data: Option<serde_json::Value> },
    #[error("{0}")]
    Disagreement(String),
}

/// Reads a field for which `null` is a value, so that only a missing one is `None`.
pub(crate) fn present<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    deserializer: D,
) -> Result<Option<T>, D::Error> {
    T::deserialize(deserializer).map(Some)
}

/// The endpoints of one chain.
#[derive(Clone, Debug)]
pub(crate) struct Endpoints {
    all: Arc<[Endpoint]>,
    quorum: usize,
}

impl Endpoints {
    /// Loads the CA certificates. Nothing is called yet.
    pub(crate) fn new(
        chain: Chain,
        settings: &RpcSettings,
        identify: IdentityCheck,
    ) -> Result<Self, String> {
        let open = |endpoint| Endpoint::new(endpoint, settings.timeout, chain, identify);
        let all = settings.endpoints.iter().map(open).collect::<Result<_, _>>()?;
        Ok(Self { all, quorum: settings.quorum.max(1) })
    }

    /// Returns a set that trusts this endpoint alone.
    pub(crate) fn only(endpoint: Endpoint) -> Self {
        Self { all: Arc::new([endpoint]), quorum: 1 }
    }

    /// Returns the number of endpoints that must agree.
    pub(crate) const fn quorum(&self) -> usize {
        self.quorum
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Endpoint> {
        self.all.iter()
    }

    /// Returns the unverified answer of the fastest endpoint that gives one.
    pub(crate) async fn first<T, F>(
        &self,
        ask: impl Fn(Endpoint) -> F + Sync,
    ) -> Result<T, RpcError>
    where
        F: Future<Output = Result<T, RpcError>> + Send,
    {
        let mut errors = Vec::new();
        for endpoint in self.by_latency() {
            match checked(endpoint, &|it| ask(it).boxed()).await {
                Err(error) if !matches!(error, RpcError::Rejected { .. }) => errors.push(error),
                answer => return answer,
            }
        }
        Err(too_few(0, 1, errors))
    }

    /// Asks every endpoint, and stops waiting shortly after a quorum has answered.
    pub(crate) async fn all<T: Send, F>(
        &self,
        ask: impl Fn(Endpoint) -> F + Sync,
    ) -> Vec<Result<T, RpcError>>
    where
        F: Future<Output = Result<T, RpcError>> + Send,
    {
        let (values, errors) = self.collect_quorum(&|it| ask(it).boxed()).await;
        values.into_iter().map(Ok).chain(errors.into_iter().map(Err)).collect()
    }

    /// Returns the one answer that a quorum of endpoints gives. Fewer never suffice.
    pub(crate) async fn agreed<T: PartialEq + Send, F>(
        &self,
        ask: impl Fn(Endpoint) -> F + Sync,
    ) -> Result<T, RpcError>
    where
        F: Future<Output = Result<T, RpcError>> + Send,
    {
        let quorum = self.quorum;
        let has_quorum =
            |values: &[T], value: &T| values.iter().filter(|it| *it == value).count() >= quorum;
        let is_enough = |values: &[T]| values.iter().any(|value| has_quorum(values, value));
        let (mut values, errors) = self.collect(&|it| ask(it).boxed(), &is_enough).await;
        if values.len() < quorum {
            return Err(too_few(values.len(), quorum, errors));
        }
        // A quorum of half the endpoints or fewer can be reached twice.
        let winner = {
            let mut winners = values.iter().enumerate().filter(|(_, it)| has_quorum(&values, it));
            let first = winners.next();
            first.filter(|(_, first)| winners.all(|(_, it)| it == *first)).map(|(index, _)| index)
        };
        winner.map(|index| values.swap_remove(index)).ok_or_else(|| {
            RpcError::Disagreement(format!("the RPC endpoints disagree, and {quorum} must agree"))
        })
    }

    /// Returns the highest value that a quorum of endpoints reaches.
    pub(crate) async fn ranked<T: Ord + Send, F>(
        &self,
        ask: impl Fn(Endpoint) -> F + Sync,
    ) -> Result<T, RpcError>
    where
        F: Future<Output = Result<T, RpcError>> + Send,
    {
        let quorum = self.quorum;
        let (mut values, errors) = self.collect_quorum(&|it| ask(it).boxed()).await;
        let count = values.len();
        values.sort();
        let value = values.into_iter().nth_back(quorum.saturating_sub(1));
        value.ok_or_else(|| too_few(count, quorum, errors))
    }

    /// Asks every endpoint, and succeeds if one does.
    pub(crate) async fn any<T: Send, F>(
        &self,
        ask: impl Fn(Endpoint) -> F + Sync,
    ) -> Result<T, RpcError>
    where
        F: Future<Output = Result<T, RpcError>> + Send,
    {
        // One lying endpoint must not cut the others short, so this also waits for a quorum.
        let (mut values, errors) = self.collect_quorum(&|it| ask(it).boxed()).await;
        values.pop().ok_or_else(|| too_few(0, 1, errors))
    }

    /// Returns the answers and the errors of all endpoints, each in the order of arrival.
    async fn collect<T: Send>(
        &self,
        ask: &Query<'_, T>,
        is_enough: &(dyn Fn(&[T]) -> bool + Sync),
    ) -> (Vec<T>, Vec<RpcError>) {
        let values = Mutex::new(Vec::new());
        let lock = || values.lock().unwrap_or_else(PoisonError::into_inner);
        let store = |endpoint| {
            let answer = ask(endpoint);
            async move { answer.await.map(|value| lock().push(value)) }.boxed()
        };
        let errors = self.ask_all(&store, &|| is_enough(&lock())).await;
        (std::mem::take(&mut *lock()), errors)
    }

    /// Runs a query at every endpoint, and returns the errors. Once `is_enough` holds, endpoints
    /// that stay silent for [`GRACE`] fail.
    async fn ask_all(
        &self,
        ask: &Query<'_, ()>,
        is_enough: &(dyn Fn() -> bool + Sync),
    ) -> Vec<RpcError> {
        let mut pending = FuturesUnordered::new();
        let mut silent: Vec<Option<Endpoint>> = Vec::new();
        for (index, endpoint) in self.all.iter().cloned().enumerate() {
            silent.push(Some(endpoint.clone()));
            pending.push(async move { (index, checked(endpoint, ask).await) });
        }
        let (mut errors, mut deadline) = (Vec::new(), None);
        loop {
            let next = match deadline {
                Some(deadline) => timeout_at(deadline, pending.next()).await.ok().flatten(),
                None => pending.next().await,
            };
            let Some((index, answer)) = next else { break };
            silent.get_mut(index).map(Option::take);
            errors.extend(answer.err());
            if deadline.is_none() && is_enough() {
                deadline = Instant::now().checked_add(GRACE);
            }
        }
        let slow = silent.iter().flatten();
        errors.extend(slow.map(|endpoint| endpoint.fail("slower than the others", None)));
        errors
    }

    /// Like [`Self::collect`], until a quorum has answered.
    async fn collect_quorum<T: Send>(&self, ask: &Query<'_, T>) -> (Vec<T>, Vec<RpcError>) {
        self.collect(ask, &|values| values.len() >= self.quorum).await
    }

    fn by_latency(&self) -> Vec<Endpoint> {
        let mut order = self.all.to_vec();
        order.sort_by_cached_key(Endpoint::latency);
        order
    }
}

async fn checked<T>(endpoint: Endpoint, ask: &Query<'_, T>) -> Result<T, RpcError> {
    endpoint.check_identity().await?;
    ask(endpoint).await
}

/// Returns the error of a call with too few answers: the rejection, if enough endpoints reject it.
fn too_few(answers: usize, needed: usize, errors: Vec<RpcError>) -> RpcError {
    let causes: Vec<String> = errors.iter().map(ToString::to_string).collect();
    let rejections = errors.into_iter().filter(|it| matches!(it, RpcError::Rejected { .. }));
    let mut rejections: Vec<RpcError> = rejections.collect();
    let is_rejected = rejections.len() >= needed;
    rejections.pop().filter(|_| is_rejected).unwrap_or_else(|| {
        let causes = causes.join("; ");
        RpcError::Unavailable(format!(
            "{answers} of {needed} required endpoints answered: {causes}"
        ))
    })
}
