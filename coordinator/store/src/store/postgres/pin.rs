//! Pins a store to the database server that it first meets.
//!
//! **A coordinator's memory is valid only while it knows every commit of its own.** A promoted
//! standby or a restored copy may lack commits, and counting rows cannot show that, because new
//! commits hide the loss. A commit without an answer may take effect at any later time. After
//! either, a pinned store takes no further step, and the coordinator restarts.

use std::sync::OnceLock;

use quorate_net::postgres::Connector;
use tokio::sync::watch;

use crate::store::StoreError;

/// Selects a text that differs on another server, after a restart, after `pg_restore` has
/// recreated the tables, and in a copy from a template, whose tables keep their OIDs.
pub(super) const SERVER_IDENTITY: &str = "SELECT concat(extract(epoch FROM pg_postmaster_start_time()), '/', to_regclass('layout')::oid, \
    '/', (SELECT oid FROM pg_database WHERE datname = current_database()))";

/// The server of one store.
#[derive(Debug)]
pub(super) struct ServerPin {
    identity: OnceLock<String>,
    connector: Connector,
    is_broken: watch::Sender<bool>,
}

impl ServerPin {
    pub(super) fn new(connector: Connector) -> Self {
        Self { identity: OnceLock::new(), connector, is_broken: watch::Sender::new(false) }
    }

    /// Returns whether a result of [`SERVER_IDENTITY`] equals the first one.
    pub(super) fn matches(&self, identity: &str) -> bool {
        self.identity.get_or_init(|| identity.to_owned()) == identity
    }

    /// Ends the store's use for good.
    pub(super) fn require_restart(&self, server: &str, cause: &str) {
        self.is_broken.send_if_modified(|is_broken| {
            // The next store shares the connector, so it is interrupted only before that opens.
            if *is_broken {
                return false;
            }
            tracing::warn!(
                server,
                cause,
                "the coordinator restarts once the database accepts writes"
            );
            self.connector.interrupt();
            *is_broken = true;
            true
        });
    }

    /// Fails once a restart is required.
    pub(super) fn check(&self) -> Result<(), StoreError> {
        if *self.is_broken.borrow() {
            let message = "postgres: the coordinator is waiting for the database, to restart";
            return Err(StoreError::Unavailable(message.to_owned()));
        }
        Ok(())
    }

    /// Waits until a restart is required.
    pub(super) async fn restart_required(&self) {
        let mut changes = self.is_broken.subscribe();
        // The sender is a field, so the wait cannot fail.
        let _is_broken = changes.wait_for(|is_broken| *is_broken).await.is_ok();
    }
}

#[cfg(test)]
mod tests {
    use quorate_testkit::postgres::{database, query};

    use super::SERVER_IDENTITY;

    #[test]
    fn a_copy_from_a_template_has_another_identity() {
        let Some(url) = database() else { return };
        let (server, name) = url.rsplit_once('/').unwrap();
        query(&url, "CREATE TABLE layout (version integer)");
        let original = query(&url, SERVER_IDENTITY);
        assert_eq!(query(&url, SERVER_IDENTITY), original);

        let maintenance = format!("{server}/postgres");
        query(&maintenance, &format!("CREATE DATABASE {name}_copy TEMPLATE {name}"));
        query(&maintenance, &format!("DROP DATABASE {name}"));
        query(&maintenance, &format!("ALTER DATABASE {name}_copy RENAME TO {name}"));
        assert_ne!(query(&url, SERVER_IDENTITY), original);
    }
}
