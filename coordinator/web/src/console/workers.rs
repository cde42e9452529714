//! Bounded pools that run long computations off the threads that sign payments.

use quorate_coordinator_engine::tasks::spawn_blocking;
use tokio::sync::Semaphore;

use super::internal;
use crate::http::Problem;

/// The pool for work that is slow for a large policy.
pub(super) static POLICIES: WorkerPool = WorkerPool::new(2);
/// The pool for sign-ins. Unauthenticated callers can fill it, so nothing else uses it.
pub(super) static SIGN_INS: WorkerPool = WorkerPool::new(1);

pub(super) struct WorkerPool(Semaphore);

impl WorkerPool {
    const fn new(at_once: usize) -> Self {
        Self(Semaphore::const_new(at_once))
    }

    /// Runs `work` in a slot. If the caller is cancelled, running work keeps its slot and queued
    /// work is dropped.
    pub(super) async fn run<T: Send + 'static>(
        &'static self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Problem> {
        let slot = self.0.acquire().await.map_err(internal)?;
        let in_slot = move || {
            let _held = slot;
            work()
        };
        spawn_blocking(in_slot).await.map_err(internal)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::WorkerPool;

    #[tokio::test]
    async fn cancelled_callers_do_not_exceed_the_pool_size() {
        static LANE: WorkerPool = WorkerPool::new(1);
        let (end, ended) = std::sync::mpsc::channel::<()>();
        let (run, ran) = std::sync::mpsc::channel();
        assert!(LANE.run(move || ended.recv()).now_or_never().is_none());
        assert!(LANE.run(move || run.send(())).now_or_never().is_none());
        assert!(ran.recv().is_err());
        drop(end);
        assert_eq!(LANE.run(|| 7).await.ok(), Some(7));
    }
}
