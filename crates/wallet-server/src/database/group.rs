//! Group commit: writes that wait at the same time share one transaction.
//!
//! No write is answered before its group is committed, not even a refusal, because it may depend on
//! an earlier write of the group. A write that took no part is left to its caller, who runs it
//! alone. So a locked row or a failed statement affects no other wallet.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use tokio::sync::oneshot;

use super::{Pool, SqlConnection, failure};
use crate::error::{Result, ServerError};
use crate::lock;

/// Bounds the rows that a stalled replica can keep locked.
const MAX_GROUP: usize = 64;
/// Once writes have waited so long, the next starts their group beside the running one. Otherwise
/// a distant database would limit a replica to one connection.
const MAX_WAIT: Duration = Duration::from_millis(10);

/// Runs a write's statements, and returns the function that answers its caller.
type Write = Box<dyn FnOnce(&mut dyn SqlConnection) -> Result<Answer> + Send>;
/// Takes the result of the commit. Dropping it tells the caller that nothing was written.
type Answer = Box<dyn FnOnce(Result<()>)>;

#[derive(Default)]
struct NextGroup {
    writes: Vec<Write>,
    since: Option<Instant>,
}

impl NextGroup {
    /// Adds a write, and returns whether its caller must start the group without waiting.
    fn push(&mut self, write: Write) -> bool {
        self.writes.push(write);
        self.since.get_or_insert_with(Instant::now);
        self.since.take_if(|since| since.elapsed() > MAX_WAIT).is_some()
    }
}

#[derive(Default)]
pub(super) struct WriteQueue {
    next: Arc<Mutex<NextGroup>>,
    /// Held by the caller whose group is running, so that later writes collect for the next.
    turn: tokio::sync::Mutex<()>,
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
        let (sender, mut answer) = oneshot::channel();
        let write: Write = Box::new(move |sql| {
            let output = if sender.is_closed() { None } else { write(sql)? };
            Ok(Box::new(move |commit: Result<()>| drop(sender.send(commit.map(|()| output)))))
        });
        let is_overdue = lock(&self.writes.next).push(write);

        // Any caller may start the next group, so one that is dropped leaves no other waiting.
        let start_group = async {
            let _turn = if is_overdue { None } else { Some(self.writes.turn.lock().await) };
            // Requests that are ready to run may add their writes.
            tokio::task::yield_now().await;
            self.commit_waiting().await;
        };
        tokio::select! {
            biased;
            answer = &mut answer => return answer.unwrap_or(Ok(None)),
            () = start_group => {}
        }
        answer.await.unwrap_or(Ok(None))
    }

    /// Commits all writes that are waiting when a worker is free.
    async fn commit_waiting(&self) {
        let next = Arc::clone(&self.writes.next);
        let result = self.run(move |sql| {
            let mut writes = std::mem::take(&mut *lock(&next)).writes.into_iter();
            while writes.len() > 0 {
                commit(sql, writes.by_ref().take(MAX_GROUP))?;
            }
            Ok(())
        });

        if let Err(error) = result.await {
            tracing::debug!(%error, "group commit failed; its writes run alone");
            // Without a connection, the worker has not taken them.
            *lock(&self.writes.next) = NextGroup::default();
        }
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
