//! The SQLite store: one file for one process, with a write-ahead log that is synced at every
//! commit.

use std::{
    cell::OnceCell,
    fs::{File, TryLockError},
    path::Path,
    sync::Arc,
    time::Duration,
};

use quorate_file_guard::{LostFile, SqliteGuard};
use quorate_service::metrics::host;
use rusqlite::{
    Connection, OpenFlags, ToSql, TransactionBehavior,
    config::DbConfig,
    params_from_iter,
    types::{Assign, ValueRef},
};

use super::{
    Access, Store, StoreError,
    runner::{Runner, unavailable},
    sql::{Database, Deferred, Kind, Param, Purpose, RefusedJobs, Row, Value, to_sql},
};

mod copy;
#[cfg(test)]
mod plans;

/// Applied in order, once each; `user_version` counts the applied ones.
const MIGRATIONS: &[&str] = &[
    include_str!("sqlite/schema.sql"),
    include_str!("sqlite/held.sql"),
    include_str!("sqlite/failed_set.sql"),
    include_str!("sqlite/lifecycle.sql"),
    include_str!("sqlite/booked.sql"),
    include_str!("sqlite/versions.sql"),
    include_str!("sqlite/keeping.sql"),
    include_str!("sqlite/sign_count.sql"),
    include_str!("sqlite/search.sql"),
    include_str!("sqlite/proposals.sql"),
    include_str!("sqlite/replacements.sql"),
    include_str!("sqlite/transfers.sql"),
    include_str!("sqlite/allowances.sql"),
    include_str!("sqlite/closing.sql"),
    include_str!("sqlite/books.sql"),
    include_str!("sqlite/renewals.sql"),
];

/// Applied at every start, and create only what is missing. They do not raise the layout version, so
/// earlier builds still open the file.
const ADDITIONS: &[&str] =
    &[include_str!("sqlite/ended_proposals.sql"), include_str!("address_parts.sql")];

/// Size of the writer's page cache. It holds the inner pages of all indexes of a large store.
const CACHE_KIB: i64 = 32 << 10;

/// Pages in the write-ahead log at which it is copied into the database. Every commit rewrites the
/// same few dozen pages, and a checkpoint copies each only once.
const CHECKPOINT_PAGES: i64 = 4_000;

/// Maximum number of concurrent readers.
const READERS: usize = 8;

/// The free bytes below which the probe fails. On a full disk its one page may still fit into the
/// write-ahead log, while the pages of a payment do not.
const MIN_FREE_BYTES: u64 = 1 << 20;

impl Store {
    /// Opens or creates a SQLite file, brings its tables up to date and takes the process lock
    /// `<path>.lock`. Once the store is dropped, that one file holds everything.
    ///
    /// # Errors
    /// [`StoreError::Unavailable`] if another process holds the lock or the file cannot be used;
    /// [`StoreError::Newer`] if a newer build wrote it.
    pub fn open_sqlite(path: &Path) -> Result<Self, StoreError> {
        let lock = lock(path)?;
        let connection = connect(path)?;
        let files = Arc::new(SqliteGuard::at(path).map_err(|error| unavailable(&error))?);
        let writer = GuardedConnection::new(connection, &files);
        let reader = path.to_path_buf();
        let runner = Runner::start(Box::new(writer), READERS, move || {
            files.check().map_err(|file| lost(&file))?;
            let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX;
            let connection = Connection::open_with_flags(&reader, flags)?;
            connection.busy_timeout(Duration::from_secs(5))?;
            Ok(Box::new(GuardedConnection::new(connection, &files)))
        })?;
        let access = Access::Exclusive { _lock: lock };
        Ok(Self { runner, access, indexed_policy: Arc::default() })
    }
}

impl From<rusqlite::Error> for StoreError {
    fn from(error: rusqlite::Error) -> Self {
        match error {
            rusqlite::Error::QueryReturnedNoRows => Self::NotFound,
            other => unavailable(&other),
        }
    }
}

fn lost(file: &LostFile) -> StoreError {
    StoreError::Unavailable(format!("{file}; put it back, or restart the coordinator"))
}

