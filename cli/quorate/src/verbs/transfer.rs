//! `quorate transfer`.

mod balances;
mod dry_run;
mod import;
mod repeats;
pub(super) mod report;
mod results;
mod sweep;

use std::time::Duration;

use quorate_client::{
    Client, Error, Fix, RequestId, Retry, State, Transfer, TransferState, TransferStatus,
    transfer::{TransferQuery, sweeps::unit_of_all},
};
use quorate_formats::{address_book::entry::read_address, payouts::derived_key};
use quorate_node_cli::clock::now_ms;
use quorate_policy::{
    document::{Document, PolicyHash, units::written::WrittenAmount},
    initiator::InitiatorKey,
    pasted::PastedAddress,
    prepare::pasted_recipient,
    time::format_utc,
};
use serde_json::json;

use super::request::parse_id;
use crate::{
    args::{
        InitiatorArgs,
        transfer::{
            TargetState, TransferArgs, TransferCommand, TransferListArgs, TransferSendArgs,
            TransferStatusArgs,
        },
    },
    certificate_metrics,
    context::Context,
    disk,
    fail::{Exit, Fail},
    lifetime::Lifetime,
    output::{Reply, printable},
};

/// More decimals than any asset has, so that all spellings of an amount give one number.
const KEY_DECIMALS: u8 = 40;

/// The hint after an error that leaves open whether a transfer was stored.
const REPEAT_HINT: &str =
    "run the same command again; it follows the transfer if it has arrived, and never pays twice";

/// The hint after a refusal by the coordinator, such as during a freeze.
const REFUSED_HINT: &str = "this does not show that the transfer is unpaid; remove the cause, then run the same command again";

pub(super) async fn run(context: &Context, args: TransferArgs) -> Result<Reply, Fail> {
    let command = args.command.unwrap_or(TransferCommand::Send(args.send));
    // The denial of a retry or an ending is about that request, and not about its transfer.
    let is_retry = matches!(command, TransferCommand::Retry(_) | TransferCommand::End(_));
    dispatch(context, command).await.map_err(|fail| if is_retry { fail } else { unproven(fail) })
}

/// Keeps the exit codes of void and failed transfers from an error, which proves nothing.
pub(super) fn unproven(fail: Fail) -> Fail {
    match fail.exit {
        Exit::Denied | Exit::Ended => Fail::new(Exit::Unavailable, fail.message).hint(REFUSED_HINT),
        _ => fail,
    }
}

async fn dispatch(context: &Context, command: TransferCommand) -> Result<Reply, Fail> {
    match command {
        TransferCommand::Send(args) => send(context, args).await,
        TransferCommand::Status(args) => status(context, &args).await,
        TransferCommand::List(args) => list(context, args).await,
        TransferCommand::Import(args) => import::run(context, &args).await,
        TransferCommand::Sweep(args) => {
            let sweeping = sweep::run(context, &args);
            certificate_metrics::serve_during(context, args.metrics, "sweeper", sweeping).await
        }
        TransferCommand::Balances(args) => {
            balances::run(context, &args.wallet.unwrap_or_default()).await
        }
        TransferCommand::Cancel(args) => {
            let (id, (initiator, key)) =
                (parse_id(&args.id)?, open_initiator(context, &args.initiator)?);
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
            let (id, (initiator, key)) =
                (parse_id(&args.id)?, open_initiator(context, &args.initiator)?);
            let client = context.connect("client").await?;
            let status = client.retry_transfer(id, &initiator, &args.note, &*key).await?;
            Ok(report::reply(&client, &status).await.exit(exit_of(&status, TargetState::Final)))
        }
        TransferCommand::End(args) => {
            let (id, (initiator, key)) =
                (parse_id(&args.id)?, open_initiator(context, &args.initiator)?);
            let client = context.connect("client").await?;
            let status = client.end_transfer(id, &initiator, &args.note, &*key).await?;
            Ok(report::reply(&client, &status).await.exit(exit_of(&status, TargetState::Final)))
        }
    }
}

