//! Lists rows in the order of block time.
//!
//! Each index orders the rows of one kind. A list merges the first rows of every kind and owner that
//! it covers, so a rare kind is found without reading the others.

use quorate_proto::books::RowKind;

use super::{NO_CHILD, balances, join_selector, lookup_key, rows, split_selector};
use crate::store::{
    StoreError,
    books::{RowFilter, RowList, RowPosition},
    search::AddressPart,
    sql::{Database, Param, Row, from_sql, params},
    steps::pages::clamped,
};

/// A row's block time and number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    time_ms: i64,
    pub(super) number: i64,
}

/// The rows that one index holds together: all, those of a total, or those of an account.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::store) enum Owner {
    Book,
    Total(i64),
    Account(i64),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::store) enum Order {
    OldestFirst,
    NewestFirst,
}

/// The order of a list, and the number of rows to take from its start.
#[derive(Clone, Copy)]
pub(super) struct Extent {
    pub(super) order: Order,
    pub(super) limit: u32,
}

/// The rows between two keys, without those keys.
#[derive(Clone, Copy)]
pub(super) struct Window {
    pub(super) after: Key,
    pub(super) before: Key,
    /// The first row number that is excluded.
    pub(super) end: i64,
}

impl Window {
    /// Row numbers start at 0, so this has all rows at `from_ms` and none at `to_ms`.
    pub(super) fn of_period(from_ms: u64, to_ms: u64) -> Self {
        Self {
            after: Key { time_ms: clamped(from_ms), number: -1 },
            before: Key { time_ms: clamped(to_ms), number: 0 },
            end: i64::MAX,
        }
    }
}

pub(super) fn key_of(position: RowPosition) -> Key {
    Key { time_ms: clamped(position.time_ms), number: clamped(position.number) }
}

pub(super) fn take_key(row: &mut Row) -> Result<Key, StoreError> {
    Ok(Key { time_ms: row.take(0)?, number: row.take(1)? })
}

/// Returns every kind that the index can hold.
pub(super) fn all_kinds() -> impl Iterator<Item = RowKind> {
    RowKind::ALL.iter().copied().chain([RowKind::Unknown])
}

/// Returns the query of [`scan`], which binds its parameters.
pub(in crate::store) fn scan_sql(owner: Owner, order: Order, further_columns: &str) -> String {
    let (index, condition) = match owner {
        Owner::Book => ("kind", ""),
        Owner::Total(_) => ("total", "total = ?8 AND"),
        Owner::Account(_) => ("account", "account = ?8 AND"),
    };
    let order = if order == Order::NewestFirst { "DESC" } else { "ASC" };
    format!(
        "SELECT time_ms, number{further_columns} FROM book_row INDEXED BY book_row_{index} WHERE {condition} kind = ?1 \
         AND (time_ms, number) > (?2, ?3) AND (time_ms, number) < (?4, ?5) AND number < ?6 \
         ORDER BY time_ms {order}, number {order} LIMIT ?7"
    )
}

/// Returns the keys of an owner's first rows of one kind, each followed by the further columns.
pub(super) fn scan(
    db: &dyn Database,
    owner: Owner,
    kind: RowKind,
    Window { after, before, end }: Window,
    Extent { order, limit }: Extent,
    further_columns: &str,
) -> Result<Vec<Row>, StoreError> {
    let kind = kind.as_str();
    let mut values =
        params![kind, after.time_ms, after.number, before.time_ms, before.number, end, limit]
            .to_vec();
    if let Owner::Total(id) | Owner::Account(id) = owner {
        values.push(Param::Number(id));
    }
    db.rows(&scan_sql(owner, order, further_columns), &values)
}

/// Returns the keys of the first `limit` rows, and of one more if there is one.
pub(super) fn merge(
    db: &dyn Database,
    owners: &[Owner],
    kinds: &[RowKind],
    mut window: Window,
    Extent { order, limit }: Extent,
) -> Result<Vec<Key>, StoreError> {
    let mut keys = Vec::new();
    let with_one_more = Extent { order, limit: limit.saturating_add(1) };
    for owner in owners {
        for kind in kinds {
            for mut row in scan(db, *owner, *kind, window, with_one_more, "")? {
                keys.push(take_key(&mut row)?);
            }

            // Rows beyond a full list need not be read.
            match (keep_first(&mut keys, order, limit), order) {
                (Some(last), Order::OldestFirst) => window.before = last,
                (Some(last), Order::NewestFirst) => window.after = last,
                (None, _) => {}
            }
        }
    }
    Ok(keys)
}

/// Sorts keys and keeps one more than `limit`. Returns that one.
fn keep_first(keys: &mut Vec<Key>, order: Order, limit: u32) -> Option<Key> {
    keys.sort_by(|a, b| if order == Order::OldestFirst { a.cmp(b) } else { b.cmp(a) });
    keys.truncate((limit as usize).saturating_add(1));
    keys.get(limit as usize).copied()
}

/// Reads the rows of a result of [`merge`]. `cursor` returns the cursor that follows a row.
pub(super) fn read(
    db: &dyn Database,
    keys: &[Key],
    Extent { order, limit }: Extent,
    cursor: impl Fn(RowPosition) -> String,
) -> Result<RowList, StoreError> {
    let numbers: Vec<_> = keys.iter().take(limit as usize).map(|key| key.number).collect();
    let mut rows = rows::listed(db, &numbers)?;
    if order == Order::NewestFirst {
        rows.reverse();
    }

    let has_more = keys.len() > numbers.len();
    let next = if has_more { rows.last().map(|last| cursor(last.position)) } else { None };
    Ok(RowList { rows, next })
}

