//! Creates and opens a store, and verifies its contents.
//!
//! The *data key* encrypts the store's secrets and authenticates its rows. The store holds one
//! encrypted copy of that key, a *wrap*, for each seal. A [`Vault`] holds the unwrapped key.

use parking_lot::Mutex;
use std::path::Path;
use std::sync::Arc;

use rusqlite::{Connection, OpenFlags, OptionalExtension as _, config::DbConfig};

use super::draft::Draft;
use super::head::Head;
use super::keyed::Tags;
use super::layout::{LAYOUT, make_table, make_tags};
use super::legacy::migrate;
use super::lock::Lock;
use super::reader::Reader;
use super::{
    Change, Position, Row, Store, StoreError, Table, Wraps, disk_failed, log, parent, wraps, writer,
};
use crate::clock::ClockCheckpoint;
use crate::seal::{Label, Owner, SealError, Secret, UNLOCK, Vault};

/// Capacity of a connection's statement cache, enough for all the store's statements.
const STATEMENTS: usize = 128;

/// Maximum size of a connection's page cache.
const CACHE_KIB: i64 = 8 << 10;

/// Pages in the write-ahead log at which it is copied into the database. A page that several commits
/// have rewritten is copied once.
const CHECKPOINT_PAGES: i64 = 4_000;

/// The verified data that is read at startup. Secrets are still sealed.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Contents {
    /// The last trusted time; `None` if the node has never run.
    pub mark: Option<ClockCheckpoint>,
    logs: Vec<(Table, Vec<Row>)>,
    sealed: Vec<(Vec<u8>, Vec<u8>)>,
}

impl Contents {
    /// The rows of a log, or of [`Table::Intents`] or [`Table::Ledger`], oldest first. Other tables
    /// are not read; see [`Store::lookup`].
    #[must_use]
    pub fn rows(&self, table: Table) -> &[Row] {
        self.logs.iter().find(|(name, _)| *name == table).map_or(&[], |(_, rows)| rows.as_slice())
    }

    /// Returns the sealed record with this label.
    #[must_use]
    pub fn sealed(&self, label: &Label) -> Option<&[u8]> {
        let row = label.row();
        self.sealed.iter().find(|(id, _)| *id == row).map(|(_, record)| record.as_slice())
    }
}

impl Contents {
    /// Assembles the contents of a simulated store.
    #[cfg(test)]
    pub(crate) fn of<'a>(
        mark: Option<ClockCheckpoint>,
        logs: Vec<(Table, Vec<Row>)>,
        sealed: impl Iterator<Item = (&'a Label, &'a Vec<u8>)>,
    ) -> Self {
        let sealed = sealed.map(|(label, record)| (label.row(), record.clone()));
        Self { mark, logs, sealed: sealed.collect() }
    }

    /// All sealed records of a kind, with their labels.
    pub(crate) fn sealed_of(
        &self,
        kind: crate::seal::Kind,
    ) -> impl Iterator<Item = (Label, &[u8])> {
        self.sealed.iter().filter_map(move |(row, record)| {
            let label = Label::of_row(kind, row)?;
            Some((label, record.as_slice()))
        })
    }
}

impl Store {
    /// Creates a store with mode 0600 that holds only the wrapped data key and the given changes.
    ///
    /// # Errors
    /// [`StoreError::Exists`], or [`StoreError::Unavailable`].
    pub fn create(
        path: &Path,
        vault: &Vault,
        wrapped: &[u8],
        first: &[Change],
    ) -> Result<(), StoreError> {
        let wraps = Wraps::from([(UNLOCK.to_owned(), wrapped.to_vec())]);
        Self::create_with(path, vault, &wraps, first)
    }

    /// Like [`Self::create`], with the data key wrapped under any set of seals.
    pub(crate) fn create_with(
        path: &Path,
        vault: &Vault,
        wrapped: &Wraps,
        first: &[Change],
    ) -> Result<(), StoreError> {
        let lock = Lock::create(path)?;
        let mut connection = connect(path)?;
        let transaction = connection.transaction().map_err(|error| failed(&error))?;

        transaction
            .execute_batch(
                "CREATE TABLE meta (name TEXT PRIMARY KEY, body BLOB NOT NULL) STRICT;
                 CREATE TABLE sealed (id BLOB PRIMARY KEY, body BLOB NOT NULL) STRICT;",
            )
            .map_err(|error| failed(&error))?;
        make_tags(&transaction)?;
        for table in Table::STORED {
            make_table(&transaction, table)?;
        }

        for (name, wrap) in wrapped {
            wraps::insert(&transaction, name, wrap)?;
        }

        let tags = Mutex::default();
        let mut draft = Draft::new(&transaction, vault, &tags, Head::empty());
        for change in first {
            draft.apply(change)?;
        }
        draft.finish()?;

        transaction.pragma_update(None, "user_version", LAYOUT).map_err(|error| failed(&error))?;
        transaction.commit().map_err(|error| failed(&error))?;
        connection.close().map_err(|(_, error)| failed(&error))?;
        drop(lock);
        Ok(())
    }

