//! Three hosts, with a proxy on each link that records, changes or drops messages.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder};
use std::future::{pending, ready};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use k256::ecdsa::signature::Verifier as _;
use quorate_core::envelope::Envelope;
use quorate_core::roster::Member;
use quorate_core::transcript::{self, Tag};
use tempfile::TempDir;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, duplex, split};
use tokio::sync::OnceCell;

use crate::attempt::{Progress, propose};
use crate::message::{AttemptId, Body, ChannelRequest, Message, Step};
use crate::node::{Callback, Node};
use crate::signing_attempt::{AttemptEvent, submit};
use crate::{
    Action, Card, Committee, Error, ExistingPublicKey, Host, Item, Members, Purpose, Request,
    Scheme, Signed, StoreKey, lock, network,
};

pub(super) const ECDSA: &str = "ecdsa";
pub(super) const ED25519: &str = "ed25519";
/// The bytes of a core frame before its envelope.
const FRAME_HEADER: usize = 34;

/// Takes sender, receiver and message, and returns whether to deliver it.
type Filter = Box<dyn FnMut(u16, u16, &mut Body) -> bool + Send>;

#[derive(Default)]
pub(super) struct Wire {
    pub(super) filter: Option<Filter>,
    pub(super) log: Vec<(u16, u16, Body)>,
}

pub(super) struct Cluster {
    pub(super) folder: TempDir,
    pub(super) cards: BTreeMap<u16, Card>,
    pub(super) wire: Arc<Mutex<Wire>>,
    /// Whether the hosts that start from now on take batches.
    pub(super) accepts_batches: bool,
    pub(super) refresh_limit: Option<u32>,
    pub(super) time_scale: u8,
    /// The imports that the hosts that start from now on expect.
    pub(super) imports: BTreeMap<String, ExistingPublicKey>,
    running: BTreeMap<u16, (Committee, Arc<Node>)>,
}

impl Cluster {
    pub(super) fn empty() -> Self {
        let folder = tempfile::tempdir().unwrap();
        Self {
            folder,
            cards: BTreeMap::new(),
            wire: Arc::default(),
            accepts_batches: true,
            refresh_limit: None,
            time_scale: 1,
            imports: BTreeMap::new(),
            running: BTreeMap::new(),
        }
    }

    /// Running hosts with the keys [`ECDSA`] and [`ED25519`], which are generated only once.
    pub(super) async fn new() -> Self {
        static STORES: OnceCell<[BTreeMap<String, Vec<u8>>; 3]> = OnceCell::const_new();
        let stores = STORES.get_or_init(async || {
            let cluster = Self::empty().start_all().await;
            cluster.host(1).generate(ECDSA, Purpose::Ecdsa).await.unwrap();
            cluster.host(3).generate(ED25519, Purpose::Ed25519).await.unwrap();
            [1, 2, 3].map(|index| cluster.records(index))
        });

        let cluster = Self::empty();
        for (records, index) in stores.await.iter().zip(1..) {
            DirBuilder::new().mode(0o700).create(cluster.path(index)).unwrap();
            for (name, bytes) in records {
                fs::write(cluster.path(index).join(name), bytes).unwrap();
            }
        }
        cluster.start_all().await
    }

    /// Running hosts with `count` Ed25519 keys, and their names.
    pub(super) async fn with_keys(count: usize) -> (Self, Vec<String>) {
        let cluster = Self::empty().start_all().await;
        let names: Vec<String> = (0..count).map(|number| format!("key-{number:03}")).collect();
        cluster.host(1).generate_all(&names, Purpose::Ed25519).await.unwrap();
        settle().await;
        lock(&cluster.wire).log.clear();
        (cluster, names)
    }

    pub(super) async fn start_all(mut self) -> Self {
        for index in 1..=3 {
            self.stop(index).await;
            self.cards.insert(index, self.open(index).await.unwrap().card());
        }
        for index in 1..=3 {
            self.restart(index).await;
        }
        self
    }

    /// Gives a member an empty store, and restarts every host with the new members file.
    pub(super) async fn with_new_member(mut self, index: u16) -> Self {
        self.stop(index).await;
        fs::remove_dir_all(self.path(index)).unwrap();
        lock(&self.wire).filter = None;
        self.start_all().await
    }

    pub(super) fn path(&self, index: u16) -> PathBuf {
        self.folder.path().join(index.to_string())
    }

    pub(super) fn records(&self, index: u16) -> BTreeMap<String, Vec<u8>> {
        let entries = fs::read_dir(self.path(index)).unwrap().map(Result::unwrap);
        entries
            .map(|entry| {
                (entry.file_name().into_string().unwrap(), fs::read(entry.path()).unwrap())
            })
            .collect()
    }

    pub(super) async fn open(&self, index: u16) -> Result<Host, Error> {
        let mut host = Host::open(self.path(index), StoreKey::take(&mut [7; 32])).await?;
        host = host.with_time_scale(self.time_scale);
        if let Some(limit) = self.refresh_limit {
            host = host.with_refresh_limit(limit);
        }
        for (name, key) in &self.imports {
            host = host.with_import(name, key.clone());
        }
        Ok(if self.accepts_batches { host.with_batches() } else { host })
    }

