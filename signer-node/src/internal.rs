//! Items that other crates of this workspace need. They are not part of the public API and may
//! change in any release.

use std::path::Path;

use quorate_policy::document::PolicyHash;
use quorate_policy::id::ClusterId;
use quorate_proto::internal::link::{self, Answer as LinkAnswer, Call};
use quorate_proto::v1::{CoordinatorFrame, NodeFrame, RecoveryWait};
use quorate_proto::versions::Versions;

use crate::Engine;
use crate::config::Unlock;
pub use crate::engine::backup::records::{
    BackupRecords, export_with_records, restore_with_records,
};
pub use crate::engine::host::answer::{
    RecordAnswer, RecordOutcome, decode_answer, encode_submission,
};
pub use crate::engine::recovery::request::{
    Answer, ENDING as RECOVER, MAX_SUPPLIED_BYTES, Outcome, Request,
};
use crate::init::{self, InitError, PublicIdentity};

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

/// Describes what a restored or joining node waits for, as a link does.
#[must_use]
pub fn recovery_waits(engine: &Engine) -> Vec<RecoveryWait> {
    engine.recovery_waits()
}

/// Handles signing calls as one batch, as a link does. The responses are in the order of the calls.
pub async fn call_batch(engine: &Engine, frames: Vec<CoordinatorFrame>) -> Vec<NodeFrame> {
    let answers = engine.call_batch(frames.into_iter().map(Into::into).collect()).await;
    answers.into_iter().map(NodeFrame::from).collect()
}

/// Handles one call of the latest version, as a link does.
pub async fn call(engine: &Engine, call: Call) -> Option<LinkAnswer> {
    let frame = link::CoordinatorFrame::new(Versions::OURS.highest(), 1, call);
    engine.handle(0, frame).await?.into_answer()
}
