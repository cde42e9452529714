//! Collects the answers of endpoints until a quorum agrees.

use futures_util::{StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use quorate_chain_access::rpc::{RpcError, too_few};

/// A query to one endpoint.
pub(super) type EndpointCall<'a, T> = BoxFuture<'a, Result<T, RpcError>>;

/// The results of the calls that have ended.
pub(super) struct CallResults<T> {
    pub(super) answers: Vec<T>,
    pub(super) errors: Vec<RpcError>,
}

/// Returns the first value that occurs `quorum` times.
pub(super) fn with_quorum<T>(
    values: &[T],
    quorum: usize,
    is_same: fn(&T, &T) -> bool,
) -> Option<&T> {
    values.iter().find(|candidate| {
        let votes = values.iter().filter(|value| is_same(value, candidate)).count();
        votes >= quorum
    })
}

/// Collects results until a quorum gives the same answer, or all calls have ended. A fast liar thus
/// cannot cut an honest endpoint short.
pub(super) async fn collect<T>(
    calls: Vec<EndpointCall<'_, T>>,
    quorum: usize,
    is_same: fn(&T, &T) -> bool,
) -> CallResults<T> {
    let mut pending: FuturesUnordered<_> = calls.into_iter().collect();
    let mut answers = Vec::new();
    let mut errors = Vec::new();

    while with_quorum(&answers, quorum, is_same).is_none() {
        match pending.next().await {
            Some(Ok(answer)) => answers.push(answer),
            Some(Err(error)) => errors.push(error),
            None => break,
        }
    }
    CallResults { answers, errors }
}

/// Returns the answer that a quorum gives.
pub(super) async fn agreed<T: Clone + PartialEq>(
    calls: Vec<EndpointCall<'_, T>>,
    quorum: usize,
) -> Result<T, RpcError> {
    let CallResults { answers, errors } = collect(calls, quorum, T::eq).await;
    match with_quorum(&answers, quorum, T::eq) {
        Some(answer) => Ok(answer.clone()),
        None if answers.len() < quorum => Err(too_few(answers.len(), quorum, errors)),
        None => Err(RpcError::Disagreement("the endpoints disagree about a block".to_owned())),
    }
}
