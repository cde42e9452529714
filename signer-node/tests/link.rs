//! Tests the node's link against a real TLS listener: handshake, concurrent calls, deadlines and
//! reconnection.
#![cfg(test)]

use std::assert_matches;

use std::time::Duration;

use quorate_cluster_testkit::certificates::CertificateFolder;
use quorate_cluster_testkit::cluster::{SERVER_NAME, cluster_file};
use quorate_core::identity::IdentityPublic;
use quorate_policy::cluster::{ClusterFile, NodeEntry};
use quorate_policy::id::ClusterId;
use quorate_proto::link::hello_digest;
use quorate_proto::v1::node_link_server::{NodeLink, NodeLinkServer};
use quorate_proto::v1::{
    self, FailureCode, coordinator_frame::Body as Call, node_frame::Body as Answer,
};
use quorate_proto::v1::{
    Close, CoordinatorFrame, NodeFrame, NonSigningRoundCall, RefusalCause, transfer_call,
};
use quorate_proto::versions::{GREETING, Versions};
use quorate_proto::{frames, limits};
use quorate_testkit::files::{until_released, write_private};
use quorate_tls::{
    acceptor::{self, Options},
    identity::{Peer, Role},
};
use signer_node::Config;
use signer_node::config::Unlock;
use signer_node::init::create_store;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

const TIMEOUT: Duration = Duration::from_secs(20);

const LOWEST: u32 = Versions::OURS.lowest();
const HIGHEST: u32 = Versions::OURS.highest();

/// One link as the coordinator's side sees it.
struct Link {
    /// Index of the coordinator.
    at: usize,
    /// Version of the frames that it sends.
    version: u32,
    peer: Peer,
    frames: Streaming<NodeFrame>,
    send: mpsc::Sender<Result<CoordinatorFrame, Status>>,
}

struct Listener(usize, mpsc::Sender<Link>);

#[tonic::async_trait]
impl NodeLink for Listener {
    type LinkStream = ReceiverStream<Result<CoordinatorFrame, Status>>;

    async fn link(
        &self,
        request: Request<Streaming<NodeFrame>>,
    ) -> Result<Response<Self::LinkStream>, Status> {
        let peer = request
            .extensions()
            .get::<Peer>()
            .cloned()
            .ok_or_else(|| Status::internal("no peer"))?;
        let (send, receive) = mpsc::channel(1_024);
        let link = Link { at: self.0, version: GREETING, peer, frames: request.into_inner(), send };
        self.1.send(link).await.map_err(|_| Status::unavailable("gone"))?;
        Ok(Response::new(ReceiverStream::new(receive)))
    }
}

struct Fixture {
    dir: tempfile::TempDir,
    file: ClusterFile,
    /// The coordinators' listen addresses.
    addresses: Vec<String>,
    links: mpsc::Receiver<Link>,
    identity: IdentityPublic,
    stop: Option<oneshot::Sender<()>>,
    node: tokio::task::JoinHandle<Result<(), signer_node::RunError>>,
}

/// A listener and one node that dials it.
async fn start(limits: &str) -> Fixture {
    start_with(limits, 1, 1).await
}

