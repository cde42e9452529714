//! Migrates the database layouts of earlier builds. The migrations run in order, inside the
//! transaction that opens the store, so no other module meets an earlier layout.
//!
//! A *log* is a table of chained rows that is read in full. A *keyed table* spreads its rows over
//! buckets, each with its own tag (a MAC). The *head* record authenticates both kinds.

use quorate_node_state::legacy::binding_of_announcement;
use rusqlite::Connection;

use super::head::{Extent, Head};
use super::keyed::{self, Tags};
use super::layout::{LAYOUT, make_table, make_tags};
use super::open::{damaged, failed, meta, run};
use super::{StoreError, Table, log};
use crate::seal::Vault;

/// Migrates a store from layout `found` to the current one.
pub(super) fn migrate(
    connection: &Connection,
    vault: &Vault,
    found: i64,
) -> Result<(), StoreError> {
    for layout in found..LAYOUT {
        match layout {
            3 => key_tables(connection, vault)?,
            // Layout 5 stores a decision with each new governance record. Old rows stay as they
            // are.
            4 => {}
            // Layout 6 has rows for catching up, the first of which the start writes.
            5 => {}
            // Layout 7 keeps the history of transfers, which the start begins.
            6 => {}
            // Layout 8 has new kinds of rows: votes, certificates, and announced transfers.
            7 => {}
            _ => {
                let what = format!("layout {layout} was never released");
                return Err(damaged("meta", 0, what));
            }
        }
    }

    if found == LAYOUT {
        return Ok(());
    }
    let written = connection.pragma_update(None, "user_version", LAYOUT);
    written.map_err(|error| failed(&error))
}

/// Migrates layout 3, which had only logs, to 4: logs that grow with every payment become keyed
/// tables.
fn key_tables(connection: &Connection, vault: &Vault) -> Result<(), StoreError> {
    let old = Head::decode(&meta(connection, "head")?, vault, Table::ALL.len())?;
    let mut head = old.clone();
    make_tags(connection)?;
    make_table(connection, Table::Names)?;
    make_table(connection, Table::Totals)?;

    for table in Table::ALL.into_iter().filter(|table| table.is_keyed()) {
        let root = key_table(connection, vault, &old, table)?;
        let extent = Extent { last: old.extent(table).last, last_tag: root, ..Extent::default() };
        head.set(table, extent);
    }
    head.set(Table::Names, bind_idempotency_keys(connection, vault, &old)?);

    let sql = "UPDATE meta SET body = ?1 WHERE name = 'head'";
    run(connection, sql, (head.encode(vault)?,))
}

/// Binds the idempotency keys of all requests that the older build still had.
fn bind_idempotency_keys(
    connection: &Connection,
    vault: &Vault,
    old: &Head,
) -> Result<Extent, StoreError> {
    let at_ms = old.checkpoint.map_or(0, |checkpoint| checkpoint.witnessed_ms);
    let at_ms = i64::try_from(at_ms).unwrap_or(i64::MAX);
    let mut last = 0_i64;

    let sql = "INSERT OR IGNORE INTO names (bucket, key, number, at_ms, body) VALUES (?1, ?2, ?3, ?4, ?5)";
    let mut read = connection
        .prepare("SELECT body FROM intents ORDER BY number")
        .map_err(|error| failed(&error))?;
    let bodies = read.query_map([], |row| row.get::<_, Vec<u8>>(0));

    for body in bodies.map_err(|error| failed(&error))? {
        let body = body.map_err(|error| failed(&error))?;
        let Some((key, binding)) = binding_of_announcement(&body) else {
            continue;
        };
        last = last.saturating_add(1);
        let (_, bucket) = keyed::place(vault, Table::Names, key.as_bytes())?;
        run(connection, sql, (bucket, key.as_bytes(), last, at_ms, binding))?;
    }

    Ok(Extent {
        last: u64::try_from(last).unwrap_or_default(),
        last_tag: Tags::make(connection, vault, Table::Names)?,
        ..Extent::default()
    })
}

/// Moves the rows of a log into a keyed table. They are dated to the store's last use, which can
/// only lengthen their retention.
fn key_table(
    connection: &Connection,
    vault: &Vault,
    old: &Head,
    table: Table,
) -> Result<[u8; 32], StoreError> {
    let name = table.name();
    let at_ms = old.checkpoint.map_or(0, |checkpoint| checkpoint.witnessed_ms);
    let at_ms = i64::try_from(at_ms).unwrap_or(i64::MAX);

    let columns = keyed::COLUMNS;
    let sql = format!("CREATE TABLE moved ({columns}) STRICT, WITHOUT ROWID");
    run(connection, &sql, ())?;
    log::read(connection, old.extent(table), vault, table, |row| {
        let (_, bucket) = keyed::place(vault, table, &row.key)?;
        let number = i64::try_from(row.number).unwrap_or(i64::MAX);
        let sql =
            "INSERT INTO moved (bucket, key, number, at_ms, body) VALUES (?1, ?2, ?3, ?4, ?5)";
        run(connection, sql, (bucket, row.key, number, at_ms, row.body))
    })?;

    run(connection, &format!("DROP TABLE {name}"), ())?;
    run(connection, &format!("ALTER TABLE moved RENAME TO {name}"), ())?;
    Tags::make(connection, vault, table)
}
