//! A minimal SQL interface over SQLite and PostgreSQL.
//!
//! Statements are written once for both. Placeholders are `?` in order, or `?1`, `?2` and so on.
//! The only types are integers, text and bytes.

use prost::bytes::Bytes;

use super::{RequestId, StoreError};

/// A statement parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Param<'a> {
    /// SQL `NULL`.
    Null,
    /// A signed number.
    Number(i64),
    /// Text.
    Text(&'a str),
    /// Bytes.
    Bytes(&'a [u8]),
}

/// A column value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Value {
    /// SQL `NULL`.
    Null,
    /// A signed number.
    Number(i64),
    /// Text.
    Text(String),
    /// Bytes.
    Bytes(Vec<u8>),
}

/// A type that can be bound as a statement parameter.
pub(super) trait AsParam {
    /// Returns the value as a parameter.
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

impl Column for RequestId {
    fn read(value: Value) -> Option<Self> {
        <[u8; 32]>::read(value).map(Self::from_bytes)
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
    /// Creates a row from its columns.
    pub(super) const fn new(columns: Vec<Value>) -> Self {
        Self(columns)
    }

    /// Takes a column by its zero-based index.
    ///
    /// # Errors
    /// [`StoreError::Damaged`] if it is missing or has another type.
    pub(super) fn take<T: Column>(&mut self, place: usize) -> Result<T, StoreError> {
        let value = self.0.get_mut(place);
        let value = value.map(|value| core::mem::replace(value, Value::Null));
        value.and_then(T::read).ok_or(StoreError::Damaged("a column has an unexpected type"))
    }

    /// As [`Row::take`], for a number that is never negative.
    ///
    /// # Errors
    /// As [`Row::take`].
    pub(super) fn count(&mut self, place: usize) -> Result<u64, StoreError> {
        from_sql(self.take(place)?)
    }
}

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

/// A connection to a database.
pub(super) trait Database: Send {
    /// Returns the database engine.
    fn kind(&self) -> Kind;

    /// Returns the number under which this coordinator owns requests; `None` if the database is not
    /// shared.
    fn number(&self) -> Option<i64> {
        None
    }

    /// Begins a transaction.
    ///
    /// # Errors
    /// [`StoreError::Unavailable`].
    fn begin(&mut self, purpose: Purpose) -> Result<(), StoreError>;

    /// Makes a write that changes no data but has to be committed like any other.
    ///
    /// # Errors
    /// [`StoreError::Unavailable`].
    fn probe(&self) -> Result<(), StoreError>;

    /// Runs a statement without values.
    ///
    /// # Errors
    /// As [`Database::change`].
    fn run(&self, sql: &str) -> Result<(), StoreError>;

    /// Runs a statement and returns the number of changed rows.
    ///
    /// # Errors
    /// [`StoreError::Unavailable`] for whatever the database refuses.
    fn change(&self, sql: &str, values: &[Param<'_>]) -> Result<usize, StoreError>;

    /// Runs a query and returns all rows.
    ///
    /// # Errors
    /// As [`Database::change`].
    fn rows(&self, sql: &str, values: &[Param<'_>]) -> Result<Vec<Row>, StoreError>;

    /// Runs a query and returns its first row.
    ///
    /// # Errors
    /// As [`Database::change`].
    fn row(&self, sql: &str, values: &[Param<'_>]) -> Result<Option<Row>, StoreError> {
        Ok(self.rows(sql, values)?.into_iter().next())
    }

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
