//! Runs SQL statements with named parameters. Prepared statements are cached by their text.

use quorate_chain_access::driver::Digest;
use quorate_chain_common::database::integer;
use quorate_policy::chain::Chain;
use rusqlite::{
    CachedStatement, OptionalExtension as _, Row, ToSql,
    types::{Assign, FromSql, Null},
};

use super::{MovementState, Stored, Tx};

/// A value that a parameter can have. Unlike [`ToSql`], it covers chains, `u64` and `usize`.
pub(super) trait SqlValue {
    fn encode(&self, target: Assign<'_>) -> rusqlite::Result<()>;
}

impl SqlValue for Chain {
    fn encode(&self, target: Assign<'_>) -> rusqlite::Result<()> {
        self.to_string().to_sql(target)
    }
}

/// SQLite's integers are signed, so a larger height or time becomes the largest of them.
impl SqlValue for u64 {
    fn encode(&self, target: Assign<'_>) -> rusqlite::Result<()> {
        integer(*self).to_sql(target)
    }
}

impl SqlValue for usize {
    fn encode(&self, target: Assign<'_>) -> rusqlite::Result<()> {
        i64::try_from(*self).unwrap_or(i64::MAX).to_sql(target)
    }
}

impl<T: SqlValue> SqlValue for Option<T> {
    fn encode(&self, target: Assign<'_>) -> rusqlite::Result<()> {
        match self {
            Some(value) => value.encode(target),
            None => Null.to_sql(target),
        }
    }
}

impl<T: SqlValue + ?Sized> SqlValue for &T {
    fn encode(&self, target: Assign<'_>) -> rusqlite::Result<()> {
        T::encode(self, target)
    }
}

/// Implements [`SqlValue`] for types that have [`ToSql`] already.
macro_rules! encode_by_to_sql {
    ($($type:ty),+) => {$(
        impl SqlValue for $type {
            fn encode(&self, target: Assign<'_>) -> rusqlite::Result<()> {
                self.to_sql(target)
            }
        }
    )+};
}
encode_by_to_sql!(bool, u32, i64, str, String, [u8], [u8; 20], Digest, Vec<u8>, MovementState);

/// Lets `rusqlite` bind any [`SqlValue`].
impl ToSql for dyn SqlValue + '_ {
    fn to_sql(&self, target: Assign<'_>) -> rusqlite::Result<()> {
        self.encode(target)
    }
}

/// The values of a statement's parameters. [`named`] makes them.
#[derive(Clone, Copy)]
pub(super) struct NamedValues<'a> {
    pub(super) pairs: &'a [(&'a str, &'a dyn SqlValue)],
}

/// The values for a statement without parameters.
pub(super) const NO_VALUES: NamedValues<'static> = NamedValues { pairs: &[] };

/// Makes [`NamedValues`]. `named![chain, height = 7]` binds the variable `chain` to the parameter
/// `:chain`, and 7 to `:height`.
macro_rules! named {
    ($($name:ident $(= $value:expr)?),+ $(,)?) => {
        $crate::watcher::store::NamedValues {
            pairs: &[$((concat!(":", stringify!($name)), &named!(@value $name $(= $value)?))),+],
        }
    };
    // The value of one parameter: the variable of its name, or the given expression.
    (@value $name:ident) => { $name };
    (@value $name:ident = $value:expr) => { $value };
}
pub(super) use named;

/// Prepares a statement. Fails if a parameter has no value, which SQLite would read as null.
pub(super) fn prepare<'tx>(
    tx: &'tx Tx<'_>,
    sql: &str,
    values: NamedValues<'_>,
) -> Stored<CachedStatement<'tx>> {
    let statement = tx.prepare_cached(sql)?;
    let expected = statement.parameter_count();
    if values.pairs.len() != expected {
        return Err(rusqlite::Error::InvalidParameterCount(values.pairs.len(), expected).into());
    }
    Ok(statement)
}

pub(super) fn execute(tx: &Tx<'_>, sql: &str, values: NamedValues<'_>) -> Stored<()> {
    prepare(tx, sql, values)?.execute(values.pairs)?;
    Ok(())
}

/// Runs a statement, and returns whether it has changed anything.
pub(super) fn execute_changes(tx: &Tx<'_>, sql: &str, values: NamedValues<'_>) -> Stored<bool> {
    Ok(prepare(tx, sql, values)?.execute(values.pairs)? > 0)
}

/// Returns whether a query has a result.
pub(super) fn exists(tx: &Tx<'_>, sql: &str, values: NamedValues<'_>) -> Stored<bool> {
    Ok(prepare(tx, sql, values)?.exists(values.pairs)?)
}

/// Returns the first result of a query with one column.
pub(super) fn query_value<T: FromSql>(
    tx: &Tx<'_>,
    sql: &str,
    values: NamedValues<'_>,
) -> Stored<Option<T>> {
    Ok(prepare(tx, sql, values)?.query_row(values.pairs, |columns| columns.get(0)).optional()?)
}

/// Returns all results of a query with one column.
pub(super) fn query_values<T: FromSql>(
    tx: &Tx<'_>,
    sql: &str,
    values: NamedValues<'_>,
) -> Stored<Vec<T>> {
    let mut statement = prepare(tx, sql, values)?;
    Ok(statement.query_map(values.pairs, |columns| columns.get(0))?.collect::<Result<_, _>>()?)
}

/// Returns the first result of a query with several columns, as a tuple or a struct.
pub(super) fn query_one<T>(tx: &Tx<'_>, sql: &str, values: NamedValues<'_>) -> Stored<Option<T>>
where
    T: for<'a> TryFrom<&'a Row<'a>, Error = rusqlite::Error>,
{
    Ok(prepare(tx, sql, values)?
        .query_row(values.pairs, |columns| columns.try_into())
        .optional()?)
}

/// Returns all results of a query with several columns, as tuples or structs.
pub(super) fn query_all<T>(tx: &Tx<'_>, sql: &str, values: NamedValues<'_>) -> Stored<Vec<T>>
where
    T: for<'a> TryFrom<&'a Row<'a>, Error = rusqlite::Error>,
{
    let mut statement = prepare(tx, sql, values)?;
    Ok(statement
        .query_map(values.pairs, |columns| columns.try_into())?
        .collect::<Result<_, _>>()?)
}

#[cfg(test)]
mod tests {
    use rusqlite::Connection;

    use super::query_value;

    #[test]
    fn every_parameter_needs_a_value_of_its_name() {
        let mut connection = Connection::open_in_memory().unwrap();
        let tx = connection.transaction().unwrap();
        let subtract = "SELECT :high - :low";
        let low = 2_u64;

        assert_eq!(query_value::<i64>(&tx, subtract, named![low, high = 7_i64]).unwrap(), Some(5));
        assert!(query_value::<Option<i64>>(&tx, subtract, named![low]).is_err());
        assert!(query_value::<Option<i64>>(&tx, subtract, named![low, height = 7_i64]).is_err());
    }
}
