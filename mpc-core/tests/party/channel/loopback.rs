//! A device and a server in one thread, with a filter on their frames. The fuzz targets use it too.
//!
//! Each run has its own network and handles, so a run inside another acts as a second replica.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use quorate_core::envelope::Envelope;
use quorate_core::id::{NodeId, PartyIndex, Purpose};
use quorate_core::keys::PublicKeyPackage;
use quorate_core::party::{NodeKeys, Party, RecordStore};
use quorate_core::roster::Roster;
use quorate_core::session::{Inbound, Outbound};
use quorate_core::transcript::{self, Tag};
use quorate_core::{Transport, Zeroizing};

pub(crate) const KEY: &str = "wallet";
pub(crate) const DEVICE: usize = 0;
pub(crate) const SERVER: usize = 1;
const START_UNIX_MS: u64 = 1_800_000_000_000;

pub(crate) type LoopbackParty = Party<MemoryStore, Loopback>;
pub(crate) type Disk = BTreeMap<String, Vec<u8>>;
type SwapHook = Box<dyn FnMut(&str, &[u8]) -> io::Result<()>>;

fn poll_once<T>(future: impl Future<Output = T>) -> Option<T> {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(output) => Some(output),
        Poll::Pending => None,
    }
}

/// A handle to records that other handles share.
#[derive(Clone, Default)]
pub(crate) struct MemoryStore {
    pub(crate) disk: Rc<RefCell<Disk>>,
    /// Runs before each compare-and-swap, except those that it causes.
    pub(crate) before_swap: Rc<RefCell<Option<SwapHook>>>,
}

impl RecordStore for MemoryStore {
    async fn get(&mut self, key: &str) -> io::Result<Option<Zeroizing<Vec<u8>>>> {
        Ok(self.disk.borrow().get(key).cloned().map(Zeroizing::new))
    }

    async fn list(&mut self, prefix: &str) -> io::Result<Vec<String>> {
        Ok(self.disk.borrow().keys().filter(|key| key.starts_with(prefix)).cloned().collect())
    }

    async fn create(&mut self, key: &str, value: &[u8]) -> io::Result<bool> {
        self.replace(key, None, value).await
    }

    async fn put(&mut self, key: &str, value: &[u8]) -> io::Result<()> {
        self.disk.borrow_mut().insert(key.to_owned(), value.to_vec());
        Ok(())
    }

    async fn erase(&mut self, key: &str) -> io::Result<()> {
        self.disk.borrow_mut().remove(key);
        Ok(())
    }

    async fn replace(&mut self, key: &str, old: Option<&[u8]>, new: &[u8]) -> io::Result<bool> {
        if let Ok(Some(hook)) = self.before_swap.try_borrow_mut().as_deref_mut() {
            hook(key, new)?;
        }
        let is_expected = self.disk.borrow().get(key).map(Vec::as_slice) == old;
        if is_expected {
            self.put(key, new).await?;
        }
        Ok(is_expected)
    }
}

#[derive(Default)]
struct Network {
    now_ms: u64,
    sent: Vec<(usize, Vec<u8>)>,
    queues: [VecDeque<Inbound>; 2],
    deadlines: Vec<u64>,
}

pub(crate) struct Loopback(usize, Rc<RefCell<Network>>);

impl Transport for Loopback {
    type Error = Infallible;

    fn now_ms(&self) -> u64 {
        self.1.borrow().now_ms
    }

    async fn send(&mut self, message: Outbound) -> Result<(), Infallible> {
        self.1.borrow_mut().sent.push((self.0, message.bytes));
        Ok(())
    }

    async fn receive(&mut self, deadline_ms: u64) -> Result<Option<Inbound>, Infallible> {
        let poll = |_: &mut Context<'_>| {
            let network = &mut *self.1.borrow_mut();
            let message = network.queues[self.0].pop_front();
            if message.is_some() || network.now_ms >= deadline_ms {
                return Poll::Ready(Ok(message));
            }
            network.deadlines.push(deadline_ms);
            Poll::Pending
        };
        poll_fn(poll).await
    }
}

/// The filter that delivers every frame once.
pub(crate) fn deliver(_sender: usize, frame: Vec<u8>) -> Vec<Vec<u8>> {
    vec![frame]
}

#[derive(Clone, Default)]
pub(crate) struct TwoParties {
    pub(crate) stores: [MemoryStore; 2],
    /// The time at which each run starts, counted from `START_UNIX_MS`.
    pub(crate) elapsed_ms: u64,
}

impl TwoParties {
    pub(crate) fn with_key(purpose: Purpose) -> (Self, PublicKeyPackage) {
        let parties = Self::default();
        let roster = parties.roster();
        let generate = async |party: &mut LoopbackParty| {
            party.generate(KEY, purpose, &roster, 2).await.unwrap()
        };
        let (key, _) = parties.run(deliver, generate, generate);
        (parties, key)
    }

