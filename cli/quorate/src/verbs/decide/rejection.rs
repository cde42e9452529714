//! Reports a rejection as successful only if the nodes confirm that the request will not be signed.

use std::time::Duration;

use quorate_client::{
    Client, RequestId, Status, TransferState, TransferStatus, stops::confirm_rejection,
};
use quorate_evidence::payload::transfer_of;

use crate::{
    fail::{Exit, Fail},
    output::Reply,
    verbs::{request, transfer},
};

/// The time for which the nodes' closing of a rejected transfer is awaited.
const CLOSING_TIMEOUT: Duration = Duration::from_secs(15);

/// Nodes take no rejection on their hosts, so a freeze is the way around the coordinator.
const FREEZE_ON_HOSTS: &str = "if it must not be signed, run `quorate freeze --out FILE`, and on each node's host `quorate node order --config node.toml --statement FILE`";

/// Describes a rejection that the coordinator has answered with `status`.
pub(super) async fn confirm(
    client: &Client,
    id: RequestId,
    status: &Status,
    person: &str,
) -> Result<Reply, Fail> {
    let reply = |outcome: &str| {
        let human = format!("rejected {id} by {person}; {outcome}\n{}", status.why());
        Reply::new(human, request::report::object(status))
    };

    let Some(transfer_id) = transfer_of(status) else {
        let confirmed = confirm_rejection(client, id, status).await;
        confirmed.map_err(|error| Fail::from(error).hint(FREEZE_ON_HOSTS))?;
        return Ok(reply("the nodes confirm that it will never be signed"));
    };
    if transfer_id != id {
        let outcome = "that may be in force, but nodes cannot confirm it for a retry or an ending, so tell the other approvers not to approve it";
        return Ok(reply(outcome).exit(Exit::Waiting));
    }

    let transfer = client.watch_transfer(id, CLOSING_TIMEOUT, has_transaction).await;
    let transfer = transfer.map_err(|error| {
        let message = format!("the rejection may be in force, but it is not confirmed: {error}");
        Fail::new(Fail::from(error).exit, message).hint(FREEZE_ON_HOSTS)
    })?;
    let (exit, outcome) = transfer::cancellation_outcome(&transfer);
    let mut reply = reply(&format!("the transfer's state is {}", transfer.state)).line(outcome);
    if exit == Exit::Waiting {
        reply = reply.line(&format!(
            "The rejection may be in force, but the nodes have not confirmed it; {FREEZE_ON_HOSTS}"
        ));
    }
    Ok(reply.field("transfer", transfer::report::object(&transfer)).exit(exit))
}

/// Returns whether a transaction is signed, so that the transfer will not be closed soon.
const fn has_transaction(transfer: &TransferStatus) -> bool {
    matches!(transfer.state, TransferState::Signed | TransferState::Sent | TransferState::Included)
}
