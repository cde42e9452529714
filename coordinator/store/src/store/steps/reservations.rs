//! Stores quota reservations: rows for requests that may still change, and totals by time bucket.
//!
//! The table `booked` has the rows, and `booked_sum` the totals. In both, `meter` is the digest of a
//! limit counter, and `part` a quota share. The *versions* of a payment count once, with the largest
//! share; a request without other versions has its own id as its version.
//!
//! The table `meter` has the time since which a counter's totals are complete, and `keeper` the
//! start of each node's known history. The node number [`EVERYBODY`] stands for the whole amount.

use std::collections::BTreeMap;

use quorate_policy::{limit_counter::LimitCounter, quota_share::QuotaShare};

pub(super) use self::view::NoReservations;
use super::{
    Database, Deferred, RequestId, Row, StoreError, ledger::View, params, read_cache::BoundQuery,
    to_sql,
};
use crate::store::bookings::{EVERYBODY, Plan, Told, step_ms, until_ms};

mod view;

/// Entries by node number.
type Counted = BTreeMap<u16, Entry>;

/// A quota share in its time bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Entry {
    at_ms: u64,
    until_ms: u64,
    share: QuotaShare,
}

impl Entry {
    fn new(counter: &LimitCounter, at_ms: u64, share: QuotaShare) -> Self {
        Self { at_ms: step_ms(counter, at_ms), until_ms: until_ms(counter, at_ms), share }
    }

    /// Combines two entries into the larger quota share at the later time.
    fn larger(self, other: Self) -> Self {
        Self {
            at_ms: self.at_ms.max(other.at_ms),
            until_ms: self.until_ms.max(other.until_ms),
            share: self.share.max(other.share),
        }
    }

    /// Reads a row of node, start time, end time and quota share.
    fn read(row: &mut Row) -> Result<(u16, Self), StoreError> {
        let entry = Self {
            at_ms: row.take_u64(1)?,
            until_ms: row.take_u64(2)?,
            share: QuotaShare::from_be_bytes(row.take(3)?),
        };
        Ok((row.take(0)?, entry))
    }
}

/// Selects the rows that all versions of a payment have on a counter.
fn counted_query(version: &[u8; 32], counter: &[u8; 32]) -> BoundQuery {
    let sql = "SELECT node, at_ms, until_ms, part FROM booked WHERE version = ? AND meter = ?";
    BoundQuery::new(sql, params![version, counter])
}

/// Returns, by node, the amount that those rows together count.
fn read_counted(rows: Vec<Row>) -> Result<Counted, StoreError> {
    let mut counted = Counted::new();
    for mut row in rows {
        let (node, entry) = Entry::read(&mut row)?;
        raise(&mut counted, node, entry);
    }
    Ok(counted)
}

fn raise(counted: &mut Counted, node: u16, entry: Entry) {
    let known = counted.entry(node).or_insert(entry);
    *known = known.larger(entry);
}

fn ask_counted<'db>(
    db: &'db dyn Database,
    version: &[u8; 32],
    counter: &[u8; 32],
) -> Result<Deferred<'db, Counted>, StoreError> {
    Ok(counted_query(version, counter).ask(db)?.and_then(read_counted))
}

/// Identifies a total: a counter's digest and a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct TotalKey {
    counter: [u8; 32],
    node: u16,
}

impl TotalKey {
    fn sum_query(self, at_ms: u64) -> Result<BoundQuery, StoreError> {
        let sql = "SELECT part FROM booked_sum WHERE meter = ? AND node = ? AND at_ms = ?";
        Ok(BoundQuery::new(sql, params![self.counter, self.node, to_sql(at_ms)?]))
    }

    fn set(self, db: &dyn Database, entry: Entry) -> Result<(), StoreError> {
        let at_ms = to_sql(entry.at_ms)?;
        if entry.share.is_zero() {
            let sql = "DELETE FROM booked_sum WHERE meter = ? AND node = ? AND at_ms = ?";
            return db.change(sql, params![self.counter, self.node, at_ms]);
        }
        db.change(
            "INSERT INTO booked_sum (meter, node, at_ms, until_ms, part) VALUES (?, ?, ?, ?, ?) \
             ON CONFLICT (meter, node, at_ms) DO UPDATE SET until_ms = excluded.until_ms, part = excluded.part",
            params![
                self.counter,
                self.node,
                at_ms,
                to_sql(entry.until_ms)?,
                entry.share.to_be_bytes()
            ],
        )
    }

