//! A PostgreSQL connection for store steps. If it breaks or its server becomes read-only, it is
//! replaced at the next transaction.

use std::{cell::RefCell, collections::BTreeMap, time::Duration};

use quorate_net::postgres::CallError;

use super::{
    super::{
        StoreError,
        sql::{Database, Deferred, Kind, Param, Purpose, RefusedJobs, Row, owned},
    },
    Address,
    driver::{Reply, Statement},
    pipeline::{Pipeline, ReplySlot},
};

/// The advisory lock held by the writing coordinator: `quorate1` in ASCII.
pub(super) const WRITE_LOCK: i64 = 0x7175_6f72_6174_6531;

/// The settings of every transaction, under which a stalled coordinator cannot block others for long.
/// They end with it, because a pooler may then hand the server connection to another client.
///
/// A prepared statement keeps its plan. One that scans a small table would go on scanning it while a
/// payout fills it, so scans are discouraged. Their cost would then make the server compile queries.
const COMMON_SETTINGS: &str = "SET LOCAL statement_timeout TO '30s'; \
     SET LOCAL idle_in_transaction_session_timeout TO '10s'; \
     SET LOCAL enable_seqscan TO off; SET LOCAL jit TO off";

/// Returns the settings of a transaction that writes: its commit is durable, events record their
/// author, and it may change transfers.
pub(super) fn settings(number: i64) -> String {
    format!(
        "{COMMON_SETTINGS}; SET LOCAL synchronous_commit TO on; SET LOCAL lock_timeout TO '20s'; \
         SET LOCAL quorate.number TO {number}; SET LOCAL quorate.transfers TO 'on'; SET LOCAL quorate.closing TO 'on'"
    )
}

/// The deadline of each statement. It exceeds the `statement_timeout` of [`COMMON_SETTINGS`].
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(35);

pub(super) fn failed(error: &CallError) -> StoreError {
    StoreError::Unavailable(format!("postgres: {error}"))
}

/// A coordinator's connection to the server.
pub(super) struct Server {
    /// See [`Database::number`].
    number: i64,
    pipeline: RefCell<Pipeline>,
    /// The cache of [`Database::last_row`], by query.
    last_rows: RefCell<BTreeMap<&'static str, ReplySlot>>,
}

impl Server {
    pub(super) fn connect(address: &Address, number: i64) -> Result<Self, StoreError> {
        let pipeline = RefCell::new(Pipeline::connect(address)?);
        Ok(Self { number, pipeline, last_rows: RefCell::default() })
    }

    fn reconnect_if_stale(&mut self) -> Result<(), StoreError> {
        let pipeline = self.pipeline.get_mut();
        if pipeline.is_stale() { pipeline.reconnect() } else { Ok(()) }
    }

    fn queue(&self, sql: &str, values: &[Param<'_>]) -> Result<ReplySlot, StoreError> {
        let mut pipeline = self.pipeline.borrow_mut();
        let statement = pipeline.prepare(sql)?;
        pipeline.queue(statement, values)
    }

    fn wait(&self, slot: ReplySlot) -> Result<Reply, StoreError> {
        self.pipeline.borrow_mut().wait(slot)
    }

    fn ask_last_row(&self, sql: &'static str) -> Result<ReplySlot, StoreError> {
        if let Some(slot) = self.last_rows.borrow().get(sql) {
            return Ok(slot.clone());
        }
        let slot = self.queue(sql, &[])?;
        self.last_rows.borrow_mut().insert(sql, slot.clone());
        Ok(slot)
    }
}

impl Database for Server {
    fn kind(&self) -> Kind {
        Kind::Postgres
    }

    fn number(&self) -> Option<i64> {
        Some(self.number)
    }

    fn round_trips(&self) -> u64 {
        self.pipeline.borrow().round_trips
    }

    fn begin(&mut self, purpose: Purpose) -> Result<(), StoreError> {
        let begin = match purpose {
            Purpose::Read => {
                format!("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; {COMMON_SETTINGS}")
            }
            // Each statement must see everything committed before the lock was acquired.
            Purpose::Write => format!(
                "BEGIN ISOLATION LEVEL READ COMMITTED; {}; SELECT pg_advisory_xact_lock({WRITE_LOCK})",
                settings(self.number)
            ),
        };

        self.last_rows.get_mut().clear();
        self.reconnect_if_stale()?;
        let begun = self.pipeline.get_mut().begin(&begin);
        // An idle connection detects a lost server only now. Nothing has run yet, so retrying is
        // safe.
        if begun.is_err() && self.pipeline.get_mut().is_stale() {
            self.reconnect_if_stale()?;
            return self.pipeline.get_mut().begin(&begin);
        }
        begun
    }

    fn begin_job(&self, index: usize) -> Result<(), StoreError> {
        // The job that wrote the cached rows may still be rolled back.
        self.last_rows.borrow_mut().clear();
        self.pipeline.borrow_mut().begin_job(index);
        Ok(())
    }

    fn release_job(&self) -> Result<(), StoreError> {
        self.pipeline.borrow_mut().release_job();
        Ok(())
    }

    fn roll_back_job(&self) -> Result<(), StoreError> {
        self.pipeline.borrow_mut().roll_back_job()
    }

    fn commit(&self) -> Result<RefusedJobs, StoreError> {
        self.pipeline.borrow_mut().commit()
    }

    fn roll_back(&self) -> Result<(), StoreError> {
        self.pipeline.borrow_mut().end("ROLLBACK")
    }

    /// A commit waits for synchronous standbys only if a row was written.
    fn probe(&self) -> Result<(), StoreError> {
        self.run("UPDATE layout SET version = version")
    }

    fn run(&self, sql: &str) -> Result<(), StoreError> {
        self.pipeline.borrow_mut().queue(Statement::Simple(sql.to_owned()), &[]).map(drop)
    }

    fn change_counted(
        &self,
        sql: &str,
        values: &[Param<'_>],
    ) -> Result<Deferred<'_, usize>, StoreError> {
        let slot = self.queue(sql, values)?;
        Ok(Deferred::new(|| Ok(self.wait(slot)?.changed)))
    }

    fn ask(&self, sql: &str, values: &[Param<'_>]) -> Result<Deferred<'_, Vec<Row>>, StoreError> {
        let slot = self.queue(sql, values)?;
        Ok(Deferred::new(|| Ok(self.wait(slot)?.rows)))
    }

    fn last_row(&self, sql: &'static str) -> Result<Option<Row>, StoreError> {
        let reply = self.wait(self.ask_last_row(sql)?)?;
        Ok(reply.rows.into_iter().next())
    }

    fn prefetch_last_row(&self, sql: &'static str) -> Result<(), StoreError> {
        self.ask_last_row(sql).map(drop)
    }

    fn set_last_row(&self, sql: &'static str, row: &[Param<'_>]) {
        let reply = Reply { rows: vec![Row::new(owned(row))], changed: 0 };
        self.last_rows.borrow_mut().insert(sql, ReplySlot::new(reply.into()));
    }
}

#[cfg(test)]
mod tests {
    use super::{super::driver::STATEMENTS, Address, Database as _, Purpose, Server};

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
}
