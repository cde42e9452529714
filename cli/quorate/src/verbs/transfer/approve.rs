//! `quorate approve FILE`: approves the transfers that pay the rows of a payout file.
//!
//! The coordinator only says where to look. A transfer is signed if its initiator's signature
//! verifies and it equals its row. The nodes pay an idempotency key once, and a row's next key is
//! used only after they have closed the one before, so no run can approve a second payment of a row.
//! The policy comes from the coordinator too, but an approval names it, so a false one voids them all.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use clap::{ValueEnum as _, builder::PossibleValue};
use quorate_client::{
    Client, TransferStatus, admin::Wallet, review::delay_end_ms, transfer::TransferQuery,
};
use quorate_formats::{message::shortened, payouts::without_suffix};
use quorate_policy::{
    approval::{Approval, Decision},
    document::{Document, PolicyHash},
    intent::{Intent, SignedIntent},
    lifetime::has_open_ended_wait,
    payload::TransferIntent,
    prepare::prepare,
    reading::{TransactionSummary, summary::Summary},
    statement::{Statement, batch::MAX_BATCH, header::outlast_delay},
    transfers::initiator::authenticate,
};
use serde_json::{Value, json};

use super::{
    active_policy_and_hash,
    import::{MAX_TRANSFERS_PER_ROW, check_recipients, retrying},
    is_unpaid,
    results::{self, PayoutRow},
};
use crate::{
    args::{PersonArgs, opaque::ApproveArgs, transfer::TransferImportArgs},
    bounded,
    context::Context,
    device_key::StatementKey,
    fail::{Exit, Fail},
    output::{Output, Progress, Reply, printable, shell_word},
    payouts::{self, PAYOUT_FILE, Payout},
    people,
    verbs::decide,
};

/// The number of transfers in a page, which is the coordinator's maximum.
const PAGE_SIZE: u32 = 500;
/// The most pages, from the newest, in which the rows' transfers are sought.
const MAX_PAGES: usize = 200;
const NOT_LISTED: &str = "the coordinator lists no transfer for it; check --initiator and --batch, and that `transfer import` has finished";
/// The phrases by which a summary's headline warns of one payment. Their wording is a fixed format.
const CAVEATS: [&str; 3] = ["in its cool-off", "unnamed token", "other decimals"];

/// The reasons why rows are left out, by line.
type LeftOut = BTreeMap<usize, Fail>;

/// An authentic transfer that equals its row and waits for this approver.
struct Pending<'a> {
    payout: &'a Payout,
    status: &'a TransferStatus,
    intent: Intent,
    summary: TransactionSummary,
}

