//! A search condition as SQL. Caller input is only ever bound as a parameter.
//!
//! A query scans the index of one condition, the *leader*, and looks up the others for each entry.

use crate::store::{
    StoreError,
    lists::ListCursor,
    sql::{AsParam, Database, Row, Value},
    steps::pages::clamped,
};

/// A half-open range of list positions, ordered by creation time and row number.
#[derive(Clone, Copy)]
pub(super) struct CursorRange {
    pub(super) from: ListCursor,
    pub(super) before: ListCursor,
}

impl CursorRange {
    /// `number` names the column with the row number.
    fn contains(self, number: &str) -> Sql {
        let ends = [self.from, self.before].map(|end| [end.created_ms, end.number]);
        Sql::new(
            &format!("(created_ms, {number}) >= (?, ?) AND (created_ms, {number}) < (?, ?)"),
            ends.into_iter().flatten().map(|end| Value::Number(clamped(end))),
        )
    }
}

/// An SQL fragment with its bound parameters.
#[derive(Clone, Default, PartialEq)]
pub(super) struct Sql {
    text: String,
    values: Vec<Value>,
}

impl Sql {
    pub(super) fn new(text: &str, values: impl IntoIterator<Item = Value>) -> Self {
        Self::default().push(text, values)
    }

    fn push(mut self, text: &str, values: impl IntoIterator<Item = Value>) -> Self {
        self.text.push_str(text);
        self.values.extend(values);
        self
    }

    fn append(self, other: &Self) -> Self {
        self.push(&other.text, other.values.iter().cloned())
    }

    /// Joins two predicates with `AND`.
    pub(super) fn and(self, other: &Self) -> Self {
        self.push(" AND ", []).append(other)
    }

    fn rows(&self, db: &dyn Database) -> Result<Vec<Row>, StoreError> {
        let values: Vec<_> = self.values.iter().map(AsParam::param).collect();
        db.rows(&self.text, &values)
    }
}

/// The rows of a table that match a predicate. Each row refers to a payment.
#[derive(Clone, PartialEq)]
pub(super) struct Rows {
    pub(super) table: &'static str,
    /// The index to use; `None` for the primary key.
    pub(super) index: Option<&'static str>,
    pub(super) predicate: Sql,
}

impl Rows {
    /// The column with the payment's number.
    fn number(&self) -> &'static str {
        if self.table == "request" { "rowid" } else { "number" }
    }

    fn select(&self, columns: &str, alias: &str) -> Sql {
        let table = self.table;
        let index = self.index.map(|index| format!(" INDEXED BY {index}")).unwrap_or_default();
        Sql::new(&format!("SELECT {columns} FROM {table} AS {alias}{index} WHERE "), [])
            .append(&self.predicate)
    }

    /// Builds a predicate: the rows include the current payment of the driving table, whose SQL
    /// alias is `leader`. It is a scalar subquery, so that no planner turns it into a join.
    fn contains(&self, number: &str) -> Sql {
        let same = format!(
            " AND created_ms = leader.created_ms AND {} = leader.{number} LIMIT 1) IS NOT NULL",
            self.number()
        );
        Sql::new("(", []).append(&self.select("1", "other")).push(&same, [])
    }
}

/// A search condition: an index range of candidates, and a lookup that tests one payment.
#[derive(Clone)]
pub(super) struct Condition {
    /// The index range that lists the candidates.
    pub(super) list: Rows,
    /// Whether that range is ordered by position.
    pub(super) is_ordered: bool,
    /// The lookup; `None` if another condition implies this one.
    pub(super) lookup: Option<Rows>,
}

fn place(mut row: Row) -> Result<ListCursor, StoreError> {
    Ok(ListCursor { created_ms: row.take_u64(0)?, number: row.take_u64(1)? })
}

impl Condition {
    /// Creates a condition that is met by exactly these rows, which are ordered by position.
    pub(super) fn of(rows: Rows) -> Self {
        Self { lookup: Some(rows.clone()), list: rows, is_ordered: true }
    }

    fn within(&self, quantifier: &str, range: CursorRange) -> Sql {
        let number = self.list.number();
        let columns = format!("{quantifier} created_ms, {number}");
        self.list.select(&columns, "leader").and(&range.contains(number))
    }

    /// Returns how far back into `range` the next `max_rows` entries go. An unordered list covers
    /// either the whole range or nothing.
    pub(super) fn scan_bound(
        &self,
        db: &dyn Database,
        range: CursorRange,
        max_rows: usize,
    ) -> Result<Option<ListCursor>, StoreError> {
        let max_rows = [Value::Number(i64::try_from(max_rows).unwrap_or(i64::MAX))];
        if !self.is_ordered {
            let beyond = self.list.select("1", "leader").push(" LIMIT 1 OFFSET ?", max_rows);
            let is_short = beyond.rows(db)?.is_empty();
            return Ok(if is_short { Some(range.from) } else { None });
        }

        let last =
            self.within("ALL", range).push(" ORDER BY 1 DESC, 2 DESC LIMIT 1 OFFSET ?", max_rows);
        match last.rows(db)?.pop() {
            Some(row) => place(row).map(Some),
            None => Ok(Some(range.from)),
        }
    }

    /// Returns the newest positions in this condition's list that meet all conditions.
    pub(super) fn places(
        &self,
        db: &dyn Database,
        all: &[Self],
        range: CursorRange,
        limit: u32,
    ) -> Result<Vec<ListCursor>, StoreError> {
        let mut sql = if self.is_ordered {
            self.within("DISTINCT", range)
        } else {
            // Materialise this list first, or PostgreSQL would scan a longer, ordered one.
            Sql::new("WITH leader AS MATERIALIZED (", [])
                .append(&self.list.select("created_ms, number", "listed"))
                .push(") SELECT DISTINCT created_ms, number FROM leader WHERE ", [])
                .append(&range.contains("number"))
        };

        let lookups = all.iter().filter_map(|condition| condition.lookup.as_ref());
        for rows in lookups.filter(|rows| **rows != self.list) {
            sql = sql.and(&rows.contains(self.list.number()));
        }
        let sql = sql.push(" ORDER BY 1 DESC, 2 DESC LIMIT ?", [Value::Number(limit.into())]);
        sql.rows(db)?.into_iter().map(place).collect()
    }
}
