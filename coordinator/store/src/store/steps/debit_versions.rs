//! Counts the versions of one payment once in sums over the ledger.
//!
//! Requests of which the chain confirms at most one have the same `version`: the digest of a conflict
//! key. The ledger debits each of them. They are also listed in `debit_version`, so correcting a sum
//! reads only the replacements in its window. `held` has the latest request of each conflict key.

use std::collections::BTreeMap;

use quorate_policy::amount::Amount;

use super::{
    Database, RequestId, StoreError,
    ledger::{View, WindowTotal},
    params,
    read_cache::BoundQuery,
    to_sql,
};

/// Lists a request and its predecessor. A request stays unlisted while no other has its version.
/// Call it before the request updates `held`.
pub(super) fn record(
    db: &dyn Database,
    id: RequestId,
    version: &[u8; 32],
    now_ms: u64,
) -> Result<(), StoreError> {
    // The predecessor is the last other request that was debited under the version, even if it
    // has expired.
    let predecessor = "FROM held WHERE name = ?1 AND version = ?1 AND request <> ?2";
    let sql = format!(
        "INSERT INTO debit_version (request, version, at_ms) SELECT request, ?1, ?3 FROM (SELECT request {predecessor} \
         UNION SELECT ?2 WHERE EXISTS (SELECT 1 {predecessor}) OR EXISTS (SELECT 1 FROM debit_version WHERE version = ?1)) \
         AS listed WHERE true ON CONFLICT DO NOTHING"
    );
    db.change(&sql, params![version, id.as_bytes(), to_sql(now_ms)?])
}

/// Selects one row if any debit since a time may share its version. Unlike the list of those debits,
/// this is cheap enough to prefetch.
pub(super) fn any_versioned_query(own_version: Option<[u8; 32]>, since_ms: i64) -> BoundQuery {
    BoundQuery::new(
        "SELECT 1 WHERE (SELECT max(at_ms) FROM debit_version) >= ? OR EXISTS (SELECT 1 FROM held WHERE name = ?)",
        params![since_ms, own_version],
    )
}

impl View<'_> {
    /// Returns the sum and the number of payments of a scope since a time. Each version counts
    /// once, with its largest debit; `own_version` does not count.
    pub(super) fn payments_in_window(
        &self,
        scope: &str,
        own_version: Option<[u8; 32]>,
        since_ms: u64,
    ) -> Result<WindowTotal, StoreError> {
        let mut total = self.window(scope, since_ms)?;
        let mut largest: BTreeMap<[u8; 32], Amount> = BTreeMap::new();
        for (version, amount) in self.versioned_debits(scope, own_version, since_ms)? {
            let uncounted = if Some(version) == own_version {
                amount
            } else if let Some(known) = largest.get_mut(&version) {
                let smaller = amount.min(*known);
                *known = amount.max(*known);
                smaller
            } else {
                largest.insert(version, amount);
                continue;
            };
            total.sum = total.sum.saturating_sub(uncounted);
            total.count = total.count.saturating_sub(1);
        }
        Ok(total)
    }

    /// Returns version and amount of each debit in the window that shares its version with another
    /// debit or with the request under decision.
    fn versioned_debits(
        &self,
        scope: &str,
        own_version: Option<[u8; 32]>,
        since_ms: u64,
    ) -> Result<Vec<([u8; 32], Amount)>, StoreError> {
        if self.reads.row(any_versioned_query(own_version, to_sql(since_ms)?))?.is_none() {
            return Ok(Vec::new());
        }

        let rows = self.reads.rows(BoundQuery::new(
            "SELECT version, (SELECT amount FROM debit INDEXED BY debit_request WHERE debit.request = listed.request \
             AND scope = ?1 AND debit.at_ms >= ?2) FROM (SELECT request, version FROM debit_version WHERE at_ms >= ?2 \
             UNION SELECT request, version FROM held WHERE name = ?3 AND version = ?3) AS listed WHERE request <> ?4",
            params![scope, to_sql(since_ms)?, own_version, self.own.as_bytes()],
        ))?;
        let mut debits = Vec::new();
        for mut row in rows {
            if let Some(amount) = row.take::<Option<Amount>>(1)? {
                debits.push((row.take(0)?, amount));
            }
        }
        Ok(debits)
    }
}
