//! Parties on real file stores, run in one thread. The clock moves only when all of them wait.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::convert::Infallible;
use std::future::poll_fn;
use std::io;
use std::path::PathBuf;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use quorate_core::ecdsa::Payload;
use quorate_core::frost::{SigningRequest, Tweak};
use quorate_core::hd::DerivationPath;
use quorate_core::id::{NodeId, PartyIndex, Purpose};
use quorate_core::io::FileStore;
use quorate_core::keys::PublicKeyPackage;
use quorate_core::party::{NodeKeys, Party, PartyError, RecordStore};
use quorate_core::roster::Roster;
use quorate_core::session::{Inbound, Outbound, Recipient};
use quorate_core::{Transport, Zeroizing};
use tempfile::TempDir;

pub(super) const KEY: &str = "wallet";
pub(super) const TIMEOUT_MS: u64 = 1000;

/// Version, type and session precede the envelope in a message frame.
pub(super) const FRAME_HEADER: usize = 34;

pub(super) type TestParty = Party<CrashingStore, Channel>;
type Tamper = Box<dyn FnMut(NodeId, &mut Vec<u8>)>;

/// Runs a future that never waits.
pub(super) fn now<T>(future: impl Future<Output = T>) -> T {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(output) => output,
        Poll::Pending => panic!("the future waits"),
    }
}

fn common_output<T: PartialEq>(results: Vec<Result<T, PartyError>>) -> T {
    let mut outputs: Vec<T> = results.into_iter().map(Result::unwrap).collect();
    assert!(outputs.iter().all(|output| *output == outputs[0]));
    outputs.remove(0)
}

type Task<'a, T> = Pin<Box<dyn Future<Output = T> + 'a>>;

#[derive(Default)]
pub(super) struct Network {
    pub(super) now_ms: u64,
    queues: BTreeMap<NodeId, VecDeque<Inbound>>,
    deadlines: Vec<u64>,
    pub(super) sent: Vec<Inbound>,
    pub(super) tamper: Option<Tamper>,
    /// After each frame, this many of the sender's latest frames arrive again. For two nodes only.
    pub(super) repeats: usize,
    /// The number of frames sent when each node last flushed.
    pub(super) flushed: BTreeMap<NodeId, usize>,
}

pub(super) struct Channel(NodeId, Rc<RefCell<Network>>);

impl Transport for Channel {
    type Error = Infallible;

    fn now_ms(&self) -> u64 {
        self.1.borrow().now_ms
    }

    async fn send(&mut self, Outbound { to, mut bytes }: Outbound) -> Result<(), Infallible> {
        let (from, network) = (self.0, &mut *self.1.borrow_mut());
        let Recipient::One(to) = to else { panic!("a party addresses each peer") };
        if let Some(tamper) = &mut network.tamper {
            tamper(from, &mut bytes);
        }
        let message = Inbound { from, bytes };
        network.sent.push(message.clone());
        network.queues.entry(to).or_default().push_back(message);
        let latest = network.sent.iter().rev().filter(|sent| sent.from == from);
        network.queues.entry(to).or_default().extend(latest.take(network.repeats).cloned());
        Ok(())
    }

    async fn flush(&mut self) -> Result<(), Infallible> {
        let network = &mut *self.1.borrow_mut();
        network.flushed.insert(self.0, network.sent.len());
        Ok(())
    }

    async fn receive(&mut self, deadline_ms: u64) -> Result<Option<Inbound>, Infallible> {
        let poll = |_: &mut Context<'_>| {
            let network = &mut *self.1.borrow_mut();
            let message = network.queues.entry(self.0).or_default().pop_front();
            if message.is_some() || network.now_ms >= deadline_ms {
                return Poll::Ready(Ok(message));
            }
            network.deadlines.push(deadline_ms);
            Poll::Pending
        };
        poll_fn(poll).await
    }
}

/// A store failure at write number `write`, from 0, before or after that takes effect.
#[derive(Clone, Copy, Debug)]
pub(super) struct Crash {
    pub(super) write: usize,
    pub(super) applied: bool,
}

pub(super) struct CrashingStore(FileStore, Rc<RefCell<Option<Crash>>>);

impl CrashingStore {
    async fn write<T>(
        &mut self,
        write: impl AsyncFnOnce(&mut FileStore) -> io::Result<T>,
    ) -> io::Result<T> {
        let due = self.1.borrow_mut().take_if(|crash| crash.write == 0);
        let Some(crash) = due else {
            if let Some(crash) = &mut *self.1.borrow_mut() {
                crash.write -= 1;
            }
            return write(&mut self.0).await;
        };
        if crash.applied {
            write(&mut self.0).await?;
        }
        Err(io::ErrorKind::Interrupted.into())
    }
}

