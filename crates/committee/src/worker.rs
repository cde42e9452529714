//! Runs approved requests on the core's `Party`. Every call here blocks its thread.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::mpsc::RecvTimeoutError;
use std::time::{Duration, SystemTime};

use quorate_core::Transport;
use quorate_core::id::{Epoch, NodeId};
use quorate_core::identity::{IdentityKey, IdentityPublic};
use quorate_core::party::channel::PairSigner;
use quorate_core::party::{Party, PartyError, RecordStore as _, ReshareSpec};
use quorate_core::roster::Roster;
use quorate_core::session::{Inbound, Outbound, Recipient};
use tokio::time::Instant;

use crate::limits::{MAX_FRAMES_SENT, MAX_HELD_SHARES, THRESHOLD, Timeouts};
use crate::message::{AttemptId, Body, Message, Proposal};
use crate::node::Node;
use crate::refresh_limit::HistoryCheckpoint;
use crate::router::FrameReceiver;
use crate::store::HostStore;
use crate::{Action, Error, ErrorKind, Members, PublicKeyPackage, Request, lock};

/// The public state of a stored key.
pub(crate) struct KeyState {
    pub(crate) public: PublicKeyPackage,
    pub(crate) roster: Roster,
    /// Whether all members or both dealers agreed on this key. A member can split a generation.
    pub(crate) is_confirmed: bool,
    holds_active: bool,
}

impl KeyState {
    /// The key's members that `members` lists unchanged.
    pub(crate) fn remaining(&self, members: &Members) -> Vec<IdentityPublic> {
        let holders = self.roster.members();
        let remaining = holders.filter(|holder| members.get(holder.index.get()) == Some(holder));
        remaining.map(|member| member.identity).collect()
    }
}

pub(crate) struct Worker {
    pub(crate) party: Party<HostStore, TurnTransport>,
    store: HostStore,
}

impl Worker {
    pub(crate) async fn open(
        identity: IdentityKey,
        store: HostStore,
        timeouts: Timeouts,
    ) -> Result<Self, PartyError> {
        let transport = TurnTransport { route: None, opened: Instant::now() };
        let mut party = Party::open(identity, store.clone(), transport).await?;
        party.start_counter().await?;
        Ok(Self { party: party.with_timeout_ms(millis(timeouts.work())), store })
    }

    /// Loads all keys. Their shares are read too, so that damage shows before they are needed.
    pub(crate) async fn keys(&mut self) -> Result<BTreeMap<String, Arc<KeyState>>, PartyError> {
        let mut keys = BTreeMap::new();
        for name in self.party.key_names().await? {
            let key = self.key(&name).await?;
            if key.holds_active {
                self.party.share(&name).await?;
            }
            keys.insert(name, key);
        }
        Ok(keys)
    }

    async fn key(&mut self, name: &str) -> Result<Arc<KeyState>, PartyError> {
        let lineage = self.party.lineage(name).await?;
        let confirmed = self.store.get(&confirmation_record(name)).await?;
        // Every member signed a reshare's certificate, so a new member needs no further answer.
        let is_reshared = lineage.holds_active() && !lineage.chain().is_empty();
        // Both dealers agreed on the key. If one withholds the certificate, a signature brings it.
        let is_joining = !lineage.holds_active() && !lineage.held().is_empty();
        Ok(Arc::new(KeyState {
            public: lineage.active().clone(),
            roster: self.party.roster(name).await?,
            is_confirmed: is_reshared
                || is_joining
                || confirmed.is_some_and(|id| *id == lineage.key_id().as_bytes()),
            holds_active: lineage.holds_active(),
        }))
    }

    /// Returns the key's signer, unless this host lacks the active share or knows of a conflict.
    pub(crate) async fn signer(&mut self, name: &str) -> Result<Option<PairSigner>, PartyError> {
        match self.party.pair_signer(name).await {
            Ok(signer) => Ok(Some(signer)),
            Err(error @ (PartyError::Store(_) | PartyError::CorruptRecord { .. })) => Err(error),
            Err(error) => {
                tracing::debug!(name, %error, "the key has no signer");
                Ok(None)
            }
        }
    }

