//! Connections to SQLite.

use std::fs::OpenOptions;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use quorate_file_guard::SqliteGuard;
use rusqlite::types::ValueRef;
use rusqlite::{Connection, ErrorCode, OpenFlags, params_from_iter};

use super::{Column, Parameter, Row, SqlConnection, failure};
use crate::error::Result;
use crate::lock;

const BUSY_TIMEOUT: Duration = Duration::from_secs(10);
const BUSY_RETRY: Duration = Duration::from_millis(10);
const SETTINGS: &str = "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL;
    PRAGMA fullfsync = ON; PRAGMA secure_delete = ON";

/// A pool's database file. Its connections work only while it is at its path.
pub(super) struct SqliteFile {
    path: PathBuf,
    files: SqliteGuard,
    /// Keeps the guarded files open while the workers reconnect.
    anchor: Mutex<Connection>,
}

impl SqliteFile {
    /// Opens the file, and creates it unless it exists.
    pub(super) fn open(path: &Path) -> Result<Arc<Self>> {
        create(path)?;
        let anchor = connect(path)?;
        query(&anchor, "SELECT count(*) FROM sqlite_schema", &[])?;

        let files = SqliteGuard::at(path).map_err(failure)?;
        Ok(Arc::new(Self { path: path.to_owned(), files, anchor: Mutex::new(anchor) }))
    }

    pub(super) fn connect(self: &Arc<Self>) -> Result<GuardedConnection> {
        self.check(&lock(&self.anchor))?;
        Ok(GuardedConnection { connection: connect(&self.path)?, file: Arc::clone(self) })
    }

    fn check(&self, connection: &Connection) -> Result<()> {
        let checked = self.files.check_and_rescue(connection);
        checked.map_err(|file| failure(format!("{file}; put it back, or restart the server")))
    }
}

/// A connection that checks its file after each transaction, before the caller has the result.
pub(super) struct GuardedConnection {
    connection: Connection,
    file: Arc<SqliteFile>,
}

impl GuardedConnection {
    fn check_unless_in_transaction(&self) -> Result<()> {
        if self.connection.is_autocommit() { self.file.check(&self.connection) } else { Ok(()) }
    }
}

fn create(path: &Path) -> Result<()> {
    let mut options = OpenOptions::new();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    // Opens only a new file: closing an existing one would release this process's locks on it.
    if let Err(error) = options.write(true).create_new(true).open(path)
        && error.kind() != ErrorKind::AlreadyExists
    {
        return Err(failure(format!("cannot create {}: {error}", path.display())));
    }

    // SQLite also creates the missing target of a symbolic link.
    let path = std::path::absolute(path).map_err(failure)?;
    Connection::open(path).map(drop).map_err(failure)
}

/// Writes a snapshot of the database at `path` to the empty file `copy`, and blocks no writer.
///
/// # Errors
/// A failure of either file.
pub fn copy_sqlite(path: &Path, copy: &Path) -> Result<()> {
    let copy = std::path::absolute(copy).map_err(failure)?;
    let copy = Parameter::Bytes(copy.as_os_str().as_encoded_bytes());
    query(&connect(path)?, "VACUUM INTO CAST($1 AS TEXT)", &[copy]).map(drop)
}

/// Moves every commit from the write-ahead log into the file at `path`, and empties the log.
///
/// # Errors
/// A failure of the file, or another connection that keeps using the log.
pub fn checkpoint_sqlite(path: &Path) -> Result<()> {
    purge(&connect(path)?)
}

/// Opens an existing file, so that a reconnect never replaces a lost database with an empty one.
fn connect(path: &Path) -> Result<Connection> {
    let flags = OpenFlags::default().difference(OpenFlags::SQLITE_OPEN_CREATE);
    // SQLite would read some relative paths as a URI or as a database in memory.
    let path = std::path::absolute(path).map_err(failure)?;
    let connection = Connection::open_with_flags(path, flags).map_err(failure)?;
    connection.busy_timeout(BUSY_TIMEOUT).map_err(failure)?;
    // When two replicas switch a new file to WAL mode, SQLite fails one of them without waiting.
    let started = Instant::now();
    while let Err(error) = connection.execute_batch(SETTINGS) {
        if error.sqlite_error_code() != Some(ErrorCode::DatabaseBusy)
            || started.elapsed() > BUSY_TIMEOUT
        {
            return Err(failure(error));
        }
        std::thread::sleep(BUSY_RETRY);
    }
    Ok(connection)
}

fn query(connection: &Connection, sql: &str, parameters: &[Parameter<'_>]) -> Result<Vec<Row>> {
    // A transaction locks the whole file, so SQLite has no row locks.
    let sql = sql.trim_end_matches("FOR SHARE").trim_end_matches("FOR UPDATE SKIP LOCKED");
    let sql = sql.replace('$', "?");
    let mut statement = connection.prepare_cached(&sql).map_err(failure)?;
    let count = statement.column_count();
    let parameters = parameters.iter().map(|parameter| match *parameter {
        Parameter::Int(value) => ValueRef::Integer(value),
        Parameter::Bytes(bytes) => ValueRef::Blob(bytes),
    });
    let rows = statement.query_map(params_from_iter(parameters), |row| {
        let columns = (0..count).map(|index| match row.get_ref(index)? {
            ValueRef::Null => Ok(Column::Null),
            ValueRef::Integer(value) => Ok(Column::Int(value)),
            _ => row.get::<_, Vec<u8>>(index).map(|bytes| Column::Bytes(bytes.into())),
        });
        Ok(Row(columns.collect::<Result<Vec<_>, _>>()?.into_iter()))
    });
    rows.and_then(Iterator::collect).map_err(failure)
}

fn purge(connection: &Connection) -> Result<()> {
    let is_busy = connection.query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |row| row.get(0));
    if is_busy.map_err(failure)? {
        return Err(failure("another connection blocks the truncation of the write-ahead log"));
    }
    Ok(())
}

impl SqlConnection for GuardedConnection {
    fn query(&mut self, sql: &'static str, parameters: &[Parameter<'_>]) -> Result<Vec<Row>> {
        let rows = query(&self.connection, sql, parameters)?;
        self.check_unless_in_transaction()?;
        Ok(rows)
    }

    fn batch(&mut self, sql: &str) -> Result<()> {
        self.connection.execute_batch(sql).map_err(failure)?;
        self.check_unless_in_transaction()
    }

    fn begin(&mut self) -> Result<()> {
        self.batch("BEGIN IMMEDIATE")
    }

    fn create_tables(&mut self, schema: &str) -> Result<()> {
        self.batch(&format!("BEGIN IMMEDIATE; {schema}; COMMIT"))
    }

    fn now_ms(&mut self) -> Result<i64> {
        self.one("SELECT CAST(unixepoch('subsec') * 1000 AS BIGINT)", &[])?.int()
    }

    fn purge(&mut self) -> Result<()> {
        purge(&self.connection)?;
        self.check_unless_in_transaction()
    }
}
