//! Routes messages between connections and attempts, without I/O.
//!
//! A mailbox is open only while all its peers stay connected, so no turn outlives a connection.
//! Each proposer has at most one mailbox, and only the attempt's participants reach it.

use std::collections::BTreeMap;
use std::sync::{Arc, mpsc as blocking_mpsc};

use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};

use crate::limits::MAX_BUFFERED;
use crate::message::{AttemptId, Body, Message, Step, reported_error};
use crate::{Error, ErrorKind};

/// The least charge for a message, which bounds the number of short ones.
const MIN_CHARGE: usize = 4096;

/// The buffer space of an attempt, or of one direction of a connection.
pub(crate) struct Budget(Arc<Semaphore>);

impl Budget {
    pub(crate) fn new() -> Self {
        Self(Arc::new(Semaphore::new(MAX_BUFFERED)))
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
            Body::Propose(_) => {}
        }
        Ok(())
    }
}

struct Link {
    serial: u64,
    outgoing: mpsc::UnboundedSender<Buffered<Vec<u8>>>,
    budget: Budget,
    _open: oneshot::Sender<()>,
}

/// A connection's side of its link.
pub(crate) struct LinkReceiver {
    pub(crate) serial: u64,
    pub(crate) outgoing: mpsc::UnboundedReceiver<Buffered<Vec<u8>>>,
    /// Resolves when the router drops the link.
    pub(crate) closed: oneshot::Receiver<()>,
}

#[derive(Default)]
pub(crate) struct Router {
    links: BTreeMap<u16, Link>,
    last_serial: u64,
    /// By proposer.
    mailboxes: BTreeMap<u16, Mailbox>,
}

impl Router {
    /// Registers a connection, and ends the peer's previous one.
    pub(crate) fn connect(&mut self, peer: u16) -> LinkReceiver {
        self.disconnect(peer);
        self.last_serial = self.last_serial.wrapping_add(1);
        let serial = self.last_serial;
        let (outgoing, receiver) = mpsc::unbounded_channel();
        let (open, closed) = oneshot::channel();
        self.links.insert(peer, Link { serial, outgoing, budget: Budget::new(), _open: open });
        LinkReceiver { serial, outgoing: receiver, closed }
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
        self.links.get(&peer).map(|link| link.serial)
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
        let mailbox = Mailbox { id, peers: peers.to_vec(), budget: Budget::new(), steps, frames };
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
