//! Pins a store to the database server that it first meets.
//!
//! **A coordinator's memory is valid only for the server from which it was loaded.** A promoted
//! standby or a restored copy may lack commits, and counting rows cannot show that, because new
//! commits hide the loss. So a pinned store takes no step on another server, and the coordinator
//! restarts.

use std::sync::OnceLock;

use quorate_net::postgres::Connector;
use tokio::sync::watch;

use crate::{log, store::StoreError};

/// Selects a text that differs on another server, after a restart, and after `pg_restore` has
/// recreated the tables.
pub(super) const SERVER_IDENTITY: &str = "SELECT concat(extract(epoch FROM pg_postmaster_start_time()), '/', to_regclass('layout')::oid)";

/// The server of one store.
#[derive(Debug)]
pub(super) struct ServerPin {
    identity: OnceLock<String>,
    connector: Connector,
    has_changed: watch::Sender<bool>,
}

impl ServerPin {
    pub(super) fn new(connector: Connector) -> Self {
        Self { identity: OnceLock::new(), connector, has_changed: watch::Sender::new(false) }
    }

    /// Compares the result of [`SERVER_IDENTITY`] with the first one.
    pub(super) fn compare(&self, identity: &str, server: impl FnOnce() -> String) {
        if self.identity.get_or_init(|| identity.to_owned()) != identity {
            self.note_change(&server());
        }
    }

    /// Ends the store's use for good, because `server` may lack its commits.
    pub(super) fn note_change(&self, server: &str) {
        self.has_changed.send_if_modified(|has_changed| {
            // The next store shares the connector, so it is interrupted only before that opens.
            if *has_changed {
                return false;
            }
            log::warn!(
                server,
                "the database server has changed or restarted, and may lack commits"
            );
            self.connector.interrupt();
            *has_changed = true;
            true
        });
    }

    /// Fails once the server has changed.
    pub(super) fn check(&self) -> Result<(), StoreError> {
        if *self.has_changed.borrow() {
            let message = "postgres: the server has changed; wait for the coordinator's restart";
            return Err(StoreError::Unavailable(message.to_owned()));
        }
        Ok(())
    }

    /// Waits until the server has changed.
    pub(super) async fn changed(&self) {
        // The sender is a field, so the wait cannot fail.
        let _has_changed =
            self.has_changed.subscribe().wait_for(|has_changed| *has_changed).await.is_ok();
    }
}
