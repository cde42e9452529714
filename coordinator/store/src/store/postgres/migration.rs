//! Migrates the tables at a coordinator's start.

use std::time::Duration;

use quorate_net::postgres::{CallError, Connection};
use tokio_postgres::types::Type;

use super::{
    super::StoreError,
    Address,
    connection::{CALL_TIMEOUT, WRITE_LOCK, failed, settings},
    indexes,
};

/// Applied in order, once each; the table `layout` counts the applied ones.
const MIGRATIONS: &[&str] = &[include_str!("schema.sql")];

/// Applied if the named table is missing. They do not raise the layout version, so earlier
/// builds still start on the database.
const ADDITIONS: &[(&str, &str)] = &[
    ("sign_count", include_str!("sign_count.sql")),
    ("payment", include_str!("search.sql")),
    ("proposal", include_str!("proposals.sql")),
    ("request_conflict", include_str!("replacements.sql")),
    ("transfer", include_str!("transfers.sql")),
    ("allowance_report", include_str!("allowances.sql")),
    ("transfer_closing", include_str!("closing.sql")),
    ("book", include_str!("books.sql")),
    ("renewal_file", include_str!("renewals.sql")),
    ("ended_proposal", include_str!("ended_proposals.sql")),
];

/// The deadline of one file, whose statements may each take the whole `statement_timeout`.
const FILE_TIMEOUT: Duration = Duration::from_mins(5);

/// Migrates the tables and allocates a number for this coordinator.
pub(super) fn prepare(address: &Address) -> Result<i64, StoreError> {
    let mut connection = address.connect(CALL_TIMEOUT)?.connection;
    let applied = begin(&connection).map_err(|error| failed(&error))?;
    if applied > MIGRATIONS.len() {
        return Err(StoreError::Newer { found: applied, known: MIGRATIONS.len() });
    }

    // New tables would make an operator's `pg_restore` fail.
    if applied == 0 && address.is_reopened {
        return Err(StoreError::Unavailable(format!(
            "postgres: {}: the database is empty; restore it, or restart the coordinator to use it as it is",
            connection.server()
        )));
    }

    let number = migrate(&mut connection, applied).map_err(|error| failed(&error))?;
    let missing = indexes::first_missing(&connection).map_err(|error| failed(&error))?;
    // The number is valid only on this server.
    address.run_and_identify(&connection, "COMMIT").map_err(|error| failed(&error))?;

    // A `pg_restore` may still be about to create the indexes.
    if missing.is_some() && !address.is_reopened {
        indexes::build_in_background(address.clone())?;
    }
    Ok(number)
}

/// Takes the write lock, and returns the number of applied migrations.
fn begin(connection: &Connection) -> Result<usize, CallError> {
    let commands = format!(
        "BEGIN; {}; SELECT pg_advisory_xact_lock({WRITE_LOCK}); CREATE TABLE IF NOT EXISTS layout (version BIGINT NOT NULL)",
        settings(0)
    );
    let applied: i64 = connection.call(async |client| {
        client.batch_execute(&commands).await?;
        client
            .query_typed_one("SELECT coalesce(max(version), 0) FROM layout", &[])
            .await?
            .try_get(0)
    })?;
    Ok(usize::try_from(applied).unwrap_or(usize::MAX))
}

/// Applies what is missing, and returns the coordinator's number.
fn migrate(connection: &mut Connection, applied: usize) -> Result<i64, CallError> {
    for (version, file) in (1_i64..).zip(MIGRATIONS).skip(applied) {
        apply(connection, &format!("{file}\n; INSERT INTO layout (version) VALUES ({version})"))?;
    }
    for (table, file) in ADDITIONS {
        let is_missing: bool = connection.call(async |client| {
            let query = "SELECT to_regclass($1) IS NULL";
            client.query_typed_one(query, &[(table, Type::TEXT)]).await?.try_get(0)
        })?;
        if is_missing {
            apply(connection, file)?;
        }
    }

    // A new database has no rows, so its indexes are built at once.
    if applied == 0 {
        apply(connection, indexes::FILE)?;
    }

    // `ON CONFLICT` fails without the primary key, which `pg_restore` creates after all rows.
    let register = "INSERT INTO coordinator (alive_until) VALUES (clock_timestamp() + interval '10 s') \
         ON CONFLICT (number) DO NOTHING RETURNING number";
    connection.call(async |client| client.query_typed_one(register, &[]).await?.try_get(0))
}

fn apply(connection: &mut Connection, file: &str) -> Result<(), CallError> {
    connection.timeout = FILE_TIMEOUT;
    connection.call(async |client| client.batch_execute(file).await)?;
    connection.timeout = CALL_TIMEOUT;
    Ok(())
}
