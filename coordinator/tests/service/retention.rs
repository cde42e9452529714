//! Archiving of old requests, and shutdown.

use coordinator::{
    state::Event,
    store::{Case, Decision, Judgement, Move, NewRequest, Reach, RequestId},
};
use quorate_proto::v1::{self, Failure, FailureCode};
use quorate_testkit::wait::eventually;
use tokio::runtime::Runtime;

use super::cluster::{Cluster, start, start_with, submission};

const OLD: [u8; 32] = [3; 32];

/// Creates a cluster whose store has only a cancelled request from 1970.
fn old(options: &str) -> Cluster {
    let cluster = Cluster::new(options);
    cluster.lose_store();
    let request = NewRequest {
        id: RequestId::from_bytes(OLD),
        initiator: "svc:payout".into(),
        idempotency_key: "pay-1".into(),
        wallet: "hot".into(),
        signed_intent: vec![1, 2, 3].into(),
        transaction: OLD,
        expires_ms: 2_000,
        lines: Vec::new(),
        policy_hash: vec![9; 32].into(),
        live_bound: 10,
    };
    let wait = |_: &Case<'_>| Judgement {
        decision: Decision::Wait(Vec::new(), v1::Needs::default()),
        token: None,
    };
    let store = cluster.store();
    Runtime::new().expect("runtime").block_on(async {
        let stored = store.submit(request, std::sync::Arc::new(wait), Reach::Sign, 1_000);
        stored.await.expect("stored");
        let cancelled = Move::plain(Event::Cancel, 1_001);
        let ended = store.advance(RequestId::from_bytes(OLD), cancelled);
        ended.await.expect("stored");
    });
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_requests_move_from_the_store_to_the_archive() {
    let (cluster, running) = start_with("", old);
    let archive = cluster.folder().join("archive");
    // The event table is archived last.
    let trail = archive.join("events-1970-01-01.jsonl");
    eventually("archiving", || trail.exists()).await;
    let lines = std::fs::read_to_string(archive.join("requests-1970-01-01.jsonl"));
    let lines = lines.expect("an archive");
    let line: serde_json::Value = serde_json::from_str(lines.trim_end()).expect("one line");
    assert_eq!(line["request_id"], hex::encode(OLD));
    assert_eq!(line["state"], "cancelled");
    assert_eq!(line["idempotency_key"], "pay-1");
    assert_eq!(line["signed_intent"], "010203");
    let mut client = cluster.client(&running).await;
    let query = v1::RequestQuery { request_id: OLD.to_vec().into() };
    let gone = client.get_request(query).await.expect_err("gone");
    assert_eq!(Failure::from(&gone).code(), FailureCode::Unknown);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_coordinator_that_was_stopped_leaves_one_file_to_copy() {
    let (cluster, running) = start("");
    cluster.install_policy(&running).await;
    let mut client = cluster.client(&running).await;
    let intent = submission(cluster.intent(1, 5_000_000));
    client.submit(intent).await.expect("answers");
    drop(client);
    running.stop().await;
    let log = cluster.folder().join("coordinator.db-wal");
    eventually("archiving", || !log.exists()).await;
    let copy = cluster.folder().join("copy.db");
    std::fs::copy(cluster.folder().join("coordinator.db"), &copy).expect("copies");
    let copy = coordinator::store::Store::open_sqlite(&copy).expect("opens");
    assert_eq!(copy.live().await.expect("read").len(), 1);
}
