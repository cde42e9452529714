//! Unfinished ceremonies: running sessions, and shares that await their certificate.
//!
//! A *ceremony* is a key generation, an import or a reshare, and its *certificate* holds the
//! participants' signatures on the result. Each running session has a *slot* that routes messages
//! to it. Nodes start at different moments, so *early* messages are buffered until their slot
//! opens.

pub(crate) mod load;
pub(crate) mod lockstep;
pub(crate) mod record;
pub(crate) mod wire;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use quorate_core::id::{KeyId, NodeId};
use quorate_core::session::{Inbound, Outbound, Recipient};
use quorate_node_state::id::CeremonyId;
use quorate_node_state::keyring::record::SharingPosition;
use quorate_node_state::refusal::NodeRefusal;
use quorate_proto::states::ShareState;
use quorate_proto::v1::{FailureCode, KeyState};
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TrySendError;

use self::lockstep::{GateWaiter, Lockstep};
use self::record::{DkgRequest, UncertifiedShare};
use self::wire::encode_ceremony_message;
use crate::config::Limits;

/// Capacity of a session's message queue.
const INBOX: usize = 256;

/// Placeholder for the dealer until its id is known. Node ids are hashes, so no node has this one.
const DEALER: NodeId = NodeId::from_bytes([0; 32]);

/// Maximum number of buffered messages per peer for ceremonies that have not started here.
const MAX_EARLY: usize = 256;

/// Maximum total size of those messages, in bytes.
const MAX_EARLY_BYTES: usize = 1 << 20;

/// Routing information of a session.
pub(crate) struct SessionSlot {
    pub(crate) request: CeremonyId,
    pub(crate) attempt: u32,
    /// The name of the key; empty for a reshare.
    pub(crate) name: String,
    /// The key and the target position (epoch, attempt) of a reshare.
    pub(crate) reshare: Option<(KeyId, SharingPosition)>,
    /// Set if the session creates pair setups.
    pub(crate) pairs: bool,
    /// The participants, with or without this node.
    pub(crate) peers: BTreeSet<NodeId>,
    /// The dealer of an import. It is not a node, so its messages pass through the coordinator.
    pub(crate) dealer: Option<NodeId>,
}

/// A running session.
struct RunningSession {
    slot: SessionSlot,
    inbox: mpsc::Sender<Inbound>,
    /// All messages sent so far, resent when a tunnel is replaced.
    sent: Vec<Outbound>,
}

/// A received ceremony message, whose session may not have started here yet.
pub(crate) struct EarlyMessage {
    from: NodeId,
    pub(crate) request: CeremonyId,
    pub(crate) attempt: u32,
    pub(crate) envelope: Vec<u8>,
}

/// All unfinished ceremonies.
#[derive(Default)]
pub(crate) struct CeremonyTable {
    running: BTreeMap<CeremonyId, RunningSession>,
    uncertified: BTreeMap<CeremonyId, UncertifiedShare>,
    lockstep: Lockstep,
    early: BTreeMap<NodeId, VecDeque<EarlyMessage>>,
    /// Requests whose key was imported by a dealer.
    imported: BTreeSet<CeremonyId>,
}

impl CeremonyTable {
    /// Adds a stored share that awaits its certificate, whether new or loaded at startup.
    pub(crate) fn restore(&mut self, uncertified: UncertifiedShare) {
        self.uncertified.insert(uncertified.order.request, uncertified);
    }

    /// Removes a share from the pending set, and remembers whether its key was imported.
    pub(crate) fn certified(&mut self, order: &DkgRequest) {
        self.uncertified.remove(&order.request);
        if order.imported {
            self.imported.insert(order.request);
        }
    }

    /// Returns whether this request's key was imported by a dealer, who may still know it.
    pub(crate) fn is_imported(&self, request: &CeremonyId) -> bool {
        self.imported.contains(request)
    }

    pub(crate) fn is_running(&self, request: &CeremonyId) -> bool {
        self.running.contains_key(request)
    }

    pub(crate) fn has_reshares(&self) -> bool {
        self.running.values().any(|session| session.slot.reshare.is_some())
    }

