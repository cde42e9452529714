//! The links that signer nodes open to the coordinator: the set of connected nodes, calls with
//! deadlines, and the relay between nodes.
//!
//! A certificate only admits a peer to the handshake; the roster's identity key determines which
//! node is on a link. A node is trusted only for statements about itself.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use parking_lot::RwLock;
use quorate_core::{
    id::{NodeId, PartyIndex},
    keys::PublicKeyPackage,
    roster::Roster,
};
use quorate_policy::document::Document;
use quorate_proto::{
    v1::node_frame,
    versions::{TooFarApart, Versions},
};
use tokio::sync::{Semaphore, mpsc};

use self::restarts::Restarts;
use crate::config;

mod batches;
mod handshake;
mod link;
mod recovery;
mod relay;
mod restarts;
mod service;
mod silence;
mod streams;
mod witnesses;

pub(crate) use handshake::version_refusal;
pub(crate) use link::{CallError, Link};
pub(crate) use recovery::RecoveryStreams;
pub use service::LinkService;
pub(crate) use streams::SummaryStreams;
pub(crate) use witnesses::Witnesses;

/// Capacity of the event queue. A full queue slows the links down.
const EVENT_QUEUE: usize = 4_096;

/// An event on a link.
#[derive(Debug)]
pub enum LinkEvent {
    /// A node has authenticated.
    Connected(Arc<Link>),
    /// A node has answered a heartbeat after a call to it timed out.
    Responsive(Arc<Link>),
    /// A node's link has closed.
    Disconnected(Arc<Link>),
    /// A node sent an unsolicited message, or key generation progress.
    Message(Arc<Link>, Box<node_frame::Body>),
}

/// Every connected node, at most one link each.
#[derive(Debug)]
pub struct Links {
    cluster_id: String,
    roster: Arc<Roster>,
    config: config::Links,
    live: RwLock<BTreeMap<u16, Arc<Link>>>,
    /// Nodes whose last handshake was refused because the two builds share no frame version.
    incompatible: RwLock<BTreeMap<u16, TooFarApart>>,
    /// Nodes that the policy in force has retired.
    retired: RwLock<BTreeSet<u16>>,
    /// Nodes that the policy in force does not let sign.
    non_signers: RwLock<BTreeSet<u16>>,
    restarts: Restarts,
    reports: mpsc::Sender<LinkEvent>,
    /// Limits concurrent handshakes, and so the resources that unauthenticated peers can hold.
    handshakes: Arc<Semaphore>,
}

impl Links {
    /// Creates an empty set of links, and the receiver of their events.
    #[must_use]
    pub fn new(
        cluster_id: String,
        roster: Arc<Roster>,
        config: config::Links,
    ) -> (Arc<Self>, mpsc::Receiver<LinkEvent>) {
        let (reports, receiver) = mpsc::channel(EVENT_QUEUE);
        let handshakes = Arc::new(Semaphore::new(roster.len().saturating_mul(2)));
        let links = Self {
            cluster_id,
            roster,
            restarts: Restarts::new(config.restart_grace),
            config,
            live: RwLock::default(),
            incompatible: RwLock::default(),
            retired: RwLock::default(),
            non_signers: RwLock::default(),
            reports,
            handshakes,
        };
        (Arc::new(links), receiver)
    }

    /// The link to the node with this index, if it is connected.
    pub(crate) fn get(&self, index: u16) -> Option<Arc<Link>> {
        self.live.read().get(&index).cloned()
    }

    /// All links, by index.
    pub(crate) fn all(&self) -> Vec<Arc<Link>> {
        self.live.read().values().cloned().collect()
    }

    /// Returns the links of the members of a sharing.
    pub(crate) fn connected_members(&self, package: &PublicKeyPackage) -> Vec<Arc<Link>> {
        package.nodes().values().filter_map(|node| self.by_node(node)).collect()
    }

    /// Returns the number of connected nodes.
    pub(crate) fn count(&self) -> usize {
        self.live.read().len()
    }

    /// Returns the cluster id, which is part of everything that nodes sign.
    pub(crate) fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// Returns the cluster's roster.
    pub(crate) fn roster(&self) -> &Roster {
        &self.roster
    }

    /// Returns the nodes of the roster that are not retired, ascending.
    pub(crate) fn members(&self) -> impl Iterator<Item = PartyIndex> {
        let all = self.roster.by_index().map(|(index, _)| index);
        all.filter(|index| !self.is_retired(index.get()))
    }

    pub(crate) fn is_retired(&self, index: u16) -> bool {
        self.retired.read().contains(&index)
    }

    /// Returns whether the policy in force lets a node sign.
    pub(crate) fn may_sign(&self, index: u16) -> bool {
        !self.non_signers.read().contains(&index)
    }

    /// Returns whether a node without an open link has only just lost it.
    pub(crate) fn may_be_restarting(&self, index: u16) -> bool {
        // A closed link is removed a moment later, which starts the grace period.
        self.get(index).is_some() || self.restarts.is_awaited(index)
    }

    /// Returns the time at which a node last lost its link; `None` if this process has not seen that.
    pub(crate) fn lost_ms(&self, index: u16) -> Option<u64> {
        self.restarts.lost_ms(index)
    }

    /// Takes the signers and the retired nodes from a policy, and ends the links of the latter.
    pub(crate) fn follow_policy(&self, document: &Document) {
        let all = self.roster.by_index().map(|(index, _)| index.get());
        *self.non_signers.write() = all.filter(|node| !document.may_sign(*node)).collect();

        let nodes = document.retired_nodes();
        self.retired.write().clone_from(nodes);
        for link in nodes.iter().filter_map(|index| self.get(*index)) {
            link.close();
        }
    }

    /// Ends every link; used at shutdown.
    pub fn close(&self) {
        for link in self.all() {
            link.close();
        }
    }

    /// Returns the frame versions that a node supports, if it has reported them.
    pub(crate) fn versions(&self, index: u16) -> Option<Versions> {
        match self.get(index) {
            Some(link) => Some(link.versions()),
            None => self.incompatibility(index).map(|apart| apart.theirs),
        }
    }

    /// Returns why a node's last handshake was refused, if it had no version in common.
    pub(crate) fn incompatibility(&self, index: u16) -> Option<TooFarApart> {
        self.incompatible.read().get(&index).copied()
    }

    /// Records that a node's handshake was refused for its versions, or clears that with `None`.
    fn record_incompatibility(&self, index: u16, apart: Option<TooFarApart>) {
        let mut all = self.incompatible.write();
        match apart {
            Some(apart) => all.insert(index, apart),
            None => all.remove(&index),
        };
    }

    /// Registers an authenticated link, and closes the node's older link, if any.
    fn register(&self, link: &Arc<Link>) {
        let old = self.live.write().insert(link.index(), Arc::clone(link));
        if let Some(old) = old {
            tracing::info!(node = old.index(), "a newer link replaces this one");
            old.close();
        }
    }

    /// Removes a link, unless a newer one has replaced it.
    fn remove(&self, link: &Arc<Link>) {
        let mut live = self.live.write();
        if live.get(&link.index()).is_some_and(|current| Arc::ptr_eq(current, link)) {
            live.remove(&link.index());
        }
    }

    /// The link to the node with this id, if it is connected.
    pub(crate) fn by_node(&self, node: &NodeId) -> Option<Arc<Link>> {
        let index = self.roster.index(node)?;
        self.get(index.get())
    }

    async fn report(&self, report: LinkEvent) {
        // Without a receiver the service is shutting down, and the link with it.
        let _closing = self.reports.send(report).await;
    }
}
