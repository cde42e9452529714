//! `quorate transfer`.

pub(super) mod approve;
mod balances;
mod dry_run;
mod import;
mod repeats;
pub(super) mod report;
mod results;
mod send;
pub(super) mod sweep;

use std::time::Duration;

use quorate_client::{
    Client, Error, Fix, RequestId, State, TransferState, TransferStatus, transfer::TransferQuery,
};
use quorate_policy::{
    document::{Document, PolicyHash},
    initiator::InitiatorKey,
};
use serde_json::json;

use super::request::parse_id;
use crate::{
    args::{
        InitiatorArgs,
        transfer::{
            TargetState, TransferArgs, TransferCommand, TransferListArgs, TransferStatusArgs,
        },
    },
    context::{ACTIVE_VERSION, Context},
    fail::{Exit, Fail},
    output::{Reply, printable},
};

/// The hint after an error that leaves open whether a transfer was stored.
const REPEAT_HINT: &str =
    "run the same command again; it follows the transfer if it has arrived, and never pays twice";

/// The hint after a refusal by the coordinator, such as during a freeze.
const REFUSED_HINT: &str = "this does not show that the transfer is unpaid; remove the cause, then run the same command again";

pub(super) async fn run(context: &Context, args: TransferArgs) -> Result<Reply, Fail> {
    let command = args.command.unwrap_or(TransferCommand::Send(args.send));
    // The denial of a retry or an ending is about that request, and not about its transfer.
    let is_retry_or_ending = matches!(command, TransferCommand::Retry(_) | TransferCommand::End(_));
    let result = dispatch(context, command).await;
    if is_retry_or_ending { result } else { result.map_err(unproven) }
}

/// Changes the exit codes that a script would take for an unpaid transfer: an error proves nothing.
pub(super) fn unproven(fail: Fail) -> Fail {
    match fail.exit {
        Exit::Denied | Exit::Ended => Fail::new(Exit::Unavailable, fail.message).hint(REFUSED_HINT),
        _ => fail,
    }
}

async fn dispatch(context: &Context, command: TransferCommand) -> Result<Reply, Fail> {
    match command {
        TransferCommand::Send(args) => send::run(context, args).await,
        TransferCommand::Status(args) => status(context, &args).await,
        TransferCommand::List(args) => list(context, args).await,
        TransferCommand::Import(args) => import::run(context, &args).await,
        TransferCommand::Sweep(args) => sweep::run(context, &args).await,
        TransferCommand::Balances(args) => {
            balances::run(context, &args.wallet.unwrap_or_default()).await
        }
        TransferCommand::Cancel(args) => {
            let id = parse_id(&args.id)?;
            let (initiator, key) = open_initiator(context, &args.initiator)?;
            let client = context.connect("client").await?;
            let status = match client.cancel_transfer(id, &initiator, &*key).await {
                Err(Error::Fix(Fix::Conflict { message })) => {
                    context.output.note(&printable(&message));
                    client.transfer(id).await?
                }
                closed => closed?,
            };
            let (exit, outcome) = cancellation_outcome(&status);
            Ok(report::reply(&client, &status).await.line(outcome).exit(exit))
        }
        TransferCommand::Retry(args) => {
            let id = parse_id(&args.id)?;
            let (initiator, key) = open_initiator(context, &args.initiator)?;
            let client = context.connect("client").await?;
            let status = client.retry_transfer(id, &initiator, &args.note, &*key).await?;
            Ok(report::reply(&client, &status).await.exit(exit_of(&status, TargetState::Final)))
        }
        TransferCommand::End(args) => {
            let id = parse_id(&args.id)?;
            let (initiator, key) = open_initiator(context, &args.initiator)?;
            let client = context.connect("client").await?;
            let status = client.end_transfer(id, &initiator, &args.note, &*key).await?;
            Ok(report::reply(&client, &status).await.exit(exit_of(&status, TargetState::Final)))
        }
    }
}

/// Returns the exit code and the meaning of a transfer's state after its cancellation or rejection.
pub(super) const fn cancellation_outcome(status: &TransferStatus) -> (Exit, &'static str) {
    match status.state {
        _ if is_unpaid(status) => (Exit::Done, "The transfer is closed and unpaid."),
        TransferState::Final => (Exit::Conflict, "It came too late: the transfer is paid."),
        _ => (
            Exit::Waiting,
            "The transfer is not closed: a signed transaction can still be confirmed. It is unpaid only once it is void or failed.",
        ),
    }
}

/// Returns the initiator's id and opens its key.
pub(super) fn open_initiator(
    context: &Context,
    args: &InitiatorArgs,
) -> Result<(String, Box<dyn InitiatorKey>), Fail> {
    let (Some(id), Some(key)) = (&args.initiator, &args.initiator_key) else {
        return Err(no_initiator());
    };
    context.announce_signer();
    Ok((id.clone(), crate::device_key::initiator(key)?))
}

fn no_initiator() -> Fail {
    Fail::new(Exit::Usage, "no initiator given").hint(
        "pass --initiator and --initiator-key, or save them with `quorate login --initiator-key FILE`",
    )
}

pub(super) async fn active_policy(client: &Client) -> Result<Document, Fail> {
    Ok(active_policy_and_hash(client).await?.0)
}

