//! The in-memory table of key operations, and the state that running operations share.

use parking_lot::{Mutex, MutexGuard};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use prost::bytes::Bytes;
use quorate_coordinator_store::store::KeyOrderRow;
use quorate_core::{
    id::{Attempt, Epoch, KeyId},
    lineage::Sharing,
};
use quorate_policy::governance::KeyOperation;
use quorate_proto::{
    convert::protocol,
    states::{OperationState, Stateful as _},
    v1,
};
use tokio::sync::{Notify, Semaphore, mpsc, watch};
use tokio_util::sync::CancellationToken;

use super::{
    NodeProgress, OperationId, has_ended, key_id_of, shared_writes::SharedWrites, subject_of,
};

/// Maximum keys processed concurrently, across all operations: the number of ceremonies a node
/// accepts by default. Concurrent keys share their disk writes.
const KEYS_AT_ONCE: usize = 32;

/// One operation, observable through its status.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) status: watch::Sender<v1::OrderStatus>,
    /// `None` for a scheduled refresh.
    pub(super) matter: Option<KeyOperation>,
    pub(super) stop: CancellationToken,
    /// Whether this coordinator is running the operation.
    pub(super) runs_here: bool,
    /// Coalesces the status writes of its keys, which run concurrently.
    pub(super) writes: Arc<SharedWrites>,
}

/// The channel that receives nodes' progress reports for a running attempt.
#[derive(Debug)]
pub(super) struct Listener {
    /// The epoch and attempt of the sharing being created.
    pub(super) place: (Epoch, Attempt),
    /// The participants' node numbers. Messages from other nodes are ignored.
    pub(super) numbers: BTreeSet<u16>,
    /// Whether the operation covers more than this key.
    pub(super) is_batch: bool,
    pub(super) sender: mpsc::Sender<NodeProgress>,
}

impl Listener {
    pub(super) fn is_for(&self, place: (Epoch, Attempt), number: u16) -> bool {
        self.place == place && self.numbers.contains(&number)
    }
}

/// All key operations, and the state needed to run them.
#[derive(Debug)]
pub(in crate::engine::key_lifecycle) struct Operations {
    table: Mutex<BTreeMap<OperationId, Entry>>,
    pub(super) listeners: Mutex<BTreeMap<KeyId, Listener>>,
    /// The highest sharing whose certificate each node has acknowledged as durable, per key.
    pub(super) acks: Mutex<BTreeMap<(KeyId, u16), (Epoch, Attempt)>>,
    /// Signals a new acknowledgement. Indexed by the first byte of the key id, to limit spurious
    /// wakeups.
    pub(super) acked: Box<[Notify; 256]>,
    /// The key and node of each certificate delivery in progress.
    pub(super) deliveries: Mutex<BTreeSet<(KeyId, u16)>>,
    /// Certificate conflicts already reported, by key and reporting node (`None` for the
    /// coordinator).
    pub(super) reported_conflicts: Mutex<BTreeSet<(KeyId, Option<u16>)>>,
    /// For each key, the active sharing at the last alert about a refused certificate. A node on a
    /// fork shows its chain every second.
    pub(super) refusal_alerts: Mutex<BTreeMap<KeyId, Sharing>>,
    /// Keys whose overdue refresh was already reported.
    pub(super) overdue: Mutex<BTreeSet<KeyId>>,
    /// Limits the number of keys processed concurrently.
    pub(super) slots: Semaphore,
    /// Serialises ceremonies that create pair setups: two would create two setups of the same
    /// generation.
    pub(super) pairs: tokio::sync::Mutex<()>,
    /// Per-key locks that serialise the processing of certificates.
    pub(super) certificate_locks: Mutex<BTreeMap<KeyId, Arc<tokio::sync::Mutex<()>>>>,
}

impl Operations {
    /// Restores stored operations. `KeyLifecycle::resume_operations` resumes those that were
    /// running.
    pub(in crate::engine::key_lifecycle) fn load(rows: Vec<KeyOrderRow>) -> Self {
        let table = rows.into_iter().map(|row| {
            let matter = subject_of(&row.status);
            let entry = Entry {
                status: watch::Sender::new(row.status),
                matter,
                stop: CancellationToken::new(),
                runs_here: false,
                writes: Arc::default(),
            };
            (OperationId::from_bytes(row.request_id), entry)
        });
        Self {
            table: Mutex::new(table.collect()),
            listeners: Mutex::default(),
            acks: Mutex::default(),
            acked: Box::new(core::array::from_fn(|_| Notify::new())),
            deliveries: Mutex::default(),
            reported_conflicts: Mutex::default(),
            refusal_alerts: Mutex::default(),
            overdue: Mutex::default(),
            slots: Semaphore::new(KEYS_AT_ONCE),
            pairs: tokio::sync::Mutex::default(),
            certificate_locks: Mutex::default(),
        }
    }

    /// Merges in operations that another coordinator has changed.
    pub(in crate::engine::key_lifecycle) fn merge(&self, rows: Vec<KeyOrderRow>) {
        let mut fresh = Self::load(rows);
        let fresh = fresh.table.get_mut();
        let mut table = self.table();
        for (id, new) in core::mem::take(fresh) {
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
        Some((entry.matter.clone(), entry.stop.clone()))
    }

    /// Returns the notifier for acknowledgements of a key.
    #[expect(clippy::indexing_slicing, reason = "the array has an entry for every byte value")]
    pub(super) fn acked(&self, key_id: &KeyId) -> &Notify {
        let [first, ..] = key_id.as_bytes();
        &self.acked[usize::from(*first)]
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
            status.keys.iter().find(|one| one.key_id.as_ref() == key_id.as_bytes()).cloned()
        })?
    }

    /// Returns the status of every operation.
    pub(super) fn statuses(&self) -> Vec<(OperationId, v1::OrderStatus)> {
        let table = self.table();
        let all = table.iter();
        all.map(|(id, entry)| (*id, entry.status.borrow().clone())).collect()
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
        let mut ended = BTreeMap::new();
        for entry in self.table().values() {
            let status = entry.status.borrow();
            // A retirement fails only because too many nodes lack it, and that undoes nothing.
            let is_authorised = matches!(
                status.state(),
                Some(OperationState::Running | OperationState::Done | OperationState::Failed)
            );
            if let (true, Some(KeyOperation::Retire(matter))) = (is_authorised, &entry.matter) {
                ended.insert(key_id_of(&matter.key), status.statements.clone());
            }
        }
        ended
    }

    /// Returns the keys of which a node has exported its share.
    pub(in crate::engine::key_lifecycle) fn exported_keys(&self) -> BTreeSet<KeyId> {
        let table = self.table();
        let keys = table.values().filter_map(|entry| {
            let has_shares = !entry.status.borrow().exported.is_empty();
            match &entry.matter {
                Some(KeyOperation::Export(matter)) if has_shares => Some(key_id_of(&matter.key)),
                _ => None,
            }
        });
        keys.collect()
    }

    /// Returns the attempt number after the highest one started in this epoch.
    pub(in crate::engine::key_lifecycle) fn next_attempt(&self, key: &KeyId, epoch: u32) -> u32 {
        let mut next = 1;
        for entry in self.table().values() {
            let status = entry.status.borrow();
            let tried = status
                .keys
                .iter()
                .filter(|one| one.key_id.as_ref() == key.as_bytes() && one.epoch == epoch)
                .map(|one| one.attempt.saturating_add(1));
            next = tried.fold(next, u32::max);
        }
        next
    }
}
