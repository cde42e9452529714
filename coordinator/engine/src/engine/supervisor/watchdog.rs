//! The liveness check for the service manager's watchdog.

use std::sync::Arc;

use futures_util::future::BoxFuture;

use super::Supervisor;

impl Supervisor {
    /// Returns whether the request table's lock and the store's writer, which every request needs,
    /// respond. A remote database is not checked, because a restart would not bring it back.
    pub fn is_responsive(self: Arc<Self>) -> BoxFuture<'static, bool> {
        Box::pin(async move {
            // Called only to take and release the lock of the request table.
            let _is_full = self.requests.is_full();
            !self.config.postgres.is_empty() || self.store.write_nothing().await.is_ok()
        })
    }
}
