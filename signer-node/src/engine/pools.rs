//! ECDSA pool entries (presignatures), created in the background and kept only in memory. A restart
//! starts with none.
//!
//! For every signer set that includes this node, the set's lowest-indexed node starts preprocessing
//! runs until the pool has its configured size. The others join while their own pool has capacity.
//! Coordinators learn the ids of all entries, and request one of them from all signers of its set.

mod run_size;
pub(crate) mod signers;
pub(crate) mod table;
pub(crate) mod wire;

use parking_lot::{Mutex, MutexGuard};
use std::sync::Arc;

use quorate_proto::v1::{PoolState, node_frame};

use self::table::PoolTable;
use crate::config::Limits;
use crate::engine::identity::NodeIdentity;
use crate::engine::peers::Peers;

/// The lock around the ECDSA pools. It reports their changes to the coordinators.
pub(crate) struct Pools {
    table: Mutex<PoolTable>,
    local: Arc<NodeIdentity>,
    limits: Arc<Limits>,
    peers: Arc<Peers>,
}

impl Pools {
    pub(crate) fn new(
        local: &Arc<NodeIdentity>,
        limits: &Arc<Limits>,
        peers: &Arc<Peers>,
    ) -> Arc<Self> {
        Arc::new(Self {
            table: Mutex::default(),
            local: Arc::clone(local),
            limits: Arc::clone(limits),
            peers: Arc::clone(peers),
        })
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, PoolTable> {
        self.table.lock()
    }

    /// Resolves when an entry was made or taken, so that another run may be due.
    pub(crate) async fn changed(&self) {
        let moved = self.lock().change_signal();
        moved.notified().await;
    }

    /// Sends the coordinators the entry list of every set whose list has changed.
    pub(crate) fn announce(&self) {
        let lists = self.lock().take_changed(&self.local);
        for list in lists {
            self.peers.broadcast(&node_frame::Body::PoolEntries(list));
        }
    }

    /// Announces every pool, for a new connection.
    pub(crate) fn announce_all(&self) {
        self.lock().mark_all_changed();
        self.announce();
    }

    pub(crate) fn states(&self) -> Vec<PoolState> {
        self.lock().states(&self.local, self.limits.pool_entries)
    }
}
