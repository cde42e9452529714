//! Items that other crates of this workspace need. They are not part of the public API and may
//! change in any release.

#[cfg(not(quorate_node_only))]
mod calls;

use std::path::Path;

use quorate_policy::document::PolicyHash;
use quorate_policy::id::ClusterId;

use crate::config::Unlock;
use crate::init::{self, InitError, PublicIdentity};

#[cfg(not(quorate_node_only))]
pub use self::calls::{call, call_batch, recovery_waits};
pub use crate::engine::backup::records::{
    BackupRecords, export_with_records, restore_with_records,
};
pub use crate::engine::host::answer::{
    RecordAnswer, RecordOutcome, decode_answer, encode_submission,
};
pub use crate::engine::recovery::request::{
    Answer, ENDING as RECOVER, MAX_SUPPLIED_BYTES, Outcome, Request,
};

/// Like [`init::create_late_store`]. The node accepts only a history that contains `anchor`.
///
/// # Errors
/// [`InitError`].
pub fn create_joining_store(
    path: &Path,
    unlock: &Unlock,
    cluster: &ClusterId,
    anchor: Option<PolicyHash>,
) -> Result<PublicIdentity, InitError> {
    init::create_joining_store(path, unlock, cluster, anchor)
}
