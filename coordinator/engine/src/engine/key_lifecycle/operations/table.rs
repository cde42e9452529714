//! The in-memory table of key operations, and the state that running operations share.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use parking_lot::{Mutex, MutexGuard};
use prost::bytes::Bytes;
use quorate_coordinator_store::store::KeyOrderRow;
use quorate_core::id::KeyId;
use quorate_policy::governance::KeyOperation;
use quorate_proto::{
    convert::protocol,
    states::{OperationState, Stateful as _},
    v1,
};
use tokio::sync::{Semaphore, watch};
use tokio_util::sync::CancellationToken;

use super::{
    OperationId, attempt::Listener, conflicts::ReportedConflicts, delivery::Deliveries, has_ended,
    key_id_of, shared_writes::SharedWrites, subject_of,
};

/// Maximum keys processed concurrently, across all operations: the number of ceremonies a node
/// accepts by default. Concurrent keys share their disk writes.
const KEYS_AT_ONCE: usize = 32;

/// One operation, observable through its status.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) status: watch::Sender<v1::OrderStatus>,
    /// `None` for a scheduled refresh.
    pub(super) subject: Option<KeyOperation>,
    pub(super) stop: CancellationToken,
    /// Whether this coordinator is running the operation.
    pub(super) runs_here: bool,
    /// Coalesces the status writes of its keys, which run concurrently.
    pub(super) writes: Arc<SharedWrites>,
}

impl Entry {
    pub(super) fn new(subject: Option<KeyOperation>, status: v1::OrderStatus) -> Self {
        Self {
            status: watch::Sender::new(status),
            subject,
            stop: CancellationToken::new(),
            runs_here: false,
            writes: Arc::default(),
        }
    }
}

/// All key operations, and the state needed to run them.
#[derive(Debug)]
pub(in crate::engine::key_lifecycle) struct Operations {
    table: Mutex<BTreeMap<OperationId, Entry>>,
    pub(super) listeners: Mutex<BTreeMap<KeyId, Listener>>,
    pub(super) deliveries: Deliveries,
    pub(super) conflicts: ReportedConflicts,
    /// Keys whose overdue refresh was already reported.
    pub(super) overdue: Mutex<BTreeSet<KeyId>>,
    /// Limits the number of keys processed concurrently.
    pub(super) slots: Semaphore,
    /// Serialises ceremonies that create pair setups: two would create two setups of the same
    /// generation.
    pub(super) pair_creation: tokio::sync::Mutex<()>,
    /// Per-key locks that serialise the processing of certificates.
    pub(super) certificate_locks: Mutex<BTreeMap<KeyId, Arc<tokio::sync::Mutex<()>>>>,
}

impl Operations {
    /// Restores stored operations. `KeyLifecycle::resume_operations` resumes those that were
    /// running.
    pub(in crate::engine::key_lifecycle) fn load(rows: Vec<KeyOrderRow>) -> Self {
        let table = rows.into_iter().map(|row| {
            let entry = Entry::new(subject_of(&row.status), row.status);
            (OperationId::from_bytes(row.request_id), entry)
        });
        Self {
            table: Mutex::new(table.collect()),
            listeners: Mutex::default(),
            deliveries: Deliveries::new(),
            conflicts: ReportedConflicts::default(),
            overdue: Mutex::default(),
            slots: Semaphore::new(KEYS_AT_ONCE),
            pair_creation: tokio::sync::Mutex::default(),
            certificate_locks: Mutex::default(),
        }
    }

    /// Merges in operations that another coordinator has changed.
    pub(in crate::engine::key_lifecycle) fn merge(&self, rows: Vec<KeyOrderRow>) {
        let stored = Self::load(rows).table.into_inner();
        let mut table = self.table();
        for (id, new) in stored {
            let Some(known) = table.get(&id) else {
                table.insert(id, new);
                continue;
            };
            let status = new.status.borrow().clone();
            // Keep the newer status: for an operation that runs here, that is the one in memory.
            known.status.send_if_modified(|shown| {
                let is_newer = status.updated_ms > shown.updated_ms;
                if is_newer {
                    *shown = status;
                }
                is_newer
            });
        }
    }