    /// The members file. No test dials its addresses.
    pub(super) fn members_text(&self) -> String {
        let line = |(index, card)| format!("{index} {card} host-{index}.invalid:7100\n");
        self.cards.iter().map(line).collect()
    }

    pub(super) fn members(&self) -> Members {
        self.members_text().parse().unwrap()
    }

    pub(super) fn host(&self, index: u16) -> Committee {
        self.running[&index].0.clone()
    }

    pub(super) fn node(&self, index: u16) -> Arc<Node> {
        Arc::clone(&self.running[&index].1)
    }

    pub(super) async fn stop(&mut self, index: u16) {
        if let Some((host, _)) = self.running.remove(&index) {
            host.shutdown().await;
            settle().await;
        }
    }

    pub(super) async fn restart(&mut self, index: u16) {
        self.restart_with(index, policy(|_| true)).await.unwrap();
    }

    pub(super) async fn restart_with(
        &mut self,
        index: u16,
        approve: Callback,
    ) -> Result<(), Error> {
        self.stop(index).await;
        let node = self.open(index).await?.into_node(index, self.members(), approve).await?;
        for (_, other) in self.running.values() {
            let wire = Arc::clone(&self.wire);
            tokio::spawn(link(wire, Arc::clone(&node), Arc::clone(other)));
        }
        self.running.insert(index, (Committee::spawn(Arc::clone(&node), pending()), node));
        settle().await;
        Ok(())
    }

    /// Replaces the connection between two running hosts.
    pub(super) async fn reconnect(&self, one: u16, other: u16) {
        tokio::spawn(link(Arc::clone(&self.wire), self.node(one), self.node(other)));
        settle().await;
    }

    pub(super) fn filter(&self, filter: impl FnMut(u16, u16, &mut Body) -> bool + Send + 'static) {
        lock(&self.wire).filter = Some(Box::new(filter));
    }

    /// Makes `hostile` sign a wrong OT extension, in its requests and in its replies.
    pub(super) async fn corrupt_extensions(&mut self, hostile: u16) {
        self.stop(hostile).await;
        let identity = self.open(hostile).await.unwrap().keys.identity;
        let roster = self.members().roster;
        self.restart(hostile).await;

        self.filter(move |from, _, body| {
            let frame = match body {
                Body::Channel(ChannelRequest { frames, .. }) | Body::Reply(frames) => {
                    &mut frames[0]
                }
                _ => return true,
            };
            if from == hostile
                && let Some(kind) = frame.windows(7).position(|name| name == b"SIG/P1P")
            {
                let start = kind - 2;
                let length = u32::from_be_bytes(frame[start - 4..start].try_into().unwrap());
                let end = start + usize::try_from(length).unwrap();
                let envelope = Envelope::open(&roster, &frame[start..end]).unwrap();
                let mut changed = envelope.body().to_vec();
                changed[100] ^= 1;
                let sealed = Envelope::seal(&identity, envelope.header(), &changed);
                let length = u32::try_from(sealed.len()).unwrap().to_be_bytes();
                frame.splice(start..end, sealed);

                frame[start - 4..start].copy_from_slice(&length);
                frame.truncate(frame.len() - 64);
                let digest = transcript::hash(Tag::CHANNEL_FRAME).field(&frame).digest();
                frame.extend(identity.sign(&digest));
            }
            true
        });
    }

    /// Counts the matching messages that a member has sent.
    pub(super) fn sent(&self, sender: u16, matches: impl Fn(&Body) -> bool) -> usize {
        let wire = lock(&self.wire);
        wire.log.iter().filter(|(from, _, body)| *from == sender && matches(body)).count()
    }

    /// Sends a message as a hostile member would, in an attempt of `proposer`.
    pub(super) fn inject(&self, from: u16, to: u16, proposer: u16, body: Body) {
        let id = AttemptId { proposer, nonce: [0; 16] };
        lock(&self.node(from).router).send(to, &Message { id, body });
    }

    pub(super) fn proposal(&self, proposer: u16) -> Body {
        let request = Request::new(proposer, ED25519, Action::Sign(item(ED25519))).unwrap();
        Body::Propose(Box::new(self.node(proposer).proposal(request)))
    }

    /// Takes a member's turn, and does not use it.
    pub(super) async fn occupy(&self, hostile: u16, victim: u16) {
        for body in [self.proposal(hostile), Body::Step(Step::Reserve)] {
            self.inject(hostile, victim, hostile, body);
            settle().await;
        }
    }

    /// Makes one signing attempt with a given peer.
    pub(super) fn attempt(
        &self,
        proposer: u16,
        peer: u16,
        key: &str,
    ) -> impl Future<Output = Result<Vec<Signed>, Error>> + use<> {
        let node = self.node(proposer);
        let request = Request::new(proposer, key, Action::Sign(item(key))).unwrap();
        async move {
            let mut events = submit(&node, peer, Arc::new(request));
            loop {
                if let AttemptEvent::Done(result) = events.recv().await.unwrap() {
                    return result;
                }
            }
        }
    }

