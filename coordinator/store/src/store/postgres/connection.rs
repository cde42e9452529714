//! A PostgreSQL connection for store steps. If it breaks or its server becomes read-only, it is
//! replaced at the next transaction.

use std::{
    cell::RefCell,
    sync::Arc,
    time::{Duration, Instant},
};

use hashlink::LruCache;
use postgres::{
    Client, Statement,
    error::{DbError, Severity, SqlState},
    types::{IsNull, ToSql, Type, private::BytesMut, to_sql_checked},
};
use quorate_net::postgres::describe;

use super::{
    super::{
        StoreError,
        sql::{Database, Kind, Param, Purpose, Row, Value},
    },
    Address,
    address::Session,
};

/// Applied in order, once each; the table `layout` counts the applied ones.
const MIGRATIONS: &[&str] = &[include_str!("schema.sql")];

/// Applied if the named table is missing. They do not raise the layout version, so earlier builds
/// still start on the database.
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
];

/// The advisory lock held by the writing coordinator: `quorate1` in ASCII.
const WRITING: i64 = 0x7175_6f72_6174_6531;

/// Returns the settings of a transaction: its commit is durable, a stalled coordinator cannot block
/// other writers for long, events record their author, and it may change transfers. They end with
/// the transaction, because a pooler may then hand the server connection to another client.
fn settings(number: i64) -> String {
    format!(
        "SET LOCAL synchronous_commit TO on; SET LOCAL statement_timeout TO '30s'; \
         SET LOCAL lock_timeout TO '20s'; SET LOCAL idle_in_transaction_session_timeout TO '10s'; \
         SET LOCAL quorate.number TO {number}; SET LOCAL quorate.transfers TO 'on'; SET LOCAL quorate.closing TO 'on'"
    )
}

/// Minimum delay before reconnecting after a failure.
const PAUSE: Duration = Duration::from_millis(500);

/// Maximum number of prepared statements per connection. Searches have thousands of shapes, and
/// each uses server memory.
const STATEMENTS: usize = 128;

pub(super) fn failed(error: &postgres::Error) -> StoreError {
    StoreError::Unavailable(format!("postgres: {}", describe(error)))
}

/// A statement that has run before.
#[derive(Clone)]
enum Cached {
    /// The server keeps it for this connection.
    Prepared(Statement),
    /// Its text and parameter types. Behind a pooler, each execution sends them again.
    Unnamed(Arc<(String, Vec<Type>)>),
}

/// A connection with its cache of statements.
pub(super) struct Server {
    address: Address,
    number: i64,
    client: RefCell<Client>,
    /// See [`Session::is_pooled`].
    is_pooled: bool,
    /// See [`Address::generation`].
    generation: u64,
    known: RefCell<LruCache<String, Cached>>,
    failed: Option<Instant>,
}

impl Server {
    /// Migrates the tables and allocates a number for this coordinator.
    pub(super) fn prepare(address: &Address) -> Result<i64, StoreError> {
        let mut client = address.connect()?.client;
        let mut run = || {
            let mut migration = client.transaction()?;
            migration.batch_execute(&format!(
                "{}; SELECT pg_advisory_xact_lock({WRITING}); CREATE TABLE IF NOT EXISTS layout (version BIGINT NOT NULL)",
                settings(0)
            ))?;

            let done = migration
                .query_typed_opt("SELECT max(version) FROM layout HAVING count(*) > 0", &[])?;
            let done: i64 = done.map_or(Ok(0), |row| row.try_get(0))?;
            let done = usize::try_from(done).unwrap_or(usize::MAX);
            if done > MIGRATIONS.len() {
                return Ok(Err(StoreError::Newer { found: done, known: MIGRATIONS.len() }));
            }

            for (number, tables) in (1_i64..).zip(MIGRATIONS).skip(done) {
                migration.batch_execute(tables)?;
                migration.execute_typed(
                    "INSERT INTO layout (version) VALUES ($1)",
                    &[(&number, Type::INT8)],
                )?;
            }
            for (table, tables) in ADDITIONS {
                let missing = migration
                    .query_typed_one("SELECT to_regclass($1) IS NULL", &[(table, Type::TEXT)])?;
                if missing.try_get(0)? {
                    migration.batch_execute(tables)?;
                }
            }

            let number = migration.query_typed_one(
                "INSERT INTO coordinator (alive_until) VALUES (clock_timestamp() + interval '10 s') RETURNING number",
                &[],
            )?;
            let number = number.try_get(0)?;
            migration.commit()?;
            Ok(Ok(number))
        };

        run().map_err(|error: postgres::Error| failed(&error))?
    }

