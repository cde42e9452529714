//! The state lock, and the store that state changes are committed to.
//!
//! Decisions and their debits happen under this one lock, so two requests never take the same
//! quota. Rows are queued under the lock and awaited outside it, so a slow disk does not block
//! other decisions.

mod authorize;
mod clock;

use core::ops::{Deref, DerefMut};
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_core::id::KeyId;
use quorate_node_state::State;
use quorate_node_state::effects::Effects;
use quorate_node_state::refusal::NodeRefusal;

use crate::clock::Clock;
use crate::engine::active_share::ActiveShare;
use crate::engine::audit::AuditLog;
use crate::engine::ceremony_table::CeremonyTable;
use crate::engine::clone_detection::CloneDetector;
use crate::engine::clone_detection::confirmations::PendingConfirmation;
use crate::engine::time::HostTime;
use crate::store::{Pending, Store};

/// The lock around [`LockedState`], and the store.
pub(crate) struct SharedState {
    locked: Mutex<LockedState>,
    store: Store,
    /// The free disk space below which new work is refused.
    min_free_bytes: u64,
}

impl SharedState {
    pub(crate) const fn new(locked: LockedState, store: Store, min_free_bytes: u64) -> Self {
        Self { locked: Mutex::new(locked), store, min_free_bytes }
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, LockedState> {
        self.locked.lock()
    }

    pub(crate) const fn store(&self) -> &Store {
        &self.store
    }

    /// Queues rows for the disk. Taking the locked state keeps them in the order of the decisions.
    pub(crate) fn commit(&self, state: &LockedState, effects: impl Into<Effects>) -> Pending {
        self.store.commit(effects.into().into_rows(), state.checkpoint())
    }

    /// Like [`Self::commit`], but the rows wait for the store's next commit or flush.
    pub(crate) fn queue(&self, state: &LockedState, effects: impl Into<Effects>) -> Pending {
        self.store.queue(effects.into().into_rows(), state.checkpoint())
    }

    /// Waits until the changes are durable.
    pub(crate) async fn commit_now(&self, changes: impl Into<Effects>) -> Result<(), NodeRefusal> {
        let pending = {
            let state = self.lock();
            self.commit(&state, changes)
        };
        pending.durable().await?;
        Ok(())
    }

    /// Refuses new work while the disk still has space for work in progress.
    pub(crate) fn check_space(&self) -> Result<(), NodeRefusal> {
        if self.store.free_bytes() >= self.min_free_bytes {
            return Ok(());
        }
        Err(NodeRefusal::unavailable(
            "the store's file system is nearly full",
            "free space on this node",
        ))
    }

    /// Returns the lock that serialises changes to a key.
    pub(crate) fn key_lock(&self, key: &KeyId) -> Arc<tokio::sync::Mutex<()>> {
        let mut state = self.lock();
        Arc::clone(state.key_locks.entry(*key).or_default())
    }

    /// Locks a key name. Hold the lock from the check that the name is free until the key is in the
    /// keyring.
    pub(crate) async fn lock_key_name(&self, name: &str) -> tokio::sync::OwnedMutexGuard<()> {
        let lock = Arc::clone(self.lock().name_locks.entry(name.to_owned()).or_default());
        lock.lock_owned().await
    }

    /// Waits until peers confirm that this node is not a clone resumed from a VM snapshot. Their
    /// answers may make the node drop all nonces, which the caller must check afterwards.
    pub(crate) async fn await_confirmation(
        &self,
        pending: PendingConfirmation,
    ) -> Result<(), NodeRefusal> {
        if let Some(outcome) = pending.wait().await? {
            self.lock().clones.record_check(outcome);
        }
        Ok(())
    }
}

/// The data under the state lock: the decision [`State`], which it dereferences to, and the
/// runtime state that must change in the same step.
pub(crate) struct LockedState {
    time: Arc<HostTime>,
    audit: Arc<AuditLog>,
    clock: Clock,
    pub(crate) clones: CloneDetector,
    pub(crate) ceremonies: CeremonyTable,
    /// Spent pool entries whose removal is not yet durable.
    pub(crate) spent: BTreeSet<[u8; 32]>,
    /// Per-key locks that serialise changes.
    key_locks: BTreeMap<KeyId, Arc<tokio::sync::Mutex<()>>>,
    /// Per-name locks that serialise the addition of keys.
    name_locks: BTreeMap<String, Arc<tokio::sync::Mutex<()>>>,
    /// Last, because it keeps the store open: the audit log must be released first.
    state: State<ActiveShare>,
}

impl Deref for LockedState {
    type Target = State<ActiveShare>;

    fn deref(&self) -> &State<ActiveShare> {
        &self.state
    }
}

impl DerefMut for LockedState {
    fn deref_mut(&mut self) -> &mut State<ActiveShare> {
        &mut self.state
    }
}

impl LockedState {
    pub(crate) fn new(
        state: State<ActiveShare>,
        clock: Clock,
        clones: CloneDetector,
        ceremonies: CeremonyTable,
        time: &Arc<HostTime>,
        audit: &Arc<AuditLog>,
    ) -> Self {
        Self {
            time: Arc::clone(time),
            audit: Arc::clone(audit),
            clock,
            clones,
            ceremonies,
            spent: BTreeSet::new(),
            key_locks: BTreeMap::new(),
            name_locks: BTreeMap::new(),
            state,
        }
    }

    /// Returns whether this node's disk was reverted, and its operator has not recovered it yet.
    pub(crate) fn is_reverted(&self) -> bool {
        self.audit.proves_revert() || self.governance.is_reverted()
    }
}