    /// Takes the turn in which a signing request catches up on [`ED25519`] with a given peer.
    pub(super) fn catch_up(
        &self,
        proposer: u16,
        peer: u16,
    ) -> impl Future<Output = Result<(), Error>> + use<> {
        let node = self.node(proposer);
        let request = Request::new(proposer, ED25519, Action::Sign(item(ED25519))).unwrap();
        async move {
            let _proposer = node.proposer.lock().await;
            propose(&node, &[request], vec![peer], &mut Progress::NotSent).await.remove(0)
        }
    }

    /// Signs, and verifies with k256 or dalek.
    pub(super) async fn sign(&self, proposer: u16, key: &str) -> Result<(), Error> {
        let item = item(key);
        let signature = self.host(proposer).sign(key, item.clone()).await?.to_bytes();
        let public = self.host(proposer).key(key)?.derive(&item.path).unwrap().public_key;
        if key == ECDSA {
            let signature = k256::ecdsa::Signature::from_slice(&signature).unwrap();
            let public = k256::ecdsa::VerifyingKey::from_sec1_bytes(&public).unwrap();
            public.verify(&item.preimage, &signature).unwrap();
        } else {
            let public = ed25519_dalek::VerifyingKey::try_from(public.as_slice()).unwrap();
            public.verify_strict(&item.preimage, &signature.into()).unwrap();
        }
        Ok(())
    }
}

pub(super) fn item(key: &str) -> Item {
    let scheme = if key == ECDSA { Scheme::EcdsaSha256 } else { Scheme::Ed25519 };
    Item::new(scheme, "m/0/7".parse().unwrap(), b"pay")
}

pub(super) fn policy(allows: impl Fn(&Request) -> bool + Send + Sync + 'static) -> Callback {
    Arc::new(move |request| {
        Box::pin(ready(if allows(&request) { Ok(()) } else { Err("not\nallowed".to_owned()) }))
    })
}

pub(super) fn is_frame(body: &Body) -> bool {
    matches!(body, Body::Frame(_))
}

pub(super) fn is_reply(body: &Body) -> bool {
    matches!(body, Body::Reply(_))
}

/// Returns whether the body has a protocol message whose kind starts with `kind`.
pub(super) fn has_kind(body: &Body, kind: &str) -> bool {
    let (Body::Frame(frame) | Body::KeyFrame(_, frame)) = body else { return false };
    frame.get(FRAME_HEADER + 2..).is_some_and(|rest| rest.starts_with(kind.as_bytes()))
}

/// Waits until every host is idle.
pub(super) async fn settle() {
    tokio::time::sleep(Duration::from_millis(1)).await;
}

/// Lets messages travel without waiting for hosts that run a protocol.
pub(super) async fn deliver() {
    for _ in 0..20 {
        tokio::task::yield_now().await;
    }
}

/// Advances the clock even while a host waits for a frame.
pub(super) async fn advance(seconds: u32) {
    for _ in 0..seconds * 2 {
        deliver().await;
        tokio::time::advance(Duration::from_millis(500)).await;
    }
}

/// The result of a handshake with the member that `node` lists at `index`.
pub(super) fn listed_peer(node: &Node, index: u16) -> Member {
    *node.members().get(index).unwrap()
}

async fn link(wire: Arc<Mutex<Wire>>, one: Arc<Node>, other: Arc<Node>) {
    let (one_stream, one_proxy) = duplex(1 << 16);
    let (other_stream, other_proxy) = duplex(1 << 16);
    let (from_one, to_one) = split(one_proxy);
    let (from_other, to_other) = split(other_proxy);
    for (node, remote, stream) in [(&one, &other, one_stream), (&other, &one, other_stream)] {
        let peer = listed_peer(node, remote.index);
        tokio::spawn(network::serve(Arc::clone(node), peer, stream));
    }
    tokio::select! {
        biased;
        _ = one.stopping() => {}
        _ = other.stopping() => {}
        _ = forward(&wire, one.index, other.index, from_one, to_other) => {}
        _ = forward(&wire, other.index, one.index, from_other, to_one) => {}
    }
}

async fn forward(
    wire: &Mutex<Wire>,
    from: u16,
    to: u16,
    mut reader: impl AsyncRead + Unpin,
    mut writer: impl AsyncWrite + Unpin,
) -> std::io::Result<()> {
    loop {
        let mut bytes = vec![0; reader.read_u32().await?.try_into().unwrap()];
        if !bytes.is_empty() {
            reader.read_exact(&mut bytes).await?;
            let mut message = Message::decode(&bytes).unwrap();
            let mut wire = lock(wire);
            wire.log.push((from, to, message.body.clone()));
            if wire.filter.as_mut().is_some_and(|filter| !filter(from, to, &mut message.body)) {
                continue;
            }
            bytes = message.encode();
        }
        writer.write_u32(bytes.len().try_into().unwrap()).await?;
        writer.write_all(&bytes).await?;
    }
}
