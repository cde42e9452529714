//! Group commit: writes that wait at the same time share one transaction.
//!
//! No write is answered before its group is committed, not even a refusal, because it may depend on
//! an earlier write of the group. A write that took no part is left to its caller, who runs it
//! alone. So a locked row or a failed statement affects no other wallet.

use std::mem;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::oneshot;

use super::{Pool, SqlConnection, failure};
use crate::error::{Result, ServerError};
use crate::lock;

/// Bounds the rows that a stalled replica can keep locked.
const MAX_GROUP: usize = 64;
/// After this time a group starts beside the running one. Otherwise a distant database would limit
/// a replica to one connection.
const MAX_WAIT: Duration = Duration::from_millis(10);

/// Runs a write's statements, and returns the function that answers its caller.
type Write = Box<dyn FnOnce(&mut dyn SqlConnection) -> Result<Answer> + Send>;
/// Takes the result of the commit. Dropping it tells the caller that nothing was written.
type Answer = Box<dyn FnOnce(Result<()>)>;

/// The writes that wait for the next group. Only workers wait on it, so a caller that is dropped or
/// no longer polled delays no other.
#[derive(Default)]
pub(super) struct WriteQueue {
    state: Mutex<QueueState>,
    group_ended: Condvar,
}

#[derive(Default)]
struct QueueState {
    writes: Vec<Write>,
    /// Whether a job that will take `writes` has been sent to the workers.
    has_job: bool,
    running_groups: usize,
}

impl Pool {
    /// Runs `write` in a transaction with other callers' writes, and returns after its commit.
    ///
    /// `write` must not wait for a lock: it returns `None` instead, having changed nothing. The
    /// result is also `None` if the transaction was rolled back.
    pub(crate) async fn run_grouped<T: Send + 'static>(
        &self,
        write: impl FnOnce(&mut dyn SqlConnection) -> Result<Option<T>> + Send + 'static,
    ) -> Result<Option<T>> {
        let (sender, answer) = oneshot::channel();
        lock(&self.writes.state).writes.push(Box::new(move |sql| {
            let output = if sender.is_closed() { None } else { write(sql)? };
            Ok(Box::new(move |commit: Result<()>| drop(sender.send(commit.map(|()| output)))))
        }));

        // Requests that are ready to run may add their writes.
        tokio::task::yield_now().await;
        let slot = self.jobs.reserve().await.map_err(failure)?;
        if self.writes.claim_job() {
            let queue = Arc::clone(&self.writes);
            slot.send(Box::new(move |connection| queue.run_group(connection)));
        } else {
            drop(slot);
        }

        answer.await.unwrap_or(Ok(None))
    }
}

impl WriteQueue {
    /// Returns whether the caller must send a job for the waiting writes.
    fn claim_job(&self) -> bool {
        let mut state = lock(&self.state);
        !state.writes.is_empty() && !mem::replace(&mut state.has_job, true)
    }

    /// Commits the waiting writes, and returns whether the connection can be used again.
    fn run_group(&self, connection: Result<&mut dyn SqlConnection>) -> bool {
        let mut writes = self.start_group().into_iter();
        let result = connection.and_then(|sql| {
            while writes.len() > 0 {
                commit(sql, writes.by_ref().take(MAX_GROUP))?;
            }
            Ok(())
        });

        let mut state = lock(&self.state);
        state.running_groups = state.running_groups.saturating_sub(1);
        self.group_ended.notify_one();
        result.is_ok()
    }

    /// Lets further writes collect while another group runs, and then takes them all.
    fn start_group(&self) -> Vec<Write> {
        let is_busy = |state: &mut QueueState| state.running_groups > 0;
        let waited = self.group_ended.wait_timeout_while(lock(&self.state), MAX_WAIT, is_busy);
        let (mut state, _) = waited.unwrap_or_else(PoisonError::into_inner);

        state.running_groups = state.running_groups.saturating_add(1);
        state.has_job = false;
        mem::take(&mut state.writes)
    }
}

fn commit(sql: &mut dyn SqlConnection, writes: impl Iterator<Item = Write>) -> Result<()> {
    sql.begin()?;
    let answers = writes.map(|write| write(sql)).collect::<Result<Vec<_>>>()?;

    // A failed commit may have taken effect, so its writes fail instead of running again.
    let result = sql.batch("COMMIT");
    for answer in answers {
        answer(match &result {
            Ok(()) => Ok(()),
            Err(ServerError::Database(cause)) => Err(failure(cause.to_string())),
            Err(error) => Err(failure(error.to_string())),
        });
    }
    result
}
