//! Shows a judge the quota reservations and the spending on a limit counter, without those of the
//! request under decision. The parent module describes the tables.

use std::collections::BTreeMap;

use prost::bytes::Bytes;
use quorate_policy::{
    amount::Amount,
    limit_counter::{CountedQuantity, LimitCounter},
    quota_share::QuotaShare,
};

use super::{Entry, counted_query, read_counted};
use crate::store::{
    RequestId, StoreError,
    bookings::{Booked, Books, EVERYBODY, Plan},
    sql::{params, to_sql},
    steps::{
        debit_versions,
        ledger::{View, WindowTotal},
        read_cache::BoundQuery,
    },
};

/// Subtracts a quota share from its bucket, and any shortfall from the nearest buckets.
fn subtract(buckets: &mut [(u64, QuotaShare)], entry: Entry) {
    let mut rest = entry.share;
    let mut order: Vec<&mut (u64, QuotaShare)> = buckets.iter_mut().collect();
    order.sort_by_key(|(at_ms, _)| (at_ms.abs_diff(entry.at_ms), *at_ms));
    for (_, share) in order {
        let taken = rest.min(*share);
        *share = share.saturating_sub(taken);
        rest = rest.saturating_sub(taken);
    }
}

impl View<'_> {
    fn read_reserved(
        &self,
        counter: &LimitCounter,
        version: Option<[u8; 32]>,
        since_ms: u64,
    ) -> Result<Booked, StoreError> {
        let name = counter.digest();
        let sums = self.reads.take(BoundQuery::new(
            "SELECT node, at_ms, until_ms, part FROM booked_sum WHERE meter = ? AND at_ms >= ?",
            params![name, to_sql(since_ms)?],
        ))?;
        let own_query = counted_query(&version.unwrap_or(*self.own.as_bytes()), &name);
        self.reads.prefetch(own_query.clone())?;
        let holders_query = BoundQuery::new("SELECT node, full_before_ms FROM keeper", params![]);
        self.reads.prefetch(holders_query.clone())?;
        let since_query =
            BoundQuery::new("SELECT since_ms FROM meter WHERE name = ?", params![name]);
        self.reads.prefetch(since_query.clone())?;

        // During a counter's first window, the judge goes on to sum the ledger.
        self.prefetch_window(counter.scope(), since_ms)?;
        self.reads.prefetch(debit_versions::any_versioned_query(version, to_sql(since_ms)?))?;

        let mut buckets: BTreeMap<u16, Vec<(u64, QuotaShare)>> = BTreeMap::new();
        for mut row in sums.wait()? {
            let (node, entry) = Entry::read(&mut row)?;
            buckets.entry(node).or_default().push((entry.at_ms, entry.share));
        }

        for (node, own) in read_counted(self.reads.rows(own_query)?)? {
            if own.at_ms >= since_ms
                && let Some(buckets) = buckets.get_mut(&node)
            {
                subtract(buckets, own);
            }
        }

        let mut full_before = BTreeMap::new();
        for mut row in self.reads.rows(holders_query)? {
            full_before.insert(row.take(0)?, row.take_u64(1)?);
        }
        Ok(Booked {
            steps: buckets,
            full_before,
            complete_since: self
                .reads
                .row(since_query)?
                .map(|mut row| row.take_u64(0))
                .transpose()?,
        })
    }

    /// Adds up, by node, the reservations of the requests that await a refund, which `owed` lists.
    fn read_refundable(
        &self,
        counter: &LimitCounter,
        since_ms: u64,
    ) -> Result<BTreeMap<u16, QuotaShare>, StoreError> {
        let rows = self.reads.rows(BoundQuery::new(
            "SELECT node, at_ms, until_ms, part FROM booked WHERE request IN (SELECT request FROM owed) AND meter = ? AND at_ms >= ?",
            params![counter.digest(), to_sql(since_ms)?],
        ))?;
        let mut totals = BTreeMap::new();
        for mut row in rows {
            let (node, entry) = Entry::read(&mut row)?;
            let total = totals.entry(node).or_insert(QuotaShare::ZERO);
            *total = total.saturating_add(entry.share);
        }
        Ok(totals)
    }

    /// Adds up the other payments whose requests all await a refund, or with `includes_live` are
    /// live, and have rows only for [`EVERYBODY`]. Each counts once, as in the totals.
    fn read_unreserved(
        &self,
        counter: &LimitCounter,
        version: Option<[u8; 32]>,
        since_ms: u64,
        includes_live: bool,
    ) -> Result<QuotaShare, StoreError> {
        let own = self.own.as_bytes();
        let version = version.unwrap_or(*own);
        let rows = self.reads.rows(BoundQuery::new(
            "WITH unsigned_request AS (SELECT request FROM owed UNION \
                 SELECT id FROM request WHERE ? = 1 AND state IN ('announced', 'approved', 'reserved', 'signing')) \
             SELECT node, at_ms, until_ms, part, version FROM booked WHERE request IN (SELECT request FROM unsigned_request) \
             AND request <> ? AND version <> ? AND meter = ? AND at_ms >= ? \
             AND NOT EXISTS (SELECT 1 FROM booked AS other WHERE other.version = booked.version AND other.meter = booked.meter \
                 AND (other.node <> ? OR other.request NOT IN (SELECT request FROM unsigned_request)))",
            params![includes_live, own, version, counter.digest(), to_sql(since_ms)?, EVERYBODY],
        ))?;
        let mut payments = BTreeMap::<[u8; 32], QuotaShare>::new();
        for mut row in rows {
            let share = Entry::read(&mut row)?.1.share;
            let largest = payments.entry(row.take(4)?).or_insert(share);
            *largest = share.max(*largest);
        }
        Ok(payments.into_values().fold(QuotaShare::ZERO, QuotaShare::saturating_add))
    }
}

