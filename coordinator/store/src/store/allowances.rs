//! The allowances that watchers report, and the revocations that console users request.

use std::collections::BTreeMap;

use prost::{Message as _, bytes::Bytes};
use quorate_proto::v1;

use super::{
    Answer, StoreError,
    sql::{Database, params, to_sql},
    transfers::TransferStore,
};

/// The time for which a watcher is offered a revocation, in milliseconds: one hour.
const REVOCATION_MS: u64 = 3_600_000;

/// A wallet's latest report.
#[derive(Clone, Debug)]
pub struct WalletAllowances {
    pub report: v1::AllowanceReport,
    /// The person who requested each open revocation, by [`allowance_id`].
    pub revocations: BTreeMap<String, String>,
}

/// Identifies an allowance among those of its wallet.
#[must_use]
pub fn allowance_id(allowance: &v1::Allowance) -> String {
    format!("{}-{}-{}", allowance.standard, allowance.token, allowance.spender)
}

impl TransferStore {
    /// Stores a verified report unless a later one is stored. Returns the wallet's open revocations.
    pub fn report_allowances(
        &self,
        report: v1::AllowanceReport,
        now_ms: u64,
    ) -> Answer<'_, Vec<v1::Allowance>> {
        self.runner().write(move |db| store(db, &report, now_ms))
    }

    /// Returns the reports of all wallets.
    pub fn allowances(&self, now_ms: u64) -> Answer<'_, Vec<WalletAllowances>> {
        self.runner().read(move |db| {
            let sql = "SELECT report FROM allowance_report ORDER BY wallet";
            let mut all = Vec::new();
            for mut row in db.rows(sql, params![])? {
                let report = decode(row.take(0)?)?;
                let revocations = revocations(db, &report.wallet, now_ms)?;
                all.push(WalletAllowances { report, revocations });
            }
            Ok(all)
        })
    }

    /// Requests the revocation of a reported allowance. Returns false if no watcher offers it.
    pub fn request_revocation(
        &self,
        (wallet, id): (String, String),
        person: String,
        now_ms: u64,
    ) -> Answer<'_, bool> {
        self.runner().write(move |db| {
            let sql = "SELECT report FROM allowance_report WHERE wallet = ?";
            let Some(mut row) = db.row(sql, params![wallet])? else { return Ok(false) };
            let report = decode(row.take(0)?)?;
            if !report.may_revoke
                || !report.allowances.iter().any(|allowance| allowance_id(allowance) == id)
            {
                return Ok(false);
            }
            let sql = "INSERT INTO revocation (wallet, allowance, person, requested_ms) VALUES (?, ?, ?, ?) \
                ON CONFLICT (wallet, allowance) DO UPDATE SET person = excluded.person, requested_ms = excluded.requested_ms";
            db.change(sql, params![wallet, id, person, to_sql(now_ms)?])?;
            Ok(true)
        })
    }
}

fn store(
    db: &dyn Database,
    report: &v1::AllowanceReport,
    now_ms: u64,
) -> Result<Vec<v1::Allowance>, StoreError> {
    let wallet = &report.wallet;
    let bytes = report.encode_to_vec();
    // A stored time beyond `latest` comes from a clock that was ahead, so any report replaces it.
    let sql = "INSERT INTO allowance_report (wallet, issued_ms, report) VALUES (?, ?, ?) ON CONFLICT (wallet) \
        DO UPDATE SET issued_ms = excluded.issued_ms, report = excluded.report \
        WHERE excluded.issued_ms > allowance_report.issued_ms OR allowance_report.issued_ms > ? \
        RETURNING wallet";
    let latest = to_sql(crate::transfer_machine::latest_report_ms(now_ms))?;
    if db.row(sql, params![wallet, to_sql(report.issued_ms)?, bytes, latest])?.is_none() {
        return Ok(Vec::new());
    }

    let sql = "DELETE FROM revocation WHERE requested_ms <= ?";
    db.change(sql, params![to_sql(now_ms.saturating_sub(REVOCATION_MS))?])?;

    let mut open = Vec::new();
    for id in revocations(db, wallet, now_ms)?.into_keys() {
        match report.allowances.iter().find(|allowance| allowance_id(allowance) == id) {
            Some(allowance) => open.push(allowance.clone()),
            // It is revoked. The request must not apply to a later grant.
            None => {
                let sql = "DELETE FROM revocation WHERE wallet = ? AND allowance = ?";
                db.change(sql, params![wallet, id])?;
            }
        }
    }
    Ok(open)
}

fn decode(bytes: Bytes) -> Result<v1::AllowanceReport, StoreError> {
    let damaged = StoreError::Damaged("a stored report of allowances cannot be decoded");
    v1::AllowanceReport::decode(bytes).or(Err(damaged))
}

fn revocations(
    db: &dyn Database,
    wallet: &str,
    now_ms: u64,
) -> Result<BTreeMap<String, String>, StoreError> {
    let sql = "SELECT allowance, person FROM revocation WHERE wallet = ? AND requested_ms > ?";
    let rows = db.rows(sql, params![wallet, to_sql(now_ms.saturating_sub(REVOCATION_MS))?])?;
    rows.into_iter().map(|mut row| Ok((row.take(0)?, row.take(1)?))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::Store;

    #[tokio::test]
    async fn a_revocation_ends_with_its_allowance_and_ignores_replayed_reports() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open_sqlite(&dir.path().join("db")).unwrap();
        let store = TransferStore::new(store.into());
        let allowance = v1::Allowance { standard: "erc20".into(), ..Default::default() };
        let report = |issued_ms, allowances| v1::AllowanceReport {
            wallet: "hot".into(),
            issued_ms,
            allowances,
            may_revoke: true,
            ..Default::default()
        };
        let granted = |issued_ms| report(issued_ms, vec![allowance.clone()]);
        let now = REVOCATION_MS;
        let request = |id| store.request_revocation(("hot".into(), id), "alice".into(), now);
        store.report_allowances(granted(2), now).await.unwrap();
        assert!(!request("another".to_owned()).await.unwrap());
        assert!(request(allowance_id(&allowance)).await.unwrap());

        store.report_allowances(report(1, Vec::new()), now).await.unwrap();
        assert_eq!(store.report_allowances(granted(3), now).await.unwrap().len(), 1);
        assert!(store.allowances(2 * now).await.unwrap()[0].revocations.is_empty());
        store.report_allowances(report(4, Vec::new()), now).await.unwrap();
        assert_eq!(store.report_allowances(granted(5), now).await.unwrap(), []);
    }
}