    /// Marks an operation as run by this coordinator. Returns its subject and cancellation token.
    pub(super) fn claim(
        &self,
        id: &OperationId,
    ) -> Option<(Option<KeyOperation>, CancellationToken)> {
        let mut table = self.table();
        let entry = table.get_mut(id)?;
        entry.runs_here = true;
        Some((entry.subject.clone(), entry.stop.clone()))
    }

    pub(super) fn runs_here(&self, id: &OperationId) -> bool {
        self.table().get(id).is_some_and(|entry| entry.runs_here)
    }

    pub(super) fn table(&self) -> MutexGuard<'_, BTreeMap<OperationId, Entry>> {
        self.table.lock()
    }

    pub(super) fn status(&self, id: &OperationId) -> Option<v1::OrderStatus> {
        self.inspect(id, Clone::clone)
    }

    /// Reads part of an operation's current status.
    pub(super) fn inspect<T>(
        &self,
        id: &OperationId,
        read: impl FnOnce(&v1::OrderStatus) -> T,
    ) -> Option<T> {
        self.table().get(id).map(|entry| read(&entry.status.borrow()))
    }

    /// Returns the status of one key of an operation.
    pub(super) fn key(&self, id: &OperationId, key_id: &KeyId) -> Option<v1::OrderKey> {
        self.inspect(id, |status| {
            status.keys.iter().find(|key| key.key_id.as_ref() == key_id.as_bytes()).cloned()
        })?
    }

    /// Returns the status of every operation.
    pub(super) fn statuses(&self) -> BTreeMap<OperationId, v1::OrderStatus> {
        self.table().iter().map(|(id, entry)| (*id, entry.status.borrow().clone())).collect()
    }

    /// Returns the keys that operations are working on, each with its operation.
    pub(in crate::engine::key_lifecycle) fn busy(&self) -> BTreeMap<KeyId, OperationId> {
        let mut busy = BTreeMap::new();
        for (id, entry) in self.table().iter() {
            let status = entry.status.borrow();
            if status.is(OperationState::Running) {
                let keys = status.keys.iter().filter(|key| !has_ended(key));
                let key_ids = keys.filter_map(|key| protocol::key_id("key_id", &key.key_id).ok());
                busy.extend(key_ids.map(|key_id| (key_id, *id)));
            }
        }
        busy
    }

    /// Returns the retired keys, each with the statements that retired it.
    pub(in crate::engine::key_lifecycle) fn retired_keys(&self) -> BTreeMap<KeyId, Vec<Bytes>> {
        let mut retired = BTreeMap::new();
        for entry in self.table().values() {
            let status = entry.status.borrow();
            // A retirement fails only because too many nodes lack it, and that undoes nothing.
            let is_authorised = matches!(
                status.state(),
                Some(OperationState::Running | OperationState::Done | OperationState::Failed)
            );
            if is_authorised && let Some(KeyOperation::Retire(retirement)) = &entry.subject {
                retired.insert(key_id_of(&retirement.key), status.statements.clone());
            }
        }
        retired
    }

    /// Returns the keys of which a node has exported its share.
    pub(in crate::engine::key_lifecycle) fn exported_keys(&self) -> BTreeSet<KeyId> {
        let table = self.table();
        let keys = table.values().filter_map(|entry| {
            let has_shares = !entry.status.borrow().exported.is_empty();
            match &entry.subject {
                Some(KeyOperation::Export(export)) if has_shares => Some(key_id_of(&export.key)),
                _ => None,
            }
        });
        keys.collect()
    }

    /// Returns the attempt number after the highest one started in this epoch.
    pub(in crate::engine::key_lifecycle) fn next_attempt(&self, key_id: &KeyId, epoch: u32) -> u32 {
        let mut next = 1;
        for entry in self.table().values() {
            for key in &entry.status.borrow().keys {
                if key.key_id.as_ref() == key_id.as_bytes() && key.epoch == epoch {
                    next = key.attempt.saturating_add(1).max(next);
                }
            }
        }
        next
    }
}
