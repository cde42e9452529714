//! Frames over a [`Transport`]: sorts incoming frames by peer and session, and buffers early ones.

use std::collections::{BTreeMap, BTreeSet};

use super::PartyError;
use super::frame::{Frame, Hello};
use super::inbox::Inbox;
use crate::codec::DecodeError;
use crate::envelope::Envelope;
use crate::id::{Attempt, NodeId, SessionId};
use crate::roster::Roster;
use crate::session::{Inbound, Outbound, Recipient, Session, Step};
use crate::{Error, Rejection, Transport};

/// Peers with buffered frames, apart from the participants of the current operation.
const MAX_PEERS: usize = 128;
/// Frames that one [`Link::drain`] receives, so that a flood cannot prolong it.
const MAX_DRAINED: usize = 1024;

/// The result of a handshake.
#[derive(Debug)]
pub(super) struct Agreement {
    /// Covers a fresh nonce of every participant.
    pub(super) session: SessionId,
    /// The hello of every other participant.
    pub(super) hellos: BTreeMap<NodeId, Hello>,
    /// The lowest reshare attempt that all participants may sign.
    pub(super) attempt: Attempt,
}

impl Agreement {
    pub(super) fn peers(&self) -> BTreeSet<NodeId> {
        self.hellos.keys().copied().collect()
    }
}

/// A received frame that the handshake has to act on.
#[derive(Debug)]
pub(super) enum Event {
    /// The peer has started a new handshake.
    Hello(NodeId),
    /// Sender, key name and encoded history.
    History(NodeId, String, Vec<u8>),
    /// Sender, nonce of the declined hello, and reason.
    Decline(NodeId, [u8; 32], u16),
    /// Sender, and nonce of the hello whose operation is not the sender's.
    Mismatch(NodeId, [u8; 32]),
    /// Sender and body of a wallet frame.
    Wallet(NodeId, Vec<u8>),
    /// A frame that does not decode.
    Invalid(NodeId, DecodeError),
}

pub(super) struct Link<T> {
    pub(super) transport: T,
    /// The latest frame for a channel, until the channel takes it.
    pub(super) channel_frame: Option<Inbound>,
    /// An event that ended a channel. The next poll returns it.
    pub(super) deferred: Option<Event>,
    inboxes: BTreeMap<NodeId, Inbox>,
    previous: SessionId,
}

impl<T> core::fmt::Debug for Link<T> {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Link").finish_non_exhaustive()
    }
}

