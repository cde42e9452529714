//! Routes messages between connections and attempts, without I/O.
//!
//! A mailbox is open only while all its peers stay connected, so no turn outlives a connection.
//! Each proposer has at most one mailbox, and only the attempt's participants reach it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};

use quorate_core::os_rng;
use quorate_core::rand_core::Rng as _;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};

use crate::limits::{ATTEMPT_BUFFER, ATTEMPT_BUFFER_PER_KEY, CONNECTION_BUFFER, MIN_CHARGE};
use crate::message::{AttemptId, Body, Message, Step, reported_error};
use crate::pair_link::PairLink;
use crate::{Error, ErrorKind, lock};

/// The buffer space of an attempt, or of one direction of a connection.
pub(crate) struct Budget(Arc<Semaphore>);

impl Budget {
    pub(crate) fn new(bytes: usize) -> Self {
        Self(Arc::new(Semaphore::new(bytes)))
    }

    pub(crate) fn charge(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        let permits = u32::try_from(bytes.max(MIN_CHARGE)).ok()?;
        Arc::clone(&self.0).try_acquire_many_owned(permits).ok()
    }
}

/// A value from or for a peer. It counts against a [`Budget`] until it is dropped.
pub(crate) struct Buffered<T> {
    pub(crate) peer: u16,
    pub(crate) value: T,
    _charge: OwnedSemaphorePermit,
}

pub(crate) type FrameReceiver = mpsc::UnboundedReceiver<Buffered<Vec<u8>>>;
/// The keys of an attempt that a participant has cancelled, by position, with the first cause.
pub(crate) type CancelledKeys = Arc<Mutex<BTreeMap<u8, Error>>>;

/// The receiving side of an attempt's queues.
pub(crate) struct MailboxReceiver {
    pub(crate) steps: mpsc::UnboundedReceiver<Buffered<Step>>,
    /// One queue for each key. It ends when that key is cancelled.
    pub(crate) frames: Vec<FrameReceiver>,
    pub(crate) cancelled: CancelledKeys,
    /// Set before the queues end, if a peer has cancelled the attempt or is disconnected.
    pub(crate) end: Arc<OnceLock<Error>>,
}

/// The sending side of an attempt's queues. Dropping it interrupts the attempt.
struct Mailbox {
    id: AttemptId,
    peers: Vec<u16>,
    /// Separate from the connections', so that a hostile proposer cannot use up an honest peer's.
    budget: Budget,
    steps: mpsc::UnboundedSender<Buffered<Step>>,
    /// By the position of their key.
    frames: BTreeMap<u8, mpsc::UnboundedSender<Buffered<Vec<u8>>>>,
    cancelled: CancelledKeys,
    end: Arc<OnceLock<Error>>,
}

impl Mailbox {
    /// Queues a step or a frame. An error ends the attempt.
    fn push(&mut self, peer: u16, body: Body) -> Result<(), Error> {
        match body {
            Body::Step(value) => drop(self.steps.send(self.buffer(peer, value, 0)?)),
            Body::Frame(frame) => self.push_frame(peer, 0, frame)?,
            Body::KeyFrame(position, frame) => self.push_frame(peer, position, frame)?,
            Body::Cancel { code, reason } => return Err(reported_error(peer, code, &reason)),
            Body::CancelKey { position, code, reason } => {
                if self.frames.remove(&position).is_some() {
                    let cause = reported_error(peer, code, &reason);
                    lock(&self.cancelled).entry(position).or_insert(cause);
                }
            }
            Body::Propose(_)
            | Body::ProposeAll(_)
            | Body::Approve(_)
            | Body::Channel(_)
            | Body::Reply(_) => {}
        }
        Ok(())
    }

    fn push_frame(&self, peer: u16, position: u8, frame: Vec<u8>) -> Result<(), Error> {
        if let Some(queue) = self.frames.get(&position) {
            let bytes = frame.len();
            drop(queue.send(self.buffer(peer, frame, bytes)?));
        }
        Ok(())
    }

    fn buffer<T>(&self, peer: u16, value: T, bytes: usize) -> Result<Buffered<T>, Error> {
        let charge = self.budget.charge(bytes).ok_or_else(|| {
            ErrorKind::Failed.with("the attempt received too much; check its participants")
        })?;
        Ok(Buffered { peer, value, _charge: charge })
    }
}

struct Link {
    outgoing: mpsc::UnboundedSender<Buffered<Vec<u8>>>,
    budget: Budget,
    pair_link: Arc<PairLink>,
    _open: oneshot::Sender<()>,
}

/// A connection's side of its link.
pub(crate) struct LinkReceiver {
    pub(crate) outgoing: mpsc::UnboundedReceiver<Buffered<Vec<u8>>>,
    /// Resolves when the router drops the link.
    pub(crate) closed: oneshot::Receiver<()>,
}

pub(crate) struct Router {
    links: BTreeMap<u16, Link>,
    last_serial: u64,
    /// Keeps the attempt ids of this process apart from those before a restart.
    nonce_prefix: u64,
    /// By proposer.
    mailboxes: BTreeMap<u16, Mailbox>,
}