    /// Subtracts a quota share. A later report from the node may have moved it to another bucket,
    /// so any shortfall is taken from the nearest buckets.
    fn remove(self, db: &dyn Database, entry: Entry) -> Result<(), StoreError> {
        let sums = db.rows(
            "SELECT node, at_ms, until_ms, part FROM booked_sum WHERE meter = ? AND node = ? ORDER BY abs(at_ms - ?), at_ms",
            params![self.counter, self.node, to_sql(entry.at_ms)?],
        )?;
        let mut rest = entry.share;
        for mut row in sums {
            if rest.is_zero() {
                break;
            }
            let (_, sum) = Entry::read(&mut row)?;
            let taken = rest.min(sum.share);
            let share = sum.share.saturating_sub(taken);
            self.set(db, Entry { share, ..sum })?;
            rest = rest.saturating_sub(taken);
        }
        Ok(())
    }

    /// Adjusts the total after a change of what all versions of a payment together count.
    fn replace(
        self,
        db: &dyn Database,
        before: Option<Entry>,
        after: Option<Entry>,
    ) -> Result<(), StoreError> {
        if before == after {
            return Ok(());
        }
        if let Some(entry) = before {
            self.remove(db, entry)?;
        }
        if let Some(entry) = after {
            self.add(db, entry, self.sum_query(entry.at_ms)?.ask(db)?.wait()?)?;
        }
        Ok(())
    }

    /// Adds a quota share to its bucket, whose total [`Self::sum_query`] has returned.
    fn add(self, db: &dyn Database, entry: Entry, mut sum: Vec<Row>) -> Result<(), StoreError> {
        let total = match sum.pop() {
            Some(mut row) => QuotaShare::from_be_bytes(row.take(0)?),
            None => QuotaShare::ZERO,
        };
        self.set(db, Entry { share: total.saturating_add(entry.share), ..entry })
    }
}

/// A request's new quota reservations, with the reads that writing them needs.
#[must_use]
pub(super) struct Reservation<'db> {
    db: &'db dyn Database,
    id: RequestId,
    is_new_request: bool,
    version: [u8; 32],
    counters: Vec<CounterChange<'db>>,
}

/// The new reservations on one counter.
struct CounterChange<'db> {
    counter: [u8; 32],
    entries: Counted,
    /// The amounts that the payment has counted so far.
    before: Deferred<'db, Counted>,
    /// The totals of the current time bucket, by node.
    sums: BTreeMap<u16, Deferred<'db, Vec<Row>>>,
}

impl<'db> Reservation<'db> {
    /// Prepares the reservation of a plan as of now, without waiting.
    pub(super) fn prepare(view: &View<'db>, plan: &Plan, now_ms: u64) -> Result<Self, StoreError> {
        let version = plan.version.unwrap_or(*view.own.as_bytes());
        let mut counters = Vec::new();
        for division in &plan.divisions {
            let counter = division.meter.digest();
            let before = view.reads.take(counted_query(&version, &counter))?.and_then(read_counted);

            let mut entries = Counted::new();
            let mut sums = BTreeMap::new();
            let whole = (EVERYBODY, QuotaShare::of(division.asked, 1));
            let parts = division.parts.iter().map(|(node, share)| (*node, *share));
            for (node, share) in parts.chain([whole]) {
                let entry = Entry::new(&division.meter, now_ms, share);
                entries.insert(node, entry);
                let query = TotalKey { counter, node }.sum_query(entry.at_ms)?;
                sums.insert(node, view.reads.take(query)?);
            }
            counters.push(CounterChange { counter, entries, before, sums });
        }
        Ok(Self { db: view.db, id: view.own, is_new_request: view.is_new, version, counters })
    }

    /// Writes the rows and the totals. A node's earlier reservation for the request moves to now and
    /// keeps the larger amount.
    pub(super) fn write(self, now_ms: u64) -> Result<(), StoreError> {
        let Self { db, id, is_new_request, version, counters } = self;
        for CounterChange { counter, entries, before, mut sums } in counters {
            db.change(
                "INSERT INTO meter (name, since_ms) VALUES (?, ?) ON CONFLICT DO NOTHING",
                params![counter, to_sql(now_ms)?],
            )?;

            let mut before = before.wait()?;
            let mut after = before.clone();
            for (node, entry) in entries {
                let at_ms = to_sql(entry.at_ms)?;
                let end_ms = to_sql(entry.until_ms)?;
                let part = entry.share.to_be_bytes();
                db.change(
                    RAISE,
                    params![id.as_bytes(), counter, node, version, at_ms, end_ms, part],
                )?;
                raise(&mut after, node, entry);
            }
            // An earlier row of the request keeps its version, which may be another one.
            if !is_new_request {
                after = ask_counted(db, &version, &counter)?.wait()?;
            }

            for (node, entry) in after {
                let total_key = TotalKey { counter, node };
                match (before.remove(&node), sums.remove(&node)) {
                    (None, Some(sum)) => total_key.add(db, entry, sum.wait()?)?,
                    (earlier, _) => total_key.replace(db, earlier, Some(entry))?,
                }
            }
        }
        Ok(())
    }
}