impl<T: Transport<Error: core::error::Error + Send + Sync + 'static>> Link<T> {
    pub(super) const fn new(transport: T) -> Self {
        Self {
            transport,
            channel_frame: None,
            deferred: None,
            inboxes: BTreeMap::new(),
            previous: SessionId::from_bytes([0; 32]),
        }
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.transport.now_ms()
    }

    /// The session of the last complete handshake.
    pub(super) const fn previous(&self) -> SessionId {
        self.previous
    }

    pub(super) async fn send(&mut self, peer: NodeId, frame: &Frame) -> Result<(), PartyError> {
        let to = Recipient::One(peer);
        let bytes = frame.encode();
        let sent = self.transport.send(Outbound { to, bytes }).await;
        sent.map_err(|error| PartyError::Transport(error.into()))
    }

    pub(super) async fn flush(&mut self) -> Result<(), PartyError> {
        self.transport.flush().await.map_err(|error| PartyError::Transport(error.into()))
    }

    /// Receives at most one frame.
    pub(super) async fn poll(
        &mut self,
        participants: &BTreeSet<NodeId>,
        deadline_ms: u64,
    ) -> Result<Option<Event>, PartyError> {
        if self.deferred.is_some() {
            return Ok(self.deferred.take());
        }
        let received = self.transport.receive(deadline_ms).await;
        let received = received.map_err(|error| PartyError::Transport(error.into()))?;
        Ok(received.and_then(|input| self.sort(participants, &input)))
    }

    /// Receives the frames that have arrived, without waiting.
    pub(super) async fn drain(
        &mut self,
        participants: &BTreeSet<NodeId>,
    ) -> Result<(), PartyError> {
        for _ in 0..MAX_DRAINED {
            let received = self.transport.receive(self.now_ms()).await;
            let Some(input) = received.map_err(|error| PartyError::Transport(error.into()))? else {
                break;
            };
            self.sort(participants, &input);
        }
        Ok(())
    }

    fn sort(&mut self, participants: &BTreeSet<NodeId>, input: &Inbound) -> Option<Event> {
        let from = input.from;
        let frame = match Frame::decode(&input.bytes) {
            Ok(frame) => frame,
            Err(error) => return Some(Event::Invalid(from, error)),
        };
        if self.inboxes.len() >= MAX_PEERS && !self.inboxes.contains_key(&from) {
            self.inboxes.retain(|peer, _| participants.contains(peer));
        }
        let inbox = self.inboxes.entry(from).or_default();
        match frame {
            Frame::Hello(hello) => inbox.push_hello(hello).then_some(Event::Hello(from)),
            Frame::Message(session, body) => {
                inbox.push_message(session, body);
                None
            }
            Frame::History(name, body) => Some(Event::History(from, name, body)),
            Frame::Decline(nonce, reason) => Some(Event::Decline(from, nonce, reason)),
            Frame::Mismatch(nonce) => Some(Event::Mismatch(from, nonce)),
            Frame::Wallet(body) => Some(Event::Wallet(from, body)),
            Frame::Channel(bytes) => {
                self.channel_frame = Some(Inbound { from, bytes });
                None
            }
        }
    }

    /// The peer's latest hello, unless it has led to a session already.
    pub(super) fn hello(&self, peer: &NodeId) -> Option<&Hello> {
        self.inboxes.get(peer)?.hello()
    }

    /// Ignores the peer's latest hello and its repeats from now on.
    pub(super) fn retire_hello(&mut self, peer: &NodeId) {
        if let Some(inbox) = self.inboxes.get_mut(peer) {
            inbox.retire_hello();
        }
    }

    /// Takes the next hello whose sharing has not been compared with this node's.
    pub(super) fn next_unanswered(&mut self) -> Option<(NodeId, Hello)> {
        let mut inboxes = self.inboxes.iter_mut();
        inboxes.find_map(|(peer, inbox)| {
            let hello = inbox.hello().filter(|_| !inbox.answered)?.clone();
            inbox.answered = true;
            Some((*peer, hello))
        })
    }

    /// Marks all hellos as unanswered, because this node may have new certificates to send.
    pub(super) fn reset_answers(&mut self) {
        for inbox in self.inboxes.values_mut() {
            inbox.answered = false;
        }
    }

    /// The peers that have not confirmed the session yet.
    pub(super) fn unconfirmed(&self, agreement: &Agreement) -> BTreeSet<NodeId> {
        let confirmation = |peer: &NodeId| self.inboxes.get(peer)?.position(agreement.session);
        let mut peers = agreement.peers();
        peers.retain(|peer| confirmation(peer).is_none());
        peers
    }

    /// Enters a confirmed session: drops each peer's confirmation and what came before it.
    pub(super) fn enter(&mut self, agreement: &Agreement) {
        self.previous = agreement.session;
        for (peer, agreed) in &agreement.hellos {
            if let Some(inbox) = self.inboxes.get_mut(peer) {
                inbox.enter(agreement.session, agreed);
            }
        }
    }

    /// Sends messages of a session to its participants.
    pub(super) async fn deliver(
        &mut self,
        agreement: &Agreement,
        messages: Vec<Outbound>,
    ) -> Result<(), PartyError> {
        for Outbound { to, bytes } in messages {
            let frame = Frame::Message(agreement.session, bytes);
            for peer in agreement.hellos.keys() {
                if [Recipient::Everyone, Recipient::One(*peer)].contains(&to) {
                    self.send(*peer, &frame).await?;
                }
            }
        }
        Ok(())
    }

    /// The next message of the session from one of `senders`, or `None` at the deadline. Fails
    /// early if a peer in `awaited` has started another handshake: it will send nothing more.
    pub(super) async fn receive(
        &mut self,
        agreement: &Agreement,
        senders: &BTreeSet<NodeId>,
        awaited: &BTreeSet<NodeId>,
        deadline_ms: u64,
    ) -> Result<Option<Inbound>, PartyError> {
        let participants = agreement.peers();
        while self.now_ms() < deadline_ms {
            let buffered = senders.iter().find_map(|from| {
                let bytes = self.inboxes.get_mut(from)?.take(agreement.session)?;
                Some(Inbound { from: *from, bytes })
            });
            if buffered.is_some() {
                return Ok(buffered);
            }
            for (peer, agreed) in &agreement.hellos {
                let latest = self.hello(peer).filter(|_| awaited.contains(peer));
                if latest.is_some_and(|hello| hello.nonce != agreed.nonce) {
                    return Err(PartyError::PeerLeft(*peer));
                }
            }
            self.poll(&participants, deadline_ms).await?;
        }
        Ok(None)
    }

    /// Passes the next message to a key generation or reshare, or ticks it at its deadline.
    pub(super) async fn advance<P: Session>(
        &mut self,
        agreement: &Agreement,
        session: &mut P,
    ) -> Result<Step<P::Output>, PartyError> {
        let senders = agreement.peers();
        let awaited = session.waiting_for();
        let deadline_ms = deadline_of(session)?;
        let input = self.receive(agreement, &senders, &awaited, deadline_ms);
        let input = input.await?;
        Ok(crate::driver::advance(session, input, self.now_ms())?)
    }

    /// One broadcast round: sends `own`, and returns it, then one verified envelope of every peer.
    pub(super) async fn exchange(
        &mut self,
        agreement: &Agreement,
        roster: &Roster,
        own: Vec<u8>,
        timeout_ms: u64,
    ) -> Result<Vec<Vec<u8>>, PartyError> {
        let to = Recipient::Everyone;
        let bytes = own.clone();
        self.deliver(agreement, vec![Outbound { to, bytes }]).await?;

        let deadline_ms = self.now_ms().saturating_add(timeout_ms);
        let mut envelopes = vec![own];
        let mut missing = agreement.peers();
        while !missing.is_empty() {
            let input = self.receive(agreement, &missing, &missing, deadline_ms);
            let Some(Inbound { from: peer, bytes }) = input.await? else {
                return Err(Error::TimedOut { missing }.into());
            };

            let source = match Envelope::open(roster, &bytes) {
                Ok(envelope) if envelope.header().from == peer => {
                    missing.remove(&peer);
                    envelopes.push(bytes);
                    continue;
                }
                Ok(_) => Rejection::WrongSender,
                Err(rejection) => rejection,
            };
            return Err(PartyError::InvalidMessage { peer, source });
        }
        Ok(envelopes)
    }
}

pub(super) fn deadline_of(session: &impl Session) -> Result<u64, Error> {
    let deadline_ms = session.deadline_ms();
    deadline_ms.ok_or(Error::Unreachable("a session ended without a result"))
}
