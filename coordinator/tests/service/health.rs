//! The gRPC health service, and what makes a store count as unwritable.

use coordinator::store::Store;
use quorate_testkit::wait::Deadline;
use quorate_tls::identity::Role;
use rusqlite::Connection;
use tonic_health::pb::{
    HealthCheckRequest, health_check_response::ServingStatus, health_client::HealthClient,
};

use super::{
    cluster::{Cluster, Running, start},
    node::{Script, connect_all},
};

/// Waits until the server and payment service, and the operator service, report these statuses.
async fn until_serving(cluster: &Cluster, running: &Running, payments: bool, administration: bool) {
    let mut client = HealthClient::new(cluster.channel(Role::Client, running).await);
    let deadline = Deadline::start();
    loop {
        let mut found = Vec::new();
        for service in ["", "quorate.v1.Quorate", "quorate.v1.Operator"] {
            let service = service.to_owned();
            let answer = client.check(HealthCheckRequest { service }).await;
            found.push(answer.expect("answers").into_inner().status() == ServingStatus::Serving);
        }
        if found == [payments, payments, administration] {
            return;
        }
        deadline.pause(&format!("{found:?}")).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn grpc_health_needs_a_quorum_on_the_policy_and_a_writable_store() {
    let (cluster, running) = start("");
    until_serving(&cluster, &running, false, true).await;
    let current = Script::ReportsPolicy(*cluster.install_policy(&running).await.as_bytes());
    let nodes = connect_all(&cluster, &running, [current; 3]).await;
    until_serving(&cluster, &running, true, true).await;

    for node in &nodes[1..] {
        node.play(Script::ReportsPolicy([0; 32]));
    }
    until_serving(&cluster, &running, false, true).await;
    nodes[1].play(current);
    until_serving(&cluster, &running, true, true).await;

    let other = Connection::open(cluster.folder().join("coordinator.db")).expect("opens");
    other.execute_batch("BEGIN IMMEDIATE").expect("locked");
    until_serving(&cluster, &running, false, false).await;
    drop(other);
    until_serving(&cluster, &running, true, true).await;
}

#[tokio::test]
async fn a_refused_write_counts_although_its_transaction_commits() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let path = folder.path().join("coordinator.db");
    let store = Store::open_sqlite(&path).expect("opens");
    store.probe().await.expect("written");
    assert!(store.is_writable());

    let refuse =
        "CREATE TRIGGER refuse BEFORE INSERT ON drained BEGIN SELECT RAISE(ABORT, 'no'); END";
    let other = Connection::open(&path).expect("opens");
    other.execute_batch(refuse).expect("created");
    assert!(store.set_drained(1, true, 1).await.is_err());
    store.write_nothing().await.expect("an empty commit");
    assert!(!store.is_writable());
}
