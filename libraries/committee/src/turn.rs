//! A host's turn: the exclusive right to change its keys.

use std::sync::Arc;

use futures_util::future::join_all;
use tokio::sync::{OwnedMappedMutexGuard, OwnedMutexGuard};
use tokio::time::Instant;
use tracing::Instrument as _;

use crate::limits::deadline_after;
use crate::node::{Node, shut_down};
use crate::transport::Route;
use crate::worker::Worker;
use crate::{Error, ErrorKind, lock};

/// Exclusive use of the host's shares. The worker's calls block.
pub(crate) struct Turn {
    pub(crate) worker: OwnedMappedMutexGuard<Option<Worker>, Worker>,
    pub(crate) deadline: Instant,
    node: Arc<Node>,
    holder: u16,
    started: Instant,
}

impl Node {
    /// Waits for this host's turn, first come, first served.
    pub(crate) async fn turn(self: &Arc<Self>, holder: u16) -> Result<Turn, Error> {
        let guard = Arc::clone(&self.worker).lock_owned().await;
        self.check_running()?;
        Ok(Turn {
            worker: OwnedMutexGuard::try_map(guard, Option::as_mut).map_err(|_| shut_down())?,
            node: Arc::clone(self),
            holder,
            started: Instant::now(),
            deadline: deadline_after(self.timeouts.turn(self.index)),
        })
    }
}

impl Turn {
    /// Runs proposals for different keys concurrently, and returns the failures by position.
    pub(crate) async fn run(self, routes: Vec<Route>) -> Vec<(u8, Error)> {
        let mut is_ceremony = false;
        let mut runs = Vec::new();
        for route in routes {
            is_ceremony |= route.proposal.request.is_ceremony();
            let span = route.proposal.request.span();
            runs.push(self.run_key(route).instrument(span));
        }
        let failures: Vec<_> = join_all(runs).await.into_iter().filter_map(Result::err).collect();

        // This host's own limits refuse a ceremony before it leaves any record.
        if is_ceremony && failures.iter().any(|(_, error)| error.kind() != ErrorKind::LimitReached)
        {
            self.count_failed_ceremony();
        }
        failures
    }

    async fn run_key(&self, route: Route) -> Result<(), (u8, Error)> {
        let position = route.position;
        let is_ceremony = route.proposal.request.is_ceremony();
        let result = self.worker.run(route).await;
        match &result {
            Ok(()) if is_ceremony => tracing::info!("ceremony completed"),
            Ok(()) => tracing::info!("key synchronised"),
            Err(error) => self.report(error),
        }
        result.map_err(|error| (position, error))
    }

    pub(crate) fn count_failed_ceremony(&self) {
        lock(&self.node.failed_ceremonies).push((self.holder, Instant::now()));
    }

    /// Frees the turn.
    pub(crate) fn finish<T>(self, result: Result<T, Error>) -> Result<T, Error> {
        result.inspect_err(|error| self.report(error))
    }

    /// Logs a failure. A store error stops the host: it may hide a failed check.
    fn report(&self, error: &Error) {
        tracing::warn!(proposer = self.holder, %error, "operation failed");
        if error.kind() == ErrorKind::Store {
            self.node.stop(error.clone());
        }
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.node.stop(ErrorKind::Stopped.with("an operation panicked; restart the host"));
        }
        let elapsed = self.started.elapsed();
        if elapsed >= self.node.timeouts.silence() {
            tracing::warn!(proposer = self.holder, ?elapsed, "slow turn; check its participants");
        }
    }
}
