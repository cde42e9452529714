//! Passes callers' requests for quotes to relayers, and the quotes back. They go through the store
//! because a caller and a relayer may be connected to different coordinators.
//!
//! A *quote* is a relayer's statement of the balance and the current fee of one asset at one
//! address, the `account`. `wanted_ms` is the time since which callers wait for a newer one; the
//! relayer's report clears it. `touched_ms` is the time of the last request that was stored.

use std::collections::BTreeSet;

use prost::{Message as _, bytes::Bytes};
use quorate_policy::{evaluate::MAX_SKEW_MS, wallet_selector::wallet_id};
use quorate_proto::v1::{Quote, QuoteQuery};

use super::{Database, StoreError, params, to_sql};
use crate::{
    store::transfers::StoredQuote,
    transfer_machine::{NewReport, latest_report_ms},
};

/// The age from which a request asks the relayer for a newer quote.
const REFRESH_MS: u64 = 1_000;
/// The age from which a quote is not returned.
const MAX_AGE_MS: u64 = 30_000;
/// The time after a caller's last request for which relayers are asked.
const WANTED_MS: u64 = 30_000;
/// The interval at which repeated requests are stored, so that not each of them writes.
const RENEWAL_MS: u64 = 5_000;
/// The time after a caller's last request for which a row is kept.
const RETENTION_MS: u64 = 60_000;
/// The most rows.
const MAX_STORED: usize = 20_000;
/// The most queries in a list.
const MAX_LISTED: usize = 256;

/// A caller's request for a quote. Its wallet selector and asset have their canonical spelling.
#[derive(Clone)]
pub(in crate::store) struct QuoteRequest {
    pub(in crate::store) query: QuoteQuery,
    pub(in crate::store) now_ms: u64,
}

/// A row of the table `quote`.
struct QuoteRow {
    stored: StoredQuote,
    /// The time of the last stored request, Unix milliseconds.
    touched_ms: u64,
}

impl QuoteRequest {
    /// Returns the stored quote if the request needs no write, because a newer quote is already
    /// wanted or has just arrived.
    pub(in crate::store) fn check(
        &self,
        db: &dyn Database,
    ) -> Result<Option<StoredQuote>, StoreError> {
        let Some(QuoteRow { stored, touched_ms }) = self.read(db)? else { return Ok(None) };

        let needs_no_write = if stored.wanted_ms.is_some() {
            self.age_ms(touched_ms) < RENEWAL_MS
        } else {
            stored.quote.as_ref().is_some_and(|quote| self.age_ms(quote.reported_ms) < REFRESH_MS)
        };
        if needs_no_write { Ok(Some(stored)) } else { Ok(None) }
    }

    /// Marks a newer quote as wanted, and returns the stored one.
    pub(in crate::store) fn store(&self, db: &dyn Database) -> Result<StoredQuote, StoreError> {
        let QuoteQuery { wallet: account, asset } = &self.query;
        let now = to_sql(self.now_ms)?;
        let oldest = to_sql(self.now_ms.saturating_sub(RETENTION_MS))?;
        db.change("DELETE FROM quote WHERE touched_ms < ?", params![oldest])?;

        let changed = db.change_counted(
            "UPDATE quote SET wanted_ms = coalesce(wanted_ms, ?), touched_ms = ? \
             WHERE account = ? AND asset = ?",
            params![now, now, account, asset],
        )?;
        if changed.wait()? == 0 {
            let stored = db.row("SELECT count(*) FROM quote", params![])?;
            if stored.ok_or(StoreError::NotFound)?.take_u64(0)? >= MAX_STORED as u64 {
                let what = "the number of recent quotes";
                return Err(StoreError::Full { what, bound: MAX_STORED });
            }

            let no_quote: Vec<u8> = Vec::new();
            db.change(
                "INSERT INTO quote (account, asset, wallet, wanted_ms, touched_ms, issued_ms, quote) \
                 VALUES (?, ?, ?, ?, ?, 0, ?)",
                params![account, asset, wallet_id(account), now, now, no_quote],
            )?;
        }

        let row = self.read(db)?.ok_or(StoreError::NotFound)?;
        Ok(row.stored)
    }

    fn read(&self, db: &dyn Database) -> Result<Option<QuoteRow>, StoreError> {
        let sql = "SELECT wanted_ms, touched_ms, quote FROM quote WHERE account = ? AND asset = ?";
        let Some(mut row) = db.row(sql, params![self.query.wallet, self.query.asset])? else {
            return Ok(None);
        };

        let wanted_ms = row.take::<Option<i64>>(0)?.map(i64::unsigned_abs);
        let quote = match Quote::decode(row.take::<Bytes>(2)?) {
            // Until the first report, the column is empty and decodes to a quote without a time.
            Ok(quote) if quote.reported_ms > 0 && self.age_ms(quote.reported_ms) < MAX_AGE_MS => {
                Some(quote)
            }
            _ => None,
        };
        let stored = StoredQuote { quote, wanted_ms };
        Ok(Some(QuoteRow { stored, touched_ms: row.take_u64(1)? }))
    }

    const fn age_ms(&self, time_ms: u64) -> u64 {
        // A time that was stored while the clock was ahead would otherwise stay recent.
        if time_ms > self.now_ms.saturating_add(MAX_SKEW_MS) {
            return u64::MAX;
        }
        self.now_ms.saturating_sub(time_ms)
    }
}

/// Returns the quotes of these wallets that callers wait for. The newest come first, so that those
/// which a relayer cannot make hold up no others.
pub(in crate::store) fn wanted(
    db: &dyn Database,
    wallets: &BTreeSet<String>,
    now_ms: u64,
) -> Result<Vec<QuoteQuery>, StoreError> {
    let rows = db.rows(
        "SELECT account, asset, wallet FROM quote INDEXED BY quote_wanted \
         WHERE wanted_ms IS NOT NULL AND touched_ms > ? ORDER BY wanted_ms DESC",
        params![to_sql(now_ms.saturating_sub(WANTED_MS))?],
    )?;

    let mut queries = Vec::new();
    for mut row in rows {
        let wallet: String = row.take(2)?;
        if wallets.contains(&wallet) {
            queries.push(QuoteQuery { wallet: row.take(0)?, asset: row.take(1)? });
        }
        if queries.len() == MAX_LISTED {
            break;
        }
    }
    Ok(queries)
}

/// Stores the quotes of a report that a caller has asked for, unless a later report's are stored.
pub(super) fn store(db: &dyn Database, report: &NewReport, now_ms: u64) -> Result<(), StoreError> {
    let issued = to_sql(report.issued_ms)?;
    let latest = to_sql(latest_report_ms(now_ms))?;
    for quote in &report.quotes {
        if !report.wallets.contains(wallet_id(&quote.wallet)) {
            continue;
        }

        let encoded = Quote { reported_ms: now_ms, ..quote.clone() }.encode_to_vec();
        db.change(
            "UPDATE quote SET wanted_ms = NULL, issued_ms = ?, quote = ? \
             WHERE account = ? AND asset = ? AND (issued_ms < ? OR issued_ms > ?)",
            params![issued, encoded, quote.wallet, quote.asset, issued, latest],
        )?;
    }
    Ok(())
}
