//! Routes messages between connections and attempts, without I/O.
//!
//! A mailbox is open only while all its peers stay connected, so no turn outlives a connection.
//! Each proposer has at most one mailbox, and only the attempt's participants reach it.

use std::collections::BTreeMap;
use std::sync::{Arc, mpsc as blocking_mpsc};

use quorate_core::os_rng;
use quorate_core::rand_core::Rng as _;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};

use crate::limits::{ATTEMPT_BUFFER, CONNECTION_BUFFER, MIN_CHARGE};
use crate::message::{AttemptId, Body, Message, Step, reported_error};
use crate::pair_link::PairLink;
use crate::{Error, ErrorKind};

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

pub(crate) type FrameReceiver = blocking_mpsc::Receiver<Buffered<Vec<u8>>>;
/// Ends with an error if a peer cancels or disconnects.
pub(crate) type StepReceiver = mpsc::UnboundedReceiver<Result<Buffered<Step>, Error>>;

/// The sending side of an attempt's queues. Dropping it interrupts the attempt.
struct Mailbox {
    id: AttemptId,
    peers: Vec<u16>,
    /// Separate from the connections', so that a hostile proposer cannot use up an honest peer's.
    budget: Budget,
    steps: mpsc::UnboundedSender<Result<Buffered<Step>, Error>>,
    frames: blocking_mpsc::Sender<Buffered<Vec<u8>>>,
}

impl Mailbox {
    /// Queues a step or a frame. An error ends the attempt.
    fn push(&self, peer: u16, body: Body) -> Result<(), Error> {
        let charge = |bytes| {
            self.budget.charge(bytes).ok_or_else(|| {
                ErrorKind::Failed.with("the attempt received too much; check its participants")
            })
        };
        match body {
            Body::Step(value) => {
                drop(self.steps.send(Ok(Buffered { peer, value, _charge: charge(0)? })));
            }
            Body::Frame(value) => {
                drop(self.frames.send(Buffered { peer, _charge: charge(value.len())?, value }));
            }
            Body::Cancel { code, reason } => return Err(reported_error(peer, code, &reason)),
            Body::Propose(_) | Body::Approve(_) | Body::Channel(_) | Body::Reply(_) => {}
        }
        Ok(())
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
        self.links.remove(&peer);
        let ended = self.mailboxes.extract_if(.., |_, mailbox| mailbox.peers.contains(&peer));
        for (_, mailbox) in ended {
            let _ended = mailbox.steps.send(Err(Error::unavailable(peer)));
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

    /// Opens an attempt's mailbox, and closes the previous one of its proposer.
    pub(crate) fn open(
        &mut self,
        id: AttemptId,
        peers: &[u16],
    ) -> Result<(StepReceiver, FrameReceiver), Error> {
        if let Some(missing) = peers.iter().find(|peer| !self.links.contains_key(peer)) {
            return Err(Error::unavailable(*missing));
        }
        let (steps, step_receiver) = mpsc::unbounded_channel();
        let (frames, frame_receiver) = blocking_mpsc::channel();
        let budget = Budget::new(ATTEMPT_BUFFER);
        let mailbox = Mailbox { id, peers: peers.to_vec(), budget, steps, frames };
        self.mailboxes.insert(id.proposer, mailbox);
        Ok((step_receiver, frame_receiver))
    }

    pub(crate) fn close(&mut self, id: AttemptId) {
        self.mailboxes.retain(|_, mailbox| mailbox.id != id);
    }

    /// Delivers a message if its attempt is open and `sender` takes part.
    pub(crate) fn deliver(&mut self, sender: u16, Message { id, body }: Message) {
        if let Some(mailbox) = self.mailboxes.get(&id.proposer)
            && mailbox.id == id
            && mailbox.peers.contains(&sender)
            && let Err(error) = mailbox.push(sender, body)
        {
            let _ended = mailbox.steps.send(Err(error));
            self.close(id);
        }
    }
}
