//! Whether the node still answers, for the watchdog of its service manager.

use super::Engine;

impl Engine {
    /// Passes the locks and the writer that a call passes. A full disk, a wrong clock or a lost coordinator are no reason for a
    /// restart, so only a writer that is gone makes it false.
    pub(crate) async fn answers(self) -> bool {
        drop(self.status());
        let pending = self.commit(&self.state(), Vec::new());
        pending.answered().await
    }
}
