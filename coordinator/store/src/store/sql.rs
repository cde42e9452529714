//! A minimal SQL interface over SQLite and PostgreSQL.
//!
//! Statements are written once for both. Placeholders are `?` in order, or `?1`, `?2` and so on.
//! The only types are integers, text and bytes.
//!
//! Statements take effect in the order of their calls. SQLite runs each at once. PostgreSQL queues
//! them until a step needs a reply, so a step saves round trips by asking first and reading later.

use std::collections::BTreeMap;

use prost::bytes::Bytes;
use quorate_policy::amount::Amount;

use super::{RequestId, StoreError};
use crate::ids::TransferId;

/// A statement parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Param<'a> {
    Null,
    Number(i64),
    Text(&'a str),
    Bytes(&'a [u8]),
}

impl Param<'_> {
    /// Returns the size of the value in bytes.
    pub(super) const fn size(&self) -> usize {
        match self {
            Self::Null | Self::Number(_) => size_of::<i64>(),
            Self::Text(text) => text.len(),
            Self::Bytes(bytes) => bytes.len(),
        }
    }
}

/// A column value.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Value {
    Null,
    Number(i64),
    Text(String),
    Bytes(Vec<u8>),
}

/// A type that can be bound as a statement parameter.
pub(super) trait AsParam {
    fn param(&self) -> Param<'_>;
}

macro_rules! numbers {
    ($($number:ty),*) => {$(
        impl AsParam for $number {
            fn param(&self) -> Param<'_> {
                Param::Number(i64::from(*self))
            }
        }
        impl Column for $number {
            fn read(value: Value) -> Option<Self> {
                match value {
                    Value::Number(number) => Self::try_from(number).ok(),
                    _ => None,
                }
            }
        }
    )*};
}

numbers!(i64, u32, u16);

impl AsParam for Value {
    fn param(&self) -> Param<'_> {
        match self {
            Self::Null => Param::Null,
            Self::Number(number) => Param::Number(*number),
            Self::Text(text) => Param::Text(text),
            Self::Bytes(bytes) => Param::Bytes(bytes),
        }
    }
}

impl AsParam for bool {
    fn param(&self) -> Param<'_> {
        Param::Number(i64::from(*self))
    }
}

impl AsParam for str {
    fn param(&self) -> Param<'_> {
        Param::Text(self)
    }
}

impl AsParam for String {
    fn param(&self) -> Param<'_> {
        Param::Text(self)
    }
}

impl AsParam for [u8] {
    fn param(&self) -> Param<'_> {
        Param::Bytes(self)
    }
}

impl AsParam for Vec<u8> {
    fn param(&self) -> Param<'_> {
        Param::Bytes(self)
    }
}

impl AsParam for [u8; 32] {
    fn param(&self) -> Param<'_> {
        Param::Bytes(self)
    }
}

impl<T: AsParam + ?Sized> AsParam for &T {
    fn param(&self) -> Param<'_> {
        (**self).param()
    }
}

impl<T: AsParam> AsParam for Option<T> {
    fn param(&self) -> Param<'_> {
        self.as_ref().map_or(Param::Null, AsParam::param)
    }
}

/// The values of a statement, in the order of its placeholders.
macro_rules! params {
    ($($value:expr),* $(,)?) => {
        &[$($crate::store::sql::AsParam::param(&$value)),*]
    };
}
pub(super) use params;

/// Copies parameters, so that they can outlive their sources.
pub(super) fn owned(values: &[Param<'_>]) -> Vec<Value> {
    let copy = |value: &Param<'_>| match *value {
        Param::Null => Value::Null,
        Param::Number(number) => Value::Number(number),
        Param::Text(text) => Value::Text(text.to_owned()),
        Param::Bytes(bytes) => Value::Bytes(bytes.to_vec()),
    };
    values.iter().map(copy).collect()
}

