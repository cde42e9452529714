//! The one thread that writes: it takes every job that waits, runs each in its own savepoint and commits them together,
//! so that many requests share one flush to disk.

use std::time::Instant;

use service::metrics::Writes;
use tokio::sync::mpsc;

use super::{
    StoreError,
    sql::{Database, Purpose},
};

/// Jobs in one commit at most; bounds how long the first of them waits.
const GROUP: usize = 128;

/// Tells the caller of a job how it ended, once the commit has succeeded or failed. A caller whose job is dropped
/// before it ran learns that from its closed channel.
pub(super) type Finish = Box<dyn FnOnce(Result<(), StoreError>) + Send>;

/// Runs inside the transaction; the flag says whether its changes are to be kept.
pub(super) type Job = Box<dyn FnOnce(&dyn Database) -> (bool, Finish) + Send>;

/// Runs until every sender is gone.
pub(super) fn run(mut db: Box<dyn Database>, mut jobs: mpsc::Receiver<Job>, writes: &Writes) {
    let mut finished: Vec<Finish> = Vec::with_capacity(GROUP);
    while let Some(first) = jobs.blocking_recv() {
        let begun = Instant::now();
        let outcome = commit_group(&mut *db, first, &mut jobs, &mut finished);
        if let Err(error) = &outcome {
            tracing::error!(%error, jobs = finished.len(), "a group of steps was not stored");
            writes.failed();
        } else {
            writes.done(begun);
        }
        for finish in finished.drain(..) {
            finish(outcome.clone());
        }
    }
    db.finish();
}

fn commit_group(
    db: &mut dyn Database,
    first: Job,
    jobs: &mut mpsc::Receiver<Job>,
    finished: &mut Vec<Finish>,
) -> Result<(), StoreError> {
    // A transaction may have begun also where the wait for the others was too long.
    let begun = db.begin(Purpose::Write);
    let stored = begun
        .and_then(|()| run_group(db, first, jobs, finished))
        .and_then(|()| db.run("COMMIT"));
    if stored.is_err()
        && let Err(error) = db.run("ROLLBACK")
    {
        tracing::warn!(%error, "a group of steps was not taken back; the database does so itself");
    }
    stored
}

fn run_group(
    db: &dyn Database,
    first: Job,
    jobs: &mut mpsc::Receiver<Job>,
    finished: &mut Vec<Finish>,
) -> Result<(), StoreError> {
    let mut next = Some(first);
    while let Some(job) = next {
        run_one(db, job, finished)?;
        next = if finished.len() < GROUP {
            jobs.try_recv().ok()
        } else {
            None
        };
    }
    Ok(())
}

fn run_one(db: &dyn Database, job: Job, finished: &mut Vec<Finish>) -> Result<(), StoreError> {
    db.run("SAVEPOINT job")?;
    let (keep, finish) = job(db);
    finished.push(finish);
    if !keep {
        db.run("ROLLBACK TO SAVEPOINT job")?;
    }
    db.run("RELEASE SAVEPOINT job")?;
    Ok(())
}
