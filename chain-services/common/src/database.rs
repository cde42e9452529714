//! A private SQLite file that one process has open, and that belongs to one service.

use std::{os::unix::fs::OpenOptionsExt as _, path::Path, sync::Arc, time::Duration};

use parking_lot::Mutex;
use quorate_file_guard::{LostFile, SqliteGuard, disk::sync_folder_of};
use rusqlite::{Connection, ErrorCode, Transaction};

const VERSION: i64 = 1;
const IDENTITY: &str = "
    CREATE TABLE identity (owner TEXT NOT NULL, instance TEXT NOT NULL) STRICT;
    PRAGMA user_version = 1;";

/// An error of the journal. The service stops on each of them.
#[derive(Debug, thiserror::Error)]
pub enum JournalError {
    /// Another process has it open.
    #[error("the journal is in use by another process; give each instance its own journal")]
    InUse,
    /// It belongs to another relayer or cluster.
    #[error("the journal belongs to {0}; set `journal` to another file")]
    OtherOwner(String),
    /// A later release wrote it.
    #[error("the journal was written by a newer release; upgrade this program")]
    Newer,
    /// It cannot be read or written.
    #[error("journal failed: {0}; check the disk, or move the journal away to start a new one")]
    Storage(String),
    /// It is no longer at its path.
    #[error("{0}; put the journal back if it was moved, and start the program again")]
    Lost(#[from] LostFile),
}

impl From<rusqlite::Error> for JournalError {
    fn from(error: rusqlite::Error) -> Self {
        match error.sqlite_error_code() {
            Some(ErrorCode::DatabaseBusy) => Self::InUse,
            _ => storage(error),
        }
    }
}

/// Wraps the cause of a failed read or write.
pub fn storage(error: impl std::fmt::Display) -> JournalError {
    JournalError::Storage(error.to_string())
}

/// The file of a service's journal.
#[derive(Clone, Debug)]
pub struct Database {
    connection: Arc<Mutex<Connection>>,
    files: Arc<SqliteGuard>,
    instance: String,
}

impl Database {
    /// Opens the file of `owner`, or creates it with these tables.
    pub fn open(path: &Path, owner: &str, schema: &str) -> Result<Self, JournalError> {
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
    pub fn instance(&self) -> &str {
        &self.instance
    }

    /// Runs `work` in a transaction, which is on disk, at the journal's path, when this returns.
    pub async fn transact<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Transaction<'_>) -> Result<T, JournalError> + Send + 'static,
    ) -> Result<T, JournalError> {
        let database = self.clone();
        let output = Arc::new(Mutex::new(None));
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
    pub fn transact_blocking<T>(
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

/// Converts a number for SQLite, whose integers are signed. It saturates.
pub fn integer(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}
