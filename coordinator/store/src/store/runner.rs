//! Runs store steps on any database, with one writer thread and a pool of read connections.

use std::{any::Any, sync::Arc, thread::JoinHandle};

use parking_lot::Mutex;
use tokio::sync::{Semaphore, mpsc, oneshot};

use super::{
    Answer, StoreError,
    sql::{Database, Purpose},
    writer::{self, Finish, Job, WriteMonitor},
};

/// Capacity of the writer's queue; further callers wait.
const QUEUE: usize = 4_096;

/// A step whose closure and output types are erased, so that the channels and tasks that run steps
/// are compiled once and not for each step.
type ErasedStep = Box<dyn FnOnce(&dyn Database) -> Result<StepOutput, StoreError> + Send>;
type StepOutput = Box<dyn Any + Send>;

fn erase<T: Send + 'static>(
    work: impl FnOnce(&dyn Database) -> Result<T, StoreError> + Send + 'static,
) -> ErasedStep {
    Box::new(move |db| Ok(Box::new(work(db)?)))
}

/// Restores the output type that [`erase`] removed.
fn downcast<T: 'static>(output: Answer<'_, StepOutput>) -> Answer<'_, T> {
    Box::pin(async move {
        match output.await?.downcast() {
            Ok(output) => Ok(*output),
            Err(_) => Err(StoreError::Damaged("a step returned an unexpected type")),
        }
    })
}

type Open = dyn Fn() -> Result<Box<dyn Database>, StoreError> + Send + Sync;

/// The connections of a store. Dropping it finishes the steps that were accepted.
pub(super) struct Runner {
    jobs: Option<mpsc::Sender<Job>>,
    thread: Option<JoinHandle<()>>,
    readers: Arc<Readers>,
    pub(super) writes: Arc<WriteMonitor>,
}

struct Readers {
    open: Box<Open>,
    idle: Mutex<Vec<Box<dyn Database>>>,
    /// Limits the reads in progress or not yet consumed; further callers wait.
    permits: Arc<Semaphore>,
}

impl core::fmt::Debug for Runner {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Runner").finish_non_exhaustive()
    }
}

pub(super) fn unavailable(error: &dyn core::fmt::Display) -> StoreError {
    StoreError::Unavailable(error.to_string())
}

impl Runner {
    /// Starts the writer thread on `writer`. At most `readers` read connections are opened.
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
                permits: Arc::new(Semaphore::new(readers)),
            }),
        })
    }

    /// Runs `work` in the next group commit and returns once that is durable.
    pub(super) fn write<T: Send + 'static>(
        &self,
        work: impl FnOnce(&dyn Database) -> Result<T, StoreError> + Send + 'static,
    ) -> Answer<'_, T> {
        downcast(Box::pin(self.write_erased(erase(work))))
    }

    async fn write_erased(&self, work: ErasedStep) -> Result<StepOutput, StoreError> {
        let (sender, receiver) = oneshot::channel();
        let job: Job = Box::new(move |db| {
            let result = work(db);
            let error = result.as_ref().err().cloned();
            let finish: Finish = Box::new(move |stored| {
                // The caller may have gone; the step's outcome is the same either way.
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

    /// Runs `work` on a read connection, on a blocking thread.
    pub(super) fn read<T: Send + 'static>(
        &self,
        work: impl FnOnce(&dyn Database) -> Result<T, StoreError> + Send + 'static,
    ) -> Answer<'_, T> {
        downcast(Box::pin(self.read_erased(erase(work))))
    }

    async fn read_erased(&self, work: ErasedStep) -> Result<StepOutput, StoreError> {
        let readers = Arc::clone(&self.readers);
        // The permit is held until the caller resumes, so that results do not pile up behind a busy
        // caller. The task holds it meanwhile, because it outlives a cancelled caller.
        let permit = Arc::clone(&readers.permits).acquire_owned().await;
        let permit = permit.map_err(|error| unavailable(&error))?;
        let read = tokio::task::spawn_blocking(move || {
            let mut db = readers.take()?;
            db.begin(Purpose::Read)?;
            let result = work(&*db);
            if db.roll_back().is_ok() {
                readers.idle.lock().push(db);
            }
            result.map(|found| (found, permit))
        });
        let (found, _permit) = read.await.map_err(|error| unavailable(&error))??;
        Ok(found)
    }
}

impl Drop for Runner {
    fn drop(&mut self) {
        // Close the readers first: the last connection removes SQLite's write-ahead log, which a
        // read-only one cannot do.
        self.readers.close_idle();
        drop(self.jobs.take());
        let written = self.thread.take().map_or(Ok(()), JoinHandle::join);
        if written.is_err() {
            tracing::error!("a store thread panicked");
        }
    }
}

impl Drop for Readers {
    fn drop(&mut self) {
        // A read that was running when the store closed has returned its connection since.
        self.close_idle();
    }
}

impl Readers {
    /// Closes the idle connections on a new thread: PostgreSQL's would panic on an async one.
    fn close_idle(&self) {
        let idle = core::mem::take(&mut *self.idle.lock());
        if !idle.is_empty() && std::thread::spawn(move || drop(idle)).join().is_err() {
            tracing::error!("a store thread panicked");
        }
    }

    fn take(&self) -> Result<Box<dyn Database>, StoreError> {
        let idle = self.idle.lock().pop();
        idle.map_or_else(|| (self.open)(), Ok)
    }
}