impl Router {
    pub(crate) fn new() -> Self {
        let nonce_prefix = os_rng().next_u64();
        Self { links: BTreeMap::new(), last_serial: 0, nonce_prefix, mailboxes: BTreeMap::new() }
    }

    pub(crate) const fn next_serial(&mut self) -> u64 {
        self.last_serial = self.last_serial.wrapping_add(1);
        self.last_serial
    }

    /// Returns an id that this process has not used, even if the random generator repeats.
    pub(crate) fn next_id(&mut self, proposer: u16) -> AttemptId {
        let nonce = (u128::from(self.nonce_prefix) << 64) | u128::from(self.next_serial());
        AttemptId { proposer, nonce: nonce.to_be_bytes() }
    }

    /// Registers a connection, and ends the peer's previous one.
    pub(crate) fn connect(&mut self, pair_link: Arc<PairLink>) -> LinkReceiver {
        let peer = pair_link.peer;
        self.disconnect(peer);
        let (outgoing, receiver) = mpsc::unbounded_channel();
        let (open, closed) = oneshot::channel();
        let budget = Budget::new(CONNECTION_BUFFER);
        self.links.insert(peer, Link { outgoing, budget, pair_link, _open: open });
        LinkReceiver { outgoing: receiver, closed }
    }

    pub(crate) fn disconnect(&mut self, peer: u16) {
        if let Some(link) = self.links.remove(&peer) {
            link.pair_link.close();
        }
        let ended = self.mailboxes.extract_if(.., |_, mailbox| mailbox.peers.contains(&peer));
        for (_, mailbox) in ended {
            mailbox.end.get_or_init(|| Error::unavailable(peer));
        }
    }

    /// The serial number of the peer's connection, if it has one.
    pub(crate) fn connection(&self, peer: u16) -> Option<u64> {
        self.links.get(&peer).map(|link| link.pair_link.serial)
    }

    /// The signing state of the peer's connection, if it has one.
    pub(crate) fn pair_link(&self, peer: u16) -> Option<Arc<PairLink>> {
        self.links.get(&peer).map(|link| Arc::clone(&link.pair_link))
    }

    /// Returns whether half of the buffer for the peer is in use.
    pub(crate) fn is_congested(&self, peer: u16) -> bool {
        let link = self.links.get(&peer);
        link.is_some_and(|link| link.budget.0.available_permits() < CONNECTION_BUFFER / 2)
    }

    /// Queues a message. A peer that does not read its messages is disconnected.
    pub(crate) fn send(&mut self, peer: u16, message: &Message) {
        let Some(link) = self.links.get(&peer) else {
            return;
        };
        let value = message.encode();
        match link.budget.charge(value.len()) {
            Some(charge) => drop(link.outgoing.send(Buffered { peer, value, _charge: charge })),
            None => self.disconnect(peer),
        }
    }

    /// Opens the mailbox of an attempt with `keys` keys, and closes the previous one of its proposer.
    pub(crate) fn open(
        &mut self,
        id: AttemptId,
        peers: &[u16],
        keys: usize,
    ) -> Result<MailboxReceiver, Error> {
        if let Some(missing) = peers.iter().find(|peer| !self.links.contains_key(peer)) {
            return Err(Error::unavailable(*missing));
        }

        let (steps, step_receiver) = mpsc::unbounded_channel();
        let mut frames = BTreeMap::new();
        let mut frame_receivers = Vec::new();
        for position in (0..=u8::MAX).take(keys) {
            let (sender, receiver) = mpsc::unbounded_channel();
            frames.insert(position, sender);
            frame_receivers.push(receiver);
        }

        let further = keys.saturating_sub(1).saturating_mul(ATTEMPT_BUFFER_PER_KEY);
        let cancelled = CancelledKeys::default();
        let end = Arc::default();
        let mailbox = Mailbox {
            id,
            peers: peers.to_vec(),
            budget: Budget::new(ATTEMPT_BUFFER.saturating_add(further)),
            steps,
            frames,
            cancelled: Arc::clone(&cancelled),
            end: Arc::clone(&end),
        };
        self.mailboxes.insert(id.proposer, mailbox);
        Ok(MailboxReceiver { steps: step_receiver, frames: frame_receivers, cancelled, end })
    }

    pub(crate) fn close(&mut self, id: AttemptId) {
        self.mailboxes.retain(|_, mailbox| mailbox.id != id);
    }

    /// Delivers a message if its attempt is open and `sender` takes part.
    pub(crate) fn deliver(&mut self, sender: u16, Message { id, body }: Message) {
        if let Some(mailbox) = self.mailboxes.get_mut(&id.proposer)
            && mailbox.id == id
            && mailbox.peers.contains(&sender)
            && let Err(error) = mailbox.push(sender, body)
        {
            mailbox.end.get_or_init(|| error);
            self.close(id);
        }
    }
}
