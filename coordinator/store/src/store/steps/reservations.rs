//! Stores quota reservations: rows for requests that may still change, and totals by time bucket.

use std::collections::BTreeMap;

use prost::bytes::Bytes;
use quorate_policy::{
    amount::Amount,
    limit_counter::{CountedQuantity, LimitCounter},
    quota_share::QuotaShare,
};

use super::{
    Database, Deferred, RequestId, Row, StoreError, debit_versions, ledger::View, params,
    read_cache::BoundQuery, to_sql,
};
use crate::store::bookings::{Booked, Books, EVERYBODY, Plan, Told, step_ms, until_ms};

/// A quota share in its time bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Entry {
    at_ms: u64,
    until_ms: u64,
    part: QuotaShare,
}

impl Entry {
    fn new(meter: &LimitCounter, at_ms: u64, part: QuotaShare) -> Self {
        Self { at_ms: step_ms(meter, at_ms), until_ms: until_ms(meter, at_ms), part }
    }

    /// Combines two entries into the larger quota share at the later time.
    fn larger(self, other: Self) -> Self {
        Self {
            at_ms: self.at_ms.max(other.at_ms),
            until_ms: self.until_ms.max(other.until_ms),
            part: self.part.max(other.part),
        }
    }

    /// Reads a row of node, start time, end time and quota share.
    fn read(row: &mut Row) -> Result<(u16, Self), StoreError> {
        let entry = Self {
            at_ms: row.count(1)?,
            until_ms: row.count(2)?,
            part: QuotaShare::from_be_bytes(row.take(3)?),
        };
        Ok((row.take(0)?, entry))
    }
}

/// Asks, by node, for the amount that all versions of a payment together count on a counter.
fn ask_counted<'db>(
    db: &'db dyn Database,
    version: &[u8; 32],
    meter: &[u8; 32],
) -> Result<Deferred<'db, BTreeMap<u16, Entry>>, StoreError> {
    let rows = db.ask(
        "SELECT node, at_ms, until_ms, part FROM booked WHERE version = ? AND meter = ?",
        params![version, meter],
    )?;
    Ok(rows.and_then(|rows| {
        let mut all: BTreeMap<u16, Entry> = BTreeMap::new();
        for mut row in rows {
            let (node, entry) = Entry::read(&mut row)?;
            let known = all.entry(node).or_insert(entry);
            *known = known.larger(entry);
        }
        Ok(all)
    }))
}

/// Identifies a total: a counter's digest and a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct TotalKey {
    meter: [u8; 32],
    node: u16,
}

impl TotalKey {
    fn ask_sum(
        self,
        db: &dyn Database,
        at_ms: u64,
    ) -> Result<Deferred<'_, QuotaShare>, StoreError> {
        let sum = db.ask_row(
            "SELECT part FROM booked_sum WHERE meter = ? AND node = ? AND at_ms = ?",
            params![self.meter, self.node, to_sql(at_ms)?],
        )?;
        Ok(sum.and_then(|sum| match sum {
            Some(mut row) => Ok(QuotaShare::from_be_bytes(row.take(0)?)),
            None => Ok(QuotaShare::ZERO),
        }))
    }

    fn set(self, db: &dyn Database, entry: Entry) -> Result<(), StoreError> {
        let at_ms = to_sql(entry.at_ms)?;
        if entry.part.is_zero() {
            db.change(
                "DELETE FROM booked_sum WHERE meter = ? AND node = ? AND at_ms = ?",
                params![self.meter, self.node, at_ms],
            )?;
            return Ok(());
        }
        db.change(
            "INSERT INTO booked_sum (meter, node, at_ms, until_ms, part) VALUES (?, ?, ?, ?, ?) \
             ON CONFLICT (meter, node, at_ms) DO UPDATE SET until_ms = excluded.until_ms, part = excluded.part",
            params![
                self.meter,
                self.node,
                at_ms,
                to_sql(entry.until_ms)?,
                entry.part.to_be_bytes()
            ],
        )?;
        Ok(())
    }

    fn add(self, db: &dyn Database, entry: Entry) -> Result<(), StoreError> {
        let part = self.ask_sum(db, entry.at_ms)?.wait()?.saturating_add(entry.part);
        self.set(db, Entry { part, ..entry })
    }

    /// Subtracts a quota share. A later report from the node may have moved it to another bucket,
    /// so any shortfall is taken from the nearest buckets.
    fn remove(self, db: &dyn Database, entry: Entry) -> Result<(), StoreError> {
        let sums = db.rows(
            "SELECT node, at_ms, until_ms, part FROM booked_sum WHERE meter = ? AND node = ? ORDER BY abs(at_ms - ?), at_ms",
            params![self.meter, self.node, to_sql(entry.at_ms)?],
        )?;
        let mut rest = entry.part;
        for mut row in sums {
            if rest.is_zero() {
                break;
            }
            let (_, sum) = Entry::read(&mut row)?;
            let less = rest.min(sum.part);
            let part = sum.part.saturating_sub(less);
            self.set(db, Entry { part, ..sum })?;
            rest = rest.saturating_sub(less);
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
        if before != after {
            before.map_or(Ok(()), |entry| self.remove(db, entry))?;
            after.map_or(Ok(()), |entry| self.add(db, entry))?;
        }
        Ok(())
    }
}

