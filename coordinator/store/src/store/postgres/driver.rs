//! Sends several statements to PostgreSQL in one round trip, and converts their values.

use std::sync::Arc;

use futures_util::TryStreamExt as _;
use hashlink::LruCache;
use quorate_net::postgres::{CallError, Connection};
use tokio_postgres::{
    Client, Error,
    types::{IsNull, ToSql, Type, private::BytesMut, to_sql_checked},
};

use super::address::Session;
use crate::store::sql::{AsParam, Param, Row, Value};

/// Maximum number of prepared statements per connection. Searches have thousands of shapes, and
/// each uses server memory.
pub(super) const STATEMENTS: usize = 128;

/// A statement that can be sent without waiting for the server first.
#[derive(Clone)]
pub(super) enum Statement {
    /// One or more commands that have neither values nor a result.
    Simple(String),
    /// A statement that the server keeps for this connection.
    Prepared(tokio_postgres::Statement),
    /// A text and its parameter types. Behind a pooler, each execution sends them again.
    Unnamed { text: Arc<str>, types: Arc<[Type]> },
}

/// The result of a statement.
#[derive(Clone, Default)]
pub(super) struct Reply {
    pub(super) rows: Vec<Row>,
    pub(super) changed: usize,
}

/// A blocking connection with its cache of statements.
pub(super) struct Driver {
    pub(super) connection: Connection,
    /// See [`Session::is_pooled`].
    is_pooled: bool,
    statements: LruCache<String, Statement>,
}

impl Driver {
    pub(super) fn new(Session { connection, is_pooled }: Session) -> Self {
        Self { connection, is_pooled, statements: LruCache::new(STATEMENTS) }
    }

    /// Returns a statement that [`Self::prepare`] has cached.
    pub(super) fn cached(&mut self, sql: &str) -> Option<Statement> {
        self.statements.get(sql).cloned()
    }

    /// Prepares and caches a statement, in one round trip.
    pub(super) fn prepare(&mut self, sql: &str) -> Result<Statement, CallError> {
        let text = translate(sql);
        let prepared = self.connection.call(async |client| client.prepare(&text).await)?;
        // Dropping the prepared statement closes it while the transaction is still open.
        let statement = if self.is_pooled {
            Statement::Unnamed { text: text.into(), types: prepared.params().into() }
        } else {
            Statement::Prepared(prepared)
        };
        self.statements.insert(sql.to_owned(), statement.clone());
        Ok(statement)
    }

    /// Runs statements in order, in one round trip, and returns the result of each.
    pub(super) fn execute_all<'a>(
        &self,
        statements: impl Iterator<Item = (&'a Statement, &'a [Value])>,
    ) -> Vec<Result<Reply, CallError>> {
        self.connection
            .call_all(statements, |client, (statement, values)| execute(client, statement, values))
    }
}

async fn execute(client: &Client, statement: &Statement, values: &[Value]) -> Result<Reply, Error> {
    let values = values.iter().map(AsParam::param);
    let stream = match statement {
        Statement::Simple(sql) => {
            client.batch_execute(sql).await?;
            return Ok(Reply::default());
        }
        Statement::Prepared(prepared) => client.query_raw(prepared, values).await?,
        Statement::Unnamed { text, types } => {
            client.query_typed_raw(text, values.zip(types.iter().cloned())).await?
        }
    };

    let mut stream = core::pin::pin!(stream);
    let mut rows = Vec::new();
    while let Some(row) = stream.try_next().await? {
        rows.push(convert_row(&row)?);
    }
    let changed = stream.rows_affected().unwrap_or_default();
    Ok(Reply { rows, changed: usize::try_from(changed).unwrap_or(usize::MAX) })
}

/// Converts placeholders to PostgreSQL's syntax and removes SQLite's index hints.
fn translate(sql: &str) -> String {
    let mut out = String::with_capacity(sql.len());
    let mut next = 0_usize;
    let mut rest = sql.chars().peekable();
    while let Some(letter) = rest.next() {
        if letter != '?' {
            out.push(letter);
            continue;
        }
        out.push('$');
        if !rest.peek().is_some_and(char::is_ascii_digit) {
            next = next.saturating_add(1);
            out.push_str(&next.to_string());
        }
    }

    while let Some((before, after)) = out.split_once(" INDEXED BY ") {
        let after = after.split_once(' ').map_or("", |(_, after)| after);
        out = format!("{before} {after}");
    }
    out
}

fn convert_row(row: &tokio_postgres::Row) -> Result<Row, Error> {
    let mut values = Vec::with_capacity(row.len());
    for (index, column) in row.columns().iter().enumerate() {
        let value = match *column.type_() {
            Type::INT8 => row.try_get::<_, Option<i64>>(index)?.map(Value::Number),
            Type::INT4 => row.try_get::<_, Option<i32>>(index)?.map(i64::from).map(Value::Number),
            Type::TEXT => row.try_get::<_, Option<String>>(index)?.map(Value::Text),
            // This fails for every type but `BYTEA`.
            _ => row.try_get::<_, Option<Vec<u8>>>(index)?.map(Value::Bytes),
        };
        values.push(value.unwrap_or(Value::Null));
    }
    Ok(Row::new(values))
}

impl ToSql for Param<'_> {
    fn to_sql(
        &self,
        kind: &Type,
        out: &mut BytesMut,
    ) -> Result<IsNull, Box<dyn core::error::Error + Sync + Send>> {
        match self {
            Self::Null => Ok(IsNull::Yes),
            Self::Number(number) if *kind == Type::INT4 => {
                i32::try_from(*number)?.to_sql(kind, out)
            }
            Self::Number(number) => number.to_sql(kind, out),
            Self::Text(text) => text.to_sql(kind, out),
            Self::Bytes(bytes) => bytes.to_sql(kind, out),
        }
    }

    fn accepts(_: &Type) -> bool {
        true
    }

    to_sql_checked!();
}

#[cfg(test)]
mod tests {
    use super::translate;

    #[test]
    fn placeholders_are_numbered_and_hints_left_out() {
        let both = translate("SELECT a FROM t INDEXED BY t_a WHERE a = ? AND b < ?");
        assert_eq!(both, "SELECT a FROM t WHERE a = $1 AND b < $2");
        assert_eq!(
            translate("UPDATE t SET a = ?2 WHERE b = ?1"),
            "UPDATE t SET a = $2 WHERE b = $1"
        );
    }
}
