//! Spawning and joining futures.
//!
//! Tokio's task machinery and `FuturesUnordered` are compiled again for every type of future that
//! they are given. These functions box the future first, so that the coordinator has one copy.

use futures_util::{FutureExt as _, future::BoxFuture};
use tokio::{sync::oneshot, task::JoinHandle};
use tokio_util::task::TaskTracker;

/// The background tasks for which a shutdown waits.
#[derive(Clone, Debug, Default)]
pub struct Tasks(TaskTracker);

impl Tasks {
    /// Runs a task to completion and discards its output.
    pub fn spawn(&self, task: impl Future + Send + 'static) -> JoinHandle<()> {
        self.spawn_boxed(Box::pin(task.map(drop)))
    }

    /// Runs a task to completion, even if the receiver of its output is dropped. The receiver fails
    /// if the task panics or the runtime stops.
    pub(crate) fn spawn_with_output<T: Send + 'static>(
        &self,
        task: BoxFuture<'static, T>,
    ) -> oneshot::Receiver<T> {
        let (sender, receiver) = oneshot::channel();
        self.spawn(async move { sender.send(task.await) });
        receiver
    }

    fn spawn_boxed(&self, task: BoxFuture<'static, ()>) -> JoinHandle<()> {
        self.0.spawn(task)
    }

    /// Waits until no task is running.
    pub async fn finish(&self) {
        self.0.close();
        self.0.wait().await;
    }
}

/// Runs `work` on a blocking thread. The receiver fails if it panics or the runtime stops.
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> oneshot::Receiver<T> {
    let (sender, receiver) = oneshot::channel();
    spawn_blocking_boxed(Box::new(move || drop(sender.send(work()))));
    receiver
}

fn spawn_blocking_boxed(work: Box<dyn FnOnce() + Send>) {
    tokio::task::spawn_blocking(work);
}

/// Runs futures concurrently within the calling task, and returns their outputs in input order.
pub(crate) fn join_all<'a, T: Send + 'a>(
    futures: impl IntoIterator<Item: Future<Output = T> + Send + 'a>,
) -> BoxFuture<'a, Vec<T>> {
    Box::pin(join_boxed(futures.into_iter().map(|future| future.boxed()).collect()))
}

async fn join_boxed<T: Send>(futures: Vec<BoxFuture<'_, T>>) -> Vec<T> {
    // Each future writes to its own slot, so that the joined type does not depend on `T`.
    let mut outputs = Vec::new();
    outputs.resize_with(futures.len(), || None);
    let mut writers = Vec::with_capacity(futures.len());
    for (future, output) in futures.into_iter().zip(&mut outputs) {
        writers.push(async move { *output = Some(future.await) }.boxed());
    }
    futures_util::future::join_all(writers).await;
    outputs.into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn joined_futures_run_concurrently_and_keep_their_order() {
        let (sender, receiver) = oneshot::channel();
        let first = async { receiver.await.unwrap() }.boxed();
        let second = async { sender.send(1).map(|()| 2).unwrap() }.boxed();
        assert_eq!(join_all([first, second]).await, [1, 2]);
    }

    #[tokio::test]
    async fn a_task_completes_after_its_caller_is_cancelled() {
        let (tasks, (sender, mut receiver)) = (Tasks::default(), oneshot::channel());
        drop(tasks.spawn_with_output(async { sender.send(()) }.boxed()));
        tasks.finish().await;
        assert_eq!(receiver.try_recv(), Ok(()));
    }
}
