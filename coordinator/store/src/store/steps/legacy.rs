//! Reads rows that only earlier releases wrote, where no migration converts them at open.

use quorate_policy::{
    amount::Amount,
    document::Document,
    intent::Intent,
    reading::summary::Summary,
    transaction::{Transaction, WalletKeys},
};

use super::{Database, RequestId, StoreError, exists, ledger::recorded, params};

/// Caps the debits that an earlier release recorded in full, and returns the scope's new total.
pub(super) fn cap_debits(db: &dyn Database, scope: &str) -> Result<Amount, StoreError> {
    let mut total = Amount::ZERO;
    for mut row in
        db.rows("SELECT seq, amount FROM debit WHERE scope = ? ORDER BY seq", params![scope])?
    {
        let seq: i64 = row.take(0)?;
        let amount = recorded(row.take(1)?);
        total = total.saturating_add(amount);
        db.change(
            "UPDATE debit SET amount = ?, total = ? WHERE scope = ? AND seq = ?",
            params![amount.to_be_bytes(), total.to_be_bytes(), scope, seq],
        )?;
    }
    Ok(total)
}

/// Returns whether `other`, which has no recorded conflict key, may use the account nonce of `own`.
///
/// An earlier release stored `other` and then a replacement, which took over its row in `held`. It
/// can be this sender's only if the wallet is the same or this sender has used the nonce.
pub(super) fn may_have_same_sender(
    db: &dyn Database,
    own: RequestId,
    other: RequestId,
    nonce: &[u8; 32],
) -> Result<bool, StoreError> {
    exists(
        db,
        "SELECT 1 FROM request WHERE id = ?2 AND wallet = (SELECT wallet FROM request WHERE id = ?1) \
         UNION SELECT 1 FROM held WHERE name = ?3 AND request <> ?1",
        params![own.as_bytes(), other.as_bytes(), nonce],
    )
}

/// Decodes a payment that an earlier release may have signed, and that today's decoder refuses.
pub(super) fn decode_payment(
    document: &Document,
    intent: &Intent,
    keys: &dyn WalletKeys,
) -> Option<Transaction> {
    Summary::v1(document, intent, keys).map(|summary| summary.transaction)
}
