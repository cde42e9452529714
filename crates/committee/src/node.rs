//! The state that a host's tasks share, and the local rules for admitting a request.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{Mutex as AsyncMutex, OwnedMappedMutexGuard, OwnedMutexGuard, Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use crate::limits::{MAX_FAILED_CEREMONIES_PER_HOUR, MEMBERS, THRESHOLD, Timeouts, deadline_after};
use crate::message::Proposal;
use crate::router::Router;
use crate::signers::Signers;
use crate::worker::{KeyState, Route, Worker};
use crate::{Action, Error, ErrorKind, Members, Request, lock};

type Approval = Pin<Box<dyn Future<Output = Result<(), String>> + Send>>;
pub(crate) type Callback = Arc<dyn Fn(Request) -> Approval + Send + Sync>;

pub(crate) struct Node {
    pub(crate) index: u16,
    pub(crate) members: Members,
    pub(crate) timeouts: Timeouts,
    pub(crate) callback: Callback,
    /// Whether the callback knows [`Action::SignBatch`].
    pub(crate) accepts_batches: bool,
    pub(crate) initial_refreshes: u32,
    pub(crate) router: Mutex<Router>,
    /// Held while this host proposes a turn, because a peer keeps one mailbox for each proposer.
    pub(crate) proposer: AsyncMutex<()>,
    /// By member, so that one peer cannot use up a database or descriptors that callbacks share. A
    /// new connection does not renew them.
    pub(crate) callback_permits: BTreeMap<u16, Semaphore>,
    /// This lock is the host's turn. The worker is removed when the host stops.
    pub(crate) worker: Arc<AsyncMutex<Option<Worker>>>,
    /// The store's public state, so that reading it needs no turn.
    pub(crate) keys: Mutex<BTreeMap<String, Arc<KeyState>>>,
    pub(crate) signers: Signers,
    /// The proposer and time of each recent failed ceremony.
    pub(crate) failed_ceremonies: Mutex<Vec<(u16, Instant)>>,
    pub(crate) stop_cause: watch::Sender<Option<Error>>,
}

impl Node {
    pub(crate) fn peers(&self) -> Vec<u16> {
        (1..=MEMBERS).filter(|index| *index != self.index).collect()
    }

    pub(crate) fn callback_permits(&self, peer: u16) -> Result<&Semaphore, Error> {
        self.callback_permits.get(&peer).ok_or_else(|| Error::unavailable(peer))
    }

    pub(crate) fn key(&self, name: &str) -> Option<Arc<KeyState>> {
        lock(&self.keys).get(name).cloned()
    }

    pub(crate) fn proposal(&self, request: Request) -> Proposal {
        let active = self.key(request.key()).map(|key| (key.public.key_id(), key.public.epoch()));
        Proposal { request, fingerprint: self.members.fingerprint(), active }
    }

    /// Refuses a proposal that this host cannot run, whatever its callback says.
    pub(crate) fn check(&self, proposal: &Proposal) -> Result<(), Error> {
        self.check_running()?;
        let request = &proposal.request;
        if request.is_ceremony() {
            self.check_ceremony(proposal)?;
        }

        let name = request.key();
        let Some(key) = self.key(name) else {
            return match request.action() {
                Action::Generate(_) => Ok(()),
                Action::Replace if proposal.active.is_some() => Ok(()),
                _ => Err(Error::unknown_key(name)),
            };
        };
        match request.action() {
            Action::Sign(_) | Action::SignBatch(_) => request
                .items()
                .iter()
                .try_for_each(|item| item.check(&key.public))
                .map_err(|misuse| ErrorKind::InvalidInput.with(misuse.to_string())),
            Action::Generate(purpose) if *purpose != key.public.purpose() => {
                Err(ErrorKind::InvalidInput
                    .with(format!("key {name} has another purpose; choose another name")))
            }
            _ if key.remaining(&self.members).len() < usize::from(THRESHOLD) => {
                Err(ErrorKind::MembersMismatch.with(format!(
                    "the members file changes several members of key {name}; replace one at a \
                     time, and keep the indices"
                )))
            }
            Action::Generate(_) | Action::Refresh if key.roster != self.members.roster => {
                Err(ErrorKind::ReplacementPending.with(format!(
                    "the members file has a new member; call replace for key {name} at a \
                     remaining member"
                )))
            }
            _ => Ok(()),
        }
    }