    /// The reshares of a key that are under way.
    pub(crate) fn reshares_of(&self, key: &KeyId) -> Vec<SharingPosition> {
        let reshares = self.running.values().filter_map(|session| session.slot.reshare);
        reshares.filter(|(other, _)| other == key).map(|(_, position)| position).collect()
    }

    pub(crate) fn stop_reshare(&mut self, key: &KeyId, position: SharingPosition) {
        self.running.retain(|_, session| session.slot.reshare != Some((*key, position)));
    }

    /// Returns whether a running session creates pair setups.
    fn makes_pairs(&self) -> bool {
        self.running.values().any(|session| session.slot.pairs)
    }

    /// Returns whether the limit of concurrent key generations, or of reshares, is reached.
    fn is_full(&self, reshares: bool, limits: &Limits) -> bool {
        let limit = if reshares { limits.reshare_sessions } else { limits.dkg_sessions };
        let running = self.running.values();
        let alike = running.filter(|session| session.slot.reshare.is_some() == reshares);
        u64::try_from(alike.count()).unwrap_or(u64::MAX) >= limit
    }

    /// Returns whether another session has to wait.
    pub(crate) fn are_busy(&self, reshare: bool, pairs: bool, limits: &Limits) -> bool {
        self.is_full(reshare, limits) || pairs && self.makes_pairs()
    }

    /// Stops every reshare of a key up to the given position, since none can succeed now.
    pub(crate) fn stop_reshares_through(&mut self, key: &KeyId, position: SharingPosition) {
        let is_over = |slot: &SessionSlot| {
            slot.reshare.is_some_and(|(other, at)| other == *key && at <= position)
        };
        self.running.retain(|_, session| !is_over(&session.slot));
    }

    pub(crate) fn key_states(&self) -> impl Iterator<Item = KeyState> + '_ {
        self.uncertified.values().map(|pending| KeyState {
            name: pending.order.name.clone(),
            scheme: pending.order.purpose.as_str().to_owned(),
            state: ShareState::Pending.to_string(),
            request_id: pending.order.request.as_bytes().to_vec().into(),
            certificate_part: pending.part.clone().into(),
            threshold: pending.order.threshold.into(),
            nodes: pending.order.nodes.iter().copied().map(u32::from).collect(),
            ..KeyState::default()
        })
    }

    /// Buffers a message until its ceremony starts. Each peer has its own buffer, which evicts its
    /// oldest messages, so one peer cannot crowd out the others.
    fn keep_early(&mut self, early: EarlyMessage) {
        if early.envelope.len() > MAX_EARLY_BYTES {
            return;
        }
        let messages = self.early.entry(early.from).or_default();
        messages.push_back(early);
        while messages.len() > MAX_EARLY || bytes(messages) > MAX_EARLY_BYTES {
            messages.pop_front();
        }
    }

    fn take_early(&mut self, request: &CeremonyId, attempt: u32) -> Vec<EarlyMessage> {
        let mut taken = Vec::new();
        for waiting in self.early.values_mut() {
            let all = core::mem::take(waiting).into_iter();
            let (messages, rest): (VecDeque<_>, VecDeque<_>) =
                all.partition(|early| early.request == *request);
            *waiting = rest;
            taken.extend(messages.into_iter().filter(|early| early.attempt == attempt));
        }
        self.early.retain(|_, waiting| !waiting.is_empty());
        taken
    }
}

/// The recipients of a session's message.
pub(crate) struct Recipients {
    pub(crate) nodes: Vec<NodeId>,
    /// Whether the dealer of an import gets it too, through the coordinators.
    pub(crate) dealer: bool,
}

impl CeremonyTable {
    pub(crate) fn is_idle(&self) -> bool {
        self.running.is_empty()
    }

    pub(crate) fn is_running_attempt(&self, request: &CeremonyId, attempt: u32) -> bool {
        self.running.get(request).is_some_and(|running| running.slot.attempt == attempt)
    }

