//! Two concurrent coordinators: a peer session uses one that reaches both nodes, and each receives
//! all unsolicited frames.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use quorate_core::id::NodeId;
use quorate_proto::v1::{
    self, CoordinatorFrame, coordinator_frame::Body as Call, node_frame::Body as Answer,
};
use quorate_proto::versions::Versions;
use signer_node::engine::Engine;

use crate::engine::cluster::*;

/// The number of the link to the second coordinator; the first one is the cluster's own.
const SECOND: u32 = 1;

/// The frame version of that link; the first one has the highest.
const SECOND_VERSION: u32 = Versions::OURS.lowest();

/// A second coordinator, which relays as a real one does.
#[derive(Clone, Default)]
struct Second {
    linked: Arc<Mutex<BTreeMap<NodeId, Engine>>>,
    heard: Arc<Mutex<Vec<(usize, Answer)>>>,
}

/// Returns a relay's answer to a frame that it cannot deliver.
fn refused(piece: &v1::Tunnel) -> Option<v1::Tunnel> {
    (!piece.reset).then(|| v1::Tunnel {
        from: piece.to.clone(),
        to: piece.from.clone(),
        connection: piece.connection.clone(),
        reset: true,
        ..v1::Tunnel::default()
    })
}

impl Second {
    fn link(&self, cluster: &Cluster, node: usize) {
        let engine = cluster.engine(node);
        let mut frames = engine.attach_link(SECOND, SECOND_VERSION);
        self.linked.lock().insert(engine.node(), engine);
        let coordinator = self.clone();
        tokio::spawn(async move {
            while let Some(frame) = frames.recv().await {
                assert_eq!(frame.version, SECOND_VERSION, "as agreed on this link");
                match frame.body.unwrap() {
                    Answer::Tunnel(piece) => coordinator.pass_on(piece).await,
                    body => coordinator.heard.lock().push((node, body)),
                }
            }
        });
    }

    async fn pass_on(&self, piece: v1::Tunnel) {
        let find = |id: &[u8]| {
            let linked = self.linked.lock();
            linked.get(&NodeId::from_bytes(id.try_into().unwrap())).cloned()
        };
        let (target, piece) = match find(&piece.to) {
            Some(target) => (Some(target), Some(piece)),
            None => (find(&piece.from), refused(&piece)),
        };
        if let (Some(target), Some(piece)) = (target, piece) {
            let frame = CoordinatorFrame {
                version: SECOND_VERSION,
                call_id: 0,
                body: Some(Call::Tunnel(piece)),
                ..Default::default()
            };
            target.call_over(SECOND, frame).await;
        }
    }

    /// Returns whether a node has reported the progress of a key's generation.
    fn has_heard(&self, node: usize, key: &str) -> bool {
        let request = Cluster::order(key, "").request_id;
        let heard = self.heard.lock();
        heard.iter().any(|(from, body)| {
            let Answer::DkgProgress(said) = body else {
                return false;
            };
            *from == node && said.request_id == request
        })
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_are_made_by_nodes_with_different_links_also_while_a_coordinator_dies() {
    let mut cluster = Cluster::new().await;
    let second = Second::default();
    // The first coordinator has the last two nodes, the second one all of them.
    let away = cluster.id(0);
    let passed = Arc::new(AtomicUsize::new(0));
    let (most, count) = (Arc::new(AtomicUsize::new(usize::MAX)), Arc::clone(&passed));
    let bound = Arc::clone(&most);
    *cluster.relay.lock() = Box::new(move |piece| {
        if piece.to == away.as_bytes().as_slice() {
            return refused(&piece).into_iter().collect();
        }
        let number = count.fetch_add(1, Ordering::SeqCst);
        let dies = number >= bound.load(Ordering::SeqCst);
        if dies { Vec::new() } else { vec![piece] }
    });
    cluster.engine(0).detach_link(0);
    (0..3).for_each(|node| second.link(&cluster, node));

    cluster.generate("hot", "ed25519").await;
    let first = passed.load(Ordering::SeqCst);
    assert!(first > 0, "the nodes that both reach use the first one");

    // It relays only the start of the next key generation, and then its links close.
    most.store(first + 2, Ordering::SeqCst);
    let order = Cluster::order("cold", "ed25519");
    for node in 0..3 {
        cluster.call(node, Call::StartDkg(order.clone())).await.unwrap();
    }
    for node in [1, 2] {
        cluster.engine(node).detach_link(0);
    }
    cluster.finish(&order).await;

    let everybody = || {
        let all = (0..3).flat_map(|node| [(node, "hot"), (node, "cold")]);
        all.into_iter().all(|(node, key)| second.has_heard(node, key)).then_some(())
    };
    wait_for(everybody).await.expect("each has told the second");
    let told = cluster.progress.lock();
    let told_first = |node| told.iter().any(|(from, _)| *from == node);
    assert!(told_first(1) && told_first(2) && !told_first(0));
}
