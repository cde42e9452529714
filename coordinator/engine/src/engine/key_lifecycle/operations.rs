//! Key operations (refresh, reshare, retire, export): collects statements until a quorum has
//! signed, then runs the operation and tracks its status. The wire types call an operation an
//! order.
//!
//! The nodes verify the statements themselves. The coordinator verifies them only to tell an
//! approver at once what is missing. Every step that must survive a restart is stored before it has
//! any effect.

use std::sync::Arc;

use quorate_coordinator_store::{
    failure::unknown,
    store::{KeyOrderRow, StoreError},
};
use quorate_core::id::{Attempt, Epoch, KeyId, RequestId};
use quorate_policy::{
    governance::KeyOperation,
    statement::{KeyRef, SignedStatement},
};
use quorate_proto::{
    convert::protocol,
    states::{OperationStage, OperationState, Stateful as _},
    v1::{self, Failure, FailureCode},
};
use tokio::sync::watch;

pub(crate) use self::admission::Submitter;
use self::table::Entry;
pub(super) use self::table::Operations;
use super::KeyLifecycle;
use crate::clock;

mod admission;
mod attempt;
mod conflicts;
mod delivery;
mod history;
mod reconcile;
mod reshares;
mod retire_export;
mod schedule;
mod shared_writes;
mod sharings;
mod submission;
mod table;

/// Maximum operations loaded after a restart, and returned in a list.
pub(super) const MAX_LISTED: u32 = 1_000;
/// The kind of an operation started by the policy's refresh interval, not by approvers.
pub(super) const SCHEDULED: &str = "scheduled";

/// The id of a key operation, which is also the request id of its ceremonies.
type OperationId = RequestId;

/// The position of a sharing in its key's lineage. Later sharings are greater.
type EpochAndAttempt = (Epoch, Attempt);

/// A node's number, and its report on a reshare.
type NodeProgress = (u16, v1::ReshareProgress);

/// Returns the subject of an operation's first statement.
fn subject_of(status: &v1::OrderStatus) -> Option<KeyOperation> {
    let first = status.statements.first()?;
    let signed = SignedStatement::decode(first).ok()?;
    KeyOperation::of(signed.statement())
}

fn count_keys(status: &v1::OrderStatus, stage: OperationStage) -> u32 {
    let count = status.keys.iter().filter(|key| key.is(stage)).count();
    u32::try_from(count).unwrap_or(u32::MAX)
}

fn has_ended(key: &v1::OrderKey) -> bool {
    matches!(key.state(), Some(OperationStage::Done | OperationStage::Failed))
}

/// Returns whether an operation has reached a final state.
#[must_use]
pub fn is_final(status: &v1::OrderStatus) -> bool {
    matches!(
        status.state(),
        Some(
            OperationState::Done
                | OperationState::Failed
                | OperationState::Cancelled
                | OperationState::Expired
        )
    )
}

/// Returns the id of the key that a statement names.
const fn key_id_of(key: &KeyRef) -> KeyId {
    KeyId::from_bytes(key.key)
}

impl KeyLifecycle {
    /// Adds an operation to the table, or replaces its status.
    fn track_operation(
        &self,
        id: OperationId,
        subject: Option<KeyOperation>,
        status: v1::OrderStatus,
    ) {
        let mut table = self.operations.table();
        if let Some(entry) = table.get(&id) {
            entry.status.send_replace(status);
        } else {
            table.insert(id, Entry::new(subject, status));
        }
    }

    /// Starts or resumes an operation that a quorum has signed.
    fn start_operation(self: &Arc<Self>, id: OperationId) {
        let Some((Some(subject), stop)) = self.operations.claim(&id) else {
            return;
        };

        let lifecycle = Arc::clone(self);
        match subject {
            KeyOperation::Reshare(plan) => {
                self.tasks.spawn(lifecycle.run_reshares(id, Arc::new(plan), stop))
            }
            KeyOperation::Retire(retirement) => {
                self.tasks.spawn(lifecycle.run_retirement(id, retirement))
            }
            KeyOperation::Export(export) => {
                self.tasks.spawn(lifecycle.run_export(id, export, stop))
            }
        };
    }

    /// Resumes operations interrupted by a restart of this or another coordinator. A scheduled
    /// refresh is marked as failed, and started again if it is still due.
    pub(in crate::engine) async fn resume_operations(self: &Arc<Self>) {
        for (id, status) in self.operations.statuses() {
            if !status.is(OperationState::Running) || self.operations.runs_here(&id) {
                continue;
            }
            if status.kind == SCHEDULED {
                let failure =
                    Failure::new(FailureCode::Unavailable, "the coordinator was restarted")
                        .hint("the refresh will be scheduled again");
                self.end_operation(&id, OperationState::Failed, Some(failure)).await;
            } else {
                self.start_operation(id);
            }
        }
    }

