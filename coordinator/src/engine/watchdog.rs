//! Whether the coordinator still answers, for the watchdog of its service manager.

use std::sync::Arc;

use super::Engine;

impl Engine {
    /// Passes the lock and the writer that every request passes. A database on another machine is not asked: no restart brings it back.
    pub(crate) async fn answers(self: Arc<Self>) -> bool {
        drop(self.live());
        !self.config.postgres.is_empty() || self.store.write_nothing().await.is_ok()
    }
}