impl ToSql for Param<'_> {
    fn to_sql(&self, target: Assign<'_>) -> rusqlite::Result<()> {
        match self {
            Self::Null => ValueRef::Null.to_sql(target),
            Self::Number(number) => number.to_sql(target),
            Self::Text(text) => text.to_sql(target),
            Self::Bytes(bytes) => bytes.to_sql(target),
        }
    }
}

fn value(found: ValueRef<'_>) -> Result<Value, StoreError> {
    let not_text = |_| StoreError::Damaged("a text is not UTF-8");
    Ok(match found {
        ValueRef::Null => Value::Null,
        ValueRef::Integer(number) => Value::Number(number),
        ValueRef::Text(text) => Value::Text(String::from_utf8(text.to_vec()).map_err(not_text)?),
        ValueRef::Blob(bytes) => Value::Bytes(bytes.to_vec()),
        ValueRef::Real(_) => return Err(StoreError::Damaged("a number is not an integer")),
    })
}

/// A connection that reads and writes only while the store's files are at their paths.
struct GuardedConnection {
    connection: Connection,
    files: Arc<SqliteGuard>,
    /// The error of all further writes once a commit has gone into a lost file. Its callers were
    /// told that it failed, so only a restart makes the memory agree with the store again.
    fatal: OnceCell<StoreError>,
}

impl GuardedConnection {
    fn new(connection: Connection, files: &Arc<SqliteGuard>) -> Self {
        Self { connection, files: Arc::clone(files), fatal: OnceCell::new() }
    }
}

impl Database for GuardedConnection {
    fn kind(&self) -> Kind {
        Kind::Sqlite
    }

    fn begin(&mut self, purpose: Purpose) -> Result<(), StoreError> {
        match purpose {
            Purpose::Read => {
                self.files.check().map_err(|file| lost(&file))?;
                self.run("BEGIN")
            }
            Purpose::Write => {
                // Checked even after a fatal error, to repeat a rescue that a reader has blocked.
                let checked = self.files.check_and_rescue(&self.connection);
                if let Some(error) = self.fatal.get() {
                    return Err(error.clone());
                }
                checked.map_err(|file| lost(&file))?;
                self.run("BEGIN IMMEDIATE")
            }
        }
    }

    fn begin_job(&self, _index: usize) -> Result<(), StoreError> {
        self.run("SAVEPOINT job")
    }

    fn release_job(&self) -> Result<(), StoreError> {
        self.run("RELEASE SAVEPOINT job")
    }

    fn roll_back_job(&self) -> Result<(), StoreError> {
        self.run("ROLLBACK TO SAVEPOINT job")?;
        self.release_job()
    }

    fn commit(&self) -> Result<RefusedJobs, StoreError> {
        self.run("COMMIT")?;
        if let Err(file) = self.files.check_and_rescue(&self.connection) {
            let message =
                format!("{file}; put it back if it was moved, and restart the coordinator");
            return Err(self.fatal.get_or_init(|| StoreError::Unavailable(message)).clone());
        }
        Ok(RefusedJobs::new())
    }

    fn roll_back(&self) -> Result<(), StoreError> {
        self.run("ROLLBACK")
    }

    fn probe(&self) -> Result<(), StoreError> {
        let free = self.connection.path().map(Path::new).and_then(host::free_bytes);
        if let Some(free) = free.filter(|free| *free < MIN_FREE_BYTES) {
            let message = format!("only {free} bytes are free on its disk");
            return Err(StoreError::Unavailable(message));
        }
        Ok(self.connection.pragma_update(None, "user_version", to_sql(MIGRATIONS.len() as u64)?)?)
    }

    fn run(&self, sql: &str) -> Result<(), StoreError> {
        self.connection.prepare_cached(sql)?.execute([])?;
        Ok(())
    }

    fn change_counted(
        &self,
        sql: &str,
        values: &[Param<'_>],
    ) -> Result<Deferred<'_, usize>, StoreError> {
        let changed = self.connection.prepare_cached(sql)?.execute(params_from_iter(values))?;
        Ok(Deferred::ready(changed))
    }