    pub(super) fn connect(address: &Address, number: i64) -> Result<Self, StoreError> {
        let generation = address.generation();
        let Session { client, is_pooled } = address.connect()?;
        Ok(Self {
            generation,
            client: RefCell::new(client),
            is_pooled,
            address: address.clone(),
            number,
            known: RefCell::new(LruCache::new(STATEMENTS)),
            failed: None,
        })
    }

    /// Converts an error. If it shows that the server is gone or demoted, all connections of the
    /// store are replaced: readers would otherwise go on reading from the former primary.
    fn statement_failed(&self, error: &postgres::Error) -> StoreError {
        let is_demoted = error.code() == Some(&SqlState::READ_ONLY_SQL_TRANSACTION);
        // A server that ends the session says so before it closes the socket.
        let severity = error.as_db_error().and_then(DbError::parsed_severity);
        let is_ended = matches!(severity, Some(Severity::Fatal | Severity::Panic));
        if is_demoted || is_ended || error.is_closed() || self.client.borrow().is_closed() {
            self.address.retire(self.generation);
        }
        failed(error)
    }

    fn is_stale(&self) -> bool {
        self.generation < self.address.generation() || self.client.borrow().is_closed()
    }

    fn reconnect(&mut self) -> Result<(), StoreError> {
        if !self.is_stale() {
            return Ok(());
        }
        if self.failed.is_some_and(|failed| failed.elapsed() < PAUSE) {
            return Err(StoreError::Unavailable(
                "postgres: no primary server is reachable".to_owned(),
            ));
        }
        let generation = self.address.generation();
        match self.address.connect() {
            Ok(Session { client, is_pooled }) => {
                self.is_pooled = is_pooled;
                self.generation = generation;
                self.client = RefCell::new(client);
                self.known.get_mut().clear();
                self.failed = None;
                Ok(())
            }
            Err(error) => {
                self.failed = Some(Instant::now());
                Err(error)
            }
        }
    }

    fn statement(&self, sql: &str) -> Result<Cached, StoreError> {
        if let Some(known) = self.known.borrow_mut().get(sql) {
            return Ok(known.clone());
        }
        let text = translate(sql);
        let prepared = self.client.borrow_mut().prepare(&text);
        let prepared = prepared.map_err(|error| self.statement_failed(&error))?;
        // Dropping the prepared statement closes it while the transaction is still open.
        let cached = if self.is_pooled {
            Cached::Unnamed(Arc::new((text, prepared.params().to_vec())))
        } else {
            Cached::Prepared(prepared)
        };
        self.known.borrow_mut().insert(sql.to_owned(), cached.clone());
        Ok(cached)
    }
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

impl Database for Server {
    fn kind(&self) -> Kind {
        Kind::Postgres
    }

    fn number(&self) -> Option<i64> {
        Some(self.number)
    }

    fn begin(&mut self, purpose: Purpose) -> Result<(), StoreError> {
        let settings = settings(self.number);
        let begin = match purpose {
            Purpose::Read => format!("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; {settings}"),
            // Each statement must see everything committed before the lock was acquired.
            Purpose::Write => format!(
                "BEGIN ISOLATION LEVEL READ COMMITTED; {settings}; SELECT pg_advisory_xact_lock({WRITING})"
            ),
        };
        self.reconnect()?;
        let begun = self.run(&begin);
        // An idle connection detects a lost server only now. Nothing has run yet, so retrying is
        // safe.
        if begun.is_err() && self.is_stale() {
            self.reconnect()?;
            return self.run(&begin);
        }
        begun
    }

