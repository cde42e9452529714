//! Confirms stops with the nodes' signatures.
//!
//! People stop signing when they suspect a host, so the coordinator's answer does not count. Each
//! node signs, for a fresh challenge, that the stop is in force there. A stop is *confirmed* if the
//! other nodes are too few to sign.
//!
//! A stop is always sent first. A failed confirmation therefore never keeps it from taking effect.

use quorate_policy::{
    payload::PayloadKind,
    records::{GovernanceRecord, RecordId},
    statement::SignedStatement,
};
use quorate_proto::{
    link::backups::StopQuery,
    v1::{self, Failure, FailureCode},
    verdict::{name_nodes, unconfirming_nodes},
};

use crate::{
    confirmation::random_challenge,
    connect::{BoxedCall, Client},
    error::{Error, Retry},
    requests::with_retries,
    status::{RequestId, Status},
    verify::own_intent,
};

/// The answer to a confirmed stop.
#[derive(Clone, Debug)]
pub struct DeliveredStop<T> {
    /// The coordinator's state afterwards.
    pub state: T,
    /// The numbers of the nodes that have not confirmed the stop.
    pub lacking: Vec<u32>,
}

/// Sends a freeze, and confirms it.
///
/// # Errors
/// It is refused, has ended or is not confirmed.
pub async fn deliver_freeze(
    client: &Client,
    signed: &SignedStatement,
) -> Result<DeliveredStop<v1::FreezeState>, Error> {
    let order = v1::OrderRequest { statements: vec![signed.encode().into()] };
    let state = client.call(|mut api| async move { api.freeze(order).await }).await?;
    let lacking = confirm(client, StopQuery::Record(record_of(signed).as_bytes())).await?;
    Ok(DeliveredStop { state, lacking })
}

/// Sends a suspension, and confirms it.
///
/// # Errors
/// As [`deliver_freeze`].
pub async fn deliver_suspension(
    client: &Client,
    signed: &SignedStatement,
) -> Result<DeliveredStop<v1::SuspendedList>, Error> {
    let order = v1::OrderRequest { statements: vec![signed.encode().into()] };
    let state = client.call(|mut api| async move { api.suspend(order).await }).await?;
    let lacking = confirm(client, StopQuery::Suspension(&signed.encode())).await?;
    Ok(DeliveredStop { state, lacking })
}

/// Returns the record id of a freeze or a suspension.
#[must_use]
pub fn record_of(signed: &SignedStatement) -> RecordId {
    GovernanceRecord::Action(vec![signed.clone()]).id()
}

/// Confirms a restriction, removal or policy version. `nodes` are the nodes' answers as the
/// coordinator reports them; each node that does not confirm the document gets a failure there.
///
/// # Errors
/// [`Error::Retry`] if it is not confirmed.
pub async fn confirm_document(
    client: &Client,
    id: RecordId,
    nodes: &mut Vec<v1::NodePolicy>,
) -> Result<(), Error> {
    for index in confirm(client, StopQuery::Record(id.as_bytes())).await? {
        nodes.retain(|node| node.index != index || node.failure.is_some());
        if nodes.iter().all(|node| node.index != index) {
            let failure = Failure::new(FailureCode::NotYet, "the node has not confirmed it")
                .hint("check the node with `quorate status`");
            nodes.push(v1::NodePolicy { index, state: None, failure: Some(failure) });
        }
    }
    nodes.sort_by_key(|node| node.index);
    Ok(())
}

/// Confirms that the nodes have not signed a raw request, and never will.
///
/// # Errors
/// [`Error::Retry`] if that is not confirmed, [`Error::Stop`] if the status is not that of this raw
/// request.
pub async fn confirm_rejection(
    client: &Client,
    id: RequestId,
    status: &Status,
) -> Result<(), Error> {
    // A commitment for another kind of request does not prove that nothing is paid.
    if PayloadKind::of(&own_intent(id, status)?.intent().raw_tx).is_some() {
        return Err(Error::wrong_answer(format_args!("{id} is not a raw request")));
    }
    confirm(client, StopQuery::Rejection(id.as_bytes())).await.map(drop)
}

/// Returns whether the nodes confirm that they are frozen, and that no unfreeze is waiting.
pub async fn is_frozen(client: &Client) -> bool {
    ask_nodes(client, StopQuery::AnyFreeze).await.is_ok()
}

/// Confirms a stop, and returns the nodes that lack it. It asks several times, because a busy node
/// may miss a query.
fn confirm<'a>(client: &'a Client, stop: StopQuery<'a>) -> BoxedCall<'a, Vec<u32>> {
    Box::pin(with_retries(move || ask_nodes(client, stop)))
}

/// Returns the nodes that do not confirm a stop, unless they are enough to sign.
async fn ask_nodes(client: &Client, stop: StopQuery<'_>) -> Result<Vec<u32>, Error> {
    let challenge = stop.challenge(&random_challenge()?);
    let evidence = client.fitness_evidence(&challenge).await;
    let evidence =
        evidence.map_err(|error| unconfirmed(&format!("the nodes could not be asked: {error}")))?;

    let lacking = unconfirming_nodes(client.cluster(), &challenge, &evidence);
    let threshold = client.cluster().threshold;
    if lacking.len() < usize::from(threshold) {
        return Ok(Vec::from_iter(lacking));
    }
    let nodes = name_nodes(lacking).unwrap_or_default();
    Err(unconfirmed(&format!(
        "there is no signed confirmation from {nodes}, and {threshold} nodes can sign. Unless the cluster is being upgraded or this cluster file is outdated, suspect the coordinator"
    )))
}

fn unconfirmed(cause: &str) -> Error {
    Retry::Unavailable { message: format!("the stop may be in force, but {cause}") }.into()
}
