//! Records that schema version 1 wrote, which stay as they are until a write or a rewrap.
//!
//! Such a record's epoch key is not wrapped. It is in the vault, and the column `epoch_key` has
//! only its id.

use zeroize::Zeroizing;

use super::Storage;
use super::vault::ID_BYTES;
use crate::database::Parameter::Bytes;
use crate::database::SqlConnection;
use crate::error::Result;

/// Returns the epoch key that `column` names, or `None` if the column is of a later schema.
pub(super) async fn unwrapped_key(
    storage: &Storage,
    column: &[u8],
) -> Result<Option<Zeroizing<Vec<u8>>>> {
    if column.len() != ID_BYTES {
        return Ok(None);
    }
    storage.find_key(column).await.map(Some)
}

/// Lists a record's key for destruction, if it has one in the vault. Call this before the record is
/// replaced or erased.
pub(super) fn retire_unwrapped_key(
    sql: &mut dyn SqlConnection,
    wallet: &str,
    name: &str,
) -> Result<()> {
    const RETIRE: &str = "INSERT INTO quorate_retired_keys
        SELECT epoch_key, wallet, name FROM quorate_records
        WHERE wallet = $1 AND name = $2 AND length(epoch_key) = 16 ON CONFLICT DO NOTHING";

    sql.query(RETIRE, &[Bytes(wallet.as_bytes()), Bytes(name.as_bytes())]).map(drop)
}
