//! `quorate books status`.

use std::collections::BTreeMap;

use quorate_client::books::{ChainProgress, Row, RowKind, SignedAmount};
use quorate_formats::statement::Unit;
use quorate_policy::time::format_utc;
use serde_json::json;

use super::source::{BooksSource, reconciliation};
use crate::{
    args::books::WatcherKeyArgs,
    context::Context,
    fail::{Exit, Fail},
    output::{Reply, aligned, printable},
};

/// The sums of one wallet's rows of one asset.
#[derive(Clone, Default)]
struct WalletTotal {
    rows: u64,
    amount: SignedAmount,
    at_deposit_addresses: SignedAmount,
    held: SignedAmount,
    /// By address, without zeros, since the differences of two addresses can cancel out.
    unexplained: BTreeMap<String, SignedAmount>,
}

/// Totals by wallet, chain and asset.
type WalletTotals = BTreeMap<(String, String, String), WalletTotal>;

fn add(totals: &mut WalletTotals, row: Row) {
    let wallet = row.wallet_id().to_owned();
    let is_deposit_address = row.child().is_some();
    let total = totals.entry((wallet, row.chain, row.asset)).or_default();
    total.rows = total.rows.saturating_add(1);
    total.amount = total.amount.saturating_add(row.amount);
    if is_deposit_address {
        total.at_deposit_addresses = total.at_deposit_addresses.saturating_add(row.amount);
    }
    if row.kind == RowKind::Held {
        total.held = total.held.saturating_add(row.amount);
    }
    if row.kind == RowKind::Unexplained {
        let sum = total.unexplained.remove(&row.address).unwrap_or_default();
        let sum = sum.saturating_add(row.amount);
        if !sum.is_zero() {
            total.unexplained.insert(row.address, sum);
        }
    }
}

pub(super) async fn run(context: &Context, args: &WatcherKeyArgs) -> Result<Reply, Fail> {
    let source = BooksSource::open(context, args).await?;
    let (totals, end) = source.fold(context, WalletTotals::new(), add).await?;
    let (book, issued_ms, pages) = newest_page(&end.cursor)
        .ok_or_else(|| Fail::failed("the reader returned a malformed cursor"))?;

    let rows = totals.values().fold(0, |count: u64, total| count.saturating_add(total.rows));
    let mut lines = vec![format!(
        "book {book}: verified {pages} pages with {rows} rows; the newest is from {}",
        format_utc(issued_ms)
    )];
    lines.extend(end.chains.iter().map(describe));

    let heading = ["wallet", "unit", "balance", "at deposit addresses", "held", "unexplained"];
    let mut table = vec![heading.map(str::to_owned).to_vec()];
    let mut objects = Vec::new();
    for ((wallet, chain, asset), total) in &totals {
        let unit = Unit::of_row(&source.policy, chain, asset);
        let unexplained: SignedAmount = total.unexplained.values().copied().sum();
        let name = if unit == Unit::default() { printable(asset) } else { unit.name.clone() };
        let amounts = [total.amount, total.at_deposit_addresses, total.held, unexplained];
        let numbers = amounts.map(|amount| unit.number(amount));
        table.push([printable(wallet), name].into_iter().chain(numbers).collect());
        objects.push(json!({
            "wallet": wallet, "chain": chain, "asset": asset, "amount": total.amount,
            "amount_text": unit.text(total.amount), "at_deposit_addresses": total.at_deposit_addresses,
            "held": total.held, "unexplained": unexplained, "unexplained_addresses": total.unexplained.len(),
        }));
    }

    if !totals.is_empty() {
        lines.push(format!("\n{}", aligned(&table, 2..heading.len())));
    }
    if totals.values().any(|total| !total.unexplained.is_empty()) {
        lines.push("\nWARNING: some balances changed without a known cause; list them with `quorate books rows --kind unexplained --accept-own-payments`".into());
    }
    let is_stale = end.stale_since_ms.is_some();
    if is_stale {
        lines.push("\nWARNING: the newest page is over five minutes old; check the watcher and the coordinator".into());
    }

    let json = json!({
        "book": book, "pages": pages, "rows": rows, "issued_ms": issued_ms, "stale": is_stale,
        "cursor": end.cursor, "key_pinned": source.is_pinned, "chains": end.chains, "totals": objects,
    });
    let exit = if is_stale { Exit::Unavailable } else { Exit::Done };
    Ok(Reply::new(lines.join("\n"), json).exit(exit))
}

/// Returns the book's id, the newest page's time and the number of pages. A cursor starts with
/// `1.BOOK.ISSUED_MS.NUMBER-`.
fn newest_page(cursor: &str) -> Option<(&str, u64, u64)> {
    let mut parts = cursor.split(['.', '-']).skip(1);
    let book = parts.next()?;
    let issued_ms = parts.next()?.parse().ok()?;
    Some((book, issued_ms, parts.next()?.parse::<u64>().ok()?.saturating_add(1)))
}

fn describe(progress: &ChainProgress) -> String {
    format!(
        "{}: booked from {} through {} (block {}); {}",
        printable(&progress.chain),
        format_utc(progress.opened_ms),
        format_utc(progress.block_ms),
        progress.block,
        reconciliation(Some(progress))
    )
}