/// A type that can be read from a column.
pub(super) trait Column: Sized {
    /// Returns `None` for a value of another type.
    fn read(value: Value) -> Option<Self>;
}

impl Column for bool {
    fn read(value: Value) -> Option<Self> {
        i64::read(value).map(|number| number != 0)
    }
}

impl Column for String {
    fn read(value: Value) -> Option<Self> {
        match value {
            Value::Text(text) => Some(text),
            _ => None,
        }
    }
}

impl Column for Vec<u8> {
    fn read(value: Value) -> Option<Self> {
        match value {
            Value::Bytes(bytes) => Some(bytes),
            _ => None,
        }
    }
}

impl Column for Bytes {
    fn read(value: Value) -> Option<Self> {
        Vec::read(value).map(Self::from)
    }
}

impl Column for [u8; 32] {
    fn read(value: Value) -> Option<Self> {
        Vec::read(value)?.try_into().ok()
    }
}

impl Column for Amount {
    fn read(value: Value) -> Option<Self> {
        <[u8; 32]>::read(value).map(Self::from_be_bytes)
    }
}

impl Column for RequestId {
    fn read(value: Value) -> Option<Self> {
        <[u8; 32]>::read(value).map(Self::from_bytes)
    }
}

impl Column for TransferId {
    fn read(value: Value) -> Option<Self> {
        RequestId::read(value).map(Self::from_request)
    }
}

impl<T: Column> Column for Option<T> {
    fn read(value: Value) -> Option<Self> {
        match value {
            Value::Null => Some(None),
            value => T::read(value).map(Some),
        }
    }
}

/// A result row. Each column can be taken once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Row(Vec<Value>);

impl Row {
    pub(super) const fn new(columns: Vec<Value>) -> Self {
        Self(columns)
    }

    /// Takes a column by its zero-based index. Fails if it is missing or has another type.
    pub(super) fn take<T: Column>(&mut self, index: usize) -> Result<T, StoreError> {
        let value = self.0.get_mut(index).map(|value| core::mem::replace(value, Value::Null));
        value.and_then(T::read).ok_or(StoreError::Damaged("a column has an unexpected type"))
    }

    /// As [`Row::take`], for a number that is never negative.
    pub(super) fn take_u64(&mut self, index: usize) -> Result<u64, StoreError> {
        from_sql(self.take(index)?)
    }
}

/// The result of statements that may still be queued.
///
/// It shows the rows as they were when it was asked for, so do not rely on it after writing them.
#[must_use]
pub(super) struct Deferred<'db, T>(Box<dyn FnOnce() -> Result<T, StoreError> + 'db>);

impl<'db, T: 'db> Deferred<'db, T> {
    /// Defers a computation that waits for other results.
    pub(super) fn new(compute: impl FnOnce() -> Result<T, StoreError> + 'db) -> Self {
        Self(Box::new(compute))
    }

    /// Wraps a value that needs no statement.
    pub(super) fn ready(value: T) -> Self {
        Self::new(|| Ok(value))
    }

    /// Converts the result once it is needed.
    pub(super) fn and_then<U: 'db>(
        self,
        convert: impl FnOnce(T) -> Result<U, StoreError> + 'db,
    ) -> Deferred<'db, U> {
        Deferred::new(|| convert(self.wait()?))
    }

    /// Returns the result. If it has not arrived yet, this sends all queued statements.
    pub(super) fn wait(self) -> Result<T, StoreError> {
        (self.0)()
    }
}

/// The jobs of a transaction in which the database refused a statement, by index.
pub(super) type RefusedJobs = BTreeMap<usize, StoreError>;

/// The database engine, for the few steps that differ between engines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// One file.
    Sqlite,
    /// A server that several coordinators use.
    Postgres,
}

/// The access mode of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// Read-only, on a consistent snapshot.
    Read,
    /// Exclusive write access.
    Write,
}

