//! Statements about many rows at once. A round trip to PostgreSQL for each row of a page would hold
//! the write lock for seconds.
//!
//! Each statement has two sizes only, so that it does not fill the cache of prepared statements.

use crate::store::{
    StoreError,
    sql::{AsParam, Database, Row, Value},
};

/// The rows or keys in one statement.
pub(super) const CHUNK: usize = 64;

fn repeated(part: &str, count: usize) -> String {
    vec![part; count].join(", ")
}

/// Runs a query whose `{keys}` stands for a list of distinct keys.
pub(super) fn select(
    db: &dyn Database,
    sql: &str,
    keys: &[impl AsParam],
) -> Result<Vec<Row>, StoreError> {
    let size = if keys.len() == 1 { 1 } else { CHUNK };
    let sql = sql.replace("{keys}", &repeated("?", size));
    let mut found = Vec::new();
    for chunk in keys.chunks(size) {
        let padded: Vec<_> = chunk.iter().map(AsParam::param).cycle().take(size).collect();
        found.extend(db.rows(&sql, &padded)?);
    }
    Ok(found)
}

/// Runs an insert whose `{rows}` stands for the list of rows.
pub(super) fn insert(db: &dyn Database, sql: &str, rows: &[Vec<Value>]) -> Result<(), StoreError> {
    let row = format!("({})", repeated("?", rows.first().map_or(0, Vec::len)));
    let (whole, rest) = rows.as_chunks::<CHUNK>();
    for chunk in whole.iter().map(|chunk| chunk.as_slice()).chain(rest.chunks(1)) {
        let values: Vec<_> = chunk.iter().flatten().map(AsParam::param).collect();
        db.change(&sql.replace("{rows}", &repeated(&row, chunk.len())), &values)?;
    }
    Ok(())
}