/// A request's new quota reservations, whose rows are queued and whose totals are not yet updated.
#[must_use]
pub(super) struct Reservation<'db> {
    db: &'db dyn Database,
    counters: Vec<CounterChange<'db>>,
    /// The totals of the current time bucket. Each is removed when its node's totals are written.
    sums: BTreeMap<TotalKey, Deferred<'db, QuotaShare>>,
}

/// The amounts that a payment counts on one counter, before and after a write of its rows.
struct CounterChange<'db> {
    meter: [u8; 32],
    before: Deferred<'db, BTreeMap<u16, Entry>>,
    after: Deferred<'db, BTreeMap<u16, Entry>>,
}

impl<'db> Reservation<'db> {
    /// Reserves quota for a request as of now, without waiting. A node's earlier reservation for it
    /// moves to now and keeps the larger amount.
    pub(super) fn begin(
        db: &'db dyn Database,
        id: RequestId,
        plan: &Plan,
        now_ms: u64,
    ) -> Result<Self, StoreError> {
        let version = plan.version.unwrap_or(*id.as_bytes());
        let mut counters = Vec::new();
        let mut sums = BTreeMap::new();
        for division in &plan.divisions {
            let meter = division.meter.digest();
            db.change(
                "INSERT INTO meter (name, since_ms) VALUES (?, ?) ON CONFLICT DO NOTHING",
                params![meter, to_sql(now_ms)?],
            )?;

            let before = ask_counted(db, &version, &meter)?;
            let whole = (EVERYBODY, QuotaShare::of(division.asked, 1));
            let parts = division.parts.iter().map(|(node, part)| (*node, *part));
            for (node, part) in parts.chain([whole]) {
                let entry = Entry::new(&division.meter, now_ms, part);
                let place = TotalKey { meter, node };
                raise(db, id, place, &version, entry)?;
                sums.insert(place, place.ask_sum(db, entry.at_ms)?);
            }
            let after = ask_counted(db, &version, &meter)?;
            counters.push(CounterChange { meter, before, after });
        }
        Ok(Self { db, counters, sums })
    }