pub(in crate::verbs) async fn run(
    context: &Context,
    args: &ApproveArgs,
    path: &Path,
    initiator: &str,
) -> Result<Reply, Fail> {
    let signer = &args.decision.person;
    let bytes = bounded::read_or_stdin(path, PAYOUT_FILE)?;
    let client = context.connect("client").await?;
    let (policy, hash) = active_policy_and_hash(&client).await?;
    if policy.credential(&signer.person, &signer.credential).is_none() {
        let message = "the policy has no such person and credential, or it is suspended";
        return Err(Fail::new(Exit::NotAuthorised, message).hint("check --person and --credential"));
    }
    let fee_cap = args.fee_cap.as_deref();
    let file = payouts::read(path, &bytes, &policy, &args.reading, initiator, fee_cap)?;
    file.notes.iter().for_each(|note| context.output.must_see(note));

    let progress = Progress::spinner(context.output, "checking");
    let rows = find_transfers(&client, initiator, file.payouts).await?;
    let mut pending = Vec::new();
    let mut left_out = LeftOut::new();
    for row in &rows {
        let wallet = client.reported_wallet(&row.payout.transfer.wallet).await?;
        match check(row, &policy, &wallet, &signer.person) {
            Ok(Some(transfer)) => pending.push(transfer),
            Ok(None) => {}
            Err(reason) => {
                left_out.insert(row.payout.line, reason);
            }
        }
    }
    drop(progress);

    // Totals and warnings skip rows that have a transfer, so these rows have none.
    let signed = Vec::from_iter(pending.iter().map(|it| PayoutRow::new(it.payout.clone())));
    let totals = results::totals(&policy, &signed);
    let warnings = Box::pin(check_recipients(&client, &policy, &signed)).await?;
    if !pending.is_empty() {
        Box::pin(show_warnings(context, &client, &pending, &left_out)).await?;
        warnings.show(context.output);
        context.output.must_see("You are about to approve these, as decoded on this machine:");
        totals.sums("payments").for_each(|line| context.output.must_see(&line));
        context.output.must_see(&format!("       policy {}", hex::encode(hash.as_bytes())));

        decide::confirm(context, &args.decision, Decision::Approve)?;
        let refused = sign(context, &client, signer, &policy, &hash, &pending).await;
        left_out.extend(refused.map_err(|fail| {
            fail.hint_if_unavailable("run the same command again; it approves the remaining rows")
        })?);
    }

    Ok(reply(&rows, &pending, &left_out, &signer.person)
        .field("totals", totals.to_json())
        .field("notes", file.notes.into())
        .field("recipient_warnings", warnings.to_json()))
}

/// Finds each row's first transfer that is not closed, or else its last.
async fn find_transfers(
    client: &Client,
    initiator: &str,
    payouts: Vec<Payout>,
) -> Result<Vec<PayoutRow>, Fail> {
    let keys = BTreeSet::from_iter(payouts.iter().map(|row| row.idempotency_key(1)));
    let mut transfers = BTreeMap::new();
    let mut query = TransferQuery::default();
    query.limit = PAGE_SIZE;
    for _ in 0..MAX_PAGES {
        let page = retrying(|| client.list_transfers(&query)).await?;
        for status in page.transfers {
            let key = &status.idempotency_key;
            if status.initiator == initiator && keys.contains(without_suffix(key)) {
                transfers.entry(key.clone()).or_insert(status);
            }
        }
        // A row's first transfer is its oldest, so later pages have no other.
        if page.next.is_empty() || keys.iter().all(|key| transfers.contains_key(key)) {
            break;
        }
        query.page = page.next;
    }

    let mut rows = Vec::from_iter(payouts.into_iter().map(PayoutRow::new));
    for row in &mut rows {
        for number in 1..=MAX_TRANSFERS_PER_ROW {
            let Some(status) = transfers.remove(&row.payout.idempotency_key(number)) else { break };
            if !is_unpaid(row.status.insert(status)) {
                break;
            }
        }
    }
    Ok(rows)
}

/// Authenticates a row's transfer, compares it with the row and decodes it. Returns `None` if it
/// needs no approval from this person.
fn check<'a>(
    row: &'a PayoutRow,
    policy: &Document,
    wallet: &Wallet,
    person: &str,
) -> Result<Option<Pending<'a>>, Fail> {
    let status = row.status.as_ref().ok_or_else(|| Fail::invalid(NOT_LISTED))?;
    let id = status.id;
    if is_unpaid(status) {
        return Err(Fail::new(Exit::Ended, format_args!("transfer {id} is {}", status.state)));
    }

    let signed = SignedIntent::decode(&status.signed_intent).map_err(Fail::invalid)?;
    let intent = signed.intent().clone();
    if let Some(part) = differing_part(row, policy, &intent)? {
        let message = format!("transfer {id} has another {part}; compare the files and options");
        return Err(Fail::new(Exit::Conflict, message));
    }

    // While a retry is pending, the approvals that are missing are the retry's.
    let mut groups = status.needs.iter().flat_map(|needs| &needs.groups);
    let is_asked = groups.any(|need| need.candidates.iter().any(|name| name == person));
    if !is_asked || status.retry_id.is_some() {
        return Ok(None);
    }

    if !authenticate(policy, &signed) {
        let message = format!("transfer {id} is not signed by a current key of its initiator");
        return Err(Fail::new(Exit::Security, message));
    }
    let summary = Summary::v2(policy, &intent, wallet).map_err(|error| {
        Fail::new(Exit::Security, format_args!("failed to decode transfer {id}: {error}"))
    })?;
    Ok(Some(Pending { payout: &row.payout, status, intent, summary: summary.lines }))
}