/// Inserts a row or raises the existing one. Quota shares are 32 big-endian bytes, so byte order
/// equals numeric order.
const RAISE: &str = "INSERT INTO booked (request, meter, node, version, at_ms, until_ms, part) VALUES (?, ?, ?, ?, ?, ?, ?) \
     ON CONFLICT (request, meter, node) DO UPDATE SET \
     at_ms = CASE WHEN excluded.at_ms > booked.at_ms THEN excluded.at_ms ELSE booked.at_ms END, \
     until_ms = CASE WHEN excluded.until_ms > booked.until_ms THEN excluded.until_ms ELSE booked.until_ms END, \
     part = CASE WHEN excluded.part > booked.part THEN excluded.part ELSE booked.part END";

/// Removes a request's reservations at these nodes, or at all nodes for `None`.
pub(super) fn unreserve(
    db: &dyn Database,
    id: RequestId,
    nodes: Option<&[u16]>,
) -> Result<(), StoreError> {
    let rows = db.rows(
        "SELECT meter, node, version FROM booked WHERE request = ?",
        params![id.as_bytes()],
    )?;
    for mut row in rows {
        let total_key = TotalKey { counter: row.take(0)?, node: row.take(1)? };
        if nodes.is_some_and(|nodes| !nodes.contains(&total_key.node)) {
            continue;
        }

        let version = row.take(2)?;
        let before = ask_counted(db, &version, &total_key.counter)?;
        db.change(
            "DELETE FROM booked WHERE request = ? AND meter = ? AND node = ?",
            params![id.as_bytes(), total_key.counter, total_key.node],
        )?;
        let after = ask_counted(db, &version, &total_key.counter)?;
        total_key.replace(
            db,
            before.wait()?.remove(&total_key.node),
            after.wait()?.remove(&total_key.node),
        )?;
    }
    Ok(())
}

/// Deletes the rows of a request that can no longer change; its reservations stay in the totals.
/// Rows of a replaceable request are kept, because only the largest version of a payment counts.
pub(super) fn settle(db: &dyn Database, id: RequestId) -> Result<(), StoreError> {
    db.change("DELETE FROM booked WHERE request = ? AND version = request", params![id.as_bytes()])
}

/// Returns the nodes with reservations for a request that may still change.
pub(super) fn nodes(db: &dyn Database, id: RequestId) -> Result<Vec<u16>, StoreError> {
    let rows = db.rows(
        "SELECT DISTINCT node FROM booked WHERE request = ? AND node <> ?",
        params![id.as_bytes(), EVERYBODY],
    )?;
    rows.into_iter().map(|mut row| row.take(0)).collect()
}

/// Replaces a node's totals with its own report, plus requests in state `reserved`, which it cannot
/// know of yet. Requests in state `signing` have been sent to it or are being sent.
pub(super) fn learn(
    db: &dyn Database,
    node: u16,
    reported: &[Told],
    full_before_ms: u64,
) -> Result<(), StoreError> {
    db.change(
        "INSERT INTO keeper (node, full_before_ms) VALUES (?, ?) ON CONFLICT (node) DO UPDATE SET full_before_ms = excluded.full_before_ms",
        params![node, to_sql(full_before_ms)?],
    )?;

    for (counter, sums) in reported {
        let total_key = TotalKey { counter: counter.digest(), node };
        db.change(
            "DELETE FROM booked_sum WHERE meter = ? AND node = ?",
            params![total_key.counter, node],
        )?;
        let mut entries: Vec<_> =
            sums.iter().map(|(at_ms, share)| Entry::new(counter, *at_ms, *share)).collect();

        // The first condition on the state lets the query use the index of live requests.
        let planned = db.rows(
            "SELECT node, at_ms, booked.until_ms, part FROM request JOIN booked ON booked.request = request.id \
             WHERE request.state IN ('announced', 'approved', 'reserved', 'signing') AND request.state = 'reserved' \
             AND meter = ? AND node = ?",
            params![total_key.counter, node],
        )?;
        for mut row in planned {
            entries.push(Entry::read(&mut row)?.1);
        }

        let mut totals = BTreeMap::new();
        for entry in entries {
            let total =
                totals.entry(entry.at_ms).or_insert(Entry { share: QuotaShare::ZERO, ..entry });
            total.share = total.share.saturating_add(entry.share);
        }
        for total in totals.into_values() {
            total_key.set(db, total)?;
        }
    }
    Ok(())
}

/// Deletes the rows that have left every window.
pub(super) fn forget(db: &dyn Database, now_ms: u64) -> Result<(), StoreError> {
    let now = to_sql(now_ms)?;
    for sql in [
        "DELETE FROM booked WHERE until_ms <= ?",
        "DELETE FROM booked_sum WHERE until_ms <= ?",
        "DELETE FROM owed WHERE until_ms <= ?",
    ] {
        db.change(sql, params![now])?;
    }
    db.run(
        "DELETE FROM meter WHERE NOT EXISTS (SELECT 1 FROM booked_sum WHERE booked_sum.meter = meter.name)",
    )
}
