//! Refuses a payout file whose edits could pay a row twice, or leave one unpaid.

use std::collections::{BTreeMap, BTreeSet};

use quorate_client::{TransferState, TransferStatus};
use quorate_formats::{
    message::shortened,
    payouts::{Payment, without_suffix},
};
use quorate_policy::time::format_utc;
use quorate_proto::v1::TransferMatch;

use super::results::PayoutRow;
use crate::{
    fail::{Exit, Fail},
    output::printable,
    payouts::{Payout, payment_of},
};

/// The age up to which an equal payment under another key counts as a repeat, in milliseconds.
const REPEAT_WINDOW_MS: u64 = 24 * 3_600_000;

/// Refuses a file in which a row was edited after it was sent.
pub(super) fn refuse_conflicts(rows: &[PayoutRow]) -> Result<(), Fail> {
    let edited =
        rows.iter().filter_map(|row| Some(describe_row(&row.payout, row.conflicting_transfer()?)));
    refuse(
        "these rows differ from the transfers that have their idempotency keys",
        edited.collect(),
        "restore or delete those rows; a row may change with --resend-unpaid once its transfer is void or failed",
    )
}

/// Describes the only transfers that can matter to [`refuse_repeats`].
pub(super) fn possible_repeats(rows: &[PayoutRow], batch: Option<&str>) -> Vec<TransferMatch> {
    let mut wanted = Vec::new();
    for row in rows.iter().filter(|row| row.is_unsent()) {
        let Payment { recipient, amount, .. } = row.payout.payment.clone();
        wanted.push(TransferMatch { recipient, amount, ..TransferMatch::default() });
    }
    if let Some(batch) = batch {
        wanted.push(TransferMatch { words: batch.to_owned(), ..TransferMatch::default() });
    }
    wanted
}

/// Refuses new rows that one of the `recent` transfers probably pays under another key.
pub(super) fn refuse_repeats(
    rows: &[PayoutRow],
    batch: Option<&str>,
    recent: &[TransferStatus],
    now_ms: u64,
) -> Result<(), Fail> {
    let own = BTreeSet::from_iter(rows.iter().filter_map(|row| Some(row.status.as_ref()?.id)));
    // Early releases stored a transfer as void before the nodes had confirmed that.
    let may_pay = |status: &TransferStatus| {
        !matches!(status.state, TransferState::Void | TransferState::Failed)
            || status.vouched_by == "coordinator"
    };
    let others = recent.iter().filter(|status| may_pay(status) && !own.contains(&status.id));

    refuse(
        "these rows equal transfers with another idempotency key or initiator",
        equal_payments(rows, others.clone(), now_ms),
        "to continue that payout, use its initiator, references and --batch; only if these are new payments, add --allow-repeats",
    )?;

    // A row of a batch gets another key when its recipient, asset or memo is edited.
    let Some(prefix) = batch.map(|batch| format!("{batch}/")) else {
        return Ok(());
    };
    refuse(
        "the file has new rows and lacks these transfers of its batch, so a new row may be an edited one",
        others.filter(|status| status.idempotency_key.starts_with(&prefix)).map(describe).collect(),
        "restore those rows; only if the new rows are other payments, add --allow-repeats",
    )
}

/// Describes each unsent row that an equal transfer probably pays: one that is not final, that was
/// updated recently or since the row was first sent, or whose key resembles one in the file.
fn equal_payments<'a>(
    rows: &[PayoutRow],
    others: impl Iterator<Item = &'a TransferStatus>,
    now_ms: u64,
) -> Vec<String> {
    let window_start_ms = now_ms.saturating_sub(REPEAT_WINDOW_MS);
    let mut unsent = BTreeMap::<&Payment, (u64, Vec<&Payout>)>::new();
    for row in rows.iter().filter(|row| row.is_unsent()) {
        let (since_ms, payouts) =
            unsent.entry(&row.payout.payment).or_insert((window_start_ms, Vec::new()));
        // Somebody may have paid an unpaid row by hand at any time since.
        *since_ms = row.first_sent_ms.unwrap_or(u64::MAX).min(*since_ms);
        payouts.push(&row.payout);
    }

    let keys = rows.iter().map(|row| comparable_key(&row.payout.transfer.idempotency_key));
    let keys = BTreeSet::from_iter(keys);
    let mut repeats = Vec::new();
    for status in others {
        let Some((since_ms, payouts)) = unsent.get_mut(&payment_of(status)) else { continue };
        let is_repeat = status.state != TransferState::Final
            || status.updated_ms >= *since_ms
            || keys.contains(&comparable_key(&status.idempotency_key));
        // Each transfer accounts for one row.
        if is_repeat && let Some(payout) = payouts.pop() {
            repeats.push(describe_row(payout, status));
        }
    }
    repeats
}

/// Reduces a key to what survives a spreadsheet or retyping, without a suffix such as `#2`.
fn comparable_key(key: &str) -> String {
    let words = without_suffix(key).split(|c: char| !c.is_ascii_alphanumeric());
    words.map(|word| word.trim_start_matches('0').to_ascii_lowercase()).collect()
}

fn describe(status: &TransferStatus) -> String {
    let TransferStatus { id, state, initiator, wallet, recipient, .. } = status;
    let amount = printable(&status.amount_text);
    let at = format_utc(status.created_ms);
    format!("transfer {id} by {initiator} at {at}, {amount} from {wallet} to {recipient}, {state}")
}

fn describe_row(payout: &Payout, status: &TransferStatus) -> String {
    format!("line {}: {}", payout.line, describe(status))
}

fn refuse(cause: &str, lines: Vec<String>, hint: &str) -> Result<(), Fail> {
    if lines.is_empty() {
        return Ok(());
    }
    let message = format!("nothing was sent; {cause}:\n{}", shortened(lines));
    Err(Fail::new(Exit::Conflict, message).hint(hint))
}

#[cfg(test)]
mod tests {
    use super::comparable_key;

    #[test]
    fn respelt_references_are_recognised() {
        for (one, other) in [("007", "7"), ("INV-0012", "inv 12"), ("inv-7#2", "inv-7")] {
            assert_eq!(comparable_key(one), comparable_key(other));
        }
        assert_ne!(comparable_key("inv-70"), comparable_key("inv-7"));
    }
}