    /// Opens a store: takes the process lock, unlocks the data key, migrates an older layout, reads
    /// and verifies the startup data, and starts the writer.
    ///
    /// # Errors
    /// [`StoreError::Busy`], [`StoreError::Missing`], [`StoreError::Seal`] for a wrong secret,
    /// [`StoreError::Newer`] for the store of a newer build, [`StoreError::Damaged`] naming the
    /// table and row.
    pub fn open(
        path: &Path,
        secret: &Secret,
        owner: Owner,
    ) -> Result<(Self, Contents, Arc<Vault>), StoreError> {
        Self::open_by(path, |wraps| unlock_with_secret(wraps, secret, owner))
    }

    /// Like [`Self::open`], with a function that unwraps the data key.
    pub(crate) fn open_by(
        path: &Path,
        unlock: impl FnOnce(&Wraps) -> Result<Vault, SealError>,
    ) -> Result<(Self, Contents, Arc<Vault>), StoreError> {
        let lock = Lock::take(path)?;
        let mut connection = connect(path)?;
        let transaction =
            connection.transaction().map_err(|error| unreadable("meta", 0, &error))?;
        let opened = unlock_and_verify(&transaction, path, unlock)?;
        transaction.commit().map_err(|error| failed(&error))?;

        let Opened { head, tags, contents, vault } = opened;
        let tags = Arc::new(Mutex::new(tags));
        let reader = Reader::open(path, Arc::clone(&vault), Arc::clone(&tags))?;
        let position = Arc::new(Position::new(&vault, &head)?);
        let (jobs, writes) = writer::start(
            connection,
            lock,
            path,
            Arc::clone(&vault),
            head,
            tags,
            Arc::clone(&position),
        )?;

        let store = Self {
            reader: Arc::new(reader),
            jobs,
            queued: Arc::default(),
            writes,
            position,
            directory: parent(path),
        };
        Ok((store, contents, vault))
    }

    /// Reads and verifies a consistent snapshot without the process lock or a writer, so the node
    /// may be running. Changes nothing, not even an older layout.
    ///
    /// # Errors
    /// As [`Self::open`], without [`StoreError::Busy`].
    pub fn look(
        path: &Path,
        secret: &Secret,
        owner: Owner,
    ) -> Result<(Contents, Arc<Vault>), StoreError> {
        Self::look_by(path, |wraps| unlock_with_secret(wraps, secret, owner))
    }

    /// Like [`Self::look`], with a function that unwraps the data key.
    pub(crate) fn look_by(
        path: &Path,
        unlock: impl FnOnce(&Wraps) -> Result<Vault, SealError>,
    ) -> Result<(Contents, Arc<Vault>), StoreError> {
        let mut connection = connect_without_lock(path)?;
        // The transaction is dropped without a commit, which undoes any migration.
        let snapshot = connection.transaction().map_err(|error| unreadable("meta", 0, &error))?;
        let opened = unlock_and_verify(&snapshot, path, unlock)?;
        Ok((opened.contents, opened.vault))
    }
}

/// A verified store.
struct Opened {
    head: Head,
    tags: Tags,
    contents: Contents,
    vault: Arc<Vault>,
}

fn unlock_with_secret(wraps: &Wraps, secret: &Secret, owner: Owner) -> Result<Vault, SealError> {
    let wrapped = wraps.get(UNLOCK);
    let wrapped = wrapped.ok_or_else(|| SealError::WrongSecret(secret.name()))?;
    Vault::unlock(secret, owner, wrapped)
}

/// Connects to a store without its process lock.
pub(super) fn connect_without_lock(path: &Path) -> Result<Connection, StoreError> {
    quorate_host::secrets::check_own_secret(path)
        .map_err(|reason| StoreError::Missing { path: path.to_path_buf(), reason })?;
    connect(path)
}

/// Returns the store's layout version, or an error if it is too new for this build.
pub(super) fn layout(connection: &Connection, path: &Path) -> Result<i64, StoreError> {
    let found = connection.query_row("PRAGMA user_version", [], |row| row.get::<_, i64>(0));
    let found = found.map_err(|error| unreadable("meta", 0, &error))?;
    if found > LAYOUT {
        return Err(StoreError::Newer { path: path.to_path_buf(), found, known: LAYOUT });
    }
    Ok(found)
}

