//! The PostgreSQL store, which several coordinators can share.
//!
//! The database decides which coordinator owns a request, never what may be signed: every node
//! decides that for itself. One coordinator writes at a time, so each step sees the current ledger.

use std::{path::Path, sync::Arc};

use quorate_net::postgres::TlsRules;

use super::{Access, Store, StoreError, runner::Runner};

mod address;
mod connection;
mod driver;
mod indexes;
mod migration;
mod peers;
mod pin;
mod pipeline;
#[cfg(test)]
mod tests;

pub use address::Address;
use connection::Server;
pub(super) use peers::Peers;

/// Maximum number of concurrent readers.
const READERS: usize = 8;

/// Parses a libpq connection string and loads the certificates that it names. A remote server must
/// be authenticated: by `sslmode` and `sslrootcert` in `url`, or by `authority`, the CA of its
/// certificate.
///
/// # Errors
/// [`StoreError::Unavailable`] if the URL or the CA is invalid, or a required CA is missing.
pub fn address(url: &str, authority: Option<&Path>) -> Result<Address, StoreError> {
    Address::load(url, authority, Path::new(""))
        .map_err(|message| StoreError::Unavailable(format!("postgres: {message}")))
}

/// Checks the syntax and parameters of a connection string, without reading any file.
///
/// # Errors
/// A description of the problem, without the password.
pub fn check_url(url: &str) -> Result<(), String> {
    quorate_net::postgres::check_url(url, TlsRules::Coordinator)
}

impl Store {
    /// Connects to PostgreSQL, migrates the tables and registers this coordinator with the others.
    ///
    /// # Errors
    /// [`StoreError::Unavailable`] if the server is unusable at this address; [`StoreError::Newer`]
    /// if a newer build has migrated the database.
    pub fn open_postgres(address: &Address) -> Result<Self, StoreError> {
        // The driver blocks on its own runtime, which is not allowed on an async thread.
        let opened = std::thread::scope(|scope| scope.spawn(|| connect(address)).join());
        opened.unwrap_or_else(|_| Err(StoreError::Unavailable("the driver failed".to_owned())))
    }
}

fn connect(address: &Address) -> Result<Store, StoreError> {
    let number = migration::prepare(address)?;
    let writer = Server::connect(address, number)?;
    let peers = Peers::watch(address, number)?;
    let reader = address.clone();
    let runner = Runner::start(Box::new(writer), READERS, move || {
        Ok(Box::new(Server::connect(&reader, number)?))
    })?;
    Ok(Store { runner, access: Access::Shared(peers), indexed_policy: Arc::default() })
}