/// Starts `count` coordinators and one node whose cluster file lists the first `told`.
async fn start_with(limits: &str, count: usize, told: usize) -> Fixture {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path().to_path_buf();
    let cluster = ClusterId::parse("c-01").unwrap();
    let certificates = CertificateFolder::new(&root, &cluster);
    certificates.issue("tls", Role::Node(1), &[]);
    let (sender, links) = mpsc::channel(16);
    let (mut pins, mut addresses) = (Vec::new(), Vec::new());
    for at in 0..count {
        let name = format!("coordinator-{at}");
        let pin = certificates.issue(&name, Role::Coordinator, &[SERVER_NAME]);
        let server = certificates.files(&name);
        let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
        pins.push(pin);
        addresses.push(socket.local_addr().unwrap().to_string());
        let (incoming, _monitor) =
            acceptor::accept(socket, Options::coordinator(server, cluster.clone())).unwrap();
        let service = NodeLinkServer::new(Listener(at, sender.clone()))
            .max_decoding_message_size(limits::NODE_FRAME);
        tokio::spawn(acceptor::server().add_service(service).serve_with_incoming(incoming));
    }

    write_private(&root.join("store.key"), &"07".repeat(32));
    let unlock = Unlock::KeyFile(root.join("store.key"));
    let mut nodes = Vec::new();
    for index in 1..=2 {
        let name = root.join(format!("node-{index}.db"));
        let made = create_store(&name, &unlock, &cluster).unwrap();
        until_released(&name);
        nodes.push(NodeEntry { index, identity: made.identity, exchange: made.exchange });
    }
    let identity = IdentityPublic::from_bytes(&nodes[0].identity).unwrap();
    let file = cluster_file(cluster, &addresses[..told].join(","), pins, nodes, &["erin"]);
    write_private(&root.join("cluster.toml"), &file.render());
    let text = format!(
        "schema = 1\nindex = 1\ncluster = \"cluster.toml\"\nstore = \"node-1.db\"\n[unlock]\nkind = \"key-file\"\npath = \"store.key\"\n\
         [tls]\nca = \"ca.pem\"\ncrl = \"crl.pem\"\ncert = \"tls.pem\"\nkey = \"tls.key\"\n[link]\nheartbeat = \"300ms\"\n{limits}"
    );
    write_private(&root.join("node.toml"), &text);
    let config = Config::load(&root.join("node.toml")).unwrap();
    let (stop, stopped) = oneshot::channel();
    let node = tokio::spawn(signer_node::run(config, async {
        let _ = stopped.await;
    }));
    Fixture { dir, file, addresses, links, identity, stop: Some(stop), node }
}

impl Fixture {
    async fn next(&mut self) -> Link {
        timeout(TIMEOUT, self.links.recv()).await.expect("a link in time").expect("a link")
    }

    async fn end(mut self) {
        self.stop.take().unwrap().send(()).unwrap();
        timeout(TIMEOUT, self.node).await.expect("it stops").unwrap().unwrap();
        drop(self.dir);
    }
}

impl Link {
    async fn receive(&mut self) -> Option<NodeFrame> {
        timeout(TIMEOUT, self.frames.message()).await.expect("a frame in time").ok().flatten()
    }

    async fn send(&self, call_id: u64, body: Call) {
        self.send_frame(CoordinatorFrame::new(self.version, call_id, frames::Call::Body(body)))
            .await;
    }

    async fn send_frame(&self, frame: CoordinatorFrame) {
        self.send.send(Ok(frame)).await.unwrap();
    }

    /// Performs the handshake with the highest version, verifies the node's proof and returns its
    /// hello.
    async fn greet(&mut self, identity: &IdentityPublic) -> v1::Hello {
        self.greet_in(identity, HIGHEST).await
    }

    /// Performs the handshake with this version.
    async fn greet_in(&mut self, identity: &IdentityPublic, version: u32) -> v1::Hello {
        let Some(Answer::Hello(hello)) = self.receive().await.unwrap().body else {
            panic!("no hello")
        };
        let nonce = [0x5c; 32];
        self.send(0, Call::Challenge(v1::Challenge { nonce: nonce.to_vec().into(), version }))
            .await;
        let Some(Answer::HelloProof(proof)) = self.receive().await.unwrap().body else {
            panic!("no proof")
        };
        let boot = hello.boot_id.as_ref().try_into().unwrap();
        let digest = hello_digest("c-01", identity.node_id().as_bytes(), boot, &nonce);
        assert!(identity.verify(&digest, proof.signature.as_ref().try_into().unwrap()));
        self.version = version;
        hello
    }

    /// The next frame that is not for another node.
    async fn told(&mut self) -> NodeFrame {
        loop {
            let frame = self.receive().await.expect("the link is up");
            if !matches!(frame.body, Some(Answer::Tunnel(_))) {
                return frame;
            }
        }
    }

