//! The state that a host's tasks share, and the local rules for admitting a request.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use quorate_core::id::NodeId;
use quorate_core::party::PoisonTable;
use tokio::sync::{Mutex as AsyncMutex, Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};
use tracing::Instrument as _;

use crate::import::ExpectedImport;
use crate::key_state::KeyState;
use crate::limits::{MAX_CALLBACKS, MAX_FAILED_CEREMONIES_PER_HOUR, MEMBERS, THRESHOLD, Timeouts};
use crate::message::Proposal;
use crate::router::Router;
use crate::signers::Signers;
use crate::worker::Worker;
use crate::{Action, Error, ErrorKind, Members, Purpose, Request, lock};

type Approval = Pin<Box<dyn Future<Output = Result<(), String>> + Send>>;
pub(crate) type Callback = Arc<dyn Fn(Request) -> Approval + Send + Sync>;

pub(crate) struct Node {
    pub(crate) index: u16,
    /// Replaced only under the router's lock, so that every connection is to a current member.
    pub(crate) members: Mutex<Arc<Members>>,
    pub(crate) timeouts: Timeouts,
    pub(crate) callback: Callback,
    /// Whether the callback knows [`Action::SignBatch`].
    pub(crate) accepts_batches: bool,
    pub(crate) initial_refreshes: u32,
    /// The keys that this host's program expects to be imported, by name.
    pub(crate) imports: BTreeMap<String, ExpectedImport>,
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
    /// The members that have failed an ECDSA check.
    pub(crate) blocked: PoisonTable,
    /// The proposer and time of each recent failed ceremony.
    pub(crate) failed_ceremonies: Mutex<Vec<(u16, Instant)>>,
    pub(crate) stop_cause: watch::Sender<Option<Error>>,
}

impl Node {
    pub(crate) fn peers(&self) -> Vec<u16> {
        (1..=MEMBERS).filter(|index| *index != self.index).collect()
    }

    pub(crate) fn members(&self) -> Arc<Members> {
        Arc::clone(&lock(&self.members))
    }

    /// Replaces the members, and disconnects those whose card or address has changed.
    pub(crate) fn set_members(&self, members: Members) -> Result<(), Error> {
        let mut router = lock(&self.router);
        let old = self.members();
        if members.get(self.index) != old.get(self.index) {
            return Err(ErrorKind::InvalidInput.with(format!(
                "the members file changes this host's card; keep it at index {}",
                self.index
            )));
        }

        for peer in self.peers() {
            let is_new = members.get(peer) != old.get(peer);
            // The old member could use up every proposer's limit, and so delay its own replacement.
            if is_new {
                lock(&self.failed_ceremonies).clear();
            }
            if is_new || members.addresses.get(&peer) != old.addresses.get(&peer) {
                router.disconnect(peer);
            }
        }
        *lock(&self.members) = Arc::new(members);
        Ok(())
    }

    pub(crate) fn callback_permits(&self, peer: u16) -> Result<&Semaphore, Error> {
        self.callback_permits.get(&peer).ok_or_else(|| Error::unavailable(peer))
    }

    pub(crate) fn key(&self, name: &str) -> Option<Arc<KeyState>> {
        lock(&self.keys).get(name).cloned()
    }