/// Returns the exit code and the meaning of a transfer's state after its cancellation.
pub(super) const fn cancellation_outcome(status: &TransferStatus) -> (Exit, &'static str) {
    match status.state {
        _ if is_unpaid(status) => (Exit::Done, "The transfer is closed and unpaid."),
        TransferState::Final => {
            (Exit::Conflict, "The cancellation came too late: the transfer is paid.")
        }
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
    let (id, key) =
        args.initiator.as_ref().zip(args.initiator_key.as_ref()).ok_or_else(no_initiator)?;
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
    let text = client.policy(0).await?.document;
    let document = Document::parse(&text).map_err(|error| {
        Fail::invalid(format_args!("failed to parse the active policy: {error}"))
            .hint("use the build that the coordinator runs")
    })?;
    Ok((document, PolicyHash::of(&text)))
}

async fn send(context: &Context, args: TransferSendArgs) -> Result<Reply, Fail> {
    let options = &args.options;
    let (initiator, key) = open_initiator(context, &options.initiator)?;
    let (wallet, amount) = (args.wallet.unwrap_or_default(), args.amount.unwrap_or_default());
    let mut transfer = Transfer::new(wallet, amount, args.to.unwrap_or_default(), "", initiator);
    transfer.memo = args.memo.unwrap_or_default();
    transfer.note = args.note.unwrap_or_default();
    transfer.fee_cap = options.fee_cap.clone().unwrap_or_default();
    let has_own_key = args.idempotency_key.is_some();
    transfer.idempotency_key = args.idempotency_key.unwrap_or_else(|| default_key(&transfer));

    let client = context.connect("client").await?;
    let lifetime = Lifetime::new(&client, options.valid_for).await;
    let lifetime = lifetime.map_err(|error| Fail::from(error).hint(REPEAT_HINT))?;
    transfer.lifetime = lifetime.of(transfer.lifetime, &transfer.wallet, &transfer.initiator);

    let recipient_check = Box::pin(make_recipient_bare(&client, &mut transfer)).await;
    if let Some(path) = &args.out {
        recipient_check?;
        let prepared = client.prepare_transfer(&transfer, &*key).await?;
        disk::write_new(path, prepared.as_bytes())?;
        let json =
            json!({"intent": path.to_string_lossy(), "transfer_id": prepared.id().to_string()});
        return Ok(Reply::new(format!("wrote {}; nothing was sent", path.display()), json));
    }
    let failure = |error| match error {
        Error::Retry(Retry::OutcomeUnknown { .. }) => Fail::from(error).hint(REFUSED_HINT),
        Error::Retry(_) => Fail::from(error).hint(REPEAT_HINT),
        other => other.into(),
    };
    let earlier = match client.transfer_by_key(&transfer.initiator, &transfer.idempotency_key).await
    {
        Err(Error::Fix(Fix::Unknown { .. } | Fix::Malformed { .. })) => None,
        // The coordinator stores the transfer, and compares it with the nodes' once they are back.
        Err(Error::Retry(Retry::Unavailable { .. })) if has_own_key => None,
        found => Some(found.map_err(failure)?),
    };
    // The key's transfer may be paid, so the client must report it as a conflict.
    let is_key_taken = has_own_key && earlier.is_some();
    match recipient_check {
        Err(Fail { exit: Exit::Invalid, .. }) if is_key_taken => {}
        checked => checked?,
    }
    if let Some(earlier) = &earlier {
        let (id, at) = (earlier.id, format_utc(earlier.created_ms));
        // Without a key, a later equal payment cannot be told from a repeated command.
        if !has_own_key && now_ms()? >= earlier.expires_ms {
            let message =
                format!("transfer {id} of {at} is an equal payment, and is {}", earlier.state);
            return Err(Fail::new(Exit::Conflict, message).hint(
                "nothing was sent; only if this is another payment, name it with --idempotency-key",
            ));
        }
        context.output.must_see(&if has_own_key {
            format!("transfer {id} of {at} has this idempotency key; nothing new is sent")
        } else {
            format!(
                "transfer {id} of {at} is an equal payment, so nothing new is sent; only if this is another payment, name it with --idempotency-key"
            )
        });
    }
    if earlier.is_none() && unit_of_all(&transfer.amount).is_some() {
        context.output.note("asking the relayer for the balance; on Bitcoin this can take minutes");
    }
    let status = client.send_transfer(&transfer, &*key).await.map_err(failure)?;
    let reply = follow(context, &client, status, options.wait, options.until).await?;
    Ok(reply.field("sent_earlier", earlier.is_some().into()))
}

/// Replaces a pasted recipient by its bare address. After an error the text stays as it is, which
/// the client refuses.
async fn make_recipient_bare(client: &Client, transfer: &mut Transfer) -> Result<(), Fail> {
    // The wallet selector implies the recipient.
    if transfer.recipient.is_empty() {
        return Ok(());
    }
    let pasted = PastedAddress::parse(&transfer.recipient)
        .map_err(|cause| Fail::invalid(format_args!("invalid recipient: it {cause}")))?;
    let address = if pasted.has_terms() {
        let policy = active_policy(client).await?;
        pasted_recipient(&policy, &transfer.wallet, &transfer.amount, &pasted)
            .map_err(Fail::invalid)?
    } else {
        pasted.address()
    };
    transfer.recipient = address.to_string();
    Ok(())
}

/// Derives an idempotency key from the payment, however its amount and recipient are spelt.
fn default_key(transfer: &Transfer) -> String {
    let amount = WrittenAmount::parse(&transfer.amount).ok().and_then(|amount| {
        let symbol = amount.symbol()?;
        Some(format!("{} {}", amount.in_unit(symbol, KEY_DECIMALS).ok()?, symbol.to_uppercase()))
    });
    let amount =
        amount.or_else(|| Some(format!("all {}", unit_of_all(&transfer.amount)?.to_uppercase())));
    let recipient = read_address(&transfer.recipient).map(|it| it.to_string()).unwrap_or_default();
    let amount = amount.as_ref().unwrap_or(&transfer.amount);
    derived_key("payment", &[&transfer.wallet, amount, &recipient, &transfer.memo])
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
        let (id, mut shown) = (status.id, String::new());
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

    let exit = match exit_of(&status, target) {
        Exit::Ended if client.status(status.id).await.is_ok_and(|it| it.state == State::Denied) => {
            Exit::Denied
        }
        exit => exit,
    };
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
        (query.limit, query.page) = (query.limit.saturating_sub(count), page.next);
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
    let next = (!next.is_empty()).then(|| hex::encode(next));
    lines.extend(next.iter().map(|next| format!("more transfers match: add --page {next}")));
    let objects = Vec::from_iter(transfers.iter().map(report::object));
    Ok(Reply::new(lines.join("\n"), json!({"transfers": objects, "next_page": next})))
}