    fn check_ceremony(&self, proposal: &Proposal) -> Result<(), Error> {
        if proposal.fingerprint != self.members.fingerprint() {
            return Err(ErrorKind::MembersMismatch
                .with("the members files differ; give all hosts the same cards and restart them"));
        }

        let proposer = proposal.request.proposer();
        let mut ceremonies = lock(&self.failed_ceremonies);
        ceremonies.retain(|(_, time)| time.elapsed() < Duration::from_hours(1));
        let count = ceremonies.iter().filter(|(member, _)| *member == proposer).count();
        if count >= MAX_FAILED_CEREMONIES_PER_HOUR {
            return Err(ErrorKind::LimitReached.with(format!(
                "{count} ceremonies of member {proposer} failed in the last hour; wait, or call at \
                 another member"
            )));
        }
        Ok(())
    }

    /// Runs the callback in its own task, which contains a panic and ends with this future.
    pub(crate) async fn approve(&self, request: &Request) -> Result<(), Error> {
        // A callback that was not written for batches may end in `_ => Ok(())`.
        if matches!(request.action(), Action::SignBatch(_)) && !self.accepts_batches {
            return Err(ErrorKind::Declined.with(
                "declined: this host takes no batches; check them in its callback, and call \
                 Host::with_batches",
            ));
        }

        let callback = Arc::clone(&self.callback);
        let request = match self.key(request.key()) {
            Some(key) => request.clone().with_public(key.public.clone()),
            None => request.clone(),
        };
        let mut task = JoinSet::new();
        task.spawn(async move { callback(request).await });

        let reason = match timeout(self.timeouts.callback(), task.join_next()).await {
            Ok(Some(Ok(Ok(())))) => return Ok(()),
            Ok(Some(Ok(Err(reason)))) => reason,
            Ok(_) => "the callback panicked".to_owned(),
            Err(_) => "the callback timed out".to_owned(),
        };
        Err(ErrorKind::Declined.with(format!("declined: {reason}")))
    }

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

    pub(crate) fn check_running(&self) -> Result<(), Error> {
        self.stop_cause.borrow().clone().map_or(Ok(()), Err)
    }

    /// Stops the host. The first cause is kept.
    pub(crate) fn stop(&self, cause: Error) {
        self.stop_cause.send_modify(|first| {
            first.get_or_insert(cause);
        });
    }

    /// Waits for the running turn of a stopped host, wipes the shares, and releases the store.
    pub(crate) async fn close(&self) {
        let mut worker = self.worker.lock().await;
        self.signers.close().await;
        worker.take();
    }

    pub(crate) async fn stopping(&self) -> Error {
        let mut causes = self.stop_cause.subscribe();
        let cause = causes.wait_for(Option::is_some).await;
        cause.ok().and_then(|cause| cause.clone()).unwrap_or_else(shut_down)
    }
}

pub(crate) fn shut_down() -> Error {
    ErrorKind::Stopped.with("the host was shut down; open and start it again")
}

/// Exclusive use of the host's shares. The worker's calls block.
pub(crate) struct Turn {
    pub(crate) worker: OwnedMappedMutexGuard<Option<Worker>, Worker>,
    pub(crate) deadline: Instant,
    node: Arc<Node>,
    holder: u16,
    started: Instant,
}

impl Turn {
    pub(crate) async fn run(mut self, proposal: Proposal, route: Route) -> Result<(), Error> {
        // Another request may have changed the key since the approval.
        self.node.check(&proposal)?;
        let result = self.worker.run(&proposal, route).await;
        if proposal.request.is_ceremony() && result.is_err() {
            self.count_failed_ceremony();
        }
        self.finish(result)
    }

    pub(crate) fn count_failed_ceremony(&self) {
        lock(&self.node.failed_ceremonies).push((self.holder, Instant::now()));
    }

    /// Frees the turn. A store error first stops the host: it may hide a failed check.
    pub(crate) fn finish<T>(self, result: Result<T, Error>) -> Result<T, Error> {
        result.inspect_err(|error| {
            tracing::warn!(proposer = self.holder, %error, "operation failed");
            if error.kind() == ErrorKind::Store {
                self.node.stop(error.clone());
            }
        })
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