impl RecordStore for CrashingStore {
    async fn get(&mut self, key: &str) -> io::Result<Option<Zeroizing<Vec<u8>>>> {
        self.0.get(key).await
    }

    async fn list(&mut self, prefix: &str) -> io::Result<Vec<String>> {
        self.0.list(prefix).await
    }

    async fn create(&mut self, key: &str, value: &[u8]) -> io::Result<bool> {
        self.write(async |store| store.create(key, value).await).await
    }

    async fn put(&mut self, key: &str, value: &[u8]) -> io::Result<()> {
        self.write(async |store| store.put(key, value).await).await
    }

    async fn erase(&mut self, key: &str) -> io::Result<()> {
        self.write(async |store| store.erase(key).await).await
    }
}

/// Nodes are numbered from 0.
pub(super) struct Cluster {
    disk: TempDir,
    pub(super) keys: Vec<NodeKeys>,
    pub(super) network: Rc<RefCell<Network>>,
    pub(super) crashes: Vec<Rc<RefCell<Option<Crash>>>>,
}

impl Cluster {
    pub(super) fn new(nodes: usize) -> Self {
        let mut cluster = Self {
            disk: tempfile::tempdir().unwrap(),
            keys: Vec::new(),
            network: Rc::default(),
            crashes: (0..nodes).map(|_| Rc::default()).collect(),
        };
        cluster.keys = (0..nodes).map(|node| cluster.load(node).0).collect();
        cluster
    }

    /// A cluster whose first three nodes hold a 2-of-3 key.
    pub(super) fn with_key(nodes: usize, purpose: Purpose) -> (Self, PublicKeyPackage) {
        let cluster = Self::new(nodes);
        let roster = cluster.roster(&[0, 1, 2]);
        let generate = async |party: &mut TestParty| party.generate(KEY, purpose, &roster, 2).await;
        let public = cluster.agree(&[0, 1, 2], generate);
        (cluster, public)
    }

    /// A cluster of two nodes that hold a 2-of-2 key.
    pub(super) fn two_of_two(purpose: Purpose) -> (Self, PublicKeyPackage) {
        let cluster = Self::new(2);
        let roster = cluster.roster(&[0, 1]);
        let public =
            cluster.agree(&[0, 1], async |party| party.generate(KEY, purpose, &roster, 2).await);
        (cluster, public)
    }

    pub(super) fn path(&self, node: usize) -> PathBuf {
        self.disk.path().join(node.to_string())
    }

    pub(super) fn load(&self, node: usize) -> (NodeKeys, FileStore) {
        let mut store = FileStore::open(self.path(node)).unwrap();
        (now(NodeKeys::load_or_generate(&mut store)).unwrap(), store)
    }

    pub(super) fn id(&self, node: usize) -> NodeId {
        self.keys[node].identity.public().node_id()
    }

    pub(super) fn ids(&self, nodes: &[usize]) -> Vec<NodeId> {
        nodes.iter().map(|node| self.id(*node)).collect()
    }

    pub(super) fn roster(&self, nodes: &[usize]) -> Roster {
        let member =
            |(node, index): (&usize, u16)| self.keys[*node].member(PartyIndex::new(index).unwrap());
        Roster::new(nodes.iter().zip(1..).map(member)).unwrap()
    }

    pub(super) fn records(&self, node: usize, prefix: &str) -> Vec<String> {
        now(self.load(node).1.list(prefix)).unwrap()
    }

    pub(super) fn channel(&self, node: usize) -> Channel {
        Channel(self.id(node), Rc::clone(&self.network))
    }

    /// Sends a frame in the name of any peer.
    pub(super) fn inject(&self, from: NodeId, to: usize, bytes: Vec<u8>) {
        let message = Outbound { to: Recipient::One(self.id(to)), bytes };
        now(Channel(from, Rc::clone(&self.network)).send(message)).unwrap();
    }

    /// Starts a node. What was sent to it before is lost.
    pub(super) fn open(&self, node: usize) -> TestParty {
        let (keys, store) = self.load(node);
        let store = CrashingStore(store, Rc::clone(&self.crashes[node]));
        self.network.borrow_mut().queues.remove(&self.id(node));
        let party = now(Party::open(keys.identity, store, self.channel(node)));
        party.unwrap().with_timeout_ms(TIMEOUT_MS)
    }

    /// Runs one task for each node until all have ended.
    pub(super) fn run<T>(&self, nodes: &[usize], task: impl AsyncFn(usize) -> T) -> Vec<T> {
        self.run_boxed(nodes, &|node| Box::pin(task(node)))
    }

