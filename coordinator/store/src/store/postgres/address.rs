//! The server's address and TLS settings.

use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use quorate_http::pem::{certificates, private_key};
use quorate_net::postgres::{CallError, ConnectError, Connection, Connector, PemReader, TlsRules};
use tokio_postgres::SimpleQueryMessage;

use super::{
    super::{StoreError, runner::unavailable},
    connection::failed,
    pin::{SERVER_IDENTITY, ServerPin},
};

/// The timeout of the TCP handshake.
const CONNECT: Duration = Duration::from_secs(3);

/// A server and its database. Its debug output leaves the password out.
#[derive(Clone, Debug)]
pub struct Address {
    connector: Connector,
    /// Counts how often the server was lost or demoted. Shared by all connections of a store.
    generation: Arc<AtomicU64>,
    pin: Option<Arc<ServerPin>>,
    /// Whether this process has had the store open before, so that its tables must exist.
    pub(super) is_reopened: bool,
}

/// An open connection.
pub(super) struct Session {
    pub(super) connection: Connection,
    /// A connection pooler is in between. Each transaction may then run on another server
    /// connection, so nothing may outlive it: no setting, prepared statement or `LISTEN`.
    pub(super) is_pooled: bool,
}

impl Address {
    /// Parses a connection string and loads the files that it names, relative to `base`.
    /// `authority` is the file of the setting `postgres_ca`.
    #[doc(hidden)]
    pub fn load(text: &str, authority: Option<&Path>, base: &Path) -> Result<Self, String> {
        let reader = PemReader { certificates, private_key };
        let mut connector = Connector::load(text, TlsRules::Coordinator, authority, base, reader)?;
        connector.config.connect_timeout(CONNECT).tcp_user_timeout(Duration::from_secs(20));
        Ok(Self { connector, generation: Arc::default(), pin: None, is_reopened: false })
    }

    /// Returns the address for one store that fails every step once a restart is required. Pinning
    /// it again gives the address for the next store.
    #[doc(hidden)]
    #[must_use]
    pub fn pinned(&self) -> Self {
        let connector = self.connector.clone();
        let pin = Arc::new(ServerPin::new(connector.clone()));
        Self {
            connector,
            generation: Arc::default(),
            pin: Some(pin),
            is_reopened: self.pin.is_some(),
        }
    }

    /// Waits until a [pinned](Self::pinned) store may differ from what its coordinator remembers.
    #[doc(hidden)]
    pub async fn restart_required(&self) {
        match &self.pin {
            Some(pin) => pin.restart_required().await,
            None => core::future::pending().await,
        }
    }

    /// Fails if this address is pinned, and a restart is required.
    pub(super) fn check_pin(&self) -> Result<(), StoreError> {
        self.pin.as_deref().map_or(Ok(()), ServerPin::check)
    }

    /// Ends the use of a pinned store, for a cause that concerns this connection's server.
    pub(super) fn require_restart(&self, connection: &Connection, cause: &str) {
        if let Some(pin) = &self.pin {
            pin.require_restart(&connection.server(), cause);
        }
    }

    /// Runs commands and identifies their server, in one round trip. Behind a pooler, the server
    /// can change without a new connection. The caller must then [check the pin](Self::check_pin).
    pub(super) fn run_and_identify(
        &self,
        connection: &Connection,
        commands: &str,
    ) -> Result<(), CallError> {
        let query = format!("{commands}; {SERVER_IDENTITY}");
        let reply = connection.call(async |client| client.simple_query(&query).await)?;
        let identity = last_value(&reply).unwrap_or_default();
        if self.pin.as_ref().is_some_and(|pin| !pin.matches(identity)) {
            self.require_restart(connection, "the server has changed, restarted or been restored");
        }
        Ok(())
    }

    /// The generation of a connection that is opened now. Older ones must be replaced.
    pub(super) fn generation(&self) -> u64 {
        self.generation.load(Ordering::Relaxed)
    }

    /// Marks all connections up to this generation for replacement.
    pub(super) fn retire(&self, generation: u64) {
        let next = generation.saturating_add(1);
        self.generation.fetch_max(next, Ordering::Relaxed);
    }

    /// Opens a connection on which each call has this deadline.
    pub(super) fn connect(&self, timeout: Duration) -> Result<Session, StoreError> {
        self.check_pin()?;

        // The server sees a unique name in its startup message only if the connection is direct. A
        // pooler opens its own connections, and passes the name on with `SET`.
        let name = format!("quorate-{:x}", getrandom::u64().map_err(|error| unavailable(&error))?);
        let mut connector = self.connector.clone();
        connector.config.application_name(&name);
        let connection = connector.connect(timeout).map_err(|error| connect_failed(&error))?;

        let pooler_check = format!(
            "SELECT 1 FROM pg_settings WHERE name = 'application_name' AND source = 'client' AND setting = '{name}'; \
             SET application_name TO quorate"
        );
        let reply = connection.call(async |client| client.simple_query(&pooler_check).await);
        let is_pooled = last_value(&reply.map_err(|error| failed(&error))?).is_none();
        Ok(Session { connection, is_pooled })
    }
}

/// Returns the first column of a reply's last row.
fn last_value(reply: &[SimpleQueryMessage]) -> Option<&str> {
    reply.iter().rev().find_map(|message| match message {
        SimpleQueryMessage::Row(row) => row.try_get(0).ok()?,
        _ => None,
    })
}

/// Converts a connection error, with advice if a server's certificate was rejected.
fn connect_failed(error: &ConnectError) -> StoreError {
    let mut message = format!("postgres: {error}");
    if error.has_rejected_certificate {
        message.push_str(
            "; set sslrootcert or `postgres_ca` to the server's CA or its own certificate, \
             and use sslmode=verify-ca if the certificate does not name the host",
        );
    }
    StoreError::Unavailable(message)
}

#[cfg(test)]
mod tests {
    use super::Address;

    #[test]
    fn a_password_goes_to_another_machine_only_over_tls() {
        let load = |url| Address::load(url, None, "".as_ref());
        for here in [
            "postgres://u:p@127.0.0.1/db",
            "postgres://u@localhost/db",
            "host=/run/postgresql user=u",
        ] {
            assert!(load(here).is_ok(), "{here}");
        }
        for away in [
            "postgres://u:p@10.0.0.5/db",
            "postgres://u:p@db.example/db",
            "postgres://u:p@localhost/db?hostaddr=10.0.0.5",
            "hostaddr=10.0.0.5 user=u",
        ] {
            let refused = load(away).unwrap_err();
            assert!(refused.contains("postgres_ca"), "{away}: {refused}");
        }
    }
}
