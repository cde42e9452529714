//! The limits that the replicas enforce, and those that they enforced less than a window ago.

use super::{Storage, text};
use crate::database::Parameter::{Bytes, Int};
use crate::error::{Result, ServerError};

/// Takes the place of the wallet when a limit is encrypted. No wallet has this name.
const LIMIT_SCOPE: &str = ".limits";

/// `ends_at_ms` is 0 for a limit that is configured.
const END_ALL: &str = "UPDATE quorate_limits SET ends_at_ms = $1 + window_ms WHERE ends_at_ms = 0";
const DELETE_ENDED: &str = "DELETE FROM quorate_limits WHERE ends_at_ms <= $1";
const UPSERT: &str = "INSERT INTO quorate_limits VALUES ($1, $2, $3, 0)
    ON CONFLICT (counter) DO UPDATE SET value = $2, ends_at_ms = 0";
const SELECT_REPLACED: &str = "SELECT counter, value, ends_at_ms - $1 FROM quorate_limits
    WHERE ends_at_ms > $1 ORDER BY counter";

pub(crate) struct StoredLimit {
    pub(crate) counter: String,
    pub(crate) text: String,
    /// The time for which the limit stays in force, if it is not configured from now on.
    pub(crate) duration_ms: u64,
}

impl Storage {
    /// Stores the configured limits, and returns the earlier ones that are still in force.
    pub(crate) async fn replace_limits(
        &self,
        limits: Vec<StoredLimit>,
    ) -> Result<Vec<StoredLimit>> {
        let storage = self.clone();
        let replaced = self.0.database.run(move |sql| {
            let secret = &storage.0.secret;
            sql.begin()?;
            let now = [Int(sql.now_ms()?)];
            sql.query(END_ALL, &now)?;
            sql.query(DELETE_ENDED, &now)?;
            for StoredLimit { counter, text, duration_ms } in limits {
                let value = secret.encrypt(&[], LIMIT_SCOPE, &counter, text.as_bytes())?;
                let window = Int(duration_ms.cast_signed());
                sql.query(UPSERT, &[Bytes(counter.as_bytes()), Bytes(&value), window])?;
            }

            let mut replaced = Vec::new();
            for mut row in sql.query(SELECT_REPLACED, &now)? {
                let counter = text(&row.bytes()?)?;
                let text = text(&secret.decrypt(&[], LIMIT_SCOPE, &counter, &row.bytes()?)?)?;
                let duration_ms = row.int()?.try_into().map_err(|_| ServerError::Corrupt)?;
                replaced.push(StoredLimit { counter, text, duration_ms });
            }
            sql.batch("COMMIT").map(|()| replaced)
        });
        replaced.await
    }
}
