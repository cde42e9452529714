//! A blocking connection on which every call has a deadline.

use parking_lot::Mutex;
use std::{fmt, future::poll_fn, sync::Arc, time::Duration};

use futures_util::FutureExt as _;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    runtime::Runtime,
    sync::Notify,
    task::{JoinHandle, yield_now},
    time::{sleep, timeout},
};
use tokio_postgres::{AsyncMessage, Client, Error, Socket, error::DbError};
use tokio_util::sync::CancellationToken;

use super::{Connector, describe, hosts::Endpoint, lock, search::SearchHistory};

/// The time for ending a session in an orderly way.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The failure of a call. Unless the server has [refused](Self::refusal) it, it may have run.
#[derive(Debug)]
pub struct CallError {
    server: String,
    cause: Cause,
}

#[derive(Debug)]
enum Cause {
    Driver(Error),
    Deadline(Duration),
    Interrupted,
}

impl CallError {
    /// Returns the server's own error, if it has sent one.
    #[must_use]
    pub fn refusal(&self) -> Option<&DbError> {
        match &self.cause {
            Cause::Driver(error) => error.as_db_error(),
            Cause::Deadline(_) | Cause::Interrupted => None,
        }
    }

    /// Returns the server's host and port.
    #[must_use]
    pub fn server(&self) -> &str {
        &self.server
    }
}

impl fmt::Display for CallError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let server = &self.server;
        match &self.cause {
            Cause::Driver(error) => write!(f, "{server}: {}", describe(error)),
            Cause::Deadline(limit) => write!(
                f,
                "{server}: no answer within {limit:?}; check that server and its synchronous standbys"
            ),
            Cause::Interrupted => write!(f, "{server}: the connection was given up"),
        }
    }
}

impl std::error::Error for CallError {}

/// A client, with the task that reads and writes its socket.
pub(super) struct OpenSocket {
    client: Client,
    task: JoinHandle<Result<(), Error>>,
    notified: Arc<Notify>,
}

impl OpenSocket {
    /// Starts the task on the current runtime. It ends when the client is dropped.
    pub(super) fn spawn<T: AsyncRead + AsyncWrite + Unpin + Send + 'static>(
        (client, mut socket): (Client, tokio_postgres::Connection<Socket, T>),
    ) -> Self {
        let notified = Arc::new(Notify::new());
        let notifier = Arc::clone(&notified);
        let task = tokio::spawn(async move {
            while let Some(message) = poll_fn(|context| socket.poll_message(context)).await {
                if let AsyncMessage::Notification(_) = message? {
                    notifier.notify_one();
                }
            }
            Ok(())
        });
        Self { client, task, notified }
    }
}

/// A connection to the primary. It blocks, so it must be neither used nor dropped on an async
/// thread.
pub struct Connection {
    /// The deadline of each call. It must exceed the server's `statement_timeout`, so that a slow
    /// statement fails alone.
    pub timeout: Duration,
    // Dropped before the socket's task, which waits for that.
    client: Client,
    socket: SocketTask,
    notified: Arc<Notify>,
    interruption: CancellationToken,
    history: Arc<Mutex<SearchHistory>>,
}

/// The task of a connection. It runs only while the caller blocks on the runtime.
struct SocketTask {
    task: JoinHandle<Result<(), Error>>,
    runtime: Runtime,
    endpoint: Endpoint,
}

impl Drop for SocketTask {
    fn drop(&mut self) {
        let closing = async { timeout(CLOSE_TIMEOUT, &mut self.task).await };
        if let Ok(Ok(Err(error))) = self.runtime.block_on(closing) {
            let error = describe(&error);
            tracing::warn!(server = %self.endpoint, error, "a database connection was lost");
        }
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection").field("server", &self.socket.endpoint).finish_non_exhaustive()
    }
}

impl Connection {
    pub(super) fn new(
        connector: &Connector,
        endpoint: Endpoint,
        OpenSocket { client, task, notified }: OpenSocket,
        runtime: Runtime,
        interruption: CancellationToken,
        timeout: Duration,
    ) -> Self {
        let socket = SocketTask { task, runtime, endpoint };
        let history = Arc::clone(&connector.history);
        Self { timeout, client, socket, notified, interruption, history }
    }

    /// Returns the server's host and port.
    #[must_use]
    pub fn server(&self) -> String {
        self.socket.endpoint.to_string()
    }

    /// Returns whether the connection is known to be unusable.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.interruption.is_cancelled() || self.client.is_closed()
    }

    /// Runs a call until the deadline.
    ///
    /// # Errors
    /// The driver's error, or a missed deadline. That closes all connections of the connector.
    pub fn call<T>(
        &self,
        call: impl AsyncFnOnce(&Client) -> Result<T, Error>,
    ) -> Result<T, CallError> {
        self.wait(call(&self.client))
    }

    /// Makes calls in order, in one round trip, and returns the result of each. Each has its own
    /// deadline, from the end of the one before.
    pub fn call_all<'a, I, T, F: Future<Output = Result<T, Error>>>(
        &'a self,
        inputs: impl Iterator<Item = I>,
        call: impl Fn(&'a Client, I) -> F,
    ) -> Vec<Result<T, CallError>> {
        // The first poll fixes a call's place on the wire. A combinator such as `join_all` does not
        // promise an order.
        let mut started = Vec::new();
        for input in inputs {
            let mut call = Box::pin(call(&self.client, input));
            let early_result = call.as_mut().now_or_never();
            started.push((call, early_result));
        }

        let mut results = Vec::with_capacity(started.len());
        for (mut call, early_result) in started {
            // Most replies arrive together with an earlier one, and need no timer.
            results.push(match early_result.or_else(|| call.as_mut().now_or_never()) {
                Some(result) => result.map_err(|error| self.failed(Cause::Driver(error))),
                None => self.wait(call),
            });
        }
        results
    }

    /// Waits until a channel of `LISTEN` has been notified since the last wait, until `stop`
    /// completes, or for `limit`.
    pub fn wait_for_notification(&self, limit: Duration, stop: impl Future<Output = ()>) {
        self.socket.runtime.block_on(async {
            tokio::select! {
                () = self.notified.notified() => {}
                () = stop => {}
                () = self.interruption.cancelled() => {}
                () = sleep(limit) => {}
            }
        });
    }

    fn wait<T>(&self, call: impl Future<Output = Result<T, Error>>) -> Result<T, CallError> {
        self.socket.runtime.block_on(async {
            let cause =
                match timeout(self.timeout, self.interruption.run_until_cancelled(call)).await {
                    Ok(Some(result)) => {
                        return result.map_err(|error| self.failed(Cause::Driver(error)));
                    }
                    Ok(None) => Cause::Interrupted,
                    Err(_) => {
                        lock(&self.history).give_up(&self.socket.endpoint);
                        Cause::Deadline(self.timeout)
                    }
                };

            // Closing the socket now ends the transaction, and frees its locks if the server runs.
            self.socket.task.abort();
            yield_now().await;
            Err(self.failed(cause))
        })
    }

    fn failed(&self, cause: Cause) -> CallError {
        CallError { server: self.server(), cause }
    }
}