    fn ask(&self, sql: &str, values: &[Param<'_>]) -> Result<Deferred<'_, Vec<Row>>, StoreError> {
        let mut statement = self.connection.prepare_cached(sql)?;
        let columns = statement.column_count();
        let mut rows = statement.query(params_from_iter(values))?;
        let mut found = Vec::new();
        while let Some(row) = rows.next()? {
            // Collecting results would lose the length, and grow the list several times.
            let mut values = Vec::with_capacity(columns);
            for column in 0..columns {
                values.push(value(row.get_ref(column)?)?);
            }
            found.push(Row::new(values));
        }
        Ok(Deferred::ready(found))
    }

    /// Checkpoints the write-ahead log into the database file, even if another process still has it
    /// open.
    fn finish(&self) {
        let busy =
            self.connection.query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |row| row.get(0));
        if busy != Ok(false) {
            tracing::warn!(
                ?busy,
                "a write-ahead log stays beside the store: a copy needs both files"
            );
        }
    }
}

fn lock(path: &Path) -> Result<File, StoreError> {
    let mut name = path.as_os_str().to_owned();
    name.push(".lock");
    let file = quorate_keystore::open_or_create(Path::new(&name)).map_err(|error| {
        StoreError::Unavailable(format!("{}: {error}", Path::new(&name).display()))
    })?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(StoreError::Unavailable(format!(
            "{} is in use by another process; stop it first",
            path.display()
        ))),
        Err(TryLockError::Error(error)) => Err(unavailable(&error)),
    }
}

fn connect(path: &Path) -> Result<Connection, StoreError> {
    let mut connection = Connection::open(path)
        .map_err(|error| StoreError::Unavailable(format!("{}: {error}", path.display())))?;
    connection.pragma_update(None, "journal_mode", "WAL")?;
    connection.pragma_update(None, "synchronous", "FULL")?;
    connection.pragma_update(None, "foreign_keys", true)?;
    // A negative size is in KiB.
    connection.pragma_update(None, "cache_size", -CACHE_KIB)?;
    connection.pragma_update(None, "wal_autocheckpoint", CHECKPOINT_PAGES)?;
    connection.busy_timeout(Duration::from_secs(5))?;
    // Otherwise SQLite compiles a statement again for every value that is bound to an indexed
    // column.
    connection.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_QPSG, true)?;
    connection.set_prepared_statement_cache_capacity(128);

    let applied: i64 = connection.query_row("PRAGMA user_version", [], |row| row.get(0))?;
    let applied =
        usize::try_from(applied).map_err(|_| StoreError::Damaged("its version is negative"))?;
    if applied > MIGRATIONS.len() {
        return Err(StoreError::Newer { found: applied, known: MIGRATIONS.len() });
    }
    if (1..MIGRATIONS.len()).contains(&applied) {
        tracing::info!(
            from = applied,
            to = MIGRATIONS.len(),
            "bringing the store up to date; a large one takes minutes"
        );
    }

    let transaction = connection.transaction_with_behavior(TransactionBehavior::Exclusive)?;
    for migration in MIGRATIONS.iter().skip(applied).chain(ADDITIONS) {
        transaction.execute_batch(migration)?;
    }
    transaction.pragma_update(None, "user_version", to_sql(MIGRATIONS.len() as u64)?)?;
    transaction.commit()?;

    // Keep savepoint journals in memory instead of a temporary file. Set after the migrations,
    // which sort whole tables and may use one.
    connection.pragma_update(None, "temp_store", "MEMORY")?;
    Ok(connection)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[tokio::test]
    async fn a_commit_into_a_lost_file_stops_all_writes_until_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("db");
        let moved = dir.path().join("moved");
        let store = Store::open_sqlite(&path).unwrap();

        let from = path.clone();
        let to = moved.clone();
        let written = store.runner.write(move |db| {
            fs::rename(from, to).unwrap();
            db.run("CREATE TABLE reported_as_failed (id INTEGER)")
        });
        let error = written.await.unwrap_err().to_string();
        fs::rename(&moved, &path).unwrap();
        assert!(store.runner.probe().await.is_err(), "the store accepted another write");
        assert!(error.contains("and restart the coordinator"), "{error}");

        drop(store);
        let store = Store::open_sqlite(&path).unwrap();
        store.runner.write(|db| db.run("DROP TABLE reported_as_failed")).await.unwrap();
    }
}
