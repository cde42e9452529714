//! The writer thread. It runs each queued job in its own savepoint and commits them together, so
//! that many requests share one fsync.

mod monitor;

use std::time::{Duration, Instant};

use tokio::sync::mpsc;

pub(super) use self::monitor::WriteMonitor;
use super::{
    StoreError,
    sql::{Database, Purpose, RefusedJobs},
};

/// Maximum number of jobs per commit, which bounds the wait of the first.
const GROUP: usize = 128;

/// A group takes no further job after this time, because other coordinators wait for the lock.
const GROUP_TIME: Duration = Duration::from_millis(250);

/// Reports a job's outcome to its caller after the commit succeeds or fails. If the job is dropped
/// before it runs, the caller sees a closed channel.
pub(super) type Finish = Box<dyn FnOnce(Result<(), StoreError>) + Send>;

/// One step, which runs inside the transaction. Its changes are kept unless it returns an error.
pub(super) type Job = Box<dyn FnOnce(&dyn Database) -> (Option<StoreError>, Finish) + Send>;

/// Runs until every sender is gone.
pub(super) fn run(
    mut db: Box<dyn Database>,
    mut jobs: mpsc::Receiver<Job>,
    monitor: &WriteMonitor,
) {
    let mut group: Vec<Finish> = Vec::with_capacity(GROUP);
    while let Some(first) = jobs.blocking_recv() {
        let begun = Instant::now();
        monitor.progress();
        let outcome = commit_group(&mut *db, first, &mut jobs, &mut group, monitor);
        monitor.set_round_trips(db.round_trips());

        match outcome {
            Ok(mut refused) => {
                monitor.committed(begun, refused.len());
                for (index, finish) in group.drain(..).enumerate() {
                    finish(refused.remove(&index).map_or(Ok(()), Err));
                }
            }
            Err(error) => {
                tracing::error!(%error, jobs = group.len(), "failed to commit a group of writes");
                // Roll back even if `begin` failed: the transaction may be open after a lock timeout.
                if let Err(error) = db.roll_back() {
                    tracing::debug!(%error, "rollback failed; the database rolls back by itself");
                }
                // If the transaction did not begin, the first job was dropped without running.
                monitor.failed(group.len().max(1));
                for finish in group.drain(..) {
                    finish(Err(error.clone()));
                }
            }
        }
    }
    db.finish();
}

/// Runs the waiting jobs in one transaction, and adds each to `group`.
fn commit_group(
    db: &mut dyn Database,
    first: Job,
    jobs: &mut mpsc::Receiver<Job>,
    group: &mut Vec<Finish>,
    monitor: &WriteMonitor,
) -> Result<RefusedJobs, StoreError> {
    db.begin(Purpose::Write)?;
    let locked_at = Instant::now();
    let mut refused = RefusedJobs::new();

    let mut next = Some(first);
    while let Some(job) = next {
        let index = group.len();
        db.begin_job(index)?;
        let (error, finish) = job(db);
        group.push(finish);
        match error {
            None => db.release_job()?,
            Some(_) => db.roll_back_job()?,
        }
        // Other errors are answers of the step, which `finish` delivers. This one is a failed write.
        if let Some(error @ StoreError::Unavailable(_)) = error {
            refused.insert(index, error);
        }

        monitor.progress();
        let has_space = group.len() < GROUP && locked_at.elapsed() < GROUP_TIME;
        next = if has_space { jobs.try_recv().ok() } else { None };
    }

    refused.extend(db.commit()?);
    Ok(refused)
}