    /// Updates the totals. Only a reservation that replaces an earlier one needs further reads.
    pub(super) fn finish(mut self) -> Result<(), StoreError> {
        for CounterChange { meter, before, after } in self.counters {
            let mut before = before.wait()?;
            for (node, entry) in after.wait()? {
                let place = TotalKey { meter, node };
                match (before.remove(&node), self.sums.remove(&place)) {
                    (None, Some(sum)) => {
                        let part = sum.wait()?.saturating_add(entry.part);
                        place.set(self.db, Entry { part, ..entry })?;
                    }
                    (earlier, _) => place.replace(self.db, earlier, Some(entry))?,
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

fn raise(
    db: &dyn Database,
    id: RequestId,
    place: TotalKey,
    version: &[u8; 32],
    entry: Entry,
) -> Result<(), StoreError> {
    db.change(
        RAISE,
        params![
            id.as_bytes(),
            place.meter,
            place.node,
            version,
            to_sql(entry.at_ms)?,
            to_sql(entry.until_ms)?,
            entry.part.to_be_bytes()
        ],
    )
}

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
        let place = TotalKey { meter: row.take(0)?, node: row.take(1)? };
        if nodes.is_some_and(|nodes| !nodes.contains(&place.node)) {
            continue;
        }

        let version = row.take(2)?;
        let before = ask_counted(db, &version, &place.meter)?;
        db.change(
            "DELETE FROM booked WHERE request = ? AND meter = ? AND node = ?",
            params![id.as_bytes(), place.meter, place.node],
        )?;
        let after = ask_counted(db, &version, &place.meter)?;
        place.replace(db, before.wait()?.remove(&place.node), after.wait()?.remove(&place.node))?;
    }
    Ok(())
}

/// Deletes the rows of a request that can no longer change; its reservations stay in the totals.
/// Rows of a replaceable request are kept, because only the largest version of a payment counts.
pub(super) fn settle(db: &dyn Database, id: RequestId) -> Result<(), StoreError> {
    db.change(
        "DELETE FROM booked WHERE request = ? AND version = request",
        params![id.as_bytes()],
    )?;
    Ok(())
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

    for (meter, sums) in reported {
        let place = TotalKey { meter: meter.digest(), node };
        db.change(
            "DELETE FROM booked_sum WHERE meter = ? AND node = ?",
            params![place.meter, node],
        )?;
        let mut entries: Vec<_> =
            sums.iter().map(|(at_ms, part)| Entry::new(meter, *at_ms, *part)).collect();

        let planned = db.rows(
            "SELECT node, at_ms, booked.until_ms, part FROM request JOIN booked ON booked.request = request.id \
             WHERE request.state IN ('announced', 'approved', 'reserved', 'signing') AND request.state = 'reserved' \
             AND meter = ? AND node = ?",
            params![place.meter, node],
        )?;
        for mut row in planned {
            entries.push(Entry::read(&mut row)?.1);
        }

        let mut totals = BTreeMap::new();
        for entry in entries {
            let total =
                totals.entry(entry.at_ms).or_insert(Entry { part: QuotaShare::ZERO, ..entry });
            total.part = total.part.saturating_add(entry.part);
        }
        for total in totals.into_values() {
            place.set(db, total)?;
        }
    }
    Ok(())
}

/// Deletes the rows that have left every window.
pub(super) fn forget(db: &dyn Database, now_ms: u64) -> Result<(), StoreError> {
    let now = to_sql(now_ms)?;
    for table in [
        "DELETE FROM booked WHERE until_ms <= ?",
        "DELETE FROM booked_sum WHERE until_ms <= ?",
        "DELETE FROM owed WHERE until_ms <= ?",
    ] {
        db.change(table, params![now])?;
    }
    db.run(
        "DELETE FROM meter WHERE NOT EXISTS (SELECT 1 FROM booked_sum WHERE booked_sum.meter = meter.name)",
    )?;
    Ok(())
}

/// Subtracts a quota share from its bucket, and any shortfall from the nearest buckets.
fn without(steps: &mut [(u64, QuotaShare)], entry: Entry) {
    let mut rest = entry.part;
    let mut order: Vec<&mut (u64, QuotaShare)> = steps.iter_mut().collect();
    order.sort_by_key(|(at_ms, _)| (at_ms.abs_diff(entry.at_ms), *at_ms));
    for (_, part) in order {
        let less = rest.min(*part);
        *part = part.saturating_sub(less);
        rest = rest.saturating_sub(less);
    }
}

impl View<'_> {
    fn read_reserved(
        &self,
        meter: &LimitCounter,
        version: Option<[u8; 32]>,
        since_ms: u64,
    ) -> Result<Booked, StoreError> {
        let name = meter.digest();
        let sums = self.db.ask(
            "SELECT node, at_ms, until_ms, part FROM booked_sum WHERE meter = ? AND at_ms >= ?",
            params![name, to_sql(since_ms)?],
        )?;
        let own = ask_counted(self.db, &version.unwrap_or(*self.own.as_bytes()), &name)?;
        let quota_holders = self.db.ask("SELECT node, full_before_ms FROM keeper", params![])?;
        let since = self.db.ask_row("SELECT since_ms FROM meter WHERE name = ?", params![name])?;

        // During a counter's first window, the judge goes on to sum the ledger.
        self.prefetch_window(meter.scope(), since_ms)?;
        self.reads.prefetch(debit_versions::any_versioned_query(version, to_sql(since_ms)?))?;

        let mut steps: BTreeMap<u16, Vec<(u64, QuotaShare)>> = BTreeMap::new();
        for mut row in sums.wait()? {
            let (node, entry) = Entry::read(&mut row)?;
            let known = steps.entry(node).or_default();
            known.push((entry.at_ms, entry.part));
        }

        for (node, own) in own.wait()? {
            if own.at_ms >= since_ms
                && let Some(steps) = steps.get_mut(&node)
            {
                without(steps, own);
            }
        }

        let full_before =
            quota_holders.wait()?.into_iter().map(|mut row| Ok((row.take(0)?, row.count(1)?)));
        Ok(Booked {
            steps,
            full_before: full_before.collect::<Result<_, StoreError>>()?,
            complete_since: since.wait()?.map(|mut row| row.count(0)).transpose()?,
        })
    }

    fn read_refundable(
        &self,
        meter: &LimitCounter,
        since_ms: u64,
    ) -> Result<BTreeMap<u16, QuotaShare>, StoreError> {
        let rows = self.reads.rows(BoundQuery::new(
            "SELECT node, at_ms, until_ms, part FROM booked WHERE request IN (SELECT request FROM owed) AND meter = ? AND at_ms >= ?",
            params![meter.digest(), to_sql(since_ms)?],
        ))?;
        let mut totals = BTreeMap::new();
        for mut row in rows {
            let (node, entry) = Entry::read(&mut row)?;
            let total = totals.entry(node).or_insert(QuotaShare::ZERO);
            *total = total.saturating_add(entry.part);
        }
        Ok(totals)
    }

    fn read_unreserved(
        &self,
        meter: &LimitCounter,
        since_ms: u64,
    ) -> Result<QuotaShare, StoreError> {
        let rows = self.reads.rows(BoundQuery::new(
            "SELECT node, at_ms, until_ms, part FROM booked WHERE request IN \
             (SELECT id FROM request WHERE state IN ('announced', 'approved', 'reserved', 'signing') UNION SELECT request FROM owed) \
             AND request <> ? AND meter = ? AND at_ms >= ? \
             AND NOT EXISTS (SELECT 1 FROM booked AS share WHERE share.request = booked.request AND share.node <> ?)",
            params![self.own.as_bytes(), meter.digest(), to_sql(since_ms)?, EVERYBODY],
        ))?;
        let mut total = QuotaShare::ZERO;
        for mut row in rows {
            total = total.saturating_add(Entry::read(&mut row)?.1.part);
        }
        Ok(total)
    }
}

impl Books for View<'_> {
    fn booked(&self, meter: &LimitCounter, version: Option<[u8; 32]>, since_ms: u64) -> Booked {
        self.or_full(self.read_reserved(meter, version, since_ms), Booked::default())
    }

    fn spent(&self, meter: &LimitCounter, since_ms: u64) -> QuotaShare {
        let spent = self.window(meter.scope(), since_ms);
        self.or_full(spent.map(|spent| metered(meter, spent)), QuotaShare::ENDLESS)
    }

    fn spent_by_payments(
        &self,
        meter: &LimitCounter,
        version: Option<[u8; 32]>,
        since_ms: u64,
    ) -> QuotaShare {
        let spent = self.payments_in_window(meter.scope(), version, since_ms);
        self.or_full(spent.map(|spent| metered(meter, spent)), QuotaShare::ENDLESS)
    }

    fn refundable(&self, meter: &LimitCounter, since_ms: u64) -> BTreeMap<u16, QuotaShare> {
        self.or_full(self.read_refundable(meter, since_ms), BTreeMap::new())
    }

    fn unreserved(&self, meter: &LimitCounter, since_ms: u64) -> QuotaShare {
        self.or_full(self.read_unreserved(meter, since_ms), QuotaShare::ZERO)
    }

    fn report_conflict_keys(&self, keys: &[[u8; 32]]) {
        self.conflict_keys.replace(keys.to_vec());
        for key in keys {
            self.or_full(self.reads.prefetch(self.held_query(key)), ());
        }
    }

    fn approval_arrivals(&self, embedded: &[RequestId], now_ms: u64) -> Vec<(Bytes, u64)> {
        self.or_full(self.read_approval_arrivals(embedded, now_ms), Vec::new())
    }

    fn divide(&self, plan: Plan) {
        self.plan.replace(Some(plan));
    }
}

/// Reservations as if nothing had been spent. A transfer is checked against them once its own
/// attempt is reserved, which must not count against it.
pub(super) struct NoReservations<'a>(pub(super) &'a dyn Books);

impl Books for NoReservations<'_> {
    fn booked(&self, _: &LimitCounter, _: Option<[u8; 32]>, _: u64) -> Booked {
        Booked::default()
    }

    fn spent(&self, _: &LimitCounter, _: u64) -> QuotaShare {
        QuotaShare::ZERO
    }

    fn omits_spending(&self) -> bool {
        true
    }

    fn approval_arrivals(&self, embedded: &[RequestId], now_ms: u64) -> Vec<(Bytes, u64)> {
        self.0.approval_arrivals(embedded, now_ms)
    }

    fn divide(&self, _: Plan) {}
}

/// Picks the sum or the count, whichever the counter limits.
fn metered(meter: &LimitCounter, (sum, count): (Amount, u64)) -> QuotaShare {
    match meter.counted() {
        CountedQuantity::Amounts => QuotaShare::of(sum, 1),
        CountedQuantity::Requests => QuotaShare::of(Amount::from_u64(count), 1),
    }
}
