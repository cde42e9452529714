//! Connections to PostgreSQL.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;
use std::time::Duration;

use quorate_net::postgres::{CallError, Connection, Connector, PemReader, TlsRules};
use rustls::ClientConfig;
use tokio_postgres::Statement;
use tokio_postgres::types::{ToSql, Type};

use super::{Column, Parameter, Row, SqlConnection, failure};
use crate::error::{Result, ServerError};

const NETWORK_TIMEOUT: Duration = Duration::from_secs(10);
/// Exceeds the `statement_timeout` of [`SETTINGS`].
const CALL_TIMEOUT: Duration = Duration::from_secs(15);
/// A commit must be durable on the standbys too, and a stalled replica must release its row lock.
/// A plan that was cached while a table was small must not scan it once it has grown.
const SETTINGS: &str = "SET default_transaction_isolation = 'read committed';
    SET statement_timeout = '10s'; SET idle_in_transaction_session_timeout = '10s';
    SET enable_seqscan = off; SET jit = off;
    SELECT set_config('synchronous_commit', 'on', false)
        WHERE current_setting('synchronous_commit') <> 'remote_apply'";
/// Finds a commit that an earlier connection has given up, and that still waits for a standby.
const STUCK_COMMIT: &str = "SELECT CAST(pid AS BIGINT) FROM pg_stat_activity
    WHERE datname = current_database() AND wait_event = 'SyncRep'
        AND query_start < clock_timestamp() - interval '10 s'";
const SCHEMA_LOCK: i64 = i64::from_be_bytes(*b"qwallets");

pub(super) struct PostgresConnection {
    statements: HashMap<&'static str, Statement>,
    connection: Connection,
}

pub(super) fn connector(url: &str, tls: Option<Arc<ClientConfig>>) -> Result<Connector> {
    let loaded = match tls {
        Some(tls) => Connector::with_tls(url, tls),
        None => {
            Connector::load(url, TlsRules::WalletServer, None, "".as_ref(), PemReader::default())
        }
    };
    loaded.map_err(|error| {
        // `ServerError::Config` holds only static text.
        tracing::error!(error, "cannot use the PostgreSQL URL");
        ServerError::Config(
            "the PostgreSQL URL is invalid, or its certificates are unusable; see the log",
        )
    })
}

pub(super) fn connect(mut connector: Connector) -> Result<PostgresConnection> {
    connector.config.connect_timeout(NETWORK_TIMEOUT).tcp_user_timeout(NETWORK_TIMEOUT);
    let connection = connector.connect(CALL_TIMEOUT).map_err(failure)?;

    let mut connection = PostgresConnection { statements: HashMap::new(), connection };
    connection.batch(SETTINGS)?;

    // Each further commit would occupy another of the server's connections, until none is left.
    if !connection.query(STUCK_COMMIT, &[])?.is_empty() {
        let server = connection.connection.server();
        return Err(failure(format!("{server}: commits wait for a synchronous standby")));
    }
    Ok(connection)
}

impl SqlConnection for PostgresConnection {
    fn query(&mut self, sql: &'static str, parameters: &[Parameter<'_>]) -> Result<Vec<Row>> {
        let statement = match self.statements.entry(sql) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                let prepared = self.connection.call(async |client| client.prepare(sql).await);
                entry.insert(prepared.map_err(describe)?)
            }
        };
        let parameters = parameters.iter().map(|parameter| -> &(dyn ToSql + Sync) {
            match parameter {
                Parameter::Int(value) => value,
                Parameter::Bytes(bytes) => bytes,
            }
        });
        let parameters: Vec<_> = parameters.collect();

        let rows = self.connection.call(async |client| {
            client.query(&*statement, &parameters).await?.iter().map(read_row).collect()
        });
        rows.map_err(describe)
    }

    fn batch(&mut self, sql: &str) -> Result<()> {
        self.connection.call(async |client| client.batch_execute(sql).await).map_err(describe)
    }

    fn is_closed(&self) -> bool {
        self.connection.is_closed()
    }

    /// [`SETTINGS`] makes every commit wait for the standbys that this setting names.
    fn has_synchronous_standby(&mut self) -> Result<bool> {
        const SELECT: &str = "SELECT WHERE current_setting('synchronous_standby_names') <> ''";
        Ok(!self.query(SELECT, &[])?.is_empty())
    }

    fn begin(&mut self) -> Result<()> {
        self.batch("BEGIN")
    }

    fn create_tables(&mut self, schema: &str) -> Result<()> {
        self.batch(&format!("BEGIN; SELECT pg_advisory_xact_lock({SCHEMA_LOCK}); {schema}; COMMIT"))
    }

    fn now_ms(&mut self) -> Result<i64> {
        self.one("SELECT CAST(extract(epoch FROM clock_timestamp()) * 1000 AS BIGINT)", &[])?.int()
    }

    /// PostgreSQL cannot overwrite dead rows or its log on request.
    fn purge(&mut self) -> Result<()> {
        Ok(())
    }
}

fn read_row(row: &tokio_postgres::Row) -> Result<Row, tokio_postgres::Error> {
    let mut columns = Vec::new();
    for (index, column) in row.columns().iter().enumerate() {
        let value = if *column.type_() == Type::INT8 {
            row.try_get::<_, Option<i64>>(index)?.map(Column::Int)
        } else {
            row.try_get::<_, Option<Vec<u8>>>(index)?.map(|bytes| Column::Bytes(bytes.into()))
        };
        columns.push(value.unwrap_or(Column::Null));
    }
    Ok(Row(columns.into_iter()))
}

/// Keeps the server's message but not its detail, which can quote a row with a key.
fn describe(error: CallError) -> ServerError {
    match error.refusal() {
        Some(refusal) => failure(format!("{}: {}", error.server(), refusal.message())),
        None => failure(error),
    }
}
