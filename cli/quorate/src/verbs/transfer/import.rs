//! `quorate transfer import`: pays the rows of a payout file.
//!
//! Nothing is kept on this machine. Each row has a stable idempotency key, by which every run finds
//! the transfers of earlier runs. A transfer is *closed* once the nodes have proved that it never
//! pays; only then can its row be sent again, under a numbered key.

use std::{sync::Arc, time::Duration};

use quorate_client::{
    Client, Error, Fix, Prepared, Retry, TransferStatus,
    transfer::{CLOSING_UNVERIFIED, TransferQuery},
};
use quorate_formats::message::shortened;
use quorate_node_cli::clock::now_ms;
use quorate_policy::{
    chain::Address, document::Document, initiator::InitiatorKey, recipients::Payee,
};
use tokio::{
    sync::Semaphore,
    task::JoinSet,
    time::{Instant, sleep},
};

use super::{
    REPEAT_HINT, active_policy, approve, dry_run, is_done, is_unpaid, no_initiator, open_initiator,
    read_pages,
    repeats::{possible_repeats, refuse_conflicts, refuse_repeats},
    results::{self, PayoutRow},
};
use crate::{
    args::transfer::{TargetState, TransferImportArgs},
    bounded,
    context::Context,
    fail::{Exit, Fail},
    lifetime::Lifetime,
    output::{Progress, Reply},
    payouts::{self, PAYOUT_FILE},
    recipient_warnings::RecipientWarnings,
    terminal,
};

/// The number of rows that are looked up or sent at once. Each of those calls waits for the nodes.
const CONCURRENT_CALLS: usize = 64;
/// The number of transfers that are watched at once. The coordinator reads each at every change.
const CONCURRENT_WATCHES: usize = 8;
/// The pause before a call is repeated after a temporary error.
const PAUSE: Duration = Duration::from_millis(250);
/// The pauses that run at once. More repeated calls would only use up the rate limit, which other
/// programs with this certificate share.
static PAUSES: Semaphore = Semaphore::const_new(8);
/// The time for which a call is repeated while the coordinator is busy. A large file keeps the
/// client at its rate limit, where one call can be refused many times in a row.
const BUSY_PATIENCE: Duration = Duration::from_secs(120);
/// The time for which a call is repeated while the coordinator cannot be reached.
const UNREACHABLE_PATIENCE: Duration = Duration::from_secs(10);
/// The most transfers, from the newest, among which repeated payments are sought.
const RECENT_TRANSFERS: u32 = 20_000;
/// The most transfers of one row. Each follows one that is void or failed.
pub(super) const MAX_TRANSFERS_PER_ROW: u8 = 9;

/// The handling of a row whose transfers are all closed and unpaid.
#[derive(Clone, Copy, PartialEq, Eq)]
enum IfUnpaid {
    Keep,
    Resend,
}

