//! The current database layout.

use rusqlite::Connection;

use super::open::run;
use super::{StoreError, Table, keyed, log};

/// The layout version; increased with every change of the layout.
pub(super) const LAYOUT: i64 = 8;

/// Creates a table in the current layout.
pub(super) fn make_table(connection: &Connection, table: Table) -> Result<(), StoreError> {
    let name = table.name();
    let sql = if table.is_keyed() {
        format!("CREATE TABLE {name} ({}) STRICT, WITHOUT ROWID", keyed::COLUMNS)
    } else {
        format!("CREATE TABLE {name} ({}) STRICT", log::COLUMNS)
    };
    run(connection, &sql, ())
}

/// Creates the table of bucket tags.
pub(super) fn make_tags(connection: &Connection) -> Result<(), StoreError> {
    let sql = format!("CREATE TABLE tags ({}) STRICT, WITHOUT ROWID", keyed::TAG_COLUMNS);
    run(connection, &sql, ())
}