/// Returns the owners of the rows that have a filter's wallet, asset and address, and this chain.
pub(super) fn owners(
    db: &dyn Database,
    filter: &RowFilter,
    chain: Option<&str>,
) -> Result<Vec<Owner>, StoreError> {
    const ACCOUNTS: &str = "SELECT id, wallet, child, asset, chain FROM book_account WHERE";
    let selector = filter.wallet.as_deref();
    let asset = filter.asset.as_deref();
    let is_on_chain = |other: &str| chain.is_none_or(|chain| chain == other);

    let accounts = match (&filter.address, selector.map(split_selector)) {
        (Some(address), _) => {
            db.rows(&format!("{ACCOUNTS} address_key = ?"), params![lookup_key(address)])?
        }
        (None, Some((wallet, child))) if child != NO_CHILD => {
            db.rows(&format!("{ACCOUNTS} wallet = ? AND child = ?"), params![wallet, child])?
        }
        (None, None) if asset.is_none() => return Ok(vec![Owner::Book]),
        (None, _) => {
            let mut totals = balances::find_totals(db, selector, asset)?;
            totals.retain(|stored| is_on_chain(&stored.total.chain));
            return Ok(totals.iter().map(|stored| Owner::Total(stored.id)).collect());
        }
    };

    let mut owners = Vec::new();
    for mut row in accounts {
        let wallet: String = row.take(1)?;
        let child = row.take(2)?;
        let its_asset: String = row.take(3)?;
        if selector.is_none_or(|wanted| wanted == wallet || wanted == join_selector(wallet, child))
            && asset.is_none_or(|asset| asset == its_asset)
            && is_on_chain(&row.take::<String>(4)?)
        {
            owners.push(Owner::Account(row.take(0)?));
        }
    }
    Ok(owners)
}

/// Returns whether a row has one of these kinds and owners. Its kind, total and account follow its key.
fn is_among(row: &mut Row, owners: &[Owner], kinds: &[RowKind]) -> Result<bool, StoreError> {
    let its_owners = [Owner::Book, Owner::Total(row.take(3)?), Owner::Account(row.take(4)?)];
    Ok(kinds.contains(&RowKind::from_name(&row.take::<String>(2)?))
        && its_owners.iter().any(|owner| owners.contains(owner)))
}

/// Lists the deposits from a sender that are among the newest candidates in its index.
fn of_sender(
    db: &dyn Database,
    sender: &AddressPart,
    owners: &[Owner],
    kinds: &[RowKind],
    Window { after, before, .. }: Window,
    extent: Extent,
) -> Result<RowList, StoreError> {
    let found = sender.candidates("counterparty", "deposit_by_start", "deposit_by_end");
    let sql = format!(
        "SELECT time_ms, number, kind, total, account, CASE WHEN lower(counterparty) LIKE ? THEN 1 ELSE 0 END \
         FROM book_row INDEXED BY {} WHERE kind IN ('deposit', 'held') AND {} \
         AND (time_ms, number) > (?, ?) AND (time_ms, number) < (?, ?) ORDER BY time_ms DESC, number DESC LIMIT ?",
        found.index, found.predicate
    );
    let pattern = sender.pattern();
    let candidates = db.rows(
        &sql,
        params![
            pattern,
            found.key,
            after.time_ms,
            after.number,
            before.time_ms,
            before.number,
            extent.limit
        ],
    )?;

    let mut keys = Vec::new();
    let mut next = None;
    for (count, mut row) in (1..).zip(candidates) {
        let key = take_key(&mut row)?;
        if row.take(5)? && is_among(&mut row, owners, kinds)? {
            keys.push(key);
        }
        if count == extent.limit {
            next = Some(
                RowPosition { time_ms: from_sql(key.time_ms)?, number: from_sql(key.number)? }
                    .to_string(),
            );
        }
    }
    Ok(RowList { next, ..read(db, &keys, extent, |position| position.to_string())? })
}

/// Returns the keys of a transaction's rows, of which there are few.
fn of_transaction(
    db: &dyn Database,
    hash: &str,
    owners: &[Owner],
    kinds: &[RowKind],
    window: Window,
) -> Result<Vec<Key>, StoreError> {
    let sql =
        "SELECT time_ms, number, kind, total, account FROM book_row WHERE transaction_key = ?";
    let mut keys = Vec::new();
    for mut row in db.rows(sql, params![lookup_key(hash)])? {
        let key = take_key(&mut row)?;
        if window.after < key && key < window.before && is_among(&mut row, owners, kinds)? {
            keys.push(key);
        }
    }
    Ok(keys)
}

pub(in crate::store) fn newest(
    db: &dyn Database,
    filter: &RowFilter,
    before: Option<RowPosition>,
    limit: u32,
) -> Result<RowList, StoreError> {
    let mut window =
        Window::of_period(filter.from_ms.unwrap_or(0), filter.to_ms.unwrap_or(u64::MAX));
    if let Some(before) = before {
        window.before = window.before.min(key_of(before));
    }

    let is_wanted = |kind: &RowKind| filter.kinds.is_empty() || filter.kinds.contains(kind);
    let kinds: Vec<_> = all_kinds().filter(is_wanted).collect();
    let owners = owners(db, filter, None)?;
    let extent = Extent { order: Order::NewestFirst, limit };

    if let Some(sender) = &filter.sender {
        return of_sender(db, sender, &owners, &kinds, window, extent);
    }
    let mut keys = match &filter.transaction_hash {
        Some(hash) => of_transaction(db, hash, &owners, &kinds, window)?,
        None => merge(db, &owners, &kinds, window, extent)?,
    };
    keep_first(&mut keys, Order::NewestFirst, limit);
    read(db, &keys, extent, |position| position.to_string())
}