pub(super) async fn run(context: &Context, args: &TransferImportArgs) -> Result<Reply, Fail> {
    let bytes = bounded::read_or_stdin(&args.file, PAYOUT_FILE)?;
    let initiator = args.options.initiator.initiator.as_deref().ok_or_else(no_initiator)?;
    let client = context.connect("client").await?;
    let policy = active_policy(&client).await?;
    let fee_cap = args.options.fee_cap.as_deref();
    let mut file = payouts::read(&args.file, &bytes, &policy, &args.reading, initiator, fee_cap)?;
    shortened(&file.notes).lines().for_each(|note| context.output.must_see(note));

    let lifetime = Lifetime::new(&client, args.options.valid_for).await?;
    for payout in &mut file.payouts {
        let transfer = &mut payout.transfer;
        transfer.lifetime = lifetime.of(transfer.lifetime, &transfer.wallet, initiator);
    }

    let mut rows = Vec::from_iter(file.payouts.into_iter().map(PayoutRow::new));
    let length = u64::try_from(rows.len()).unwrap_or(u64::MAX);
    let bar = |text| Progress::bar(context.output, length, text);
    let if_unpaid = if args.resend_unpaid { IfUnpaid::Resend } else { IfUnpaid::Keep };
    let find = |row| find_transfer(client.clone(), row, if_unpaid);
    for_each_row(&mut rows, CONCURRENT_CALLS, bar("checking"), find).await?;
    refuse_conflicts(&rows)?;
    if !args.allow_repeats && rows.iter().any(PayoutRow::is_unsent) {
        let mut query = TransferQuery::default();
        query.limit = RECENT_TRANSFERS;
        query.wanted = possible_repeats(&rows, args.reading.batch.as_deref());
        let (recent, _) = retrying(|| read_pages(&client, query.clone())).await?;
        refuse_repeats(&rows, args.reading.batch.as_deref(), &recent, now_ms()?)?;
    }

    let totals = results::totals(&policy, &rows);
    let warnings = Box::pin(check_recipients(&client, &policy, &rows)).await?;
    let annotate = |reply: Reply| {
        reply.field("notes", file.notes.into()).field("recipient_warnings", warnings.to_json())
    };
    if args.dry_run {
        let outcomes = Box::pin(dry_run::evaluate(&client, &policy, &rows)).await?;
        warnings.show(context.output);
        return Ok(annotate(results::preview(&policy, &totals, &rows, &outcomes)));
    }

    totals.lines().iter().for_each(|line| context.output.must_see(line));
    warnings.show(context.output);
    let save = |rows: &[PayoutRow]| match &args.out {
        Some(path) => results::save(path, &policy, rows),
        None => Ok(()),
    };

    let mut outcome = Ok(());
    if rows.iter().any(|row| row.is_unsent() || awaiting_repetition(row).is_some()) {
        confirm(context, args).await?;
        let (_, key) = open_initiator(context, &args.options.initiator)?;
        let key: Arc<dyn InitiatorKey> = key.into();
        // An unusable results file must stop the payout before it starts.
        save(&rows)?;
        let submit = |row| submit(client.clone(), Arc::clone(&key), row);
        outcome = for_each_row(&mut rows, CONCURRENT_CALLS, bar("sending"), submit).await;
    }
    // Before the wait, so that approvers can be asked meanwhile.
    let approve_with = approve::suggest(context.output, args, initiator, &rows);
    if outcome.is_ok() && args.options.wait > 0 {
        save(&rows)?;
        let started = Instant::now();
        let patience = Duration::from_secs(args.options.wait);
        let wait = |row| wait(client.clone(), row, args.options.until, started, patience);
        outcome = for_each_row(&mut rows, CONCURRENT_WATCHES, bar("waiting"), wait).await;
    }

    save(&rows)?;
    outcome.map_err(|fail| stopped_midway(fail, &rows))?;
    let reply = results::reply(&totals, &rows, args.options.until);
    Ok(annotate(reply).field("approve_with", approve_with.into()))
}

/// Adds to a failure how many rows may already be paid.
fn stopped_midway(fail: Fail, rows: &[PayoutRow]) -> Fail {
    let sent = rows.iter().filter(|row| !row.is_unsent()).count();
    let message =
        format!("{}; at least {sent} of {} rows have a transfer", fail.message, rows.len());
    let hint = match fail.hint {
        Some(hint) if fail.exit != Exit::Unavailable => hint,
        _ => REPEAT_HINT.to_owned(),
    };
    Fail::new(fail.exit, message).hint(hint)
}

/// Finds the warnings about the rows that this run would send.
pub(super) async fn check_recipients(
    client: &Client,
    policy: &Document,
    rows: &[PayoutRow],
) -> Result<RecipientWarnings, Fail> {
    let mut payees = Vec::new();
    for row in rows.iter().filter(|row| row.is_unsent()) {
        let address = Address::parse(&row.payout.payment.recipient).map_err(Fail::invalid)?;
        payees.push((Some(row.payout.line), Payee::of_transfer(address)));
    }
    RecipientWarnings::find(client, Some(policy), payees).await
}

/// Replaces each row by the result of `work`. After the first error no further row is started.
async fn for_each_row<F>(
    rows: &mut [PayoutRow],
    concurrency: usize,
    progress: Progress,
    work: impl Fn(PayoutRow) -> F,
) -> Result<(), Fail>
where
    F: Future<Output = Result<PayoutRow, Error>> + Send + 'static,
{
    let mut running = JoinSet::new();
    let mut indices = 0..rows.len();
    let mut outcome = Ok(());
    loop {
        while outcome.is_ok()
            && running.len() < concurrency
            && let Some(index) = indices.next()
            && let Some(row) = rows.get(index)
        {
            let work = work(row.clone());
            running.spawn(async move { (index, work.await) });
        }

        let Some(joined) = running.join_next().await else {
            return outcome;
        };
        let (index, result) = joined.map_err(Fail::failed)?;
        match (rows.get_mut(index), result) {
            (Some(row), Ok(done)) => *row = done,
            (Some(row), Err(error)) if outcome.is_ok() => {
                let mut fail = Fail::from(error);
                fail.message = format!("line {}: {}", row.payout.line, fail.message);
                outcome = Err(fail);
            }
            _ => {}
        }
        progress.step();
    }
}