    /// Runs a proposal, and publishes the key's state even if it fails.
    pub(crate) async fn run(&mut self, proposal: &Proposal, route: Route) -> Result<(), Error> {
        let node = Arc::clone(&route.node);
        let peers: Vec<NodeId> = route.peer_ids().map(|(_, id)| id).collect();
        let blocked_before = self.party.blocked_peers();

        self.party.transport_mut().route = Some(route);
        let result = self.operate(&node, proposal, &peers).await;
        self.party.transport_mut().route = None;
        let published = self.publish(&node, &proposal.request).await;

        match result {
            // A shortage of descriptors may have prevented the record of a failed check.
            Err(error)
                if error.kind() == ErrorKind::Busy
                    && self.party.blocked_peers() != blocked_before =>
            {
                Err(ErrorKind::Store.with(error.message))
            }
            Err(error) if error.kind() == ErrorKind::Store => Err(error),
            result => published.map_err(Error::from_party).and(result),
        }
    }

    /// Publishes a key after a turn. A signer stays only if the store shows that it is current.
    async fn publish(&mut self, node: &Node, request: &Request) -> Result<(), PartyError> {
        let name = request.key();
        let signer = self.signer(name).await;
        let is_current =
            matches!(&signer, Ok(Some(signer)) if node.signers.is_current(name, signer));
        if !is_current {
            node.signers.revoke(name).await;
        } else if !request.is_ceremony() {
            return Ok(());
        }

        match self.key(name).await {
            Ok(key) => drop(lock(&node.keys).insert(name.to_owned(), key)),
            Err(PartyError::UnknownKey(_)) => {}
            Err(error) => return Err(error),
        }
        if let Some(signer) = signer?.filter(|_| !is_current) {
            node.signers.publish(name, signer);
        }
        Ok(())
    }

    async fn operate(
        &mut self,
        node: &Node,
        proposal: &Proposal,
        peers: &[NodeId],
    ) -> Result<(), Error> {
        let name = proposal.request.key();
        match proposal.request.action() {
            Action::Sign(_) | Action::SignBatch(_) => {
                for peer in peers {
                    self.party.sync_with(name, *peer).await.map_err(Error::from_party)?;
                }
                return Ok(());
            }
            Action::Generate(_) if node.key(name).is_some() => {}
            Action::Generate(purpose) => {
                let generation =
                    self.party.generate(name, *purpose, &node.members.roster, THRESHOLD);
                generation.await.map_err(Error::from_party)?;
            }
            Action::Refresh => self.refresh(node, name).await?,
            Action::Replace => self.replace(node, proposal).await.map_err(Error::from_party)?,
        }

        // This also gives the certificate to a member that missed the end of an earlier attempt.
        let key_id = self.party.sync(name).await.map_err(Error::from_party)?.key_id();
        let record = confirmation_record(name);
        self.store.put(&record, key_id.as_bytes()).await.map_err(Error::from_party)
    }

    async fn refresh(&mut self, node: &Node, name: &str) -> Result<(), Error> {
        // The members agree on the epoch first, so that the proposer need not name one.
        let active = self.party.sync(name).await.map_err(Error::from_party)?;
        let lineage = self.party.lineage(name).await.map_err(Error::from_party)?;
        if lineage.held().len() >= MAX_HELD_SHARES {
            return Err(ErrorKind::LimitReached.with(format!(
                "too many refreshes of key {name} were aborted; replace the member that aborts them"
            )));
        }

        let checkpoint =
            HistoryCheckpoint::new(&node.members, lineage.chain().len(), SystemTime::now());
        checkpoint.admit_refresh(&mut self.store, name, node.initial_refreshes).await?;
        self.party.refresh(name, next(active.epoch())).await.map(drop).map_err(Error::from_party)
    }

