//! A private SQLite file that one process has open, and that belongs to one service.

use parking_lot::Mutex;
use std::{os::unix::fs::OpenOptionsExt as _, path::Path, sync::Arc, time::Duration};

use quorate_file_guard::{SqliteGuard, disk::sync_folder_of};
use rusqlite::{Connection, Transaction};

use super::{JournalError, storage};

const VERSION: i64 = 1;
const IDENTITY: &str = "
    CREATE TABLE identity (owner TEXT NOT NULL, instance TEXT NOT NULL) STRICT;
    PRAGMA user_version = 1;";

/// The file of a service's journal.
#[derive(Clone, Debug)]
pub(crate) struct Database {
    connection: Arc<Mutex<Connection>>,
    files: Arc<SqliteGuard>,
    instance: String,
}

impl Database {
    /// Opens the file of `owner`, or creates it with these tables.
    pub(crate) fn open(path: &Path, owner: &str, schema: &str) -> Result<Self, JournalError> {
        // Signed transactions are private until they are broadcast.
        let created = std::fs::File::options().write(true).create_new(true).mode(0o600).open(path);
        // It is closed at once, because closing it later would release the locks of SQLite.
        match created.map(drop) {
            Ok(()) => sync_folder_of(path).map_err(storage)?,
            Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => {}
            Err(error) => return Err(storage(format_args!("{}: {error}", path.display()))),
        }

        let mut connection = Connection::open(path)?;
        connection.busy_timeout(Duration::ZERO)?;
        connection.set_prepared_statement_cache_capacity(256);
        connection.execute_batch(
            "PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL;",
        )?;

        let tx = connection.transaction_with_behavior(rusqlite::TransactionBehavior::Exclusive)?;
        match tx.query_row("PRAGMA user_version", [], |row| row.get(0))? {
            0 => {
                tx.execute_batch(IDENTITY)?;
                tx.execute_batch(schema)?;
                let insert = "INSERT INTO identity VALUES (?1, lower(hex(randomblob(16))))";
                tx.execute(insert, [owner])?;
            }
            VERSION => {}
            _ => return Err(JournalError::Newer),
        }

        let (stored, instance): (String, String) =
            tx.query_row("SELECT owner, instance FROM identity", [], |row| row.try_into())?;
        if stored != owner {
            return Err(JournalError::OtherOwner(stored));
        }

        tx.commit()?;
        let files = Arc::new(SqliteGuard::at(path).map_err(storage)?);
        Ok(Self { connection: Arc::new(Mutex::new(connection)), files, instance })
    }

    /// Returns a random id that survives restarts.
    pub(crate) fn instance(&self) -> &str {
        &self.instance
    }

    /// Runs `work` in a transaction, which is on disk, at the journal's path, when this returns.
    pub(crate) async fn transact<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Transaction<'_>) -> Result<T, JournalError> + Send + 'static,
    ) -> Result<T, JournalError> {
        let (database, output) = (self.clone(), Arc::new(Mutex::new(None)));
        let slot = Arc::clone(&output);
        // With the closure's type and result hidden, tokio's task code is compiled once, not once
        // for each query.
        let task: Box<dyn FnOnce() + Send> = Box::new(move || {
            let result = database.transact_blocking(work);
            *slot.lock() = Some(result);
        });
        tokio::task::spawn_blocking(task).await.map_err(storage)?;
        let result = output.lock().take();
        result.ok_or_else(|| storage("the transaction did not run"))?
    }

    /// Like [`Self::transact`], on the calling thread.
    pub(crate) fn transact_blocking<T>(
        &self,
        work: impl FnOnce(&Transaction<'_>) -> Result<T, JournalError>,
    ) -> Result<T, JournalError> {
        let mut connection = self.connection.lock();
        self.files.check_and_rescue(&connection)?;

        let tx = connection.transaction()?;
        let result = work(&tx)?;
        tx.commit()?;

        self.files.check_and_rescue(&connection)?;
        Ok(result)
    }
}
