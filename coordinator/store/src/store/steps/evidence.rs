//! Stores evidence against nodes, and the signer sets that have produced invalid signatures.

use serde_json::json;

use super::{
    Database, EvidenceRow, FailedSet, RequestId, Row, StoreError, event_table, params, to_sql,
};

pub(super) fn count_failure(
    db: &dyn Database,
    signers: &[u16],
    request: Option<RequestId>,
    now_ms: u64,
) -> Result<u32, StoreError> {
    let names: Vec<String> = signers.iter().map(ToString::to_string).collect();
    let row = db.row(
        "INSERT INTO failed_set (signers, failures, at_ms) VALUES (?1, 1, ?2) \
         ON CONFLICT (signers) DO UPDATE SET failures = failed_set.failures + 1, at_ms = excluded.at_ms RETURNING failures",
        params![names.join(","), to_sql(now_ms)?],
    )?;
    let failures = row.ok_or(StoreError::NotFound)?.take(0)?;
    let detail =
        json!({ "what": "signature does not verify", "nodes": signers, "times": failures });
    event_table::append(db, "alert", request, &detail, now_ms)?;
    Ok(failures)
}

pub(super) fn failed_sets(db: &dyn Database) -> Result<Vec<FailedSet>, StoreError> {
    let rows =
        db.rows("SELECT signers, failures, at_ms FROM failed_set ORDER BY signers", params![])?;
    let set = |mut row: Row| {
        let signers: String = row.take(0)?;
        let signers = signers.split(',').map(str::parse).collect::<Result<_, _>>();
        Ok(FailedSet {
            signers: signers.map_err(|_| StoreError::Damaged("a signer set cannot be decoded"))?,
            failures: row.take(1)?,
            at_ms: row.take_u64(2)?,
        })
    };
    rows.into_iter().map(set).collect()
}

pub(super) fn add(db: &dyn Database, row: &EvidenceRow) -> Result<(), StoreError> {
    db.change(
        "INSERT INTO evidence (node, at_ms, request, evidence, fault) VALUES (?, ?, ?, ?, ?)",
        params![
            row.node,
            to_sql(row.at_ms)?,
            row.request.as_ref().map(RequestId::as_bytes),
            row.evidence.as_ref(),
            row.fault
        ],
    )?;
    let detail =
        json!({ "node": row.node, "fault": row.fault, "transferable": !row.evidence.is_empty() });
    event_table::append(db, "alert", row.request, &detail, row.at_ms)
}

pub(super) fn all(db: &dyn Database) -> Result<Vec<EvidenceRow>, StoreError> {
    let rows = db.rows(
        "SELECT node, at_ms, request, evidence, fault FROM evidence ORDER BY seq",
        params![],
    )?;
    let evidence = |mut row: Row| {
        Ok(EvidenceRow {
            node: row.take(0)?,
            at_ms: row.take_u64(1)?,
            request: row.take(2)?,
            evidence: row.take(3)?,
            fault: row.take(4)?,
        })
    };
    rows.into_iter().map(evidence).collect()
}