    /// Is not generic over the task, because each of a hundred callers would compile its own copy.
    fn run_boxed<'a, T>(&self, nodes: &[usize], task: &dyn Fn(usize) -> Task<'a, T>) -> Vec<T> {
        let mut tasks: Vec<_> = nodes.iter().map(|node| (task(*node), None)).collect();
        while tasks.iter().any(|(_, output)| output.is_none()) {
            let sent = self.network.borrow().sent.len();
            for (task, output) in &mut tasks {
                let context = &mut Context::from_waker(Waker::noop());
                if output.is_none()
                    && let Poll::Ready(value) = task.as_mut().poll(context)
                {
                    *output = Some(value);
                }
            }

            let network = &mut *self.network.borrow_mut();
            let deadline_ms = network.deadlines.drain(..).min();
            if network.sent.len() == sent {
                network.now_ms = deadline_ms.unwrap_or(network.now_ms);
            }
        }

        tasks.into_iter().map(|(_, output)| output.unwrap()).collect()
    }

    /// Starts the nodes and makes one call at each.
    pub(super) fn call<T>(
        &self,
        nodes: &[usize],
        call: impl AsyncFn(&mut TestParty) -> T,
    ) -> Vec<T> {
        self.run(nodes, async move |node| call(&mut self.open(node)).await)
    }

    /// As `call`, for a call that succeeds everywhere with the same result.
    pub(super) fn agree<T: PartialEq>(
        &self,
        nodes: &[usize],
        call: impl AsyncFn(&mut TestParty) -> Result<T, PartyError>,
    ) -> T {
        common_output(self.call(nodes, call))
    }

    /// The distinct envelopes of this kind that the node has sent.
    pub(super) fn sent(&self, node: usize, kind: &str) -> BTreeSet<Vec<u8>> {
        let network = self.network.borrow();
        let own = network.sent.iter().filter(|sent| sent.from == self.id(node));
        let envelopes = own.filter_map(|sent| envelope_of(&sent.bytes, kind));
        envelopes.map(<[u8]>::to_vec).collect()
    }
}

/// The envelope in a frame, if it is of this kind.
pub(super) fn envelope_of<'a>(frame: &'a [u8], kind: &str) -> Option<&'a [u8]> {
    let envelope = frame.get(FRAME_HEADER..)?;
    let is_kind = envelope.get(2..)?.starts_with(kind.as_bytes());
    is_kind.then_some(envelope)
}

/// Signs with a child key, and verifies with dalek or libsecp256k1.
pub(super) async fn sign(
    party: &mut Party<impl RecordStore, Channel>,
    name: &str,
    key: &PublicKeyPackage,
    signers: &[NodeId],
) -> Result<(), PartyError> {
    let (message, path): (_, DerivationPath) = ([7; 32], "m/0/7".parse().unwrap());
    let child = key.derive(&path).unwrap().public_key;
    let request = |tweak| {
        let request = SigningRequest::new(key.purpose(), message.to_vec(), tweak);
        request.unwrap().with_path(path.clone())
    };
    match key.purpose() {
        Purpose::Ed25519 => {
            let signature = party.sign(name, signers, &request(Tweak::None)).await?;
            let child = ed25519_dalek::VerifyingKey::try_from(&child[..]).unwrap();
            let signature = signature.as_bytes().into();
            child.verify_strict(&message, &signature).unwrap();
        }
        Purpose::Bip340 => {
            let request = request(Tweak::PlainBip340);
            let signature = *party.sign(name, signers, &request).await?.as_bytes();
            let signature = secp256k1::schnorr::Signature::from_byte_array(signature);
            let child = secp256k1::PublicKey::from_slice(&child).unwrap().into();
            signature.verify(&message, &child).unwrap();
        }
        Purpose::Ecdsa | Purpose::EcdsaRaw => {
            let (payload, digest) = match key.purpose() {
                Purpose::Ecdsa => {
                    let digest = <sha2::Sha256 as sha2::Digest>::digest(message);
                    (Payload::Sha256(&message), digest.into())
                }
                _ => (Payload::RawDigest(message), message),
            };
            let signature = party.sign_ecdsa(name, signers, &path, &payload).await?;
            let signature = secp256k1::ecdsa::Signature::from_compact(&signature.to_bytes());
            let child = secp256k1::PublicKey::from_slice(&child).unwrap();
            let digest = secp256k1::Message::from_digest(digest);
            signature.unwrap().verify(digest, &child).unwrap();
        }
    }
    Ok(())
}
