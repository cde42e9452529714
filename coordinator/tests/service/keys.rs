//! Key generation: the certificate is stored before it is distributed, and reaches every node.

use parking_lot::Mutex;
use std::{sync::Arc, time::Duration};

use coordinator::store::{KeyRow, KeyStage};
use quorate_core::{
    id::Purpose,
    testing::{Committee, Simulator},
};
use quorate_proto::v1::{self, DkgProgress, FailureCode, operator_client::OperatorClient};
use quorate_testkit::wait::Deadline;
use quorate_testkit::wait::eventually;
use quorate_tls::identity::Role;
use tonic::Streaming;

use super::{
    cluster::{COMMITTEE_SEED, Cluster, LOOKS, Running, start, start_again},
    node::{Generation, Node, Script, wait_connected},
};

type Memory = Arc<Mutex<Option<Generation>>>;

/// Returns each node's contribution to a new key: the cluster's identities in a new session.
fn memories() -> Vec<Memory> {
    memories_of(3)
}

/// The same for a key of the first nodes only.
fn memories_of(nodes: u16) -> Vec<Memory> {
    let committee = Committee::new(nodes, COMMITTEE_SEED);
    let mut simulator = Simulator::start_with(committee, Purpose::Ed25519, 2, 99);
    simulator.run();
    let memory = |index| {
        let output = simulator.output(index);
        let part = output.certificate.parts()[&simulator.committee.node(index)].clone();
        let package = output.share.public().encode();
        let generation = Generation {
            part,
            gives_part: true,
            aborts: false,
            package,
            request_id: None,
            nodes: (1..=u32::from(nodes)).collect(),
            active: false,
            imported: false,
            stopped: false,
        };
        Arc::new(Mutex::new(Some(generation)))
    };
    (1..=nodes).map(memory).collect()
}

fn change(memory: &Memory, change: impl FnOnce(&mut Generation)) {
    change(memory.lock().as_mut().expect("there"));
}

async fn connect(cluster: &Cluster, running: &Running, memories: &[Memory]) -> Vec<Node> {
    let mut nodes = Vec::new();
    for (index, memory) in (1..).zip(memories) {
        nodes.push(
            Node::connect_with(cluster, running, index, Script::Honest, Arc::clone(memory)).await,
        );
    }
    wait_connected(cluster, running, memories.len()).await;
    nodes
}

async fn create(cluster: &Cluster, running: &Running) -> Streaming<DkgProgress> {
    create_on(cluster, running, &[]).await
}

async fn create_on(cluster: &Cluster, running: &Running, nodes: &[u32]) -> Streaming<DkgProgress> {
    ask(cluster, running, nodes, None).await
}

async fn ask(
    cluster: &Cluster,
    running: &Running,
    nodes: &[u32],
    import: Option<v1::Import>,
) -> Streaming<DkgProgress> {
    let mut operator = OperatorClient::new(cluster.channel(Role::Operator, running).await);
    let request = v1::CreateKeyRequest {
        name: "new".into(),
        scheme: "ed25519".into(),
        threshold: 2,
        nodes: nodes.to_vec(),
        import,
    };
    operator.create_key(request).await.expect("begins").into_inner()
}

async fn last(mut progress: Streaming<DkgProgress>) -> DkgProgress {
    let mut last = None;
    while let Some(step) = progress.message().await.expect("goes on") {
        last = Some(step);
    }
    last.expect("an end")
}

async fn key(cluster: &Cluster, running: &Running) -> v1::KeyInfo {
    let mut operator = OperatorClient::new(cluster.channel(Role::Operator, running).await);
    let keys = operator.list_keys(v1::ListKeysQuery {}).await.expect("answers").into_inner().keys;
    keys.into_iter().rev().find(|key| key.name == "new").expect("listed")
}