/// A connection to a database. A *job* is one step among those that a transaction commits together.
///
/// A refused statement returns [`StoreError::Unavailable`]. A queued statement fails its own
/// job only: in a later call of that job, or else in the result of [`Database::commit`].
pub(super) trait Database: Send {
    fn kind(&self) -> Kind;

    /// Returns the number under which this coordinator owns requests; `None` if the database is not
    /// shared.
    fn number(&self) -> Option<i64> {
        None
    }

    /// Returns how often this connection has waited for a server.
    fn round_trips(&self) -> u64 {
        0
    }

    fn begin(&mut self, purpose: Purpose) -> Result<(), StoreError>;

    /// Begins a job in its own savepoint. `index` identifies the job within the transaction.
    fn begin_job(&self, index: usize) -> Result<(), StoreError>;

    /// Ends the current job and keeps its changes.
    fn release_job(&self) -> Result<(), StoreError>;

    /// Ends the current job and discards its changes.
    fn roll_back_job(&self) -> Result<(), StoreError>;

    /// Commits every released job except those that it returns.
    fn commit(&self) -> Result<RefusedJobs, StoreError>;

    /// Ends the transaction and discards its changes.
    fn roll_back(&self) -> Result<(), StoreError>;

    /// Makes a write that changes no data but has to be committed like any other.
    fn probe(&self) -> Result<(), StoreError>;

    /// Queues a statement without values.
    fn run(&self, sql: &str) -> Result<(), StoreError>;

    /// Queues a write.
    fn change(&self, sql: &str, values: &[Param<'_>]) -> Result<(), StoreError> {
        self.change_counted(sql, values).map(drop)
    }

    /// Queues a write, and asks for the number of changed rows.
    fn change_counted(
        &self,
        sql: &str,
        values: &[Param<'_>],
    ) -> Result<Deferred<'_, usize>, StoreError>;

    /// Queues a query, and asks for all its rows.
    fn ask(&self, sql: &str, values: &[Param<'_>]) -> Result<Deferred<'_, Vec<Row>>, StoreError>;

    /// Queues a query, and asks for its first row.
    fn ask_row(
        &self,
        sql: &str,
        values: &[Param<'_>],
    ) -> Result<Deferred<'_, Option<Row>>, StoreError> {
        Ok(self.ask(sql, values)?.and_then(|rows| Ok(rows.into_iter().next())))
    }

    /// Runs a query and waits for all its rows.
    fn rows(&self, sql: &str, values: &[Param<'_>]) -> Result<Vec<Row>, StoreError> {
        self.ask(sql, values)?.wait()
    }

    /// Runs a query and waits for its first row.
    fn row(&self, sql: &str, values: &[Param<'_>]) -> Result<Option<Row>, StoreError> {
        Ok(self.rows(sql, values)?.into_iter().next())
    }

    /// Runs a query for the last row of a sequence. A remote database caches that row until the job
    /// ends, so every write that extends the sequence must call [`Database::set_last_row`].
    fn last_row(&self, sql: &'static str) -> Result<Option<Row>, StoreError> {
        self.row(sql, &[])
    }

    /// Queues the query of a later [`Database::last_row`].
    fn prefetch_last_row(&self, _sql: &'static str) -> Result<(), StoreError> {
        Ok(())
    }

    /// Updates the cache of [`Database::last_row`].
    fn set_last_row(&self, _sql: &'static str, _row: &[Param<'_>]) {}

    /// Cleans up before the connection is closed permanently.
    fn finish(&self) {}
}

/// Converts to the databases' signed integers. No valid value reaches 2^63.
pub(super) fn to_sql(value: u64) -> Result<i64, StoreError> {
    i64::try_from(value).map_err(|_| StoreError::Damaged("a number is above 2^63"))
}

pub(super) fn from_sql(value: i64) -> Result<u64, StoreError> {
    u64::try_from(value).map_err(|_| StoreError::Damaged("a number is negative"))
}