    pub(crate) fn proposal(&self, request: Request) -> Proposal {
        let key = self.key(request.key());
        let active = key.map(|key| (key.outline().key_id, key.outline().sharing.epoch));
        Proposal { request, fingerprint: self.members().fingerprint(), active }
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
                Action::Generate(_) | Action::Import(_) => Ok(()),
                Action::Replace if proposal.active.is_some() => Ok(()),
                _ => Err(Error::unknown_key(name)),
            };
        };
        let public = key.public()?;
        let members = self.members();
        let taken = |problem| {
            Err(ErrorKind::InvalidInput.with(format!("key {name} {problem}; choose another name")))
        };
        match request.action() {
            Action::Sign(_) | Action::SignBatch(_) => request
                .items()
                .iter()
                .try_for_each(|item| item.check(public))
                .map_err(|misuse| ErrorKind::InvalidInput.with(misuse.to_string())),
            Action::Generate(_) if key.is_imported => Err(imported(name)),
            Action::Generate(purpose) if *purpose != public.purpose() => {
                taken("has another purpose")
            }
            Action::Import(expected) if !expected.describes(public) => taken("is another key"),
            _ if key.remaining(&members).map_err(Error::from_party)?.len() < THRESHOLD.into() => {
                Err(ErrorKind::MembersMismatch.with(format!(
                    "the members file changes several members of key {name}; replace one at a \
                     time, and keep the indices"
                )))
            }
            Action::Replace => Ok(()),
            _ if key.has_members(&members) => Ok(()),
            _ => Err(ErrorKind::ReplacementPending.with(format!(
                "the members file has a new member; call replace for key {name} at a remaining \
                 member"
            ))),
        }
    }

    /// Refuses ECDSA with a peer that has failed a check, before a callback or the peer sees it.
    pub(crate) fn check_unblocked(&self, name: &str, peer: NodeId) -> Result<(), Error> {
        if self.blocked.blocks(&peer)
            && let Some(key) = self.key(name)
            && key.public()?.purpose() == Purpose::Ecdsa
        {
            return Err(Error::blocked(peer));
        }
        Ok(())
    }

    fn check_ceremony(&self, proposal: &Proposal) -> Result<(), Error> {
        if proposal.fingerprint != self.members().fingerprint() {
            return Err(ErrorKind::MembersMismatch
                .with("the members files differ; load the same cards on all hosts"));
        }

        // Whoever has a copy of an imported key can sign alone, so no callback alone admits one.
        let name = proposal.request.key();
        let expected = self.imports.get(name);
        match proposal.request.action() {
            Action::Generate(_) if expected.is_some() => return Err(imported(name)),
            Action::Import(key) if !expected.is_some_and(|import| import.admits(key)) => {
                return Err(ErrorKind::Declined.with(format!(
                    "declined: this host does not expect that key as {name}; name it in \
                     Host::with_import on every host"
                )));
            }
            _ => {}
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

    /// Checks the proposals of a turn and runs their callbacks. Returns the results in order.
    pub(crate) async fn approve_all(&self, proposals: &[Proposal]) -> Vec<Result<(), Error>> {
        let mut approvals = Vec::new();
        for proposal in proposals {
            let approval = async {
                self.check(proposal).inspect_err(log_refusal)?;
                self.approve(&proposal.request).await.inspect_err(log_refusal)
            };
            approvals.push(approval.instrument(proposal.request.span()));
        }
        stream::iter(approvals).buffered(MAX_CALLBACKS).collect().await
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
            Some(key) => request.clone().with_public(key.public()?.clone()),
            None => request.clone(),
        };
        let mut task = JoinSet::new();
        task.spawn(async move { callback(request).await }.in_current_span());

        let reason = match timeout(self.timeouts.callback(), task.join_next()).await {
            Ok(Some(Ok(Ok(())))) => {
                tracing::info!("request approved");
                return Ok(());
            }
            Ok(Some(Ok(Err(reason)))) => reason,
            Ok(_) => "the callback panicked".to_owned(),
            Err(_) => "the callback timed out".to_owned(),
        };
        Err(ErrorKind::Declined.with(format!("declined: {reason}")))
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

/// A callback's reason may quote the proposer, so it is logged as an escaped string.
pub(crate) fn log_refusal(error: &Error) {
    tracing::info!(error = error.to_string(), "request refused");
}

fn imported(name: &str) -> Error {
    ErrorKind::InvalidInput.with(format!(
        "key {name} is imported, not generated; read it with Committee::key, or choose another name"
    ))
}