    /// Returns whether a running session makes a key of this name.
    pub(crate) fn is_generating(&self, name: &str) -> bool {
        self.running.values().any(|running| running.slot.name == name)
    }

    /// Returns the generations of this name that a later request replaces. One that has stored its
    /// share is kept: the other members may have finished it.
    pub(crate) fn replaced_by(&self, order: &DkgRequest) -> Vec<CeremonyId> {
        // A request id starts with its creation time.
        let earlier = self.running.range(..order.request);
        let replaced = earlier.filter(|(request, running)| {
            running.slot.name == order.name && !self.uncertified.contains_key(*request)
        });
        replaced.map(|(request, _)| *request).collect()
    }

    /// Stops a running key generation, and returns the name of its key.
    pub(crate) fn stop_generation(&mut self, request: &CeremonyId) -> Option<String> {
        if self.running.get(request)?.slot.reshare.is_some() {
            return None;
        }
        self.running.remove(request).map(|running| running.slot.name)
    }

    pub(crate) fn uncertified(&self, request: &CeremonyId) -> Option<&UncertifiedShare> {
        self.uncertified.get(request)
    }

    pub(crate) fn uncertified_count(&self) -> usize {
        self.uncertified.len()
    }

    pub(crate) const fn lockstep(&mut self) -> &mut Lockstep {
        &mut self.lockstep
    }

    /// Registers a session and queues the messages that arrived before it.
    pub(crate) fn open_slot(
        &mut self,
        slot: SessionSlot,
        limits: &Limits,
    ) -> Result<mpsc::Receiver<Inbound>, NodeRefusal> {
        let reshare = slot.reshare.is_some();
        if self.is_full(reshare, limits) {
            let name = if reshare { "limits.reshare_sessions" } else { "limits.dkg_sessions" };
            return Err(NodeRefusal::unavailable(
                "too many sessions of this kind at once",
                &format!("wait, or raise {name}"),
            ));
        }
        if self.running.contains_key(&slot.request) {
            return Err(NodeRefusal::new(
                FailureCode::Conflict,
                "another attempt is running",
                "wait for it to end",
            ));
        }
        // Two concurrent sessions would create two setups of the same generation.
        if slot.pairs && self.makes_pairs() {
            return Err(NodeRefusal::new(
                FailureCode::Conflict,
                "another session is creating pair setups",
                "wait for it to end",
            ));
        }

        let (inbox, receiver) = mpsc::channel(INBOX);
        for early in self.take_early(&slot.request, slot.attempt) {
            let from = match slot.dealer {
                Some(dealer) if early.from == DEALER => dealer,
                _ => early.from,
            };
            let _ = inbox.try_send(Inbound { from, bytes: early.envelope });
        }

        let running = RunningSession { slot, inbox, sent: Vec::new() };
        let request = running.slot.request;
        self.running.insert(request, running);
        Ok(receiver)
    }

    /// Ends a session, and returns the reshares that no longer wait for it.
    pub(crate) fn close_slot(&mut self, request: &CeremonyId) -> Vec<GateWaiter> {
        self.running.remove(request);
        self.lockstep.leave(request)
    }

    /// Keeps a session's message, to send it again in a new tunnel, and returns its recipients;
    /// `None` if the session has ended.
    pub(crate) fn note_sent(
        &mut self,
        request: &CeremonyId,
        outbound: &Outbound,
        me: NodeId,
    ) -> Option<Recipients> {
        let running = self.running.get_mut(request)?;
        running.sent.push(outbound.clone());
        let nodes = match outbound.to {
            Recipient::Everyone => {
                running.slot.peers.iter().copied().filter(|node| *node != me).collect()
            }
            Recipient::One(node) => vec![node],
        };
        let dealer = outbound.to == Recipient::Everyone && running.slot.dealer.is_some();
        Some(Recipients { nodes, dealer })
    }

