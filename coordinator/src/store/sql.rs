//! The little of SQL that the steps of a store need, for every database that they run on.
//!
//! Statements are written once. Their placeholders are `?` in order, or `?1`, `?2` and so on; numbers, text and bytes are all there is.

use prost::bytes::Bytes;

use super::{RequestId, StoreError};

/// A value that a statement is given.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Param<'a> {
    /// Nothing.
    Null,
    /// A signed number.
    Number(i64),
    /// Text.
    Text(&'a str),
    /// Bytes.
    Bytes(&'a [u8]),
}

/// A value of a row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Value {
    /// Nothing.
    Null,
    /// A signed number.
    Number(i64),
    /// Text.
    Text(String),
    /// Bytes.
    Bytes(Vec<u8>),
}

/// What can be given to a statement.
pub(super) trait AsParam {
    /// The value as the statement takes it.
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

/// What a column can be read as.
pub(super) trait Column: Sized {
    /// `None` for a value of another kind.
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

/// One row. Each column is taken out once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Row(Vec<Value>);

impl Row {
    /// These columns.
    pub(super) const fn new(columns: Vec<Value>) -> Self {
        Self(columns)
    }

    /// Takes a column out, by its place from 0.
    ///
    /// # Errors
    /// [`StoreError::Damaged`] if it is not there or of another kind.
    pub(super) fn take<T: Column>(&mut self, place: usize) -> Result<T, StoreError> {
        let value = self.0.get_mut(place);
        let value = value.map(|value| core::mem::replace(value, Value::Null));
        value.and_then(T::read).ok_or(StoreError::Damaged("a column is of another kind"))
    }

    /// As [`Row::take`], for a number that is never negative.
    ///
    /// # Errors
    /// As [`Row::take`].
    pub(super) fn count(&mut self, place: usize) -> Result<u64, StoreError> {
        from_sql(self.take(place)?)
    }
}

/// Which database it is, for the few steps that are not the same on all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// One file.
    Sqlite,
    /// A server that several coordinators use.
    Postgres,
}

/// What a transaction is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// Nothing changes; everything is seen as it is at one moment.
    Read,
    /// Nobody else writes meanwhile.
    Write,
}

/// A connection to a database.
pub(super) trait Database: Send {
    /// Which one it is.
    fn kind(&self) -> Kind;

    /// The number under which this coordinator has requests signed; `None` where it is the only one.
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

    /// Runs a statement; how many rows it has changed.
    ///
    /// # Errors
    /// [`StoreError::Unavailable`] for whatever the database refuses.
    fn change(&self, sql: &str, values: &[Param<'_>]) -> Result<usize, StoreError>;

    /// Every row of an answer.
    ///
    /// # Errors
    /// As [`Database::change`].
    fn rows(&self, sql: &str, values: &[Param<'_>]) -> Result<Vec<Row>, StoreError>;

    /// The first row of an answer.
    ///
    /// # Errors
    /// As [`Database::change`].
    fn row(&self, sql: &str, values: &[Param<'_>]) -> Result<Option<Row>, StoreError> {
        Ok(self.rows(sql, values)?.into_iter().next())
    }

    /// What is left to be done before the connection is closed for good.
    fn finish(&self) {}
}

/// Databases keep signed numbers; none of ours reaches 2^63.
pub(super) fn to_sql(value: u64) -> Result<i64, StoreError> {
    i64::try_from(value).map_err(|_| StoreError::Damaged("a number is above 2^63"))
}

pub(super) fn from_sql(value: i64) -> Result<u64, StoreError> {
    u64::try_from(value).map_err(|_| StoreError::Damaged("a number is negative"))
}
