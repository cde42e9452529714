//! Queues the statements of a transaction, and confines the failure of one to its *job*:
//! the store step that queued it, which has a savepoint of its own.
//!
//! No job sees a reply before all earlier statements are known to have succeeded. After an error,
//! PostgreSQL refuses every statement, so the failed job's savepoint is still the newest. The
//! pipeline rolls back to it and sends the later jobs' statements again.
//!
//! Two commands succeed even then, so they never follow a statement whose reply is unchecked:
//! `COMMIT` would silently roll back, and `ROLLBACK TO` would undo the wrong job.

use std::sync::{Arc, OnceLock};

use quorate_net::postgres::CallError;
use tokio_postgres::error::{DbError, Severity, SqlState};

use super::{
    Address,
    connection::{CALL_TIMEOUT, failed},
    driver::{Driver, Reply, Statement},
};
use crate::store::{
    StoreError,
    sql::{Param, RefusedJobs, Value, owned},
};

/// The queue is sent when it has this many statements, or this many bytes of values.
const MAX_QUEUED: usize = 4_096;
const MAX_QUEUED_BYTES: usize = 4 << 20;

const ROLL_BACK_JOB: &str = "ROLLBACK TO SAVEPOINT job; RELEASE SAVEPOINT job";

/// The place to which the reply to a queued statement is delivered.
pub(super) type ReplySlot = Arc<OnceLock<Reply>>;

struct QueuedStatement {
    statement: Statement,
    values: Vec<Value>,
    job: Option<usize>,
    /// `None` for a command that controls the transaction.
    reply: Option<ReplySlot>,
}

#[derive(Default)]
struct TransactionState {
    queue: Vec<QueuedStatement>,
    queued_bytes: usize,
    /// The running job. A reader has none.
    job: Option<usize>,
    /// The jobs whose savepoints were rolled back after an error. They may queue nothing more.
    refused: RefusedJobs,
    /// The error after which the transaction can only be rolled back.
    failure: Option<StoreError>,
}

/// A connection with the queue of its open transaction.
pub(super) struct Pipeline {
    address: Address,
    /// See [`Address::generation`].
    generation: u64,
    driver: Driver,
    state: TransactionState,
    pub(super) round_trips: u64,
}

impl Pipeline {
    pub(super) fn connect(address: &Address) -> Result<Self, StoreError> {
        Ok(Self {
            address: address.clone(),
            generation: address.generation(),
            driver: Driver::new(address.connect(CALL_TIMEOUT)?),
            state: TransactionState::default(),
            round_trips: 0,
        })
    }

    pub(super) fn reconnect(&mut self) -> Result<(), StoreError> {
        *self = Self { round_trips: self.round_trips, ..Self::connect(&self.address)? };
        Ok(())
    }

    pub(super) fn is_stale(&self) -> bool {
        self.generation < self.address.generation() || self.driver.connection.is_closed()
    }

    /// Discards the queue, and begins a transaction. The commands are sent alone, so that no
    /// statement can run outside the transaction or its lock, or on another server.
    pub(super) fn begin(&mut self, commands: &str) -> Result<(), StoreError> {
        self.state = TransactionState::default();
        self.round_trips = self.round_trips.saturating_add(1);
        match self.address.run_and_identify(&self.driver.connection, commands) {
            Ok(()) => self.state.failure = self.address.check_pin().err(),
            Err(error) => self.recover(None, &error),
        }
        self.check_job()
    }

    /// Discards the queue, and ends the transaction with this command.
    pub(super) fn end(&mut self, command: &str) -> Result<(), StoreError> {
        self.state = TransactionState::default();
        self.queue_control(command);
        self.flush()
    }

    pub(super) fn commit(&mut self) -> Result<RefusedJobs, StoreError> {
        self.flush()?;
        let refused = core::mem::take(&mut self.state.refused);
        let committed = self.end("COMMIT");

        // Unless the server has refused the commit, it may take effect although its steps fail. The
        // next store waits for its outcome, because it begins with the write lock.
        if committed.is_err() && self.is_stale() {
            self.address.require_restart(&self.driver.connection, "a commit got no answer");
        }
        committed.map(|()| refused)
    }

    pub(super) fn begin_job(&mut self, index: usize) {
        self.state.job = Some(index);
        self.queue_control("SAVEPOINT job");
    }

    pub(super) fn release_job(&mut self) {
        self.end_job("RELEASE SAVEPOINT job");
    }

    pub(super) fn roll_back_job(&mut self) -> Result<(), StoreError> {
        self.flush()?;
        self.end_job(ROLL_BACK_JOB);
        Ok(())
    }

    fn end_job(&mut self, command: &str) {
        // A refused job has no savepoint any more.
        if self.check_job().is_ok() {
            self.queue_control(command);
        }
        self.state.job = None;
    }