impl Books for View<'_> {
    fn booked(&self, counter: &LimitCounter, version: Option<[u8; 32]>, since_ms: u64) -> Booked {
        self.or_on_error(self.read_reserved(counter, version, since_ms), Booked::default())
    }

    fn spent(&self, counter: &LimitCounter, since_ms: u64) -> QuotaShare {
        let spent = self.window(counter.scope(), since_ms);
        self.or_on_error(spent.map(|spent| counted(counter, spent)), QuotaShare::ENDLESS)
    }

    fn spent_by_payments(
        &self,
        counter: &LimitCounter,
        version: Option<[u8; 32]>,
        since_ms: u64,
    ) -> QuotaShare {
        let spent = self.payments_in_window(counter.scope(), version, since_ms);
        self.or_on_error(spent.map(|spent| counted(counter, spent)), QuotaShare::ENDLESS)
    }

    fn refundable(&self, counter: &LimitCounter, since_ms: u64) -> BTreeMap<u16, QuotaShare> {
        self.or_on_error(self.read_refundable(counter, since_ms), BTreeMap::new())
    }

    fn unreserved(
        &self,
        counter: &LimitCounter,
        version: Option<[u8; 32]>,
        since_ms: u64,
        includes_live: bool,
    ) -> QuotaShare {
        let total = self.read_unreserved(counter, version, since_ms, includes_live);
        self.or_on_error(total, QuotaShare::ZERO)
    }

    fn is_rehearsal(&self) -> bool {
        self.reads.is_rehearsal.get()
    }

    fn report_conflict_keys(&self, keys: &[[u8; 32]]) {
        self.findings.borrow_mut().conflict_keys = keys.to_vec();
        for key in keys {
            self.or_on_error(self.reads.prefetch(self.held_query(key)), ());
        }
    }

    fn approval_arrivals(&self, embedded: &[RequestId], now_ms: u64) -> Vec<(Bytes, u64)> {
        self.or_on_error(self.read_approval_arrivals(embedded, now_ms), Vec::new())
    }

    fn divide(&self, plan: Plan) {
        self.findings.borrow_mut().plan = Some(plan);
    }
}

/// Reservations as if nothing had been spent. A transfer is checked against them once its own
/// attempt is reserved, which must not count against it.
pub(in crate::store::steps) struct NoReservations<'a>(pub(in crate::store::steps) &'a dyn Books);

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
fn counted(counter: &LimitCounter, spent: WindowTotal) -> QuotaShare {
    match counter.counted() {
        CountedQuantity::Amounts => QuotaShare::of(spent.sum, 1),
        CountedQuantity::Requests => QuotaShare::of(Amount::from_u64(spent.count), 1),
    }
}
