//! The sign counters of passkeys.

use quorate_policy::{
    credential::CredentialKey,
    passkey::{Assertion, Passkey},
};
use serde_json::json;

use super::{Database, StoreError, event_table, params, to_sql};

/// See [`Store::advance_sign_count`](super::Store::advance_sign_count).
pub(super) fn advance(
    db: &dyn Database,
    passkey: &Passkey,
    assertion: &Assertion,
    issued_ms: Option<u64>,
    now_ms: u64,
) -> Result<bool, StoreError> {
    // Identify the passkey by its key, so that the counter survives a change of name or origins.
    let key = CredentialKey::from(passkey).material();
    let count = assertion.sign_count();

    let known = db.row(
        "SELECT highest, signature, seen_ms FROM sign_count WHERE passkey = ?",
        params![key],
    )?;
    if let Some(mut known) = known {
        let highest: u32 = known.take(0)?;
        if count <= highest {
            let is_retry = known.take::<Vec<u8>>(1)? == assertion.signature();
            let seen_ms = known.take_u64(2)?;
            if is_retry || issued_ms.is_some_and(|issued_ms| issued_ms <= seen_ms) {
                return Ok(true);
            }

            let detail = json!({ "key": key, "count": count, "highest": highest });
            event_table::append(db, "sign-count-behind", None, &detail, now_ms)?;
            // Accept a quorum's statement anyway. Refusing it would stop the owner from replacing
            // the passkey, but not a clone, which can backdate the statement.
            return Ok(issued_ms.is_some());
        }
    }

    // An authenticator without a counter always reports zero.
    if count > 0 {
        db.change(
            "INSERT INTO sign_count (passkey, highest, signature, seen_ms) VALUES (?, ?, ?, ?) ON CONFLICT (passkey) \
             DO UPDATE SET highest = excluded.highest, signature = excluded.signature, seen_ms = excluded.seen_ms",
            params![key, count, assertion.signature(), to_sql(now_ms)?],
        )?;
    }
    Ok(true)
}
