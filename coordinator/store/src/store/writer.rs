//! The writer thread. It runs each queued job in its own savepoint and commits them together, so
//! that many requests share one fsync.

mod monitor;

use std::time::Instant;

use tokio::sync::mpsc;

pub(super) use self::monitor::WriteMonitor;
use super::{
    StoreError,
    sql::{Database, Purpose},
};
use crate::log;

/// Maximum number of jobs per commit, which bounds the wait of the first.
const GROUP: usize = 128;

/// Reports a job's outcome to its caller after the commit succeeds or fails. If the job is dropped
/// before it runs, the caller sees a closed channel.
pub(super) type Finish = Box<dyn FnOnce(Result<(), StoreError>) + Send>;

/// Runs inside the transaction. Its changes are kept unless it returns an error.
pub(super) type Job = Box<dyn FnOnce(&dyn Database) -> (Option<StoreError>, Finish) + Send>;

/// A job that has run and waits for the commit.
struct Pending {
    /// The database refused one of its statements.
    refused: bool,
    finish: Finish,
}

/// Runs until every sender is gone.
pub(super) fn run(
    mut db: Box<dyn Database>,
    mut jobs: mpsc::Receiver<Job>,
    monitor: &WriteMonitor,
) {
    let mut group: Vec<Pending> = Vec::with_capacity(GROUP);
    while let Some(first) = jobs.blocking_recv() {
        let begun = Instant::now();
        monitor.progress();
        let outcome = commit_group(&mut *db, first, &mut jobs, &mut group, monitor);
        if let Err(error) = &outcome {
            log::error!(%error, jobs = group.len(), "failed to commit a group of writes");
            // If the transaction did not begin, the first job was dropped without running.
            monitor.failed(group.len().max(1));
        } else {
            monitor.committed(begun, group.iter().filter(|job| job.refused).count());
        }
        for job in group.drain(..) {
            (job.finish)(outcome.clone());
        }
    }
    db.finish();
}

fn commit_group(
    db: &mut dyn Database,
    first: Job,
    jobs: &mut mpsc::Receiver<Job>,
    group: &mut Vec<Pending>,
    monitor: &WriteMonitor,
) -> Result<(), StoreError> {
    // Roll back even if `begin` fails: the transaction may be open after a lock timeout.
    let begun = db.begin(Purpose::Write);
    let stored = begun
        .and_then(|()| run_group(db, first, jobs, group, monitor))
        .and_then(|()| db.run("COMMIT"));
    if stored.is_err()
        && let Err(error) = db.run("ROLLBACK")
    {
        log::debug!(%error, "rollback failed; the database rolls back by itself");
    }
    stored
}

fn run_group(
    db: &dyn Database,
    first: Job,
    jobs: &mut mpsc::Receiver<Job>,
    group: &mut Vec<Pending>,
    monitor: &WriteMonitor,
) -> Result<(), StoreError> {
    let mut next = Some(first);
    while let Some(job) = next {
        run_one(db, job, group)?;
        monitor.progress();
        next = if group.len() < GROUP { jobs.try_recv().ok() } else { None };
    }
    Ok(())
}

fn run_one(db: &dyn Database, job: Job, group: &mut Vec<Pending>) -> Result<(), StoreError> {
    db.run("SAVEPOINT job")?;
    let (error, finish) = job(db);
    let refused = matches!(error, Some(StoreError::Unavailable(_)));
    group.push(Pending { refused, finish });
    if error.is_some() {
        db.run("ROLLBACK TO SAVEPOINT job")?;
    }
    db.run("RELEASE SAVEPOINT job")?;
    Ok(())
}