pub(super) async fn retrying<T, F>(call: impl Fn() -> F) -> Result<T, Error>
where
    F: Future<Output = Result<T, Error>>,
{
    let started = Instant::now();
    loop {
        let outcome = call().await;
        let patience = match &outcome {
            Err(Error::Retry(Retry::Unavailable { .. })) => BUSY_PATIENCE,
            Err(Error::Retry(Retry::Unreachable { .. })) => UNREACHABLE_PATIENCE,
            _ => return outcome,
        };
        if started.elapsed() >= patience {
            return outcome;
        }
        let _turn = PAUSES.acquire().await;
        sleep(PAUSE).await;
    }
}

/// Finds a row's latest transfer, or the idempotency key of its next one.
///
/// A row is unpaid only if all its transfers are closed. One that ended before the nodes gave
/// closing commitments can have a successor, so the search continues after an unverified closing.
async fn find_transfer(
    client: Client,
    mut row: PayoutRow,
    if_unpaid: IfUnpaid,
) -> Result<PayoutRow, Error> {
    let mut unverified = None;
    for number in 1..=MAX_TRANSFERS_PER_ROW {
        let key = row.payout.idempotency_key(number);
        let initiator = &row.payout.transfer.initiator;
        let status = match retrying(|| client.transfer_by_key(initiator, &key)).await {
            Err(Error::Fix(Fix::Unknown { .. })) => {
                if if_unpaid == IfUnpaid::Resend && unverified.is_none() {
                    row.status = None;
                    row.number = number;
                }
                break;
            }
            found => row.status.insert(found?),
        };

        row.first_sent_ms.get_or_insert(status.created_ms);
        if status.unknown_reason.as_deref() == Some(CLOSING_UNVERIFIED) {
            unverified = Some(status.clone());
        } else if !is_unpaid(status) {
            return Ok(row);
        }
    }

    row.status = unverified.or(row.status);
    Ok(row)
}

/// Looks for a successor of a transfer that this run has seen close.
///
/// A restored coordinator can close a transfer for the second time, after its row was resent.
async fn find_resend(client: Client, row: PayoutRow) -> Result<PayoutRow, Error> {
    if !row.status.as_ref().is_some_and(is_unpaid) {
        return Ok(row);
    }

    let row = find_transfer(client, row, IfUnpaid::Keep).await?;
    if let Some(resend) = row.conflicting_transfer() {
        let id = resend.id;
        let message = format!("the row was resent with other details, as transfer {id}");
        return Err(Error::Fix(Fix::Conflict { message }));
    }
    Ok(row)
}

/// Returns a row's transfer if a restored coordinator waits for its repetition.
fn awaiting_repetition(row: &PayoutRow) -> Option<&TransferStatus> {
    row.status.as_ref().filter(|status| status.awaits_repetition())
}

async fn submit(
    client: Client,
    key: Arc<dyn InitiatorKey>,
    mut row: PayoutRow,
) -> Result<PayoutRow, Error> {
    if let Some(status) = awaiting_repetition(&row) {
        let original = Prepared::from_bytes(&status.signed_intent)?;
        row.status = Some(retrying(|| client.submit_transfer(&original)).await?);
        return find_resend(client, row).await;
    }
    if row.is_unsent() {
        let mut transfer = row.payout.transfer.clone();
        transfer.idempotency_key = row.payout.idempotency_key(row.number);
        row.status = Some(retrying(|| client.send_transfer(&transfer, &*key)).await?);
        return find_resend(client, row).await;
    }
    Ok(row)
}

/// Waits until a row's transfer reaches `target`. All rows share the time from `started`.
async fn wait(
    client: Client,
    mut row: PayoutRow,
    target: TargetState,
    started: Instant,
    patience: Duration,
) -> Result<PayoutRow, Error> {
    let id = match &row.status {
        Some(status) if !is_done(status, target) => status.id,
        _ => return Ok(row),
    };
    let watch = || {
        let left = patience.saturating_sub(started.elapsed());
        client.watch_transfer(id, left, move |status| is_done(status, target))
    };
    row.status = Some(retrying(watch).await?);
    find_resend(client, row).await
}

async fn confirm(context: &Context, args: &TransferImportArgs) -> Result<(), Fail> {
    if args.yes {
        return Ok(());
    }
    if !terminal::is_attended() {
        return Err(Fail::new(Exit::Usage, "confirmation required, but there is no terminal")
            .hint("run it on a terminal, or add --yes"));
    }
    context.announce_signer();
    match terminal::ask("Type `send` to send the new payments: ").await?.as_deref() {
        Some("send") => Ok(()),
        _ => Err(Fail::new(Exit::Interrupted, "nothing was sent")),
    }
}