    fn queue_control(&mut self, command: &str) {
        self.state.queue.push(QueuedStatement {
            statement: Statement::Simple(command.to_owned()),
            values: Vec::new(),
            job: self.state.job,
            reply: None,
        });
    }

    /// Returns the error that has ended the running job or the whole transaction.
    fn check_job(&self) -> Result<(), StoreError> {
        let refusal = self.state.job.and_then(|job| self.state.refused.get(&job));
        match self.state.failure.as_ref().or(refusal) {
            Some(error) => Err(error.clone()),
            None => Ok(()),
        }
    }

    /// Returns the statement for a text. Only its first use waits for the server.
    pub(super) fn prepare(&mut self, sql: &str) -> Result<Statement, StoreError> {
        if let Some(statement) = self.driver.cached(sql) {
            return Ok(statement);
        }

        // Preparing can fail like a statement, so the running job's savepoint must be the newest.
        self.flush()?;
        self.check_job()?;
        self.round_trips = self.round_trips.saturating_add(1);
        self.driver.prepare(sql).map_err(|error| {
            self.recover(self.state.job, &error);
            failed(&error)
        })
    }

    /// Queues a statement of the running job.
    pub(super) fn queue(
        &mut self,
        statement: Statement,
        values: &[Param<'_>],
    ) -> Result<ReplySlot, StoreError> {
        if self.state.queue.len() >= MAX_QUEUED || self.state.queued_bytes >= MAX_QUEUED_BYTES {
            self.flush()?;
        }
        self.check_job()?;

        let slot = ReplySlot::default();
        let bytes = values.iter().map(Param::size).sum();
        self.state.queued_bytes = self.state.queued_bytes.saturating_add(bytes);
        self.state.queue.push(QueuedStatement {
            statement,
            values: owned(values),
            job: self.state.job,
            reply: Some(Arc::clone(&slot)),
        });
        Ok(slot)
    }

    /// Returns the reply to a statement of the running job.
    pub(super) fn wait(&mut self, slot: ReplySlot) -> Result<Reply, StoreError> {
        if slot.get().is_none() {
            self.flush()?;
        }
        self.check_job()?;
        let reply = Arc::unwrap_or_clone(slot).into_inner();
        reply.ok_or_else(|| StoreError::Unavailable("postgres: a statement got no reply".into()))
    }

    /// Sends the queue and checks every reply. Fails only if the whole transaction has failed.
    fn flush(&mut self) -> Result<(), StoreError> {
        while self.state.failure.is_none() && !self.state.queue.is_empty() {
            self.send_queue();
        }
        self.state.failure.clone().map_or(Ok(()), Err)
    }

    /// Makes one round trip. After an error, the queue holds what must be sent next.
    fn send_queue(&mut self) {
        let sent = core::mem::take(&mut self.state.queue);
        self.state.queued_bytes = 0;
        self.round_trips = self.round_trips.saturating_add(1);
        let statements = sent.iter().map(|queued| (&queued.statement, queued.values.as_slice()));
        let results = self.driver.execute_all(statements);

        let mut unchecked = sent.into_iter().zip(results);
        while let Some((queued, result)) = unchecked.next() {
            match (result, queued.reply) {
                (Ok(reply), Some(slot)) => {
                    slot.get_or_init(|| reply);
                }
                (Ok(_), None) => {}
                (Err(error), Some(_)) => {
                    self.recover(queued.job, &error);
                    let later = unchecked.map(|(later, _)| later);
                    self.state.queue.extend(later.filter(|later| later.job != queued.job));
                    return;
                }
                // After a failed savepoint command, the newest savepoint is unknown.
                (Err(error), None) => return self.recover(None, &error),
            }
        }
    }

    /// Fails only `job` if the server has refused its statement, and otherwise the transaction. The
    /// queue must be empty.
    fn recover(&mut self, job: Option<usize>, error: &CallError) {
        // If the server is gone or demoted, all connections of the store are replaced: readers
        // would otherwise go on reading from the former primary.
        let severity = error.refusal().and_then(DbError::parsed_severity);
        let is_demoted =
            error.refusal().map(DbError::code) == Some(&SqlState::READ_ONLY_SQL_TRANSACTION);
        // A server that ends the session says so before it closes the socket.
        let is_ended = matches!(severity, Some(Severity::Fatal | Severity::Panic));
        if is_demoted || is_ended || self.driver.connection.is_closed() {
            self.address.retire(self.generation);
        }

        // The server knows nothing of an error in the driver, such as a value that cannot be
        // encoded. It has then run the later statements and released the job's savepoint.
        if let Some(job) = job
            && severity == Some(Severity::Error)
        {
            self.state.refused.insert(job, failed(error));
            self.queue_control(ROLL_BACK_JOB);
        } else {
            self.state.failure = Some(failed(error));
        }
    }
}
