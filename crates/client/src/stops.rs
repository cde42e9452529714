//! Freezes and suspensions, with the nodes that lack them.

use quorate_policy::{
    records::Record,
    statement::{SignedStatement, Statement},
};
use quorate_proto::{internal::LACKING_NODES, v1};

use crate::{
    connect::Client,
    error::{Error, Retry},
};

/// The answer to a stop that fewer than a threshold of nodes lack.
#[derive(Clone, Debug)]
pub struct DeliveredStop<T> {
    /// The coordinator's state afterwards.
    pub state: T,
    /// The numbers of the nodes that lack the stop.
    pub lacking: Vec<u32>,
}

/// Sends a freeze.
///
/// # Errors
/// It is refused or has ended, or a threshold of nodes lack it.
pub async fn deliver_freeze(
    client: &Client,
    signed: &SignedStatement,
) -> Result<DeliveredStop<v1::FreezeState>, Error> {
    let order = v1::OrderRequest { statements: vec![signed.encode().into()] };
    let answer = client.call(|mut api| async move { api.freeze(order).await.map(with_lacking) });
    conclude(client, signed, answer.await?).await
}

/// Sends a suspension.
///
/// # Errors
/// As [`deliver_freeze`].
pub async fn deliver_suspension(
    client: &Client,
    signed: &SignedStatement,
) -> Result<DeliveredStop<v1::SuspendedList>, Error> {
    let order = v1::OrderRequest { statements: vec![signed.encode().into()] };
    let answer = client.call(|mut api| async move { api.suspend(order).await.map(with_lacking) });
    conclude(client, signed, answer.await?).await
}

/// Returns the nodes that do not report a freeze without a waiting unfreeze.
#[must_use]
pub fn unfrozen_nodes(info: &v1::ClusterInfo) -> Vec<u32> {
    nodes_without(info, |status| {
        status.freeze.as_ref().is_some_and(|state| state.frozen && state.lifts_ms == 0)
    })
}

fn nodes_without(info: &v1::ClusterInfo, has_stop: impl Fn(&v1::NodeStatus) -> bool) -> Vec<u32> {
    let nodes = info.nodes.iter().filter(|node| !node.status.as_ref().is_some_and(&has_stop));
    nodes.map(|node| node.index).collect()
}

fn with_lacking<T>(response: tonic::Response<T>) -> tonic::Response<(T, Option<Vec<u32>>)> {
    let numbers = response.metadata().get(LACKING_NODES).and_then(|value| {
        let numbers = value.to_str().ok()?.split_terminator(',');
        numbers.map(|number| number.parse().ok()).collect()
    });
    response.map(|state| (state, numbers))
}

/// An older coordinator names no nodes and succeeds whatever they answer, so their statuses decide.
async fn conclude<T>(
    client: &Client,
    signed: &SignedStatement,
    (state, lacking): (T, Option<Vec<u32>>),
) -> Result<DeliveredStop<T>, Error> {
    if let Some(lacking) = lacking {
        return Ok(DeliveredStop { state, lacking });
    }
    let (info, id) = (client.cluster_info().await?, Record::Order(vec![signed.clone()]).id());
    let lacking = match signed.statement() {
        Statement::Suspend(_) => nodes_without(&info, |status| {
            status.suspended.iter().any(|one| one.record.as_ref() == id.as_bytes())
        }),
        _ => unfrozen_nodes(&info),
    };
    let threshold = client.cluster().threshold;
    if lacking.len() < usize::from(threshold) {
        return Ok(DeliveredStop { state, lacking });
    }
    let message = format!(
        "the stop is in force at the coordinator, but nodes {lacking:?} lack it and {threshold} can sign; \
         deliver it on their hosts with `quorate node order`"
    );
    Err(Retry::Unavailable { message }.into())
}