/// Fetches the active policy, unverified. The hash is computed here, so it covers what was parsed.
pub(super) async fn active_policy_and_hash(
    client: &Client,
) -> Result<(Document, PolicyHash), Fail> {
    let text = client.policy(ACTIVE_VERSION).await?.document;
    let document = Document::parse(&text).map_err(|error| {
        Fail::invalid(format_args!("failed to parse the active policy: {error}"))
            .hint("use the build that the coordinator runs")
    })?;
    Ok((document, PolicyHash::of(&text)))
}

async fn status(context: &Context, args: &TransferStatusArgs) -> Result<Reply, Fail> {
    let client = context.connect("client").await?;
    let status = match (&args.id, &args.idempotency_key, &args.initiator) {
        (Some(id), ..) => client.transfer(parse_id(id)?).await?,
        (None, Some(key), Some(initiator)) => client.transfer_by_key(initiator, key).await?,
        _ => return Err(Fail::new(Exit::Usage, "--idempotency-key requires --initiator")),
    };
    follow(context, &client, status, args.wait, args.until).await
}

/// Waits for a transfer to reach a state, with a note for each change, and describes it.
async fn follow(
    context: &Context,
    client: &Client,
    mut status: TransferStatus,
    seconds: u64,
    target: TargetState,
) -> Result<Reply, Fail> {
    if seconds > 0 && !is_done(&status, target) {
        let id = status.id;
        let mut shown = String::new();
        context.output.note(&format!("following transfer {id}; Ctrl-C does not cancel it"));
        let on_status = |status: &TransferStatus| {
            let line = format!("{:<9} {}", status.state, printable(&status.detail));
            if line != shown {
                context.output.note(&line);
                shown = line;
            }
            is_done(status, target)
        };
        let end = client.watch_transfer(id, Duration::from_secs(seconds), on_status).await;
        status = end.map_err(|error| lost_track(id, error))?;
    }

    let mut exit = exit_of(&status, target);
    if exit == Exit::Ended
        && client.status(status.id).await.is_ok_and(|request| request.state == State::Denied)
    {
        exit = Exit::Denied;
    }
    Ok(report::reply(client, &status).await.exit(exit))
}

fn lost_track(id: RequestId, error: Error) -> Fail {
    let fail = Fail::from(error);
    Fail::new(fail.exit, format_args!("transfer {id}: {}", fail.message))
        .hint(format_args!("it may still be paid; check it with `quorate transfer status {id}`"))
}

/// Returns whether there is nothing more to wait for. An unknown transfer with a retry may go on.
fn is_done(status: &TransferStatus, target: TargetState) -> bool {
    exit_of(status, target) != Exit::Waiting
        || (status.state == TransferState::Unknown && status.retry_id.is_none())
}

/// Returns whether the nodes have proved that a transfer is not paid and never will be.
const fn is_unpaid(status: &TransferStatus) -> bool {
    status.is_closing_verified
}

/// An unknown transfer is waiting, since scripts would take any other code for a failure.
pub(super) fn exit_of(status: &TransferStatus, target: TargetState) -> Exit {
    let reached = match status.state {
        TransferState::Approved => TargetState::Approved,
        TransferState::Signed => TargetState::Signed,
        TransferState::Sent => TargetState::Sent,
        TransferState::Included => TargetState::Included,
        TransferState::Final => TargetState::Final,
        _ if is_unpaid(status) => return Exit::Ended,
        _ => return Exit::Waiting,
    };
    if reached >= target { Exit::Done } else { Exit::Waiting }
}

/// Reads pages until it has `query.limit` transfers. Returns them and the token of the next page.
async fn read_pages(
    client: &Client,
    mut query: TransferQuery,
) -> Result<(Vec<TransferStatus>, Vec<u8>), Error> {
    let mut transfers = Vec::new();
    while query.limit > 0 {
        let page = client.list_transfers(&query).await?;
        let count = u32::try_from(page.transfers.len()).unwrap_or(u32::MAX);
        query.limit = query.limit.saturating_sub(count);
        query.page = page.next;
        transfers.extend(page.transfers);
        if query.page.is_empty() {
            break;
        }
    }
    Ok((transfers, query.page))
}

async fn list(context: &Context, args: TransferListArgs) -> Result<Reply, Fail> {
    let mut query = TransferQuery::default();
    query.state = args.state.unwrap_or_default();
    query.wallet = args.wallet.unwrap_or_default();
    query.transaction_hash = args.transaction_hash.unwrap_or_default();
    query.limit = args.limit;
    query.page = hex::decode(args.page.unwrap_or_default()).map_err(|_| {
        Fail::invalid("invalid --page token").hint("copy it from the end of the previous list")
    })?;

    let (transfers, next) = read_pages(&context.connect("client").await?, query).await?;
    let mut lines = Vec::from_iter(transfers.iter().map(report::line));
    if lines.is_empty() {
        lines.push("no matching transfers".to_owned());
    }
    let next = if next.is_empty() { None } else { Some(hex::encode(next)) };
    if let Some(next) = &next {
        lines.push(format!("more transfers match: add --page {next}"));
    }

    let objects = Vec::from_iter(transfers.iter().map(report::object));
    Ok(Reply::new(lines.join("\n"), json!({"transfers": objects, "next_page": next})))
}
