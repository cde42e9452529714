//! Converts what earlier builds stored, while a store is opened. Only [`crate::load`] and the node's
//! migration of layouts use this module, so code that decides knows one format.
//!
//! Rows of spending stay in the store as they are, and are converted again at every start.

mod inherited;
mod ledger;

pub(crate) use self::inherited::load_inherited_spending;
pub(crate) use self::ledger::{assumed_threshold, convert_ledger_row};
use crate::governance::Governance;
use crate::id::IdempotencyKey;
use crate::keyring::Keyring;
use crate::keyring::record::{SharingRecord, append_sharing_record};
use crate::limits::holders::NodeHistory;
use crate::requests::Requests;
use crate::requests::idempotency::encode_binding;
use crate::requests::intents::IntentRecord;
use crate::rows::{Change, StoredRows};
use crate::time::WallTime;

/// Extracts the key and its binding from a row of the intent log. The row does not record whether a
/// share was released, so this assumes that one was.
pub fn binding_of_announcement(body: &[u8]) -> Option<(IdempotencyKey, Vec<u8>)> {
    match IntentRecord::decode(body) {
        Ok(IntentRecord::Announced(seen)) => Some((seen.key, encode_binding(&seen.intent, true))),
        Ok(IntentRecord::Withdrawn(_) | IntentRecord::Bound(_) | IntentRecord::Approved(_))
        | Err(_) => None,
    }
}

/// Returns whether a store lacks the spending of some wallet, at its first start after a build that
/// reported spending only to the signers of a key.
pub(crate) fn lacks_spending<S>(
    nodes: &NodeHistory,
    governance: &Governance,
    keyring: &Keyring<S>,
) -> bool {
    nodes.is_as_old_as_cluster() && governance.keys().any(|key| keyring.share(&key).is_none())
}

/// Starts the history of transfers in a store that has none, and returns its first rows.
pub(crate) fn start_history(requests: &mut Requests, contents: &dyn StoredRows) -> Vec<Change> {
    // Use the time of the earlier build's last write, because the clock of this start may be wrong.
    let at_ms = contents.mark().map_or(0, |checkpoint| checkpoint.wall_ms);
    requests.set_upgrade_time(WallTime::from_ms(at_ms).nonzero());
    let mut rows = requests.first_history_rows(WallTime::from_ms(at_ms));
    rows.push(append_sharing_record(&SharingRecord::Upgraded { at_ms }));
    rows
}
