//! Whether the coordinator still answers, for the watchdog of its service manager.

use std::sync::Arc;

use super::Supervisor;

impl Supervisor {
    /// Passes the lock and the writer that every request passes. A database on another machine is not asked: no restart brings it back.
    pub(crate) async fn answers(self: Arc<Self>) -> bool {
        // Called only to take and release the lock of the request table.
        let _is_full = self.requests.is_full();
        !self.config.postgres.is_empty() || self.store.write_nothing().await.is_ok()
    }
}
