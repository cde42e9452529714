//! The totals and the results of a payout file.

use std::{collections::BTreeMap, fs::File, io::Read as _, path::Path};

use quorate_audit::export::inert;
use quorate_client::{Transfer, TransferState, TransferStatus};
use quorate_formats::message::shortened;
use quorate_policy::{
    amount::Amount,
    chain::Asset,
    document::{Document, units::Units},
    time::format_utc,
    trial::{Outcome, TrialVerdict},
};
use serde_json::{Value, json};

use super::{exit_of, report};
use crate::{
    args::transfer::TargetState,
    disk,
    fail::{Exit, Fail},
    output::{Reply, printable},
    payouts::{Payout, payment_of},
    verbs::{budgets::relabel, policy::trial::outcome_object},
};

/// The first line of a results file. Without the byte order mark Excel does not read UTF-8.
const HEADING: &str = "\u{feff}line,reference,wallet,recipient,amount,memo,note,state,vouched_by,transaction_hash,fee,transfer_id,detail\n";

/// The detail of a row without a status. An interrupted run may have sent it.
const UNCONFIRMED: &str = "Not confirmed. Run the same command again; do not pay it another way.";

/// A closing covers one idempotency key. A restored coordinator may have lost the row's next one.
const MAY_BE_RESENT: &str =
    "If this row was ever resent, that transfer may be paid; pay it only with --resend-unpaid.";

/// A row of a payout file with its transfer.
#[derive(Clone, Debug)]
pub(super) struct PayoutRow {
    pub(super) payout: Payout,
    /// The row's latest transfer, or `None` if one is to be sent.
    pub(super) status: Option<TransferStatus>,
    /// The number of the transfer to send, from 1.
    pub(super) number: u8,
    /// The submission time of the first transfer that an earlier run sent for the row.
    pub(super) first_sent_ms: Option<u64>,
}

impl PayoutRow {
    pub(super) const fn new(payout: Payout) -> Self {
        Self { payout, status: None, number: 1, first_sent_ms: None }
    }

    pub(super) const fn is_unsent(&self) -> bool {
        self.status.is_none()
    }

    /// Returns the row's transfer if it is another payment than the row's.
    pub(super) fn conflicting_transfer(&self) -> Option<&TransferStatus> {
        let Payout { payment, transfer, .. } = &self.payout;
        self.status
            .as_ref()
            .filter(|status| payment_of(status) != *payment || status.wallet != transfer.wallet)
    }

    fn object(&self) -> Value {
        let Payout { line, transfer, payment, .. } = &self.payout;
        let mut status = self.status.clone();
        if let Some(status) = &mut status
            && status.is_closing_verified
        {
            MAY_BE_RESENT.clone_into(&mut status.next_step);
        }
        json!({
            "line": line, "reference": transfer.idempotency_key, "wallet": transfer.wallet,
            "recipient": payment.recipient, "asset": payment.asset, "amount": payment.amount, "memo": payment.memo,
            "note": transfer.note, "transfer": status.as_ref().map(report::object),
        })
    }
}

/// The sum of the new payments of one wallet in one asset.
struct Total {
    wallet: String,
    asset: Asset,
    count: usize,
    amount: Amount,
    text: String,
}

/// What a run is about to send.
pub(super) struct Totals {
    new: Vec<Total>,
    /// The submission times of the transfers from earlier runs.
    earlier: Vec<u64>,
}

pub(super) fn totals(policy: &Document, rows: &[PayoutRow]) -> Totals {
    let mut groups = BTreeMap::<_, Vec<Amount>>::new();
    for PayoutRow { payout, .. } in rows.iter().filter(|row| row.is_unsent()) {
        let group = (&payout.transfer.wallet, payout.chain, payout.asset);
        groups.entry(group).or_default().push(payout.amount);
    }
    let new = groups.into_iter().map(|((wallet, chain, asset), amounts)| {
        let amount = amounts.iter().copied().fold(Amount::ZERO, Amount::saturating_add);
        let text = format!("{} on {chain}", Units::of_chain(policy, chain).format(asset, amount));
        Total { wallet: wallet.clone(), asset, count: amounts.len(), amount, text }
    });
    let earlier = rows.iter().filter_map(|row| Some(row.status.as_ref()?.created_ms));
    Totals { new: new.collect(), earlier: earlier.collect() }
}

impl Totals {
    /// Returns a line for each wallet and asset, in which `what` follows the number of rows.
    pub(super) fn sums(&self, what: &str) -> impl Iterator<Item = String> {
        self.new.iter().map(move |Total { wallet, count, text, .. }| {
            format!("{count:>6} {what} from {wallet}, in total {text}")
        })
    }

    pub(super) fn lines(&self) -> Vec<String> {
        // The date exposes a batch name or references that are reused from an old payout.
        let earlier = self.earlier.iter().min().map(|first_ms| {
            let count = self.earlier.len();
            let first = format_utc(*first_ms);
            format!("{count:>6} already sent, the first at {first}; they are not sent again")
        });
        self.sums("new").chain(earlier).collect()
    }

    /// The JSON field `totals`.
    pub(super) fn to_json(&self) -> Value {
        let totals = self.new.iter().map(|total| {
            json!({"wallet": total.wallet, "asset": total.asset.to_string(), "count": total.count, "amount": total.amount.to_string()})
        });
        totals.collect()
    }

    fn object(&self, rows: &[Value]) -> Value {
        json!({"totals": self.to_json(), "sent_earlier": self.earlier.len(), "rows": rows})
    }
}

