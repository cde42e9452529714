//! Frames over a [`Transport`]: sorts incoming frames by peer and session, and buffers early ones.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::PartyError;
use super::frame::{Frame, Hello, MAX_FRAME};
use crate::envelope::Envelope;
use crate::id::{Attempt, NodeId, SessionId};
use crate::roster::Roster;
use crate::session::{Inbound, Outbound, Recipient, Session, Step};
use crate::{Error, Rejection, Transport};

/// Peers with buffered frames, apart from the participants of the current operation.
const MAX_PEERS: usize = 128;
/// Buffered messages of one peer. The oldest are dropped first.
const MAX_BACKLOG: usize = 64;
const MAX_BACKLOG_BYTES: usize = 2 * MAX_FRAME;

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
}

#[derive(Default)]
struct Inbox {
    hello: Option<Hello>,
    /// Whether the hello has led to a session, and so is out of date.
    consumed: bool,
    /// Whether the hello's sharing has been compared with this node's.
    answered: bool,
    backlog: VecDeque<(SessionId, Vec<u8>)>,
}

impl Inbox {
    fn push(&mut self, session: SessionId, body: Vec<u8>) {
        self.backlog.push_back((session, body));
        while self.backlog.len() > MAX_BACKLOG || self.backlog_bytes() > MAX_BACKLOG_BYTES {
            self.backlog.pop_front();
        }
    }

    fn backlog_bytes(&self) -> usize {
        self.backlog.iter().map(|(_, body)| body.len()).sum()
    }

    fn position(&self, session: SessionId) -> Option<usize> {
        self.backlog.iter().position(|(id, _)| *id == session)
    }
}

pub(super) struct Link<T> {
    transport: T,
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
        Self { transport, inboxes: BTreeMap::new(), previous: SessionId::from_bytes([0; 32]) }
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.transport.now_ms()
    }

    /// The session of the last complete handshake.
    pub(super) const fn previous(&self) -> SessionId {
        self.previous
    }

    pub(super) async fn send(&mut self, peer: NodeId, frame: &Frame) -> Result<(), PartyError> {
        let (to, bytes) = (Recipient::One(peer), frame.encode());
        let sent = self.transport.send(Outbound { to, bytes }).await;
        sent.map_err(|error| PartyError::Transport(error.into()))
    }

    /// Receives at most one frame. Frames that do not decode are dropped.
    pub(super) async fn poll(
        &mut self,
        participants: &BTreeSet<NodeId>,
        deadline_ms: u64,
    ) -> Result<Option<Event>, PartyError> {
        let received = self.transport.receive(deadline_ms).await;
        let received = received.map_err(|error| PartyError::Transport(error.into()))?;
        let Some((from, Ok(frame))) = received.map(|got| (got.from, Frame::decode(&got.bytes)))
        else {
            return Ok(None);
        };
        if self.inboxes.len() >= MAX_PEERS && !self.inboxes.contains_key(&from) {
            self.inboxes.retain(|peer, _| participants.contains(peer));
        }
        let inbox = self.inboxes.entry(from).or_default();
        Ok(match frame {
            Frame::Hello(hello) => {
                let is_new = inbox.hello.as_ref().map(|old| old.nonce) != Some(hello.nonce);
                inbox.hello = Some(hello);
                inbox.consumed = false;
                inbox.answered &= !is_new;
                is_new.then_some(Event::Hello(from))
            }
            Frame::Message(session, body) => {
                inbox.push(session, body);
                None
            }
            Frame::History(name, body) => Some(Event::History(from, name, body)),
        })
    }

    /// The peer's latest hello, unless it has led to a session already.
    pub(super) fn hello(&self, peer: &NodeId) -> Option<&Hello> {
        let inbox = self.inboxes.get(peer).filter(|inbox| !inbox.consumed)?;
        inbox.hello.as_ref()
    }

    /// Takes the next hello whose sharing has not been compared with this node's.
    pub(super) fn next_unanswered(&mut self) -> Option<(NodeId, Hello)> {
        let mut inboxes = self.inboxes.iter_mut();
        inboxes.find_map(|(peer, inbox)| {
            let hello = inbox.hello.as_ref();
            let hello = hello.filter(|_| !inbox.answered && !inbox.consumed)?;
            inbox.answered = true;
            Some((*peer, hello.clone()))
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
            let Some(inbox) = self.inboxes.get_mut(peer) else {
                continue;
            };
            if let Some(confirmation) = inbox.position(agreement.session) {
                inbox.backlog.drain(..=confirmation);
            }
            inbox.consumed = inbox.hello.as_ref().map(|hello| hello.nonce) == Some(agreed.nonce);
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
                let inbox = self.inboxes.get_mut(from)?;
                let (_, bytes) = inbox.backlog.remove(inbox.position(agreement.session)?)?;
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
        let (senders, awaited) = (agreement.peers(), session.waiting_for());
        let deadline_ms = deadline_of(session)?;
        let input = self.receive(agreement, &senders, &awaited, deadline_ms);
        let input = input.await?;
        Ok(crate::driver::advance(session, input, self.now_ms())?)
    }

    /// One broadcast round: sends `own`, and returns it with one verified envelope of every peer.
    pub(super) async fn exchange(
        &mut self,
        agreement: &Agreement,
        roster: &Roster,
        own: Vec<u8>,
        timeout_ms: u64,
    ) -> Result<Vec<Vec<u8>>, PartyError> {
        let (to, bytes) = (Recipient::Everyone, own.clone());
        self.deliver(agreement, vec![Outbound { to, bytes }]).await?;
        let deadline_ms = self.now_ms().saturating_add(timeout_ms);
        let (mut envelopes, mut missing) = (vec![own], agreement.peers());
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