    /// Updates an operation's status for its watchers, without storing it.
    fn update_status(&self, id: &OperationId, change: impl FnOnce(&mut v1::OrderStatus)) {
        if let Some(entry) = self.operations.table().get(id) {
            entry.status.send_modify(|status| {
                change(status);
                status.updated_ms = clock::now_ms();
                status.finished = count_keys(status, OperationStage::Done);
                status.failed = count_keys(status, OperationStage::Failed);
            });
        }
    }

    /// Updates the status of one key of an operation, without storing it.
    fn update_key_status(
        &self,
        id: &OperationId,
        key_id: &KeyId,
        change: impl FnOnce(&mut v1::OrderKey),
    ) {
        self.update_status(id, |status| {
            let mut keys = status.keys.iter_mut();
            if let Some(key) = keys.find(|key| key.key_id.as_ref() == key_id.as_bytes()) {
                change(key);
            }
        });
    }

    /// Stores an operation's current status.
    ///
    /// # Errors
    /// [`StoreError`]; the caller must then not act on the change.
    async fn store_operation(&self, id: &OperationId) -> Result<(), StoreError> {
        let writes = self.operations.table().get(id).map(|entry| Arc::clone(&entry.writes));
        let write = async {
            let status = self.operations.status(id).ok_or(StoreError::NotFound)?;
            let request_id = *id.as_bytes();
            self.store.put_key_order(KeyOrderRow { request_id, status }).await
        };
        writes.ok_or(StoreError::NotFound)?.run(write).await
    }

    /// Ends an operation, unless it has already ended.
    async fn end_operation(
        &self,
        id: &OperationId,
        state: OperationState,
        failure: Option<Failure>,
    ) {
        self.update_status(id, |status| {
            if !is_final(status) {
                status.set_state(state);
                status.failure = failure;
            }
        });
        if let Err(error) = self.store_operation(id).await {
            tracing::error!(order = hex::encode(id), %error, "failed to store the end of a key operation");
        }
        tracing::warn!(order = hex::encode(id), state = state.as_str(), "key operation ended");
    }

    /// Subscribes to an operation's status.
    pub(crate) fn watch_operation(
        &self,
        id: &[u8],
    ) -> Result<watch::Receiver<v1::OrderStatus>, Failure> {
        let id = protocol::request_id("request_id", id).map_err(|_| unknown())?;
        let table = self.operations.table();
        let entry = table.get(&id).ok_or_else(unknown)?;
        Ok(entry.status.subscribe())
    }

    /// Lists the latest [`MAX_LISTED`] operations, newest first.
    pub(crate) fn list_operations(&self, include_ended: bool) -> Vec<v1::OrderStatus> {
        let mut all: Vec<v1::OrderStatus> = self.operations.statuses().into_values().collect();
        all.retain(|status| include_ended || !is_final(status));
        all.sort_by_key(|status| core::cmp::Reverse(status.created_ms));
        all.truncate(usize::try_from(MAX_LISTED).unwrap_or(usize::MAX));
        all
    }

    /// Cancels an operation: starts no further attempt, and tells the nodes to stop the running
    /// one.
    ///
    /// # Errors
    /// `UNKNOWN`, or `CONFLICT` for an operation that has ended or cannot be stopped.
    pub(crate) async fn cancel_operation(&self, id: &[u8]) -> Result<v1::OrderStatus, Failure> {
        let id = protocol::request_id("request_id", id).map_err(|_| unknown())?;
        let _one_at_a_time = self.governance.lock_administration().await;
        let status = self.operations.status(&id).ok_or_else(unknown)?;

        let stoppable = status.is(OperationState::Waiting)
            || matches!(status.kind.as_str(), "refresh" | "reshare" | "export" | SCHEDULED);
        if is_final(&status) || !stoppable {
            let hint = if is_final(&status) {
                "it has already ended"
            } else {
                "a retirement cannot be cancelled once it is running"
            };
            let message = format!("cannot cancel the key operation: its state is {}", status.state);
            return Err(Failure::new(FailureCode::Conflict, message).hint(hint));
        }

        if let Some(entry) = self.operations.table().get(&id) {
            entry.stop.cancel();
        }
        self.end_operation(&id, OperationState::Cancelled, None).await;
        self.operations.status(&id).ok_or_else(unknown)
    }
}