    /// Reshares to this host's own members file. No message can name a roster or a threshold.
    async fn replace(&mut self, node: &Node, proposal: &Proposal) -> Result<(), PartyError> {
        let name = proposal.request.key();
        let roster = &node.members.roster;
        let (key_id, epoch, dealers) = match (node.key(name), proposal.active) {
            (Some(key), _) if key.roster == *roster => {
                tracing::warn!(name, "no member to replace; restart after editing the file");
                return Ok(());
            }
            (Some(key), _) => {
                (key.public.key_id(), key.public.epoch(), key.remaining(&node.members))
            }
            // A new member stores the key only after both dealers have agreed with this claim.
            (None, Some((key_id, epoch))) => {
                let others = roster.members().filter(|member| member.index.get() != node.index);
                (key_id, epoch, others.map(|member| member.identity).collect())
            }
            (None, None) => return Err(PartyError::UnknownKey(name.to_owned())),
        };

        let after = |epoch| {
            ReshareSpec::new(key_id, next(epoch), dealers.clone(), roster.clone(), THRESHOLD)
        };
        match self.party.reshare(name, &after(epoch)?).await {
            // The epoch came from a dealer that had missed the end of a refresh.
            Err(PartyError::EpochMismatch { active, .. }) => {
                self.party.reshare(name, &after(active.epoch)?).await.map(drop)
            }
            result => result.map(drop),
        }
    }
}

fn confirmation_record(name: &str) -> String {
    format!("confirmed.{name}")
}

const fn next(epoch: Epoch) -> Epoch {
    Epoch(epoch.0.saturating_add(1))
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// The path of one attempt's frames.
pub(crate) struct Route {
    pub(crate) node: Arc<Node>,
    pub(crate) id: AttemptId,
    pub(crate) peers: Vec<u16>,
    pub(crate) frames: FrameReceiver,
    pub(crate) deadline: Instant,
    /// The number of frames sent so far.
    pub(crate) sent: usize,
}

impl Route {
    fn peer_ids(&self) -> impl Iterator<Item = (u16, NodeId)> {
        let members = self.node.members.roster.by_index().map(|(index, id)| (index.get(), id));
        members.filter(|(index, _)| self.peers.contains(index))
    }
}

/// A transport that reaches only the participants of the current turn.
pub(crate) struct TurnTransport {
    route: Option<Route>,
    opened: Instant,
}

impl TurnTransport {
    fn route(&mut self) -> io::Result<&mut Route> {
        let route = self.route.as_mut().filter(|route| Instant::now() < route.deadline);
        route.ok_or_else(|| io::Error::other("the turn has expired"))
    }
}

impl Transport for TurnTransport {
    type Error = io::Error;

    fn now_ms(&self) -> u64 {
        millis(self.opened.elapsed())
    }

    async fn send(&mut self, outbound: Outbound) -> io::Result<()> {
        let route = self.route()?;
        route.sent = route.sent.saturating_add(1);
        if route.sent > MAX_FRAMES_SENT {
            return Err(io::Error::other("the turn has sent too many frames"));
        }

        let message = Message { id: route.id, body: Body::Frame(outbound.bytes) };
        for (peer, id) in route.peer_ids() {
            if [Recipient::Everyone, Recipient::One(id)].contains(&outbound.to) {
                lock(&route.node.router).send(peer, &message);
            }
        }
        Ok(())
    }

    async fn receive(&mut self, deadline_ms: u64) -> io::Result<Option<Inbound>> {
        let remaining = Duration::from_millis(deadline_ms.saturating_sub(self.now_ms()));
        let route = self.route()?;
        match route.frames.recv_timeout(remaining) {
            Ok(frame) => {
                let sender = route.peer_ids().find(|(peer, _)| *peer == frame.peer);
                Ok(sender.map(|(_, from)| Inbound { from, bytes: frame.value }))
            }
            Err(RecvTimeoutError::Timeout) => Ok(None),
            Err(RecvTimeoutError::Disconnected) => Err(io::Error::other("the attempt has ended")),
        }
    }
}
