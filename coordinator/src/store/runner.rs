//! Runs the steps of a store, whatever its database: one thread writes, a few connections read.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    thread::JoinHandle,
};

use tokio::sync::{Semaphore, mpsc, oneshot};

use super::{
    StoreError,
    postgres::Peers,
    sql::{Database, Purpose},
    writer::{self, Finish, Job, WriteMonitor},
};

/// Steps that wait for the writer; further callers wait for room.
const QUEUE: usize = 4_096;

/// A store that runs its steps like this.
pub trait Runs: Send + Sync {
    /// What runs them.
    fn runner(&self) -> &Runner;

    /// What is known of other coordinators that use the database.
    fn peers(&self) -> Option<&Peers> {
        None
    }
}

type Open = dyn Fn() -> Result<Box<dyn Database>, StoreError> + Send + Sync;

/// The connections of a store. Dropping it finishes the steps that were accepted.
pub struct Runner {
    jobs: Option<mpsc::Sender<Job>>,
    thread: Option<JoinHandle<()>>,
    readers: Arc<Readers>,
    pub(super) writes: Arc<WriteMonitor>,
}

struct Readers {
    open: Box<Open>,
    idle: Mutex<Vec<Box<dyn Database>>>,
    /// Bounds what is read and not used yet; further callers wait for their turn.
    turns: Arc<Semaphore>,
}

impl core::fmt::Debug for Runner {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Runner").finish_non_exhaustive()
    }
}

/// What a database says where nothing better can be said of it.
pub(super) fn unavailable(error: &dyn core::fmt::Display) -> StoreError {
    StoreError::Unavailable(error.to_string())
}

impl Runner {
    /// Writes on `writer`, and opens at most so many connections to read.
    ///
    /// # Errors
    /// [`StoreError::Unavailable`] if there is no thread to be had.
    pub(super) fn start(
        writer: Box<dyn Database>,
        readers: usize,
        open: impl Fn() -> Result<Box<dyn Database>, StoreError> + Send + Sync + 'static,
    ) -> Result<Self, StoreError> {
        let (jobs, receiver) = mpsc::channel(QUEUE);
        let writes = Arc::<WriteMonitor>::default();
        let counted = Arc::clone(&writes);
        let thread = std::thread::Builder::new()
            .name("store".into())
            .spawn(move || writer::run(writer, receiver, &counted))
            .map_err(|error| unavailable(&error))?;
        Ok(Self {
            jobs: Some(jobs),
            thread: Some(thread),
            writes,
            readers: Arc::new(Readers {
                open: Box::new(open),
                idle: Mutex::default(),
                turns: Arc::new(Semaphore::new(readers)),
            }),
        })
    }

    /// Runs `work` in the next group of steps; answers when the group is on disk.
    pub(super) async fn write<T: Send + 'static>(
        &self,
        work: impl FnOnce(&dyn Database) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        let (sender, receiver) = oneshot::channel();
        let job: Job = Box::new(move |db| {
            let result = work(db);
            let error = result.as_ref().err().cloned();
            let finish: Finish = Box::new(move |stored| {
                // A caller that has gone away needs no answer; the step stands either way.
                let _gone = sender.send(stored.and(result));
            });
            (error, finish)
        });
        let closed = || StoreError::Unavailable("the step was not stored".into());
        let jobs = self.jobs.as_ref().ok_or_else(closed)?;
        jobs.send(job).await.map_err(|_| closed())?;
        receiver.await.map_err(|_| closed())?
    }

    /// Commits a write that changes no data, on the path that every step takes.
    pub(super) async fn probe(&self) -> Result<(), StoreError> {
        self.write(|db| db.probe()).await?;
        self.writes.probe_succeeded();
        Ok(())
    }

    /// Runs `work` on a reading connection, away from the asynchronous threads.
    pub(super) async fn read<T: Send + 'static>(
        &self,
        work: impl FnOnce(&dyn Database) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        let readers = Arc::clone(&self.readers);
        // Held until the caller goes on, so that nothing piles up behind a busy one; and by the work, which outlives a caller that leaves.
        let turn = Arc::clone(&readers.turns).acquire_owned().await;
        let turn = turn.map_err(|error| unavailable(&error))?;
        let read = tokio::task::spawn_blocking(move || {
            let mut db = readers.take()?;
            db.begin(Purpose::Read)?;
            let result = work(&*db);
            if db.run("ROLLBACK").is_ok() {
                readers.idle().push(db);
            }
            result.map(|found| (found, turn))
        });
        let (found, _turn) = read.await.map_err(|error| unavailable(&error))??;
        Ok(found)
    }
}

impl Drop for Runner {
    fn drop(&mut self) {
        // The last connection to close removes SQLite's write-ahead log, which one that only reads cannot do. Connections to a server must
        // not be closed on an asynchronous thread.
        let idle = core::mem::take(&mut *self.readers.idle());
        let closed = std::thread::spawn(move || drop(idle)).join();
        drop(self.jobs.take());
        let written = self.thread.take().map_or(Ok(()), JoinHandle::join);
        if closed.and(written).is_err() {
            tracing::error!("a thread of the store ended badly");
        }
    }
}

impl Readers {
    fn idle(&self) -> MutexGuard<'_, Vec<Box<dyn Database>>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn take(&self) -> Result<Box<dyn Database>, StoreError> {
        let idle = self.idle().pop();
        idle.map_or_else(|| (self.open)(), Ok)
    }
}