    /// Returns the next response to a call, skipping unsolicited frames.
    async fn answer(&mut self) -> NodeFrame {
        loop {
            let frame = self.receive().await.expect("the link is up");
            if frame.call_id != 0 {
                return frame;
            }
        }
    }
}

fn failure(frame: NodeFrame) -> FailureCode {
    match frame.body {
        Some(Answer::Failure(failure)) => failure.code(),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a71_the_node_proves_its_roster_key_and_reports_itself() {
    let mut fixture = start("").await;
    let mut link = fixture.next().await;
    assert_eq!(link.peer.role, Role::Node(1));
    let identity = fixture.identity;
    let hello = link.greet(&identity).await;
    assert_eq!((hello.cluster_id.as_str(), hello.index), ("c-01", 1));
    assert_eq!(hello.node_id.as_ref(), identity.node_id().as_bytes());
    // Heartbeats are unsolicited, and so are attempts to reach other nodes.
    for _ in 0..2 {
        let frame = link.told().await;
        assert_matches!(
            (frame.call_id, frame.body),
            (0, Some(Answer::Status(status))) if status.index == 1
        );
    }
    link.send(9, Call::StatusQuery(v1::StatusQuery {})).await;
    let answer = link.answer().await;
    assert_matches!(
        (answer.call_id, answer.body),
        (9, Some(Answer::Status(status))) if status.clock_ms > 0 && status.keys.is_empty()
    );
    fixture.end().await;
}

#[tokio::test]
async fn a_node_speaks_the_version_that_the_coordinator_chose_and_no_other() {
    let mut fixture = start("").await;
    let identity = fixture.identity;
    for (chosen, other) in [(LOWEST, HIGHEST + 1), (HIGHEST, LOWEST - 1)] {
        let mut link = fixture.next().await;
        let hello = link.greet_in(&identity, chosen).await;
        assert_eq!((hello.lowest_version, hello.highest_version), (LOWEST, HIGHEST));
        link.send(5, Call::StatusQuery(v1::StatusQuery {})).await;
        let answer = link.answer().await;
        assert_eq!(answer.version, chosen);
        assert_matches!(answer.body, Some(Answer::Status(_)));
        assert_eq!(link.receive().await.unwrap().version, chosen, "unasked");
        link.version = other;
        link.send(6, Call::StatusQuery(v1::StatusQuery {})).await;
        let refused = link.answer().await;
        assert_eq!(refused.version, chosen);
        assert_eq!(failure(refused), FailureCode::Version);
    }
    // The node sends no proof for a version that it has not offered.
    for version in [LOWEST - 1, HIGHEST + 1] {
        let mut link = fixture.next().await;
        link.receive().await.unwrap();
        let nonce = vec![1; 32].into();
        link.send(0, Call::Challenge(v1::Challenge { nonce, version })).await;
        assert!(link.receive().await.is_none());
    }
    fixture.end().await;
}

#[tokio::test]
async fn a_lost_link_reconnects_with_the_same_boot_id_and_a_bad_handshake_is_dropped() {
    let mut fixture = start("").await;
    let identity = fixture.identity;
    let mut first = fixture.next().await;
    let hello = first.greet(&identity).await;
    drop(first);
    let mut second = fixture.next().await;
    let Some(Answer::Hello(again)) = second.receive().await.unwrap().body else {
        panic!("no hello")
    };
    assert_eq!(again, hello);
    // A call before the challenge, a challenge of the wrong length.
    second.send(1, Call::StatusQuery(v1::StatusQuery {})).await;
    assert!(second.receive().await.is_none(), "nothing is answered before the proof");
    let mut third = fixture.next().await;
    third.receive().await.unwrap();
    third
        .send(
            0,
            Call::Challenge(v1::Challenge {
                nonce: vec![1; 31].into(),
                ..v1::Challenge::default()
            }),
        )
        .await;
    assert!(third.receive().await.is_none(), "no proof over a short nonce");
    let mut fourth = fixture.next().await;
    fourth.greet(&identity).await;
    fixture.end().await;
}

#[tokio::test]
async fn a_batch_is_answered_when_it_is_complete_and_counts_as_one_call() {
    let mut fixture = start("[limits]\nconcurrent_calls = 1\n").await;
    let identity = fixture.identity;
    let mut link = fixture.next().await;
    link.greet(&identity).await;
    let call = |call_id, continues_batch| {
        let sign = Call::Sign(v1::Sign { signed_intent: vec![7; 9].into(), ..v1::Sign::default() });
        let frame = CoordinatorFrame::new(HIGHEST, call_id, frames::Call::Body(sign));
        CoordinatorFrame { continues_batch, ..frame }
    };
    // The first batch ends with a call without the flag, the second because it is full.
    for (count, last_flag) in [(3, false), (128, true)] {
        for id in 1..count {
            link.send_frame(call(id, true)).await;
        }
        link.send(500, Call::StatusQuery(v1::StatusQuery {})).await;
        assert_eq!(link.answer().await.call_id, 500, "other calls overtake an incomplete batch");
        link.send_frame(call(count, last_flag)).await;
        for id in 1..=count {
            let answer = link.answer().await;
            assert_eq!((answer.call_id, failure(answer)), (id, FailureCode::Malformed));
        }
    }
    fixture.end().await;
}

#[tokio::test]
async fn transfer_calls_overtake_a_batch_and_their_refusals_have_causes() {
    let mut fixture = start("").await;
    let identity = fixture.identity;
    let mut link = fixture.next().await;
    link.greet(&identity).await;
    let sign = Call::Sign(v1::Sign { signed_intent: vec![7; 9].into(), ..v1::Sign::default() });
    let first = CoordinatorFrame::new(HIGHEST, 1, frames::Call::Body(sign.clone()));
    link.send_frame(CoordinatorFrame { continues_batch: true, ..first }).await;
    for call in [
        transfer_call::Kind::Close(Close::default()),
        transfer_call::Kind::NonSigningRound(NonSigningRoundCall::default()),
    ] {
        link.send_frame(CoordinatorFrame::new(HIGHEST, 2, frames::Call::Transfer(call))).await;
        let answer = link.answer().await;
        assert_eq!(answer.call_id, 2, "the batch is incomplete");
        assert_eq!(answer.cause, Some(RefusalCause::default()));
        assert_eq!(failure(answer), FailureCode::Malformed);
    }
    // No bit of a call id has a meaning.
    link.send(u64::MAX, sign).await;
    assert_eq!([link.answer().await.call_id, link.answer().await.call_id], [1, u64::MAX]);
    fixture.end().await;
}

#[tokio::test]
async fn a75_floods_and_nonsense_are_answered_and_the_link_stays() {
    let mut fixture = start("[limits]\nconcurrent_calls = 2\n").await;
    let identity = fixture.identity;
    let mut link = fixture.next().await;
    link.greet(&identity).await;
    // Far more calls than the concurrency limit: each gets a response, some a refusal.
    let announce =
        v1::Announce { signed_intent: vec![7; 60_000].into(), ..v1::Announce::default() };
    for call_id in 1..=500 {
        link.send(call_id, Call::Announce(announce.clone())).await;
    }
    let mut codes = Vec::new();
    for _ in 0..500 {
        codes.push(failure(link.answer().await));
    }
    assert!(
        codes.iter().all(|code| matches!(code, FailureCode::Malformed | FailureCode::Unavailable)),
        "{codes:?}"
    );
    // Oversized frames, frames without a body or of another version, and tunnel frames from unknown
    // parties.
    link.send(
        600,
        Call::Withdraw(v1::Withdraw {
            intent_digest: vec![0; 5_000].into(),
            reason: String::new(),
        }),
    )
    .await;
    assert_eq!(failure(link.answer().await), FailureCode::Malformed);
    link.send_frame(CoordinatorFrame { version: HIGHEST, call_id: 601, ..Default::default() })
        .await;
    assert_eq!(failure(link.answer().await), FailureCode::Malformed);
    let query = frames::Call::Body(Call::StatusQuery(v1::StatusQuery {}));
    link.send_frame(CoordinatorFrame::new(HIGHEST - 1, 602, query)).await;
    assert_eq!(failure(link.answer().await), FailureCode::Version);
    for seq in 0..2_000 {
        let frame = v1::Tunnel {
            from: vec![1; 32].into(),
            to: identity.node_id().as_bytes().to_vec().into(),
            seq,
            ..v1::Tunnel::default()
        };
        link.send(0, Call::Tunnel(frame)).await;
    }
    link.send(603, Call::StatusQuery(v1::StatusQuery {})).await;
    assert_eq!(link.answer().await.call_id, 603);
    fixture.end().await;
}

#[tokio::test]
async fn a_call_that_outlives_its_deadline_runs_to_completion() {
    let mut fixture = start("[limits]\ncall_deadline = \"200ms\"\ndkg_sessions = 1\n").await;
    let identity = fixture.identity;
    let mut link = fixture.next().await;
    link.greet(&identity).await;
    let generation = |request: u8| {
        Call::StartDkg(v1::StartDkg {
            name: "hot".to_owned(),
            scheme: "ed25519".to_owned(),
            threshold: 2,
            request_id: [vec![0; 8], vec![request; 24]].concat().into(),
            attempt: 0,
            deadline_ms: 1_000,
            nodes: Vec::new(),
            import: None,
        })
    };
    let store = rusqlite::Connection::open(fixture.dir.path().join("node-1.db")).unwrap();
    store.execute_batch("BEGIN IMMEDIATE").unwrap();
    link.send(1, generation(1)).await;
    assert_eq!(failure(link.answer().await), FailureCode::Unavailable);
    drop(store);
    // The key generation continues, times out because the peer is missing, and frees its slot.
    let begun = std::time::Instant::now();
    for call_id in 2_u64.. {
        // Use a new request each time: this call may also outlive its deadline, and no generation
        // runs twice.
        let request = u8::try_from(call_id).unwrap();
        link.send(call_id, generation(request)).await;
        match link.answer().await.body {
            Some(Answer::DkgProgress(_)) => break,
            other => assert!(begun.elapsed() < TIMEOUT, "{other:?}"),
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    drop(link);
    fixture.end().await;
}

#[tokio::test]
async fn a_node_keeps_a_link_to_each_coordinator_also_to_one_that_is_added() {
    let mut fixture = start_with("", 3, 2).await;
    let identity = fixture.identity;
    let mut links = [fixture.next().await, fixture.next().await];
    links.sort_by_key(|link| link.at);
    let [mut first, mut second] = links;
    assert_eq!((first.at, second.at), (0, 1));
    // Each link has its own version, responses and heartbeats.
    first.greet_in(&identity, LOWEST).await;
    second.greet(&identity).await;
    for (link, version) in [(&mut first, LOWEST), (&mut second, HIGHEST)] {
        link.send(7, Call::StatusQuery(v1::StatusQuery {})).await;
        assert_eq!(link.answer().await.version, version);
        let told = link.told().await;
        assert_matches!(told.body, Some(Answer::Status(_)), "{told:?}");
    }
    // A lost link is redialled, and the other stays up.
    drop(first);
    let mut again = fixture.next().await;
    assert_eq!(again.at, 0);
    again.greet(&identity).await;
    second.send(8, Call::StatusQuery(v1::StatusQuery {})).await;
    assert_eq!(second.answer().await.call_id, 8);

    // The third coordinator replaces the first in the cluster file.
    let now = format!("{},{}", fixture.addresses[2], fixture.addresses[1]);
    fixture.file.coordinator.addr = now;
    write_private(&fixture.dir.path().join("cluster.toml"), &fixture.file.render());
    let mut third = fixture.next().await;
    assert_eq!(third.at, 2);
    third.greet(&identity).await;
    for link in [&mut again, &mut second, &mut third] {
        link.send(9, Call::StatusQuery(v1::StatusQuery {})).await;
        assert_eq!(link.answer().await.call_id, 9);
    }
    // The removed coordinator is not redialled once its link is lost; the second is.
    drop(again);
    drop(second);
    assert_eq!(fixture.next().await.at, 1);
    fixture.end().await;
}
