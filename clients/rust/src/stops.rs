//! Freezes and suspensions, with the nodes that lack them.

use quorate_policy::statement::SignedStatement;
use quorate_proto::{metadata::LACKING_NODES, v1};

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
    answer.await?.ok_or_else(unconfirmed)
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
    answer.await?.ok_or_else(unconfirmed)
}

/// Returns the nodes that do not report a freeze without a waiting unfreeze.
#[must_use]
pub fn unfrozen_nodes(info: &v1::ClusterInfo) -> Vec<u32> {
    let is_frozen = |node: &v1::NodeInfo| {
        let freeze = node.status.as_ref().and_then(|status| status.freeze.as_ref());
        freeze.is_some_and(|state| state.frozen && state.lifts_ms == 0)
    };
    info.nodes.iter().filter(|node| !is_frozen(node)).map(|node| node.index).collect()
}

/// Adds the nodes that the response's metadata names; `None` if it is missing or malformed.
fn with_lacking<T>(response: tonic::Response<T>) -> tonic::Response<Option<DeliveredStop<T>>> {
    let lacking = response.metadata().get(LACKING_NODES).and_then(|value| {
        let numbers = value.to_str().ok()?.split_terminator(',');
        numbers.map(|number| number.parse().ok()).collect()
    });
    response.map(|state| lacking.map(|lacking| DeliveredStop { state, lacking }))
}

fn unconfirmed() -> Error {
    let message = "the coordinator does not say which nodes lack the stop; \
        deliver it on their hosts with `quorate node order`";
    Retry::Unavailable { message: message.to_owned() }.into()
}