    /// Returns every message that running sessions have sent to a node.
    pub(crate) fn messages_sent_to(&self, node: NodeId) -> Vec<Vec<u8>> {
        let mut messages = Vec::new();
        for (request, session) in &self.running {
            if !session.slot.peers.contains(&node) {
                continue;
            }
            for sent in &session.sent {
                if sent.to == Recipient::Everyone || sent.to == Recipient::One(node) {
                    messages.push(encode_ceremony_message(
                        request,
                        session.slot.attempt,
                        &sent.bytes,
                    ));
                }
            }
        }
        messages
    }

    /// Passes a peer's message to its session, or keeps it until that starts.
    pub(crate) fn deliver(&mut self, early: EarlyMessage) {
        let from = early.from;
        match self.running.get(&early.request) {
            Some(running)
                if running.slot.attempt == early.attempt && running.slot.peers.contains(&from) =>
            {
                let inbound = Inbound { from, bytes: early.envelope };
                if let Err(TrySendError::Full(_)) = running.inbox.try_send(inbound) {
                    tracing::warn!(peer = %from, "ceremony message queue is full");
                }
            }
            _ => self.keep_early(early),
        }
    }

    /// Passes a message of an import's dealer to its session, or keeps it until that starts.
    pub(crate) fn deliver_from_dealer(
        &mut self,
        request: CeremonyId,
        attempt: u32,
        envelope: Vec<u8>,
    ) {
        let running = self.running.get(&request);
        match running.map(|running| (running.slot.dealer, running.slot.attempt)) {
            Some((Some(dealer), current)) if current == attempt => {
                let inbound = Inbound { from: dealer, bytes: envelope };
                if let Some(running) = running
                    && running.inbox.try_send(inbound).is_err()
                {
                    tracing::debug!("a message of an import was dropped");
                }
            }
            Some(_) => {
                tracing::debug!("dropped a dealer message for a session that is not an import");
            }
            None => self.keep_early(EarlyMessage { from: DEALER, request, attempt, envelope }),
        }
    }
}

fn bytes(waiting: &VecDeque<EarlyMessage>) -> usize {
    let sizes = waiting.iter().map(|early| early.envelope.len());
    sizes.fold(0, usize::saturating_add)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log_capture::capture_log;

    fn id(byte: u8) -> CeremonyId {
        CeremonyId::from_bytes([byte; 32])
    }

    fn early(from: u8, request: u8, size: usize) -> EarlyMessage {
        EarlyMessage {
            from: NodeId::from_bytes([from; 32]),
            request: id(request),
            attempt: 0,
            envelope: vec![0; size],
        }
    }

    #[test]
    fn a75_early_messages_of_one_peer_do_not_evict_those_of_others() {
        let mut ceremonies = CeremonyTable::default();
        for request in 0..=255 {
            ceremonies.keep_early(early(1, request, 200_000));
        }
        ceremonies.keep_early(early(1, 0, MAX_EARLY_BYTES + 1));
        ceremonies.keep_early(early(2, 7, 5_000));
        let held: usize = ceremonies.early.values().map(bytes).sum();
        assert!(held <= 2 * MAX_EARLY_BYTES, "{held} bytes");
        assert_eq!(ceremonies.take_early(&id(7), 0).len(), 1);
        // A peer's newest messages are kept; messages of another attempt are not returned.
        assert_eq!(ceremonies.take_early(&id(255), 1).len(), 0);
        assert_eq!(ceremonies.take_early(&id(254), 0).len(), 1);
        assert_eq!(ceremonies.take_early(&id(1), 0).len(), 0);
    }

    #[test]
    fn a_closed_queue_is_not_logged_as_full() {
        let slot = SessionSlot {
            request: id(7),
            attempt: 0,
            name: String::new(),
            reshare: None,
            pairs: false,
            peers: [NodeId::from_bytes([1; 32])].into(),
            dealer: None,
        };
        let (inbox, receiver) = mpsc::channel(1);
        let mut ceremonies = CeremonyTable::default();
        ceremonies.running.insert(id(7), RunningSession { slot, inbox, sent: Vec::new() });
        let mut send = || ceremonies.deliver(early(1, 7, 0));

        send();
        assert!(capture_log(&mut send).contains("queue is full"));
        drop(receiver);
        assert_eq!(capture_log(send), "");
    }
}