/// Unwraps the data key, migrates an older layout, and reads and verifies the startup data.
fn unlock_and_verify(
    connection: &Connection,
    path: &Path,
    unlock: impl FnOnce(&Wraps) -> Result<Vault, SealError>,
) -> Result<Opened, StoreError> {
    let found = layout(connection, path)?;

    // Pages of the other tables are checked when they are read.
    let mut whole = vec!["meta", "sealed"];
    whole.extend(Table::ALL.iter().filter(|table| table.is_read_whole()).map(|table| table.name()));
    for table in whole {
        let sql = format!("PRAGMA quick_check({table})");
        let check: String = connection
            .query_row(&sql, [], |row| row.get(0))
            .map_err(|error| unreadable(table, 0, &error))?;
        if check != "ok" {
            return Err(damaged(table, 0, check));
        }
    }

    let vault = Arc::new(unlock(&wraps::read(connection)?)?);
    migrate(connection, &vault, found)?;

    let head = Head::decode(&meta(connection, "head")?, &vault, Table::STORED.len())?;
    let tags = Tags::read(connection, &head, &vault)?;
    let contents = read(connection, &head, &tags, &vault)?;
    Ok(Opened { head, tags, contents, vault })
}

pub(super) fn connect(path: &Path) -> Result<Connection, StoreError> {
    let connect = || {
        let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
        let connection = Connection::open_with_flags(path, flags)?;
        connection
            .pragma_update_and_check(None, "journal_mode", "WAL", |row| row.get::<_, String>(0))?;
        connection.pragma_update(None, "synchronous", "FULL")?;
        connection.pragma_update(None, "trusted_schema", false)?;
        connection.pragma_update(None, "secure_delete", true)?;
        connection.pragma_update(None, "wal_autocheckpoint", CHECKPOINT_PAGES)?;
        // A negative size is in KiB.
        connection.pragma_update(None, "cache_size", -CACHE_KIB)?;
        connection.busy_timeout(core::time::Duration::from_secs(5))?;
        // Otherwise SQLite compiles a statement again for every value that is bound to an indexed
        // column.
        connection.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_QPSG, true)?;
        connection.set_prepared_statement_cache_capacity(STATEMENTS);
        Ok(connection)
    };
    connect().map_err(|error| unreadable("meta", 0, &error))
}

pub(super) fn damaged(table: &'static str, row: u64, what: impl Into<String>) -> StoreError {
    StoreError::Damaged { table, row, what: what.into() }
}

/// Classifies a read error: disk and lock failures are `Unavailable`, anything else is `Damaged`.
pub(super) fn unreadable(table: &'static str, row: u64, error: &rusqlite::Error) -> StoreError {
    use rusqlite::ErrorCode::{
        CannotOpen, DatabaseBusy, DatabaseLocked, DiskFull, OutOfMemory, PermissionDenied,
        ReadOnly, SystemIoFailure,
    };
    match error.sqlite_error_code() {
        Some(
            CannotOpen | DatabaseBusy | DatabaseLocked | DiskFull | OutOfMemory | PermissionDenied
            | ReadOnly | SystemIoFailure,
        ) => disk_failed(error),
        _ => damaged(table, row, error.to_string()),
    }
}

pub(super) fn meta(connection: &Connection, name: &str) -> Result<Vec<u8>, StoreError> {
    connection
        .query_row("SELECT body FROM meta WHERE name = ?1", [name], |row| row.get(0))
        .optional()
        .map_err(|error| unreadable("meta", 0, &error))?
        .ok_or_else(|| damaged("meta", 0, format!("the record {name} is missing")))
}

fn read(
    connection: &Connection,
    head: &Head,
    tags: &Tags,
    vault: &Vault,
) -> Result<Contents, StoreError> {
    let mut contents = Contents { mark: head.checkpoint, ..Contents::default() };
    for table in Table::STORED.into_iter().filter(|table| table.is_read_whole()) {
        let rows = if table.is_keyed() {
            tags.read_whole(connection, vault, table)?
        } else {
            let mut rows = Vec::new();
            log::read(connection, head.extent(table), vault, table, |row| {
                rows.push(row);
                Ok(())
            })?;
            rows
        };
        contents.logs.push((table, rows));
    }

    let failed = |error: rusqlite::Error| unreadable("sealed", 0, &error);
    let mut statement =
        connection.prepare("SELECT id, body FROM sealed ORDER BY id").map_err(failed)?;
    let rows = statement.query_map([], |row| Ok((row.get(0)?, row.get(1)?))).map_err(failed)?;
    contents.sealed = rows.collect::<Result<_, _>>().map_err(failed)?;
    Ok(contents)
}

/// Executes a statement that returns no rows.
pub(super) fn run(
    connection: &Connection,
    sql: &str,
    values: impl rusqlite::Params,
) -> Result<(), StoreError> {
    let done = connection.prepare_cached(sql).and_then(|mut statement| statement.execute(values));
    done.map(|_| ()).map_err(|error| failed(&error))
}

pub(super) fn failed(error: &rusqlite::Error) -> StoreError {
    disk_failed(error)
}
