//! Connections to PostgreSQL.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;
use std::time::Duration;

use postgres::types::{ToSql, Type};
use postgres::{Client, Statement};
use quorate_net::postgres::{Connector, PemReader, TlsRules};
use rustls::ClientConfig;

use super::{Column, Parameter, Row, SqlConnection, failure};
use crate::error::{Result, ServerError};

const NETWORK_TIMEOUT: Duration = Duration::from_secs(10);
/// A commit must be durable on the standbys too, and a stalled replica must release its row lock.
/// A plan that was cached while a table was small must not scan it once it has grown.
const SETTINGS: &str = "SET default_transaction_isolation = 'read committed';
    SET statement_timeout = '10s'; SET idle_in_transaction_session_timeout = '10s';
    SET enable_seqscan = off; SET jit = off;
    SELECT set_config('synchronous_commit', 'on', false)
        WHERE current_setting('synchronous_commit') <> 'remote_apply'";
const SCHEMA_LOCK: i64 = i64::from_be_bytes(*b"qwallets");

pub(super) struct PostgresConnection {
    statements: HashMap<&'static str, Statement>,
    client: Client,
}

pub(super) fn connector(url: &str, tls: Option<Arc<ClientConfig>>) -> Result<Connector> {
    let loaded = match tls {
        Some(tls) => Connector::with_tls(url, tls),
        None => {
            Connector::load(url, TlsRules::WalletServer, None, "".as_ref(), PemReader::default())
        }
    };
    loaded.map_err(|error| {
        // The released error holds only static text.
        tracing::error!(error, "cannot use the PostgreSQL URL");
        ServerError::Config(
            "the PostgreSQL URL is invalid, or its certificates are unusable; see the log",
        )
    })
}

pub(super) fn connect(mut connector: Connector) -> Result<PostgresConnection> {
    connector.config.connect_timeout(NETWORK_TIMEOUT).tcp_user_timeout(NETWORK_TIMEOUT);
    let client = connector.connect().map_err(describe)?;

    let mut connection = PostgresConnection { statements: HashMap::new(), client };
    connection.batch(SETTINGS)?;
    Ok(connection)
}

impl SqlConnection for PostgresConnection {
    fn query(&mut self, sql: &'static str, parameters: &[Parameter<'_>]) -> Result<Vec<Row>> {
        let statement = match self.statements.entry(sql) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(self.client.prepare(sql).map_err(describe)?),
        };
        let parameters = parameters.iter().map(|parameter| -> &(dyn ToSql + Sync) {
            match parameter {
                Parameter::Int(value) => value,
                Parameter::Bytes(bytes) => bytes,
            }
        });
        let rows = self.client.query(&*statement, &parameters.collect::<Vec<_>>());
        rows.and_then(|rows| rows.iter().map(read_row).collect()).map_err(describe)
    }

    fn batch(&mut self, sql: &str) -> Result<()> {
        self.client.batch_execute(sql).map_err(describe)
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

fn read_row(row: &postgres::Row) -> Result<Row, postgres::Error> {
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
fn describe(error: postgres::Error) -> ServerError {
    match (error.as_db_error(), std::error::Error::source(&error)) {
        (Some(reported), _) => failure(reported.message()),
        (None, Some(cause)) => failure(format!("{error}: {cause}")),
        (None, None) => failure(error),
    }
}
