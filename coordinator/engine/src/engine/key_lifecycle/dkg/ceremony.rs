//! The in-memory state of key generations, and the routing of their progress messages.

use std::collections::BTreeMap;

use parking_lot::{Mutex, MutexGuard};
use prost::bytes::Bytes;
use quorate_coordinator_store::store::{KeyRow, KeyStage};
use quorate_core::{
    id::{KeyId, RequestId},
    keys::PublicKeyPackage,
};
use quorate_proto::{convert::protocol, v1};
use tokio::sync::mpsc;

use super::{PROGRESS_QUEUE, request_id_of};

pub(super) type NodeProgress = (u16, v1::DkgProgress);

/// Every key generation ever requested, and the listeners of those in progress.
#[derive(Debug, Default)]
pub(in crate::engine::key_lifecycle) struct Ceremonies {
    rows: Mutex<BTreeMap<RequestId, KeyRow>>,
    listeners: Mutex<BTreeMap<RequestId, Listener>>,
}

/// The receiving end of a generation in progress.
#[derive(Debug)]
struct Listener {
    sender: mpsc::Sender<NodeProgress>,
    /// The boot id of each member when its session began. A node that has restarted since has lost
    /// its session.
    boots: BTreeMap<u16, [u8; 16]>,
}

impl Ceremonies {
    pub(super) fn rows(&self) -> MutexGuard<'_, BTreeMap<RequestId, KeyRow>> {
        self.rows.lock()
    }

    /// Returns whether a generation that was not aborted has this name.
    pub(super) fn is_name_taken(&self, name: &str) -> bool {
        self.rows().values().any(|row| row.name == name && row.stage != KeyStage::Aborted)
    }

    /// Returns whether a generation with this id was ever requested.
    pub(in crate::engine::key_lifecycle) fn has(&self, request_id: &RequestId) -> bool {
        self.rows().contains_key(request_id)
    }

    /// Returns whether a generation needs no recovery from the key's history: it is stored as ended
    /// or certified, or its nodes are running it and a task is waiting for them.
    pub(in crate::engine::key_lifecycle) fn needs_no_recovery(
        &self,
        request_id: &RequestId,
    ) -> bool {
        let stage = self.rows().get(request_id).map(|row| row.stage);
        match stage {
            None => false,
            Some(KeyStage::Running) => {
                let listeners = self.listeners.lock();
                listeners.get(request_id).is_some_and(|listener| !listener.boots.is_empty())
            }
            Some(KeyStage::Certified | KeyStage::Active | KeyStage::Aborted) => true,
        }
    }

    /// Returns whether a task of this coordinator listens to a generation.
    pub(super) fn has_listener(&self, request_id: &RequestId) -> bool {
        self.listeners.lock().contains_key(request_id)
    }

    /// Records a generation's new state.
    pub(in crate::engine::key_lifecycle) fn record(&self, row: KeyRow) {
        self.rows().insert(request_id_of(&row), row);
    }

    /// Routes a node's progress message to its generation. Messages about unknown ones are dropped.
    pub(in crate::engine::key_lifecycle) fn route_progress(
        &self,
        index: u16,
        progress: v1::DkgProgress,
    ) {
        let Ok(request_id) = protocol::request_id("request_id", &progress.request_id) else {
            return;
        };
        let listener =
            self.listeners.lock().get(&request_id).map(|listener| listener.sender.clone());
        if listener.is_some_and(|listener| listener.try_send((index, progress)).is_err()) {
            tracing::warn!(node = index, "dropped a key generation progress message");
        }
    }

    /// Adds a generation's listener, and returns the queue of its progress messages.
    pub(super) fn open(
        &self,
        request_id: RequestId,
        boots: BTreeMap<u16, [u8; 16]>,
    ) -> mpsc::Receiver<NodeProgress> {
        let (sender, receiver) = mpsc::channel(PROGRESS_QUEUE);
        self.listeners.lock().insert(request_id, Listener { sender, boots });
        receiver
    }

    /// Removes a generation's listener.
    pub(in crate::engine::key_lifecycle) fn close(&self, request_id: &RequestId) {
        self.listeners.lock().remove(request_id);
    }

    /// Returns the generations that had a session on this node under a different boot id.
    pub(super) fn lost(&self, index: u16, boot_id: Option<&[u8; 16]>) -> Vec<RequestId> {
        let listeners = self.listeners.lock();
        let lost = listeners.iter().filter(|(_, listener)| {
            listener.boots.get(&index).is_some_and(|boot| Some(boot) != boot_id)
        });
        lost.map(|(request_id, _)| *request_id).collect()
    }
}

/// A key generation in progress.
pub(super) struct Ceremony {
    pub(super) row: KeyRow,
    /// The certificate parts received so far, by node.
    pub(super) parts: BTreeMap<u16, Bytes>,
    /// The public package that each node reports.
    pub(super) packages: BTreeMap<u16, Bytes>,
    /// The key's id, once its certificate is complete and valid.
    pub(super) certified: Option<KeyId>,
    caller: mpsc::Sender<v1::DkgProgress>,
}

impl Ceremony {
    pub(super) fn new(row: KeyRow, caller: mpsc::Sender<v1::DkgProgress>) -> Self {
        let parts = row.parts.clone();
        Self { row, parts, packages: BTreeMap::new(), certified: None, caller }
    }

    /// Sends progress to the caller, without waiting if it does not read.
    pub(super) fn report(&self, mut progress: v1::DkgProgress) {
        progress.request_id = Bytes::copy_from_slice(&self.row.request_id);
        let _undelivered = self.caller.try_send(progress);
    }

    /// Resolves when the caller has disconnected.
    pub(super) fn caller_gone(&self) -> impl Future<Output = ()> + use<> {
        let caller = self.caller.clone();
        async move { caller.closed().await }
    }

    /// Returns the package that a threshold of nodes reports for the certified key.
    pub(super) fn agreed_package(&self) -> Option<Bytes> {
        let certified = self.certified?;
        let threshold = usize::from(self.row.threshold);

        let mut votes: BTreeMap<&Bytes, usize> = BTreeMap::new();
        for package in self.packages.values() {
            let count = votes.entry(package).or_default();
            *count = count.saturating_add(1);
        }

        let (package, _) = votes.into_iter().find(|(_, count)| *count >= threshold)?;
        let decoded = PublicKeyPackage::decode(package).ok()?;
        (decoded.key_id() == certified).then(|| package.clone())
    }
}