/// Names the part in which a row's transfer differs from the row.
fn differing_part(
    row: &PayoutRow,
    policy: &Document,
    intent: &Intent,
) -> Result<Option<&'static str>, Fail> {
    let own = &row.payout.transfer;
    let expected = prepare(policy, &own.wallet, &own.amount, &own.recipient, &own.fee_cap);
    let expected = expected.map_err(Fail::invalid)?.transfer;
    let sent = TransferIntent::decode(&intent.raw_tx).map_err(Fail::invalid)?;

    Ok(if row.conflicting_transfer().is_some() {
        Some("wallet, recipient, asset, amount or memo")
    } else if sent.fee_cap != expected.fee_cap {
        Some("fee cap")
    } else if intent.note != own.note {
        Some("name or note")
    } else {
        None
    })
}

/// Shows the nodes' agreement, the rows that are left out, and what a single approval would stress.
async fn show_warnings(
    context: &Context,
    client: &Client,
    pending: &[Pending<'_>],
    left_out: &LeftOut,
) -> Result<(), Fail> {
    // One transfer of each asset confirms the policy and its names. The coordinator compares the
    // summaries of every transfer, and a hostile one could withhold them from this machine too.
    let mut assets = BTreeSet::new();
    for Pending { payout, status, .. } in pending {
        if assets.insert((payout.chain, payout.asset)) {
            context
                .output
                .must_see(&format!("The first payment in its asset, line {}:", payout.line));
            decide::compare_with_nodes(context, client, status.id).await?;
        }
    }

    let output = context.output;
    describe(left_out).for_each(|line| output.must_see(&line));
    let mut unlisted = Vec::new();
    for Pending { payout, status, summary, .. } in pending {
        let line = payout.line;
        for headline in summary.headlines() {
            if headline.contains("not on the allow-list") {
                unlisted.push(line);
            }
            if CAVEATS.iter().any(|caveat| headline.contains(caveat)) {
                output.must_see(&format!("Warning: line {line}: {}", printable(headline)));
            }
        }
        for text in decide::gate_demands(&status.reasons) {
            output.must_see(&format!("Warning: line {line}: the coordinator reports that {text}"));
        }
    }
    // One warning, because in a wallet that pays any recipient it applies to every row.
    if !unlisted.is_empty() {
        let lines = shortened(unlisted).replace('\n', ", ");
        output
            .must_see(&format!("Warning: not on the allow-list: the recipients of lines {lines}"));
    }
    Ok(())
}

/// Signs and sends the approvals, and returns those that the coordinator refused.
async fn sign(
    context: &Context,
    client: &Client,
    signer: &PersonArgs,
    policy: &Document,
    hash: &PolicyHash,
    pending: &[Pending<'_>],
) -> Result<LeftOut, Fail> {
    let path = signer.key.as_deref().ok_or_else(|| {
        Fail::new(Exit::Usage, "no signing key given")
            .hint("run `quorate login`, or pass --signing-key FILE")
    })?;
    let key = StatementKey::open(context, path)?;
    let is_delayed = has_open_ended_wait(policy);
    let length = u64::try_from(pending.len()).unwrap_or(u64::MAX);
    let progress = Progress::bar(context.output, length, "approving");

    let mut refused = LeftOut::new();
    for batch in pending.chunks(MAX_BATCH) {
        let mut votes = Vec::new();
        for Pending { status, intent, summary, .. } in batch {
            let common = people::common(client.cluster_id(), &signer.person, &signer.credential)?;
            let common =
                outlast_delay(common, delay_end_ms(intent, status.needs.as_ref(), is_delayed));
            let lines = summary.details().to_vec();
            let vote = Approval::new(common, intent, *hash.as_bytes(), Decision::Approve, lines);
            votes.push((status.id, key.sign(context, &Statement::Approval(vote))?));
        }

        let refusals = retrying(|| client.decide_batch(&votes)).await?;
        for (transfer, refusal) in batch.iter().zip(refusals) {
            if let Some(error) = refusal {
                refused.insert(transfer.payout.line, error.into());
            }
            progress.step();
        }
    }
    Ok(refused)
}

fn describe(left_out: &LeftOut) -> impl Iterator<Item = String> {
    left_out
        .iter()
        .map(|(line, why)| format!("line {line} is left out: {}", printable(&why.message)))
}

fn reply(rows: &[PayoutRow], pending: &[Pending<'_>], left_out: &LeftOut, person: &str) -> Reply {
    let mut approved = BTreeSet::from_iter(pending.iter().map(|transfer| transfer.payout.line));
    approved.retain(|line| !left_out.contains_key(line));
    let unneeded = rows.len().saturating_sub(approved.len()).saturating_sub(left_out.len());

    let object = |PayoutRow { payout, status, .. }: &PayoutRow| {
        let reason = left_out.get(&payout.line);
        let outcome = match reason {
            Some(_) => "left_out",
            None if approved.contains(&payout.line) => "approved",
            None => "not_needed",
        };
        json!({
            "line": payout.line, "reference": payout.transfer.idempotency_key, "outcome": outcome,
            "transfer_id": status.as_ref().map(|status| status.id.to_string()),
            "reason": reason.map(|why| json!({"code": why.exit.word(), "message": why.message})),
        })
    };
    let json = json!({
        "approved": approved.len(), "not_needed": unneeded, "left_out": left_out.len(),
        "rows": rows.iter().map(object).collect::<Value>(),
    });

    let lines = [
        shortened(describe(left_out)),
        format!("{:>6} approved by {person}", approved.len()),
        format!("{unneeded:>6} need no approval from {person}, or have it already"),
        format!("{:>6} left out", left_out.len()),
    ];
    let exit = left_out.values().map(|why| why.exit).max_by_key(|exit| exit.code());
    Reply::new(lines.join("\n").trim_start_matches('\n'), json).exit(exit.unwrap_or(Exit::Done))
}

/// Shows and returns the command that approves a payout, if any of its rows waits for approval.
pub(super) fn suggest(
    output: Output,
    args: &TransferImportArgs,
    initiator: &str,
    rows: &[PayoutRow],
) -> Option<String> {
    let mut needs = rows.iter().filter_map(|row| row.status.as_ref()?.needs.as_ref());
    if needs.all(|needs| needs.groups.is_empty()) {
        return None;
    }

    let reading = &args.reading;
    let mark = reading.decimal_mark.and_then(|mark| mark.to_possible_value());
    let mut flags = vec![
        ("initiator", Some(initiator)),
        ("wallet", reading.wallet.as_deref()),
        ("asset", reading.asset.as_deref()),
        ("batch", reading.batch.as_deref()),
        ("decimal-mark", mark.as_ref().map(PossibleValue::get_name)),
        ("fee-cap", args.options.fee_cap.as_deref()),
    ];
    flags.extend(reading.ignore_column.iter().map(|name| ("ignore-column", Some(name.as_str()))));

    let mut command = format!("quorate approve {}", shell_word(&args.file));
    for (flag, value) in flags {
        if let Some(value) = value {
            command.push_str(&format!(" --{flag} {}", shell_word(Path::new(value))));
        }
    }
    output.note(&format!(
        "Rows wait for approval. Give each approver the file, to run:\n  {command}"
    ));
    Some(command)
}