async fn until_active(cluster: &Cluster, running: &Running, nodes: &[u32]) {
    let deadline = Deadline::start();
    loop {
        let key = key(cluster, running).await;
        if key.state == "active" && key.nodes == nodes {
            return;
        }
        deadline.pause(&format!("not active: {:?}", key)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_is_active_once_all_certificate_parts_are_stored() {
    let (cluster, running) = start("[links]\nheartbeat = \"100ms\"\n");
    let memories = memories();
    let _nodes = connect(&cluster, &running, &memories).await;
    let end = last(create(&cluster, &running).await).await;
    assert_eq!(end.stage, "active", "{:?}", end.failure);
    assert_eq!(end.public_key.len(), 32);
    until_active(&cluster, &running, &[1, 2, 3]).await;
    running.stop().await;
    let rows = cluster.store().keys().await.expect("read");
    assert_eq!((rows[1].stage, rows[1].parts.len()), (KeyStage::Active, 3));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_import_message_may_arrive_after_the_key_is_active() {
    let (cluster, running) = start("[links]\nheartbeat = \"100ms\"\n");
    let memories = memories();
    let _nodes = connect(&cluster, &running, &memories).await;
    let mut operator = OperatorClient::new(cluster.channel(Role::Operator, &running).await);
    let mut say = async |request_id| {
        let message = v1::ImportMessage { request_id, ..Default::default() };
        operator.import_message(message).await.map(|_| ())
    };
    let import = Some(v1::Import::default());
    let end = last(ask(&cluster, &running, &[], import).await).await;
    assert_eq!(end.stage, "active", "{:?}", end.failure);
    say(end.request_id).await.expect("taken, and not needed");
    // The cluster's first key was not imported, and there is none of the other name.
    for request_id in [[1; 32], [9; 32]] {
        let refused = say(request_id.to_vec().into()).await;
        assert_eq!(refused.expect_err("none").code(), tonic::Code::NotFound);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_missed_the_certificate_gets_it_when_it_comes_back() {
    let (cluster, running) = start("[links]\nheartbeat = \"100ms\"\n");
    let memories = memories();
    let nodes = connect(&cluster, &running, &memories).await;
    let end = last(create(&cluster, &running).await).await;
    assert_eq!(end.stage, "active", "{:?}", end.failure);
    until_active(&cluster, &running, &[1, 2, 3]).await;
    drop(nodes);
    change(&memories[2], |generation| generation.active = false);
    let _again = connect(&cluster, &running, &memories).await;
    until_active(&cluster, &running, &[1, 2, 3]).await;
}

/// The node's disk was slow or its answer was late. The coordinator retries without waiting for a
/// reconnect.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_could_not_take_the_certificate_gets_it_again() {
    let (cluster, running) = start("[links]\nheartbeat = \"100ms\"\n");
    let memories = memories();
    let _nodes = connect(&cluster, &running, &memories).await;
    let end = last(create(&cluster, &running).await).await;
    assert_eq!(end.stage, "active", "{:?}", end.failure);
    until_active(&cluster, &running, &[1, 2, 3]).await;
    change(&memories[2], |generation| generation.active = false);
    eventually("another delivery of the certificate", || {
        let generation = memories[2].lock();
        generation.as_ref().expect("there").active
    })
    .await;
    until_active(&cluster, &running, &[1, 2, 3]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_generation_that_a_crash_interrupted_is_completed_from_what_the_nodes_kept() {
    let (cluster, running) = start("[links]\nheartbeat = \"100ms\"\n");
    let memories = memories();
    change(&memories[2], |generation| generation.gives_part = false);
    let nodes = connect(&cluster, &running, &memories).await;
    let progress = create(&cluster, &running).await;
    for _ in 0..LOOKS {
        if memories
            .iter()
            .all(|memory| memory.lock().as_ref().is_some_and(|all| all.request_id.is_some()))
        {
            break;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert_eq!(key(&cluster, &running).await.state, "running");
    drop((progress, nodes));
    running.crash().await;

    let running = start_again(&cluster);
    let _nodes = connect(&cluster, &running, &memories).await;
    until_active(&cluster, &running, &[1, 2, 3]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_aborts_ends_it_and_the_name_is_free_again() {
    let (cluster, running) = start("[links]\nheartbeat = \"100ms\"\n");
    let memories = memories();
    change(&memories[1], |generation| generation.aborts = true);
    let _nodes = connect(&cluster, &running, &memories).await;
    let end = last(create(&cluster, &running).await).await;
    assert_eq!(end.stage, "aborted");
    let failure = end.failure.expect("a reason");
    assert_eq!(
        (failure.code(), failure.culprits.as_slice()),
        (FailureCode::Aborted, [1].as_slice())
    );
    assert_eq!(key(&cluster, &running).await.state, "aborted");
    change(&memories[1], |generation| generation.aborts = false);
    let end = last(create(&cluster, &running).await).await;
    assert_eq!(end.stage, "active", "{:?}", end.failure);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_leaves_ends_a_generation_soon() {
    let (cluster, running) = start("[links]\nheartbeat = \"100ms\"\n");
    let memories = memories();
    change(&memories[2], |generation| generation.gives_part = false);
    let mut nodes = connect(&cluster, &running, &memories).await;
    let progress = create(&cluster, &running).await;
    drop(nodes.pop());
    let end = tokio::time::timeout(Duration::from_secs(20), last(progress)).await.expect("soon");
    assert_eq!(end.stage, "aborted");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_import_ends_without_its_dealer_and_every_member_is_told() {
    let (cluster, running) = start("");
    let memories = memories();
    for memory in &memories {
        change(memory, |generation| (generation.gives_part, generation.part) = (false, Vec::new()));
    }
    let is_stopped = |memory: &Memory| memory.lock().as_ref().expect("there").stopped;
    let mut nodes = connect(&cluster, &running, &memories).await;
    drop(ask(&cluster, &running, &[], Some(v1::Import::default())).await);
    eventually("the stop at every node", || memories.iter().all(is_stopped)).await;
    assert_eq!(key(&cluster, &running).await.state, "aborted");

    // A node that was away is told when it connects.
    drop(nodes.pop());
    change(&memories[2], |generation| generation.stopped = false);
    let memory = Arc::clone(&memories[2]);
    let _back = Node::connect_with(&cluster, &running, 3, Script::Honest, memory).await;
    eventually("the stop at the returned node", || is_stopped(&memories[2])).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn interrupted_generations_of_any_name_end_when_a_key_is_requested() {
    let (cluster, running) = start("");
    running.stop().await;
    let interrupted = KeyRow {
        request_id: [2; 32],
        name: "new".into(),
        scheme: "ed25519".into(),
        threshold: 2,
        stage: KeyStage::Running,
        created_ms: 1,
        package: prost::bytes::Bytes::new(),
        parts: std::collections::BTreeMap::new(),
        nodes: Vec::new(),
        imported: false,
    };
    let other = KeyRow { request_id: [3; 32], name: "other".into(), ..interrupted.clone() };
    for row in [interrupted, other] {
        cluster.store().add_key(row).await.expect("stored");
    }

    let running = start_again(&cluster);
    let _nodes = connect(&cluster, &running, &memories()).await;
    let end = last(create(&cluster, &running).await).await;
    assert_eq!(end.stage, "active", "{:?}", end.failure);
    let mut operator = OperatorClient::new(cluster.channel(Role::Operator, &running).await);
    let keys = operator.list_keys(v1::ListKeysQuery {}).await.expect("answers").into_inner().keys;
    assert_eq!(keys.iter().find(|key| key.name == "other").expect("listed").state, "aborted");
}

/// The last certificate part reached the other nodes, but not the coordinator, before its sender
/// died.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_generation_that_the_nodes_finished_among_themselves_is_recovered() {
    let (cluster, running) = start("[links]\nheartbeat = \"100ms\"\n");
    let memories = memories();
    change(&memories[2], |generation| generation.aborts = true);
    let _nodes = connect(&cluster, &running, &memories).await;
    let end = last(create(&cluster, &running).await).await;
    assert_eq!(end.stage, "aborted");
    for memory in &memories[..2] {
        change(memory, |generation| generation.active = true);
    }
    until_active(&cluster, &running, &[1, 2, 3]).await;
    running.stop().await;
    let rows = cluster.store().keys().await.expect("read");
    assert_eq!((rows[1].stage, rows[1].parts.len()), (KeyStage::Active, 3));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_store_learns_the_keys_from_the_nodes() {
    let (cluster, running) = start("[links]\nheartbeat = \"100ms\"\n");
    let memories = memories();
    let nodes = connect(&cluster, &running, &memories).await;
    let end = last(create(&cluster, &running).await).await;
    until_active(&cluster, &running, &[1, 2, 3]).await;
    drop(nodes);
    running.stop().await;
    cluster.lose_store();

    let running = start_again(&cluster);
    let two = connect(&cluster, &running, &memories[..2]).await;
    until_listed(&cluster, &running).await;
    assert_eq!(
        key(&cluster, &running).await.state,
        "running",
        "not before all nodes have shown their part"
    );
    drop(two);
    let _all = connect(&cluster, &running, &memories).await;
    until_active(&cluster, &running, &[1, 2, 3]).await;
    let learnt = key(&cluster, &running).await;
    assert_eq!((learnt.key_id, learnt.imported), (end.key_id, false));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_store_learns_from_one_member_that_a_key_was_imported() {
    let (cluster, running) = start("[links]\nheartbeat = \"100ms\"\n");
    let memories = memories_of(2);
    let nodes = connect(&cluster, &running, &memories).await;
    last(create_on(&cluster, &running, &[1, 2]).await).await;
    until_active(&cluster, &running, &[1, 2]).await;
    drop(nodes);
    running.stop().await;
    cluster.lose_store();

    change(&memories[1], |generation| generation.imported = true);
    let running = start_again(&cluster);
    let _both = connect(&cluster, &running, &memories).await;
    until_listed(&cluster, &running).await;
    assert!(key(&cluster, &running).await.imported);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_store_learns_a_key_of_some_of_the_nodes() {
    let (cluster, running) = start("[links]\nheartbeat = \"100ms\"\n");
    let memories = memories_of(2);
    let nodes = connect(&cluster, &running, &memories).await;
    let end = last(create_on(&cluster, &running, &[1, 2]).await).await;
    assert_eq!(end.stage, "active", "{:?}", end.failure);
    drop(nodes);
    running.stop().await;
    cluster.lose_store();

    let running = start_again(&cluster);
    let _both = connect(&cluster, &running, &memories).await;
    until_listed(&cluster, &running).await;
    until_active(&cluster, &running, &[1, 2]).await;
    assert_eq!(key(&cluster, &running).await.key_id, end.key_id);
}

async fn until_listed(cluster: &Cluster, running: &Running) {
    let mut operator = OperatorClient::new(cluster.channel(Role::Operator, running).await);
    let deadline = Deadline::start();
    loop {
        let keys =
            operator.list_keys(v1::ListKeysQuery {}).await.expect("answers").into_inner().keys;
        if keys.iter().any(|key| key.name == "new") {
            return;
        }
        deadline.pause("not listed").await;
    }
}
