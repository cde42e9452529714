//! Long computations run away from the threads that have payments signed, and few at a time.

use tokio::sync::Semaphore;

use super::internal;
use crate::http::Problem;

/// For what takes long with a large policy.
pub(super) static POLICIES: Lane = Lane::new(2);
/// Strangers can fill it, so nothing else waits there.
pub(super) static SIGN_INS: Lane = Lane::new(1);

pub(super) struct Lane(Semaphore);

impl Lane {
    const fn new(at_once: usize) -> Self {
        Self(Semaphore::const_new(at_once))
    }

    /// Work that has begun keeps its place when its caller leaves; work that waits leaves with the caller.
    pub(super) async fn run<T: Send + 'static>(
        &'static self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Problem> {
        let place = self.0.acquire().await.map_err(internal)?;
        let in_place = move || {
            let _held = place;
            work()
        };
        tokio::task::spawn_blocking(in_place).await.map_err(internal)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::Lane;

    #[tokio::test]
    async fn callers_that_leave_start_no_more_than_there_is_room_for() {
        static LANE: Lane = Lane::new(1);
        let (end, ended) = std::sync::mpsc::channel::<()>();
        let (run, ran) = std::sync::mpsc::channel();
        assert!(LANE.run(move || ended.recv()).now_or_never().is_none());
        assert!(LANE.run(move || run.send(())).now_or_never().is_none());
        assert!(ran.recv().is_err());
        drop(end);
        assert_eq!(LANE.run(|| 7).await.ok(), Some(7));
    }
}