    /// Copies both stores, as a backup does.
    pub(crate) fn copy(&self) -> Self {
        let copy = Self::default();
        for side in [DEVICE, SERVER] {
            copy.stores[side].disk.replace(self.disk(side));
        }
        copy
    }

    pub(crate) fn disk(&self, side: usize) -> Disk {
        self.stores[side].disk.borrow().clone()
    }

    pub(crate) fn keys(&self, side: usize) -> NodeKeys {
        poll_once(NodeKeys::load_or_generate(&mut self.stores[side].clone())).unwrap().unwrap()
    }

    pub(crate) fn id(&self, side: usize) -> NodeId {
        self.keys(side).identity.public().node_id()
    }

    pub(crate) fn roster(&self) -> Roster {
        let member = |side, index| self.keys(side).member(PartyIndex::new(index).unwrap());
        Roster::new([member(DEVICE, 1), member(SERVER, 2)]).unwrap()
    }

    /// Runs both tasks to their end. `filter` maps each sent frame to the frames that arrive.
    pub(crate) fn run<D, S>(
        &self,
        mut filter: impl FnMut(usize, Vec<u8>) -> Vec<Vec<u8>>,
        device: impl AsyncFnOnce(&mut LoopbackParty) -> D,
        server: impl AsyncFnOnce(&mut LoopbackParty) -> S,
    ) -> (D, S) {
        let (network, [mut one, mut other]) = self.connect();
        let (mut device, mut server) = (Box::pin(device(&mut one)), Box::pin(server(&mut other)));

        let (mut device_output, mut server_output) = (None, None);
        while device_output.is_none() || server_output.is_none() {
            device_output = device_output.or_else(|| poll_once(&mut device));
            server_output = server_output.or_else(|| poll_once(&mut server));
            self.forward(&mut network.borrow_mut(), &mut filter);
        }
        (device_output.unwrap(), server_output.unwrap())
    }

    /// Opens both parties on a new network.
    fn connect(&self) -> (Rc<RefCell<Network>>, [LoopbackParty; 2]) {
        let now_ms = START_UNIX_MS + self.elapsed_ms;
        let network = Rc::new(RefCell::new(Network { now_ms, ..Network::default() }));
        let parties = [DEVICE, SERVER].map(|side| self.open(side, &network));
        (network, parties)
    }

    fn open(&self, side: usize, network: &Rc<RefCell<Network>>) -> LoopbackParty {
        let (store, transport) = (self.stores[side].clone(), Loopback(side, Rc::clone(network)));
        poll_once(Party::open(self.keys(side).identity, store, transport)).unwrap().unwrap()
    }

    /// Delivers the sent frames. If there are none, moves the clock to the next deadline.
    fn forward(
        &self,
        network: &mut Network,
        filter: &mut dyn FnMut(usize, Vec<u8>) -> Vec<Vec<u8>>,
    ) {
        let deadline_ms = network.deadlines.drain(..).min();
        if network.sent.is_empty() {
            network.now_ms = deadline_ms.unwrap_or(network.now_ms);
        }
        for (side, frame) in network.sent.drain(..) {
            for bytes in filter(side, frame) {
                network.queues[1 - side].push_back(Inbound { from: self.id(side), bytes });
            }
        }
    }

    /// Changes a channel frame and signs it again, as a hostile sender can.
    pub(crate) fn forge(
        &self,
        side: usize,
        frame: &mut Vec<u8>,
        change: impl FnOnce(&mut Vec<u8>),
    ) {
        frame.truncate(frame.len() - 64);
        change(frame);
        let signed = frame.get(2..).unwrap_or_default();
        let digest = transcript::hash(Tag::CHANNEL_FRAME).field(signed).digest();
        frame.extend(self.keys(side).identity.sign(&digest));
    }

    /// As `forge`, for the body of the frame's last envelope of this kind, if it has one.
    pub(crate) fn forge_envelope(
        &self,
        side: usize,
        frame: &mut Vec<u8>,
        kind: &str,
        change: impl FnOnce(&mut Vec<u8>),
    ) {
        let Some(at) = frame.windows(kind.len()).rposition(|name| name == kind.as_bytes()) else {
            return;
        };
        let length = u32::from_be_bytes(frame[at - 6..at - 2].try_into().unwrap());
        let end = at - 2 + usize::try_from(length).unwrap();
        let envelope = Envelope::open(&self.roster(), &frame[at - 2..end]).unwrap();
        let mut body = envelope.body().to_vec();
        change(&mut body);
        let sealed = Envelope::seal(&self.keys(side).identity, envelope.header(), &body);
        let length = u32::try_from(sealed.len()).unwrap().to_be_bytes();
        self.forge(side, frame, |frame| {
            frame.splice(at - 6..end, [&length, &sealed[..]].concat());
        });
    }
}
