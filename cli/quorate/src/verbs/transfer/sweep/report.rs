//! The result of one pass of the sweeper, as text and JSON.

use std::collections::BTreeMap;

use quorate_relayer::sweeper::{SkipReason, Summary, Sweep, SweepKind};
use serde_json::{Value, json};

use crate::{
    fail::{Exit, Fail},
    output::{Reply, printable},
    verbs::transfer::unproven,
};

/// The most skipped addresses that the text names for one reason.
const MAX_NAMED: usize = 50;

/// The failure of one wallet or deposit address.
struct Failure {
    account: String,
    fail: Fail,
}

pub(super) fn reply(mut summary: Summary, is_dry_run: bool) -> Reply {
    let mut failures = Vec::new();
    for failure in summary.failures.drain(..) {
        // An error must not get the exit code of a denial, because it does not prove one.
        failures.push(Failure { account: failure.account, fail: unproven(failure.error.into()) });
    }

    let exit = match failures.first() {
        Some(first) => first.fail.exit,
        None if summary.sweeps.iter().any(Sweep::is_denied) => Exit::Denied,
        None => Exit::Done,
    };
    Reply::new(text(&summary, &failures), json(&summary, &failures, is_dry_run)).exit(exit)
}

fn text(summary: &Summary, failures: &[Failure]) -> String {
    let mut lines: Vec<String> = summary.sweeps.iter().map(sweep_line).collect();
    for (reason, accounts) in &summary.skipped {
        lines.push(format!("{:<9} {}: {}", "skipped", accounts.len(), reason_text(*reason)));
        lines.push(format!("{:<9} {}", "", list_accounts(accounts)));
    }
    for Failure { account, fail } in failures {
        lines.push(printable(&format!("{:<9} {account:<16} {}", "failed", fail.message)));
    }
    for wallet in &summary.wallets_without_rows {
        lines.push(format!(
            "the books have no rows of wallet {wallet}; \
                 if it has deposits, check that the watcher runs"
        ));
    }

    if lines.is_empty() {
        return "no deposit address is above its threshold, and no wallet above a ceiling"
            .to_owned();
    }
    lines.join("\n")
}

fn json(summary: &Summary, failures: &[Failure], is_dry_run: bool) -> Value {
    let sweeps: Vec<Value> = summary.sweeps.iter().map(sweep_json).collect();

    let mut skipped_counts = BTreeMap::new();
    let mut skipped_addresses = BTreeMap::new();
    for (reason, accounts) in &summary.skipped {
        skipped_counts.insert(reason_name(*reason), accounts.len());
        skipped_addresses.insert(reason_name(*reason), accounts);
    }

    let mut failed = Vec::new();
    for Failure { account, fail } in failures {
        failed.push(json!({"wallet": account, "message": fail.message}));
    }

    json!({
        "sweeps": sweeps,
        "skipped": skipped_counts,
        "skipped_addresses": skipped_addresses,
        "failures": failed,
        "wallets_without_rows": summary.wallets_without_rows,
        "dry_run": is_dry_run,
    })
}

fn outcome(sweep: &Sweep) -> &'static str {
    match &sweep.status {
        None => "planned",
        Some(_) if sweep.is_denied() => "denied",
        Some(_) => "submitted",
    }
}

fn sweep_line(sweep: &Sweep) -> String {
    let mut line = format!("{:<9} {:<16} {}", outcome(sweep), sweep.account, sweep.amount_text);
    match sweep.kind {
        SweepKind::Address => {}
        SweepKind::Consolidation(1) => line += " from 1 deposit address",
        SweepKind::Consolidation(count) => line += &format!(" from {count} deposit addresses"),
        SweepKind::VaultMove(vault) => line += &format!(" to vault {vault}"),
    }

    if let Some(status) = &sweep.status {
        line += &format!("  {}", status.id);
        if let Some(reason) = status.reasons.first() {
            line += &format!("  {}", reason.message);
        }
    }
    printable(&line)
}

fn sweep_json(sweep: &Sweep) -> Value {
    let (address_count, vault) = match sweep.kind {
        SweepKind::Address => (1, None),
        SweepKind::Consolidation(count) => (count, None),
        SweepKind::VaultMove(vault) => (0, Some(vault.to_string())),
    };
    let status = sweep.status.as_ref();
    json!({
        "wallet": sweep.account,
        "asset": sweep.asset.to_string(),
        "amount": sweep.amount.to_string(),
        "amount_text": sweep.amount_text,
        "addresses": address_count,
        "vault": vault,
        "outcome": outcome(sweep),
        "transfer_id": status.map(|status| status.id.to_string()),
        "detail": status.map(|status| &status.detail),
    })
}

/// Returns a reason's name in JSON.
const fn reason_name(reason: SkipReason) -> &'static str {
    match reason {
        SkipReason::Marked => "marked",
        SkipReason::OpenTransfer => "open_transfer",
        SkipReason::TokensFirst => "tokens_first",
        SkipReason::FeeTooHigh => "fee_too_high",
        SkipReason::AlreadySwept => "already_swept",
        SkipReason::FailedEarlier => "failed_earlier",
        SkipReason::Deferred => "deferred",
    }
}

const fn reason_text(reason: SkipReason) -> &'static str {
    match reason {
        SkipReason::Marked => {
            "block-listed funds or an unexplained gain; review them, then use `--amount all`"
        }
        SkipReason::OpenTransfer => "a transfer is on its way",
        SkipReason::TokensFirst => "the coins pay for the address's tokens first",
        SkipReason::FeeTooHigh => "the amount would be below its fee cap",
        SkipReason::AlreadySwept => "already sent, which the books do not show yet",
        SkipReason::FailedEarlier => {
            "an earlier sweep failed, and is tried again later; see `quorate transfer list`"
        }
        SkipReason::Deferred => "left for a later pass",
    }
}

/// Lists the first [`MAX_NAMED`] accounts.
fn list_accounts(accounts: &[String]) -> String {
    let mut names: Vec<&str> = accounts.iter().take(MAX_NAMED).map(String::as_str).collect();
    if accounts.len() > MAX_NAMED {
        names.push("and more, which --json lists");
    }
    names.join(", ")
}
