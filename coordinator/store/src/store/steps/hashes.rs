//! Indexes raw requests and transfers by the hashes of their signed transactions.

use quorate_policy::{
    chain::Chain, intent::Intent, message::is_message, payload::transaction_of,
    transaction_hash::transaction_hash,
};

use super::{Database, RequestId, StoreError, params};

/// Returns the hash of a request's signed transaction. A signed message has none.
pub(super) fn of(intent: &Intent, signed_tx: &[u8]) -> Option<String> {
    let chain = Chain::parse(&intent.chain).ok()?;
    if is_message(chain.family(), transaction_of(&intent.raw_tx)) {
        return None;
    }
    transaction_hash(chain, signed_tx)
}

/// Returns the spelling in the index: hexadecimal hashes in lower case and without `0x`.
pub(super) fn normalise(hash: &str) -> String {
    let digits = hash.strip_prefix("0x").or_else(|| hash.strip_prefix("0X")).unwrap_or(hash);
    if digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        digits.to_ascii_lowercase()
    } else {
        hash.to_owned()
    }
}

/// Adds a hash, unless its request is archived.
pub(super) fn record(db: &dyn Database, id: RequestId, hash: &str) -> Result<(), StoreError> {
    // Without `IS TRUE`, PostgreSQL may scan an index of all requests that are not archived.
    let sql = "INSERT INTO request_hash (hash, request) SELECT ?, id FROM request \
               WHERE id = ? AND (archived_ms IS NULL) IS TRUE ON CONFLICT DO NOTHING";
    db.change(sql, params![normalise(hash), id.as_bytes()])
}
