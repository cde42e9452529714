//! A pool of worker threads, each with one connection to SQLite or PostgreSQL.
//!
//! Both databases run the same statements. Names are stored as bytes, so that no collation applies.

mod group;
mod postgres;
mod sqlite;

use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::{fmt, thread};

use quorate_net::postgres::Connector;
use rustls::ClientConfig;
use tokio::sync::{mpsc, oneshot};
use zeroize::Zeroizing;

use self::group::WriteQueue;
use self::sqlite::SqliteFile;
pub use self::sqlite::{checkpoint_sqlite, copy_sqlite};
use crate::error::{Result, ServerError};
use crate::lock;

const DEFAULT_CONNECTIONS: u8 = 8;
const QUEUE_LENGTH: usize = 256;

/// The location of a database. The server creates its tables, whose names start with `quorate_`.
#[derive(Clone)]
pub struct Database {
    location: Location,
    connections: u8,
    tls: Option<Arc<ClientConfig>>,
    pub(crate) backup_folder: Option<PathBuf>,
    pub(crate) allows_single_disk: bool,
}

#[derive(Clone)]
enum Location {
    Sqlite(PathBuf),
    Postgres(Zeroizing<String>),
    Connector(Box<Connector>),
}

impl fmt::Debug for Database {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Database").finish_non_exhaustive()
    }
}

impl Database {
    /// A SQLite file on a local disk, created if it is missing when the storage opens. Replicas on
    /// one machine can share it.
    #[must_use]
    pub fn sqlite(path: impl Into<PathBuf>) -> Self {
        Self::at(Location::Sqlite(path.into()), 1)
    }

    /// An existing PostgreSQL database. TLS with a verified certificate is required, unless the
    /// host is this machine or the URL has `sslmode=disable`. The URL may name PEM files with
    /// `sslrootcert`, `sslcert` and `sslkey`.
    #[must_use]
    pub fn postgres(url: impl Into<String>) -> Self {
        Self::at(Location::Postgres(Zeroizing::new(url.into())), DEFAULT_CONNECTIONS)
    }

    /// A PostgreSQL database whose URL and TLS files are already loaded.
    // Not API, because `Connector` is not.
    #[doc(hidden)]
    #[must_use]
    pub fn from_connector(connector: Connector) -> Self {
        Self::at(Location::Connector(Box::new(connector)), DEFAULT_CONNECTIONS)
    }

    const fn at(location: Location, connections: u8) -> Self {
        Self { location, connections, tls: None, backup_folder: None, allows_single_disk: false }
    }

    /// Keeps an encrypted copy of every wallet in an existing folder, for
    /// [`Storage::restore`](crate::Storage::restore). No creation, signature, refresh, recovery,
    /// revocation, retirement, erasure or rewrap succeeds before the folder has it.
    ///
    /// Put the folder on a volume that outlives the database, and pass it wherever the database is
    /// opened. A replica needs either this folder or a synchronous standby of PostgreSQL. A database
    /// that has wallets takes a new folder only through
    /// [`Storage::adopt_backup_folder`](crate::Storage::adopt_backup_folder).
    #[must_use]
    pub fn with_backup_folder(self, folder: impl Into<PathBuf>) -> Self {
        Self { backup_folder: Some(folder.into()), ..self }
    }

    /// Lets a replica start without a backup folder or a synchronous standby, or with the folder on
    /// the file system of the SQLite database. **One lost disk can then lose users' funds**, so use
    /// this only for tests, or if the storage below the database replicates every write.
    #[must_use]
    pub fn allow_single_disk(self) -> Self {
        Self { allows_single_disk: true, ..self }
    }

    /// Sets the size of the pool, at least 1. Default: 1 for SQLite, 8 for PostgreSQL.
    #[must_use]
    pub fn with_connections(self, connections: u8) -> Self {
        Self { connections: connections.max(1), ..self }
    }

    /// Requires TLS to PostgreSQL with this configuration, in place of the system's CAs.
    #[must_use]
    pub fn with_tls(self, tls: Arc<ClientConfig>) -> Self {
        Self { tls: Some(tls), ..self }
    }

    pub(crate) fn sqlite_file(&self) -> Option<PathBuf> {
        let Location::Sqlite(path) = &self.location else { return None };
        Some(path.clone())
    }

    /// Opens the SQLite file, or loads the connector, that all connections share. This blocks.
    fn prepare(self) -> Result<Arc<Connect>> {
        let connector = match self.location {
            Location::Sqlite(path) => {
                // With one guard, no connection opens a file that has replaced this one.
                let file = SqliteFile::open(&path)?;
                return Ok(Arc::new(move || Ok(Box::new(file.connect()?))));
            }
            Location::Postgres(url) => postgres::connector(&url, self.tls)?,
            Location::Connector(connector) => *connector,
        };
        Ok(Arc::new(move || Ok(Box::new(postgres::connect(connector.clone())?))))
    }
}

#[derive(Clone, Copy)]
pub(crate) enum Parameter<'a> {
    Int(i64),
    Bytes(&'a [u8]),
}

enum Column {
    Null,
    Int(i64),
    Bytes(Zeroizing<Vec<u8>>),
}

/// A result row, read from left to right.
pub(crate) struct Row(std::vec::IntoIter<Column>);

impl Row {
    pub(crate) fn int(&mut self) -> Result<i64> {
        let Some(Column::Int(value)) = self.0.next() else { return Err(ServerError::Corrupt) };
        Ok(value)
    }

