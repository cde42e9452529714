//! The one thread that writes: it takes every job that waits, runs each in its own savepoint and commits them together,
//! so that many requests share one flush to disk.

mod monitor;

use std::time::Instant;

use tokio::sync::mpsc;

pub(super) use self::monitor::WriteMonitor;
use super::{
    StoreError,
    sql::{Database, Purpose},
};

/// Jobs in one commit at most; bounds how long the first of them waits.
const GROUP: usize = 128;

/// Tells the caller of a job how it ended, once the commit has succeeded or failed. A caller whose job is dropped
/// before it ran learns that from its closed channel.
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
            tracing::error!(%error, jobs = group.len(), "a group of steps was not stored");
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
    // A transaction may have begun also where the wait for the others was too long.
    let begun = db.begin(Purpose::Write);
    let stored = begun
        .and_then(|()| run_group(db, first, jobs, group, monitor))
        .and_then(|()| db.run("COMMIT"));
    if stored.is_err()
        && let Err(error) = db.run("ROLLBACK")
    {
        tracing::debug!(%error, "rollback failed; the database rolls back by itself");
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