/// The reply of a dry run: every row as it was read, and the outcomes of the new ones by line.
pub(super) fn preview(
    policy: &Document,
    totals: &Totals,
    rows: &[PayoutRow],
    outcomes: &BTreeMap<usize, Outcome>,
) -> Reply {
    let mut lines = Vec::new();
    let mut objects = Vec::new();
    for row in rows {
        let Payout { line, transfer, .. } = &row.payout;
        let outcome = outcomes.get(line);
        let state = match (&row.status, outcome.map(|outcome| outcome.verdict)) {
            (Some(status), _) => status.state.as_str(),
            (None, Some(TrialVerdict::Denied)) => "denied",
            (None, _) => "new",
        };
        let Transfer { amount, recipient, note, .. } = transfer;
        lines.push(format!("line {line:<5} {state:<9} {amount:>20} to {recipient}  {note}"));
        let reasons = outcome.iter().flat_map(|outcome| &outcome.reasons);
        lines.extend(reasons.map(|reason| relabel(Some(policy), format!("{:11}{reason}", ""))));

        let mut object = row.object();
        if let Value::Object(fields) = &mut object {
            fields.insert("policy".to_owned(), outcome.map(outcome_object).into());
        }
        objects.push(object);
    }
    lines.extend(totals.lines());

    let count = |verdict| outcomes.values().filter(|outcome| outcome.verdict == verdict).count();
    let waiting = count(TrialVerdict::Waiting);
    let denied = count(TrialVerdict::Denied);
    if waiting > 0 {
        lines.push(format!("{waiting:>6} of the new rows would wait"));
    }
    if denied > 0 {
        lines.push(format!("{denied:>6} of the new rows would be denied; correct or remove them"));
    }
    lines
        .push("dry run: nothing was sent; limits and budgets counted only the new rows".to_owned());

    let reply = Reply::new(lines.join("\n"), totals.object(&objects));
    reply.exit(if denied > 0 { Exit::Denied } else { Exit::Done })
}

/// Counts the rows by state, and lists those that have not reached `target`.
pub(super) fn reply(totals: &Totals, rows: &[PayoutRow], target: TargetState) -> Reply {
    let statuses = || rows.iter().filter_map(|row| Some((row.payout.line, row.status.as_ref()?)));
    let mut counts = BTreeMap::<_, usize>::new();
    for (_, status) in statuses() {
        let count =
            counts.entry((status.state.as_str(), printable(&status.vouched_by))).or_default();
        *count = count.saturating_add(1);
    }

    let behind = statuses().filter(|(_, status)| exit_of(status, target) != Exit::Done);
    let behind = behind.map(|(line, status)| {
        format!(
            "line {line}: {}, transfer {}: {}",
            status.state,
            status.id,
            printable(&detail(status))
        )
    });
    let mut lines = vec![shortened(behind)];
    for ((state, source), count) in counts {
        lines.push(format!("{count:>6} {state}, according to the {source}"));
    }

    let has = |exit| statuses().any(|(_, status)| exit_of(status, target) == exit);
    if has(Exit::Ended) {
        lines.push("--resend-unpaid sends void and failed rows again.".to_owned());
    }
    if has(Exit::Waiting) {
        lines.push(
            "Some rows can still be paid. Run the same command again to follow them.".to_owned(),
        );
    }

    // Exit code 9 promises that no row is still in progress.
    let exit = [Exit::Waiting, Exit::Ended].into_iter().find(|exit| has(*exit));
    let objects = Vec::from_iter(rows.iter().map(PayoutRow::object));
    Reply::new(lines.join("\n").trim_start_matches('\n'), totals.object(&objects))
        .exit(exit.unwrap_or(Exit::Done))
}

/// Describes a row's state, with the next step if it is unknown or closed.
fn detail(status: &TransferStatus) -> String {
    match status.state {
        TransferState::Unknown => format!("{} {}", status.detail, status.next_step),
        TransferState::Void | TransferState::Failed => format!("{} {MAY_BE_RESENT}", status.detail),
        _ => status.detail.clone(),
    }
}

/// Writes the results as CSV in which no cell is a spreadsheet formula.
pub(super) fn save(path: &Path, policy: &Document, rows: &[PayoutRow]) -> Result<(), Fail> {
    if path.symlink_metadata().is_ok() && !is_results_file(path) {
        let message = format!("{} exists and is not a results file", path.display());
        return Err(Fail::invalid(message).hint("choose another name for --out"));
    }

    let mut text = HEADING.to_owned();
    for PayoutRow { payout: Payout { line, transfer, .. }, status, .. } in rows {
        let progress = match status {
            Some(status) => [
                status.state.to_string(),
                status.vouched_by.clone(),
                status.transaction_hash.clone(),
                report::fee_text(Some(policy), status),
                status.id.to_string(),
                detail(status),
            ],
            None => ["unknown", "", "", "", "", UNCONFIRMED].map(str::to_owned),
        };

        let line = line.to_string();
        let payment = [
            &line,
            &transfer.idempotency_key,
            &transfer.wallet,
            &transfer.recipient,
            &transfer.amount,
            &transfer.memo,
            &transfer.note,
        ];

        let quote = |cell: &String| {
            format!("\"{}\"", inert(&cell.replace(char::is_control, "")).replace('"', "\"\""))
        };
        text.push_str(&Vec::from_iter(payment.into_iter().chain(&progress).map(quote)).join(","));
        text.push('\n');
    }

    disk::replace(path, text.as_bytes())
}

fn is_results_file(path: &Path) -> bool {
    let mut start = [0; HEADING.len()];
    path.is_file()
        && File::open(path).and_then(|mut file| file.read_exact(&mut start)).is_ok()
        && start == HEADING.as_bytes()
}