    pub(crate) fn nullable_bytes(&mut self) -> Result<Option<Zeroizing<Vec<u8>>>> {
        match self.0.next() {
            Some(Column::Bytes(bytes)) => Ok(Some(bytes)),
            Some(Column::Null) => Ok(None),
            _ => Err(ServerError::Corrupt),
        }
    }

    pub(crate) fn bytes(&mut self) -> Result<Zeroizing<Vec<u8>>> {
        self.nullable_bytes()?.ok_or(ServerError::Corrupt)
    }
}

pub(crate) trait SqlConnection {
    /// Runs one statement, whose parameters are `$1`, `$2` and so on.
    fn query(&mut self, sql: &'static str, parameters: &[Parameter<'_>]) -> Result<Vec<Row>>;

    /// Runs statements that have no parameters.
    fn batch(&mut self, sql: &str) -> Result<()>;

    /// Returns whether the connection is known to be unusable.
    fn is_closed(&self) -> bool {
        false
    }

    /// Returns whether commits wait for a copy on another server.
    fn has_synchronous_standby(&mut self) -> Result<bool> {
        Ok(false)
    }

    /// Begins a transaction that will write.
    fn begin(&mut self) -> Result<()>;

    /// Runs `schema` in a transaction that excludes other replicas that are starting.
    fn create_tables(&mut self, schema: &str) -> Result<()>;

    /// The database's clock in Unix milliseconds.
    fn now_ms(&mut self) -> Result<i64>;

    /// Removes the copies of deleted keys, as far as the database allows.
    fn purge(&mut self) -> Result<()>;

    /// Adds a nullable integer column unless it exists, which rewrites no row. PostgreSQL's
    /// `IF NOT EXISTS` would lock the table at every start, and SQLite has none.
    fn add_column(&mut self, table: &str, column: &str) -> Result<()> {
        let probe = format!("SELECT {column} FROM {table} LIMIT 0");
        if self.batch(&probe).is_ok() {
            return Ok(());
        }

        // Another replica may add it first.
        let added = self.batch(&format!("ALTER TABLE {table} ADD COLUMN {column} BIGINT"));
        added.or_else(|error| self.batch(&probe).map_err(|_| error))
    }

    /// Runs a statement once for each id, in one transaction.
    fn run_for_each(&mut self, sql: &'static str, ids: &[Vec<u8>]) -> Result<()> {
        self.begin()?;
        for id in ids {
            self.query(sql, &[Parameter::Bytes(id)])?;
        }
        self.batch("COMMIT")
    }

    /// Runs a statement that returns exactly one row.
    fn one(&mut self, sql: &'static str, parameters: &[Parameter<'_>]) -> Result<Row> {
        self.query(sql, parameters)?.pop().ok_or(ServerError::Corrupt)
    }

    /// Runs a statement that returns at most one byte string.
    fn lookup(
        &mut self,
        sql: &'static str,
        parameters: &[Parameter<'_>],
    ) -> Result<Option<Zeroizing<Vec<u8>>>> {
        self.query(sql, parameters)?.pop().map(|mut row| row.bytes()).transpose()
    }
}

/// Opens a connection.
type Connect = dyn Fn() -> Result<Box<dyn SqlConnection>> + Send + Sync;

/// Returns whether the connection can be used again.
type Job = Box<dyn FnOnce(Result<&mut dyn SqlConnection>) -> bool + Send>;

/// The workers end when the pool is dropped.
pub(crate) struct Pool {
    jobs: mpsc::Sender<Job>,
    writes: Arc<WriteQueue>,
}

impl fmt::Debug for Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pool").finish_non_exhaustive()
    }
}

impl Pool {
    pub(crate) async fn open(database: Database, schema: &'static str) -> Result<Self> {
        let connections = database.connections;
        let preparing = tokio::task::spawn_blocking(move || database.prepare());
        let connect = preparing.await.map_err(failure)??;

        let (sender, jobs) = mpsc::channel(QUEUE_LENGTH);
        let jobs = Arc::new(Mutex::new(jobs));
        for _ in 0..connections {
            let connect = Arc::clone(&connect);
            let jobs = Arc::clone(&jobs);
            thread::Builder::new()
                .name("wallet-sql".into())
                .spawn(move || work(&*connect, &jobs))?;
        }
        let pool = Self { jobs: sender, writes: Arc::default() };
        pool.run(move |sql| sql.create_tables(schema)).await?;
        Ok(pool)
    }

    /// Runs `job` on a worker. An error closes the connection, which ends any open transaction.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce(&mut dyn SqlConnection) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let (sender, result) = oneshot::channel();
        let job: Job = Box::new(move |connection| {
            let result = connection.and_then(job);
            let is_usable = result.is_ok();
            drop(sender.send(result));
            is_usable
        });
        // A refused job drops its sender, which the next line reports.
        drop(self.jobs.send(job).await);
        result.await.map_err(failure)?
    }
}

fn work(connect: &Connect, jobs: &Mutex<mpsc::Receiver<Job>>) {
    let mut idle: Option<Box<dyn SqlConnection>> = None;
    loop {
        let Some(job) = lock(jobs).blocking_recv() else { return };
        let open = idle.take().filter(|connection| !connection.is_closed());
        match open.map_or_else(connect, Ok) {
            Ok(mut connection) => idle = job(Ok(connection.as_mut())).then_some(connection),
            Err(error) => _ = job(Err(error)),
        }
    }
}

fn failure(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> ServerError {
    ServerError::Database(error.into())
}
