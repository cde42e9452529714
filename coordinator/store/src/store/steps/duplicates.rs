//! Detects a second request for the same transaction from the same sender.
//!
//! `spent` maps the digest of the raw bytes to the first request for them. Unsigned Ethereum bytes
//! do not contain their sender, so such a request also gets a row under a digest that covers it.
//! Earlier releases wrote only the first kind of row. `uses` are a request's conflict keys.

use quorate_policy::{
    conflict::{ConflictKey, account_nonce},
    digest::{Tag, hash},
};

use super::{
    Database, RequestId, StoreError, ledger::View, legacy, params, read_cache::BoundQuery,
};

const INSERT: &str = "INSERT INTO spent (raw_hash, request) VALUES (?, ?)";

fn sender_digest(raw_hash: &[u8; 32], nonce: &[u8; 32]) -> [u8; 32] {
    hash(Tag::RAW_TRANSACTION, &[raw_hash, nonce])
}

pub(super) fn record(
    db: &dyn Database,
    id: RequestId,
    raw_hash: &[u8; 32],
    uses: &[ConflictKey],
) -> Result<(), StoreError> {
    if let Some(nonce) = account_nonce(uses) {
        db.change(INSERT, params![sender_digest(raw_hash, &nonce), id.as_bytes()])?;
        let unless_taken = format!("{INSERT} ON CONFLICT DO NOTHING");
        db.change(&unless_taken, params![raw_hash, id.as_bytes()])?;
    } else {
        db.change(INSERT, params![raw_hash, id.as_bytes()])?;
    }
    Ok(())
}

/// Selects the request, other than `own`, that has the row of a digest.
fn holder_query(own: RequestId, digest: &[u8; 32]) -> BoundQuery {
    let sql = "SELECT request FROM spent WHERE raw_hash = ? AND request <> ?";
    BoundQuery::new(sql, params![digest, own.as_bytes()])
}

/// Returns the request, other than the view's own, that was debited for this transaction.
pub(super) fn find(
    view: &View<'_>,
    raw_hash: &[u8; 32],
    uses: &[ConflictKey],
) -> Result<Option<RequestId>, StoreError> {
    let holder = |digest: &[u8; 32]| -> Result<Option<RequestId>, StoreError> {
        let row = view.reads.row(holder_query(view.own, digest))?;
        row.map(|mut row| row.take(0)).transpose()
    };

    let Some(nonce) = account_nonce(uses) else {
        return holder(raw_hash);
    };
    view.reads.prefetch(holder_query(view.own, raw_hash))?;
    if let Some(other) = holder(&sender_digest(raw_hash, &nonce))? {
        return Ok(Some(other));
    }
    match holder(raw_hash)? {
        Some(other) if has_same_sender(view.db, view.own, other, &nonce)? => Ok(Some(other)),
        _ => Ok(None),
    }
}

/// Returns whether `other`, which has the same bytes as `own`, uses the same account nonce.
fn has_same_sender(
    db: &dyn Database,
    own: RequestId,
    other: RequestId,
    nonce: &[u8; 32],
) -> Result<bool, StoreError> {
    let recorded = db.row(
        "SELECT name FROM request_conflict WHERE request = ?1 UNION SELECT name FROM held WHERE request = ?1",
        params![other.as_bytes()],
    )?;
    if let Some(mut row) = recorded {
        return Ok(row.take::<[u8; 32]>(0)? == *nonce);
    }
    legacy::may_have_same_sender(db, own, other, nonce)
}
