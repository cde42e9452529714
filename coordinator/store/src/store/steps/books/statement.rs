//! Statements. A wallet's whole days come from their running sums; only the rows of partial days and
//! of a single deposit address are added up.

use std::{collections::BTreeMap, ops::Range};

use quorate_proto::books::{PageHash, RowKind, SignedAmount};

use super::{
    DAY_MS, balances, day_of, first_row, head,
    lists::{self, Extent, Order, Owner, Window},
    pages, split_selector,
    sums::{Direction, read_day},
    take_amount,
};
use crate::store::{
    StoreError,
    books::{KindSum, RowFilter, RowList, Statement, StatementCursor, StatementQuery},
    sql::{Database, params},
    steps::pages::clamped,
};

/// The most amounts that are in memory at a time.
const SCAN_ROWS: u32 = 10_000;

type KindSums = BTreeMap<RowKind, KindSum>;

/// Returns the summary of a period with its first rows.
pub(in crate::store) fn first(
    db: &dyn Database,
    query: &StatementQuery,
    preferred_chain: Option<&str>,
    limit: u32,
) -> Result<Option<Statement>, StoreError> {
    let Some(status) = head::read(db)? else { return Ok(None) };
    let (wallet, _) = split_selector(&query.wallet);
    let totals = balances::find_totals(db, Some(wallet), Some(&query.asset))?;

    // Unless one is on the preferred chain, the total that was opened last is taken.
    let chosen = totals
        .into_iter()
        .max_by_key(|stored| (preferred_chain == Some(&stored.total.chain), stored.id));
    let total = chosen.map(|stored| stored.total);
    let is_whole_wallet = wallet == query.wallet;
    let has_unexplained_address =
        is_whole_wallet && total.as_ref().is_some_and(|total| total.unexplained_addresses > 0);
    let chain = total.map(|total| total.chain);
    let owners = owners(db, query, chain.as_deref())?;

    let net = |sums: &KindSums| sums.values().map(KindSum::net).sum::<SignedAmount>();
    let opening = net(&sum_period(db, &owners, 0, query.from_ms)?);
    let kinds = sum_period(db, &owners, query.from_ms, query.to_ms)?;
    let closing = opening.saturating_add(net(&kinds));

    let window = Window::of_period(query.from_ms, query.to_ms);
    let rows = list(db, &owners, window, status.hash, limit)?;
    let kinds = kinds.into_values().collect();
    Ok(Some(Statement { status, chain, opening, kinds, closing, has_unexplained_address, rows }))
}

/// Returns the rows after a cursor, among those that the summary has counted.
pub(in crate::store) fn further(
    db: &dyn Database,
    query: &StatementQuery,
    StatementCursor { after, snapshot }: StatementCursor,
    limit: u32,
) -> Result<Option<RowList>, StoreError> {
    let Some(newest) = pages::number_of(db, snapshot)? else { return Ok(None) };
    let after = lists::key_of(after);

    // The last listed row names the chain, which the policy may have changed since.
    let sql =
        "SELECT chain FROM book_total WHERE id = (SELECT total FROM book_row WHERE number = ?)";
    let Some(mut row) = db.row(sql, params![after.number])? else { return Ok(None) };
    let owners = owners(db, query, Some(&row.take::<String>(0)?))?;

    let mut window = Window::of_period(query.from_ms, query.to_ms);
    window.after = window.after.max(after);
    window.end = first_row(newest.saturating_add(1));
    list(db, &owners, window, snapshot, limit).map(Some)
}

fn owners(
    db: &dyn Database,
    query: &StatementQuery,
    chain: Option<&str>,
) -> Result<Vec<Owner>, StoreError> {
    let filter = RowFilter {
        wallet: Some(query.wallet.clone()),
        asset: Some(query.asset.clone()),
        ..RowFilter::default()
    };
    lists::owners(db, &filter, chain)
}

fn list(
    db: &dyn Database,
    owners: &[Owner],
    window: Window,
    snapshot: PageHash,
    limit: u32,
) -> Result<RowList, StoreError> {
    let kinds = Vec::from_iter(lists::all_kinds());
    let extent = Extent { order: Order::OldestFirst, limit };
    let keys = lists::merge(db, owners, &kinds, window, extent)?;
    lists::read(db, &keys, extent, |after| StatementCursor { after, snapshot }.to_string())
}

fn sum_of(sums: &mut KindSums, kind: RowKind) -> &mut KindSum {
    sums.entry(kind).or_insert_with(|| KindSum { kind, ..KindSum::default() })
}

fn sum_period(
    db: &dyn Database,
    owners: &[Owner],
    from_ms: u64,
    to_ms: u64,
) -> Result<KindSums, StoreError> {
    let first_day = from_ms.checked_next_multiple_of(DAY_MS).unwrap_or(u64::MAX);
    let last_day = day_of(to_ms);

    let mut sums = KindSums::new();
    for &owner in owners {
        match owner {
            Owner::Total(total) if first_day < last_day => {
                add_rows(db, owner, from_ms..first_day, &mut sums)?;
                add_days(db, total, first_day..last_day, &mut sums)?;
                add_rows(db, owner, last_day..to_ms, &mut sums)?;
            }
            _ => add_rows(db, owner, from_ms..to_ms, &mut sums)?,
        }
    }
    Ok(sums)
}

fn add_days(
    db: &dyn Database,
    total: i64,
    period: Range<u64>,
    sums: &mut KindSums,
) -> Result<(), StoreError> {
    let sql = "SELECT kind, row_count, gains, losses FROM book_day WHERE total = ? AND day_ms >= ? AND day_ms < ?";
    for row in db.rows(sql, params![total, clamped(period.start), clamped(period.end)])? {
        let day = read_day(row)?;
        let sum = sum_of(sums, day.kind);
        sum.rows = sum.rows.saturating_add(day.rows);
        sum.gains = sum.gains.saturating_add(day.gains);
        sum.losses = sum.losses.saturating_add(day.losses);
    }
    Ok(())
}

fn add_rows(
    db: &dyn Database,
    owner: Owner,
    period: Range<u64>,
    sums: &mut KindSums,
) -> Result<(), StoreError> {
    for kind in lists::all_kinds() {
        let mut window = Window::of_period(period.start, period.end);
        let mut has_more = !period.is_empty();
        while has_more {
            let extent = Extent { order: Order::OldestFirst, limit: SCAN_ROWS };
            let rows = lists::scan(db, owner, kind, window, extent, ", amount")?;
            has_more = rows.len() == SCAN_ROWS as usize;
            for mut row in rows {
                window.after = lists::take_key(&mut row)?;
                Direction::Add.tally(sum_of(sums, kind), take_amount(&mut row, 2)?);
            }
        }
    }
    Ok(())
}