    /// A commit waits for synchronous standbys only if a row was written.
    fn probe(&self) -> Result<(), StoreError> {
        self.run("UPDATE layout SET version = version")
    }

    fn run(&self, sql: &str) -> Result<(), StoreError> {
        let ran = self.client.borrow_mut().batch_execute(sql);
        ran.map_err(|error| self.statement_failed(&error))
    }

    fn change(&self, sql: &str, values: &[Param<'_>]) -> Result<usize, StoreError> {
        let ran = match self.statement(sql)? {
            Cached::Prepared(it) => self.client.borrow_mut().execute(&it, &given(values)),
            Cached::Unnamed(it) => {
                self.client.borrow_mut().execute_typed(&it.0, &typed(values, &it.1))
            }
        };
        ran.map_err(|error| self.statement_failed(&error)).map(count)
    }

    fn rows(&self, sql: &str, values: &[Param<'_>]) -> Result<Vec<Row>, StoreError> {
        let rows = match self.statement(sql)? {
            Cached::Prepared(it) => self.client.borrow_mut().query(&it, &given(values)),
            Cached::Unnamed(it) => {
                self.client.borrow_mut().query_typed(&it.0, &typed(values, &it.1))
            }
        };
        let rows = rows.map_err(|error| self.statement_failed(&error))?;
        rows.iter().map(row).collect()
    }
}

fn typed<'v>(values: &'v [Param<'v>], types: &[Type]) -> Vec<(&'v (dyn ToSql + Sync), Type)> {
    given(values).into_iter().zip(types.iter().cloned()).collect()
}

fn given<'v>(values: &'v [Param<'v>]) -> Vec<&'v (dyn ToSql + Sync)> {
    let mut given: Vec<&(dyn ToSql + Sync)> = Vec::with_capacity(values.len());
    for value in values {
        given.push(value);
    }
    given
}

fn count(changed: u64) -> usize {
    usize::try_from(changed).unwrap_or(usize::MAX)
}

fn row(found: &postgres::Row) -> Result<Row, StoreError> {
    let values = found.columns().iter().enumerate().map(|(place, column)| {
        let value = match *column.type_() {
            Type::INT8 => found.try_get(place).map(|value: Option<i64>| value.map(Value::Number)),
            Type::INT4 => found
                .try_get(place)
                .map(|value: Option<i32>| value.map(|number| Value::Number(number.into()))),
            Type::TEXT => found.try_get(place).map(|value: Option<String>| value.map(Value::Text)),
            Type::BYTEA => {
                found.try_get(place).map(|value: Option<Vec<u8>>| value.map(Value::Bytes))
            }
            _ => return Err(StoreError::Damaged("a column has an unknown type")),
        };
        value.map(|value| value.unwrap_or(Value::Null)).map_err(|error| failed(&error))
    });
    Ok(Row::new(values.collect::<Result<_, _>>()?))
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
    use super::{Address, Database as _, Purpose, STATEMENTS, Server, translate};

    #[test]
    fn the_server_keeps_a_bounded_number_of_statements() {
        let Ok(url) = std::env::var("QUORATE_POSTGRES") else {
            quorate_testkit::skip::report(
                "postgres",
                "set QUORATE_POSTGRES to the URL of a server",
            );
            return;
        };
        let address = Address::load(&format!("{url}/postgres"), None, "".as_ref()).unwrap();
        let mut server = Server::connect(&address, 0).unwrap();
        server.begin(Purpose::Read).unwrap();
        for shape in 0..2 * STATEMENTS {
            server.rows(&format!("SELECT {shape}"), &[]).unwrap();
        }
        let kept = server.rows("SELECT name FROM pg_prepared_statements", &[]);
        assert_eq!(kept.unwrap().len(), STATEMENTS);
    }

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
