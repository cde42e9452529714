//! Builds indexes over an existing history while coordinators run. That can take hours, so neither
//! a write nor a start waits for it. Queries work without these indexes, only more slowly.

use std::{thread, time::Duration};

use quorate_net::postgres::{CallError, Connection};
use tokio_postgres::types::Type;

use super::{
    super::{StoreError, runner::unavailable},
    Address,
    connection::{CALL_TIMEOUT, failed},
};

pub(super) const FILE: &str = include_str!("../address_parts.sql");

/// The deadline of one index.
const BUILD_TIMEOUT: Duration = Duration::from_hours(24);
/// The wait after a failure, and between two checks of somebody else's build.
const PAUSE: Duration = Duration::from_secs(2);
/// Two builds that begin at the same moment can deadlock, and the server then fails one of them.
const MAX_ATTEMPTS: usize = 5;

pub(super) struct Index {
    name: &'static str,
    /// The rest of its statement, from `ON`.
    definition: &'static str,
}

/// Returns the first index that does not exist, or whose build has not finished.
pub(super) fn first_missing(connection: &Connection) -> Result<Option<Index>, CallError> {
    let query =
        "SELECT EXISTS (SELECT FROM pg_index WHERE indexrelid = to_regclass($1) AND indisvalid)";
    let statements = FILE.split("CREATE INDEX IF NOT EXISTS ").skip(1);
    for (name, definition) in statements.filter_map(|statement| statement.split_once(' ')) {
        let is_valid: bool = connection.call(async |client| {
            client.query_typed_one(query, &[(&name, Type::TEXT)]).await?.try_get(0)
        })?;
        if !is_valid {
            return Ok(Some(Index { name, definition }));
        }
    }
    Ok(None)
}

pub(super) fn build_in_background(address: Address) -> Result<(), StoreError> {
    let build = move || {
        for _ in 0..MAX_ATTEMPTS {
            let Err(error) = connect_and_build(&address) else { return };
            tracing::warn!(%error, "failed to build a search index; if this repeats, correct the cause and restart the coordinator");
            thread::sleep(PAUSE);
        }
    };
    let spawned = thread::Builder::new().name("store-indexes".to_owned()).spawn(build);
    spawned.map(drop).map_err(|error| unavailable(&error))
}

fn connect_and_build(address: &Address) -> Result<(), StoreError> {
    let mut session = address.connect(CALL_TIMEOUT)?;
    session.connection.timeout = BUILD_TIMEOUT;
    // A pooler would pass a session's setting on to other clients.
    if !session.is_pooled {
        run(&session.connection, "SET statement_timeout TO 0").map_err(|error| failed(&error))?;
    }
    build_missing(&session.connection).map_err(|error| failed(&error))
}

/// Each statement stands alone, and no lock outlives one, so a pooler may switch connections.
fn build_missing(connection: &Connection) -> Result<(), CallError> {
    let query = "SELECT EXISTS (SELECT FROM pg_stat_progress_create_index WHERE datname = current_database())";
    loop {
        // In the other order, a build that ends between the two queries would be dropped.
        let is_building: bool =
            connection.call(async |client| client.query_typed_one(query, &[]).await?.try_get(0))?;
        let Some(Index { name, definition }) = first_missing(connection)? else { return Ok(()) };
        if is_building {
            thread::sleep(PAUSE);
            continue;
        }

        tracing::info!(index = name, "building a search index");
        // An interrupted build leaves an invalid index.
        run(connection, &format!("DROP INDEX CONCURRENTLY IF EXISTS {name}"))?;
        run(connection, &format!("CREATE INDEX CONCURRENTLY IF NOT EXISTS {name} {definition}"))?;
    }
}

fn run(connection: &Connection, statement: &str) -> Result<(), CallError> {
    connection.call(async |client| client.batch_execute(statement).await)
}
