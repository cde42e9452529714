//! Caches the reads of one policy evaluation, and of the reservation that follows it. Nothing that
//! they show is written in between.
//!
//! The policy asks for one fact at a time, and each would take a round trip. A *rehearsal* runs the
//! same code before the first round trip: it queues every query, and pretends that it has no rows.
//! The real evaluation then finds its results here. It reads any others as it needs them.

use core::cell::{Cell, RefCell};
use std::collections::{BTreeMap, btree_map::Entry};

use crate::store::{
    StoreError,
    sql::{AsParam, Database, Deferred, Kind, Param, Row, Value, owned},
};

/// A query with its values.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct BoundQuery {
    values: Vec<Value>,
    sql: &'static str,
}

impl BoundQuery {
    pub(super) fn new(sql: &'static str, values: &[Param<'_>]) -> Self {
        Self { values: owned(values), sql }
    }

    pub(super) fn ask<'db>(
        &self,
        db: &'db dyn Database,
    ) -> Result<Deferred<'db, Vec<Row>>, StoreError> {
        let values: Vec<_> = self.values.iter().map(AsParam::param).collect();
        db.ask(self.sql, &values)
    }
}

pub(super) struct ReadCache<'db> {
    db: &'db dyn Database,
    results: RefCell<BTreeMap<BoundQuery, Deferred<'db, Vec<Row>>>>,
    pub(super) is_rehearsal: Cell<bool>,
}

impl<'db> ReadCache<'db> {
    pub(super) const fn new(db: &'db dyn Database) -> Self {
        Self { db, results: RefCell::new(BTreeMap::new()), is_rehearsal: Cell::new(false) }
    }

    /// Queues a query that may be needed soon. SQLite has no round trips to save.
    pub(super) fn prefetch(&self, query: BoundQuery) -> Result<(), StoreError> {
        if self.db.kind() == Kind::Postgres
            && let Entry::Vacant(entry) = self.results.borrow_mut().entry(query)
        {
            let result = entry.key().ask(self.db)?;
            entry.insert(result);
        }
        Ok(())
    }

    /// Asks for the rows of a query, and takes them out of the cache.
    pub(super) fn take(&self, query: BoundQuery) -> Result<Deferred<'db, Vec<Row>>, StoreError> {
        if self.is_rehearsal.get() {
            self.prefetch(query)?;
            return Ok(Deferred::ready(Vec::new()));
        }
        match self.results.borrow_mut().remove(&query) {
            Some(result) => Ok(result),
            None => query.ask(self.db),
        }
    }

    /// Returns the rows of a query, and keeps them for the next caller.
    pub(super) fn rows(&self, query: BoundQuery) -> Result<Vec<Row>, StoreError> {
        let rows = self.take(query.clone())?.wait()?;
        if !self.is_rehearsal.get() {
            self.results.borrow_mut().insert(query, Deferred::ready(rows.clone()));
        }
        Ok(rows)
    }

    pub(super) fn row(&self, query: BoundQuery) -> Result<Option<Row>, StoreError> {
        Ok(self.rows(query)?.into_iter().next())
    }
}
