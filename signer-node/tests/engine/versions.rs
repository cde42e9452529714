//! Two nodes of different builds: the older one drops unknown messages, and blames nobody.
//! Without a common version, it drops all messages.

use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quorate_core::envelope::{Envelope, Header, Kind as Message};
use quorate_core::id::{NodeId, SessionId};
use quorate_core::identity::IdentityKey;
use quorate_core::session::Recipient;
use quorate_proto::v1::{self, coordinator_frame::Body as Call};
use quorate_tls::nested::{Tunnel, TunnelIdentity};
use signer_node::engine::FRAME_VERSION;
use signer_node::seal::{Kind, Label};
use zeroize::Zeroizing;

use crate::engine::cluster::*;

/// A simulated node of a later build: the accepting end of a peer session.
struct Later {
    me: NodeId,
    seed: Zeroizing<[u8; 32]>,
    peer: [u8; 32],
    /// The messages that it sends at the start of each session.
    says: Vec<Vec<u8>>,
    /// The messages that it has received.
    heard: Arc<Mutex<Vec<Vec<u8>>>>,
    live: Option<(Vec<u8>, Tunnel, u64)>,
}

/// Encodes the announcement of a range of versions.
fn versions(lowest: u32, highest: u32) -> Vec<u8> {
    [&[5][..], &lowest.to_be_bytes(), &highest.to_be_bytes()].concat()
}

impl Later {
    fn of(cluster: &Cluster, node: usize, peer: usize) -> Self {
        let (contents, vault) = cluster.steal(node);
        let label = Label::new(Kind::Identity, [0; 32], 0, 0);
        let seed = vault.open(&label, contents.sealed(&label).unwrap());
        let peer = cluster.roster.get(&cluster.id(peer)).unwrap();
        Self {
            me: cluster.id(node),
            seed: Zeroizing::new(seed.unwrap().as_slice().try_into().unwrap()),
            peer: *peer.identity.as_bytes(),
            says: Vec::new(),
            heard: Arc::default(),
            live: None,
        }
    }

    /// A first message of a key generation, in the next version of the protocol.
    fn next_version(&self, order: &v1::StartDkg) -> Vec<u8> {
        let header = Header {
            kind: Message::DkgRound1,
            session: SessionId::from_bytes([3; 32]),
            round: 1,
            from: self.me,
            to: Recipient::Everyone,
        };
        let identity = IdentityKey::from_seed(self.seed.clone());
        let mut envelope = Envelope::seal(&identity, &header, b"what comes next");
        envelope[0] = 2;
        let length = u32::try_from(envelope.len()).unwrap().to_be_bytes();
        let attempt = order.attempt.to_be_bytes();
        [&[1][..], &order.request_id[..], &attempt, &length, &envelope].concat()
    }

    fn answer(&mut self, piece: &v1::Tunnel) -> Vec<v1::Tunnel> {
        if piece.reset {
            self.live = None;
            return Vec::new();
        }
        let known = self.live.as_ref().is_some_and(|live| piece.connection == live.0);
        if !known {
            let identity = TunnelIdentity::from_seed(&self.seed).unwrap();
            let mut tunnel = Tunnel::accept(&identity, &self.peer).unwrap();
            for message in &self.says {
                assert!(tunnel.send(message).unwrap().is_empty(), "it waits");
            }
            self.live = Some((piece.connection.to_vec(), tunnel, 0));
        }
        let (connection, tunnel, sent) = self.live.as_mut().unwrap();
        let fed = tunnel.feed(&piece.data).expect("a good session");
        self.heard.lock().extend(fed.messages.iter().map(|message| message.to_vec()));
        let data = fed.send;
        if data.is_empty() {
            return Vec::new();
        }
        let seq = *sent;
        *sent += 1;
        vec![v1::Tunnel {
            from: piece.to.clone(),
            to: piece.from.clone(),
            connection: connection.clone().into(),
            seq,
            data: data.into(),
            reset: false,
        }]
    }
}

#[tokio::test]
async fn a62_messages_of_a_later_build_are_dropped_and_the_session_continues() {
    let mut cluster = Cluster::new().await;
    // The node with the lower id dials.
    let mut nodes = [0, 1, 2];
    nodes.sort_by_key(|node| cluster.id(*node));
    let [node, later, _] = nodes;
    let order = Cluster::order("hot", "ed25519");
    let mut peer = Later::of(&cluster, later, node);
    peer.says = vec![
        vec![0],
        vec![],
        vec![200; 100],
        vec![255; 70_000],
        peer.next_version(&order),
        versions(FRAME_VERSION, FRAME_VERSION + 1),
    ];
    cluster.stop(later).await;
    let (me, sessions) = (peer.me, Arc::new(AtomicU64::new(0)));
    let counted = Arc::clone(&sessions);
    *cluster.relay.lock() = Box::new(move |piece| {
        if piece.to != me.as_bytes().as_slice() {
            return vec![piece];
        }
        if piece.seq == 0 && !piece.reset {
            counted.fetch_add(1, Ordering::SeqCst);
        }
        peer.answer(&piece)
    });

    // A key generation makes the node dial.
    cluster.call(node, Call::StartDkg(order.clone())).await.unwrap();
    let agreed = wait_for(|| cluster.engine(node).peer_version(&me));
    assert_eq!(agreed.await, Some(FRAME_VERSION), "it has read the last message");
    assert_eq!(sessions.load(Ordering::SeqCst), 1, "in the first session");
    assert!(cluster.evidence.lock().is_empty());
    assert!(cluster.alarms.lock().is_empty());
    let progress = cluster.progress.lock();
    let aborted = progress.iter().find(|(_, said)| said.stage == "aborted");
    assert!(aborted.is_none(), "{aborted:?}");
}

#[tokio::test]
async fn a_peer_without_a_common_version_gets_no_answers() {
    const PAGE: [u8; 2] = [4, 17];
    let mut cluster = Cluster::new().await;
    let mut nodes = [0, 1, 2];
    nodes.sort_by_key(|node| cluster.id(*node));
    let [node, later, _] = nodes;
    let mut peer = Later::of(&cluster, later, node);
    // The same query for idempotency keys, before and after the announcement.
    let query = [&[4, 16][..], &[0; 10]].concat();
    peer.says = vec![query.clone(), versions(FRAME_VERSION + 1, FRAME_VERSION + 2), query];
    cluster.stop(later).await;
    let me = peer.me;
    let heard = Arc::clone(&peer.heard);
    *cluster.relay.lock() = Box::new(move |piece| {
        if piece.to == me.as_bytes().as_slice() { peer.answer(&piece) } else { vec![piece] }
    });

    cluster.call(node, Call::StartDkg(Cluster::order("hot", "ed25519"))).await.unwrap();
    let pages = || {
        let heard = heard.lock();
        heard.iter().filter(|message| message.starts_with(&PAGE)).count()
    };
    wait_for(|| (pages() > 0).then_some(())).await.expect("the first query is answered");
    tokio::time::sleep(Duration::from_millis(500)).await;
    assert_eq!(pages(), 1);
    assert_eq!(cluster.engine(node).peer_version(&me), None);
}

#[tokio::test]
async fn nodes_of_this_build_agree_on_its_highest_version() {
    let mut cluster = Cluster::new().await;
    cluster.generate("hot", "ed25519").await;
    for (node, peer) in [(0, 1), (1, 0), (2, 1)] {
        let peer = cluster.id(peer);
        let agreed = wait_for(|| cluster.engine(node).peer_version(&peer));
        assert_eq!(agreed.await, Some(FRAME_VERSION));
    }
}
