//! The data key under each of its seals: rows of `meta`.
//!
//! They are read before there is a key to authenticate anything with, so they choose nothing: the configuration says which are tried, and
//! with what. Builds that know one seal only find theirs under the name they gave it, and overlook the others.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use rusqlite::Connection;

use super::lock::Lock;
use super::open::{connect, connect_beside, damaged, failed, layout, run, unreadable};
use super::{Store, StoreError, wal};
use crate::seal::UNLOCK;

/// How many seals a store can have.
pub(crate) const MAX_WRAPS: usize = 16;

/// The row of the seal [`UNLOCK`].
const FIRST: &str = "data_key";
/// What the rows of the other seals begin with.
const OTHER: &str = "seal/";

/// Wraps by the names of their seals.
pub(crate) type Wraps = BTreeMap<String, Vec<u8>>;

fn row(name: &str) -> String {
    match name {
        UNLOCK => FIRST.to_owned(),
        _ => format!("{OTHER}{name}"),
    }
}

pub(super) fn read(connection: &Connection) -> Result<Wraps, StoreError> {
    // No name and no wrap is that long, and one that is cut does not open.
    let sql = format!(
        "SELECT substr(name, 1, 64), substr(body, 1, 8192) FROM meta WHERE name = '{FIRST}' OR name GLOB '{OTHER}*' LIMIT {MAX_WRAPS}"
    );
    let read = || {
        let mut statement = connection.prepare(&sql)?;
        let rows = statement.query_map([], |row| {
            let name: String = row.get(0)?;
            let body: Option<Vec<u8>> = row.get(1)?;
            let name = name.strip_prefix(OTHER).unwrap_or(UNLOCK);
            Ok((name.to_owned(), body.unwrap_or_default()))
        })?;
        rows.collect::<Result<Wraps, _>>()
    };
    let wraps = read().map_err(|error| unreadable("meta", 0, &error))?;
    if wraps.is_empty() {
        return Err(damaged("meta", 0, format!("the record {FIRST} is missing")));
    }
    Ok(wraps)
}

pub(super) fn insert(connection: &Connection, name: &str, wrap: &[u8]) -> Result<(), StoreError> {
    let sql = "INSERT INTO meta (name, body) VALUES (?1, ?2)";
    run(connection, sql, (row(name), wrap))
}

impl Store {
    /// The wraps of a store, whose node may run.
    pub(crate) fn wraps(path: &Path) -> Result<Wraps, StoreError> {
        let connection = connect_beside(path)?;
        layout(&connection, path)?;
        read(&connection)
    }
}

/// The right to change the seals of a store: its process lock. Every change is one transaction.
pub(crate) struct Editor {
    path: PathBuf,
    _lock: Lock,
}

impl Editor {
    pub(crate) fn take(path: &Path) -> Result<Self, StoreError> {
        Ok(Self { _lock: Lock::take(path)?, path: path.to_path_buf() })
    }

    pub(crate) fn add(&self, name: &str, wrap: &[u8]) -> Result<(), StoreError> {
        insert(&connect(&self.path)?, name, wrap)
    }

    /// Removes a wrap, and says whether its bytes are gone too. If a reader or a crash comes between, they go at the node's next start.
    pub(crate) fn remove(&self, name: &str) -> Result<bool, StoreError> {
        let mut connection = connect(&self.path)?;
        let mut rewrite = || {
            let transaction = connection.transaction()?;
            let kept: Vec<(String, Vec<u8>)> = transaction
                .prepare("SELECT name, body FROM meta WHERE name <> ?1")?
                .query_map([row(name)], |row| Ok((row.get(0)?, row.get(1)?)))?
                .collect::<Result<_, _>>()?;
            // SQLite overwrites a row that is deleted, but not the copies that it left behind when it moved rows between pages. Of a table
            // that is emptied it overwrites every page.
            transaction.execute("DELETE FROM meta", [])?;
            for one in kept {
                transaction.execute("INSERT INTO meta (name, body) VALUES (?1, ?2)", one)?;
            }
            transaction.commit()
        };
        rewrite().map_err(|error| failed(&error))?;
        Ok(wal::wipe(&connection, &self.path).unwrap_or(false))
    }
}
