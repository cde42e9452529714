//! A node that is down or silent costs neither a transfer nor quota.

use quorate_policy::{intent::Intent, quota_share::QuotaShare};
use quorate_proto::v1::{self, FailureCode, RequestState};
use quorate_testkit::wait::{Deadline, eventually};

use super::{Client, code, policy};
use crate::service::{
    cluster::{start, submission},
    node::{Node, Script, connect_all, wait_connected},
    quota::LIMIT,
};

/// More than the quota of two nodes.
const LARGE: u64 = LIMIT / 4 * 3;

impl Client<'_> {
    async fn dry_run(&self, intent: Intent) -> RequestState {
        self.requests().explain(submission(intent)).await.expect("answers").into_inner().state()
    }

    async fn until_held_back(&self, transfer: &v1::TransferStatus) -> v1::TransferStatus {
        self.until(transfer, "waiting", "coordinator").await
    }

    async fn assert_waits_for_node_3(&self, transfer: &v1::TransferStatus) {
        let status = self.get(transfer).await;
        assert_eq!((status.state.as_str(), status.may_attempt), ("waiting", false));
        assert!(status.detail.contains("node 3 is offline, so at most"), "{}", status.detail);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transfer_that_needs_an_offline_node_waits_for_it_at_every_step() {
    let (cluster, running) = start("");
    let policy = cluster.install(&running, policy(&cluster), 1).await;
    let mut nodes = connect_all(&cluster, &running, [Script::Keeps; 3]).await;
    let client = Client::new(&cluster, &running, policy).await;

    drop(nodes.pop());
    wait_connected(&cluster, &running, 2).await;
    assert_eq!(client.dry_run(client.intent(2, LIMIT + 1)).await, RequestState::Denied);
    assert_eq!(client.dry_run(cluster.intent(3, LARGE)).await, RequestState::Denied);
    let transfer = client.send(client.intent(1, LARGE)).await.expect("accepted");
    client.assert_waits_for_node_3(&transfer).await;
    assert_eq!(transfer.needs.as_ref().map(|needs| needs.groups.len()), Some(1));
    client.approve(&transfer.transfer_id).await;
    client.assert_waits_for_node_3(&transfer).await;

    let returned = Node::connect(&cluster, &running, 3, Script::Keeps).await;
    client.until(&transfer, "approved", "coordinator").await;
    drop(returned);
    wait_connected(&cluster, &running, 2).await;
    assert_eq!(code(client.attempt(&transfer, 0).await), Some(FailureCode::Unavailable));
    client.assert_waits_for_node_3(&transfer).await;

    let _returned = Node::connect(&cluster, &running, 3, Script::Keeps).await;
    let approved = client.until(&transfer, "approved", "coordinator").await;
    let signed = client.sign(&approved, 0).await;
    assert_eq!((signed.state.as_str(), signed.round), ("signed", 0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn silent_nodes_are_not_chosen_as_signers_so_the_quota_is_refunded() {
    let options = "[limits]\nsubmit_wait = \"100ms\"\n\
                   [signing]\nanswer_timeout = \"2s\"\nlate_after = \"2s\"\nretry_max = \"300ms\"\n";
    let (cluster, running) = start(options);
    let policy = cluster.install(&running, policy(&cluster), 1).await;
    let scripts = [Script::Keeps, Script::KeepsAndHangs, Script::KeepsAndHangs];
    let nodes = connect_all(&cluster, &running, scripts).await;
    let client = Client::new(&cluster, &running, policy).await;

    // With its fee the transfer needs every holder, so all give proofs before any node signs.
    let transfer = client.send(client.intent(1, LIMIT / 2)).await.expect("accepted");
    client.approve(&transfer.transfer_id).await;
    client.until(&transfer, "approved", "coordinator").await;
    let attempt = client.attempt(&transfer, 0).await.expect("stored");
    let query = v1::RequestQuery { request_id: attempt.request_id };
    let deadline = Deadline::start();
    while client
        .requests()
        .get_request(query.clone())
        .await
        .expect("answers")
        .get_ref()
        .failure
        .is_none()
    {
        deadline.pause("the first try has not ended").await;
    }
    assert_eq!(nodes[0].times_asked(), 0);
    let detail = client.get(&transfer).await.detail;
    assert!(detail.contains("2 and 3 do not answer"), "{detail}");

    // The call fails because an attempt is open, but the transfer stops.
    drop(client.cancel(&transfer).await);
    for node in &nodes {
        node.play(Script::Keeps);
    }
    client.until(&transfer, "void", "nodes").await;
    let is_refunded = |node: &Node| node.books.lock().total() == QuotaShare::ZERO;
    eventually("the refund", || nodes.iter().all(is_refunded)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transfer_that_fits_after_a_refund_waits_for_the_node_that_the_refund_needs() {
    let options = "[limits]\nsubmit_wait = \"100ms\"\n\
                   [signing]\nanswer_timeout = \"2s\"\nlate_after = \"2s\"\nretry_max = \"300ms\"\n";
    let (cluster, running) = start(options);
    let policy = cluster.install(&running, policy(&cluster), 1).await;
    let scripts = [Script::Keeps, Script::Keeps, Script::KeepsAndHangs];
    let mut nodes = connect_all(&cluster, &running, scripts).await;
    let client = Client::new(&cluster, &running, policy).await;

    let cancelled = client.send(client.intent(1, LARGE)).await.expect("accepted");
    client.approve(&cancelled.transfer_id).await;
    client.until(&cancelled, "approved", "coordinator").await;
    client.attempt(&cancelled, 0).await.expect("stored");
    eventually("the reservation", || nodes[0].books.lock().total() > QuotaShare::ZERO).await;
    drop(nodes.pop());
    wait_connected(&cluster, &running, 2).await;

    // Its own attempt is left out of its evaluation, so the remaining amounts are unknown.
    let detail = client.until_held_back(&cancelled).await.detail;
    assert!(detail.contains("node 3 is offline") && !detail.contains("left"), "{detail}");

    drop(client.cancel(&cancelled).await);
    let deadline = Deadline::start();
    while client.dry_run(client.intent(2, LIMIT / 2)).await == RequestState::Denied {
        deadline.pause("the refund is not counted").await;
    }
    assert_eq!(client.dry_run(client.intent(3, LIMIT + 1)).await, RequestState::Denied);
    assert_eq!(client.dry_run(cluster.intent(4, LIMIT / 2)).await, RequestState::Denied);
    let transfer = client.send(client.intent(2, LIMIT / 2)).await.expect("accepted");
    client.approve(&transfer.transfer_id).await;
    let detail = client.until_held_back(&transfer).await.detail;
    assert!(detail.contains("a refund is outstanding while node 3 is offline"), "{detail}");

    // With this script the node is back, but gives no commitment, so the refund stays outstanding.
    let returning = Node::connect(&cluster, &running, 3, Script::Honest).await;
    wait_connected(&cluster, &running, 3).await;
    assert_ne!(client.dry_run(client.intent(5, LIMIT / 2)).await, RequestState::Denied);
    drop(returning);
    wait_connected(&cluster, &running, 2).await;

    let _returned = Node::connect(&cluster, &running, 3, Script::Keeps).await;
    client.until(&transfer, "approved", "coordinator").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_approved_transfer_waits_before_its_first_attempt_once_a_node_that_it_needs_leaves() {
    let (cluster, running) = start("");
    let policy = cluster.install(&running, policy(&cluster), 1).await;
    let mut nodes = connect_all(&cluster, &running, [Script::Keeps; 3]).await;
    let client = Client::new(&cluster, &running, policy).await;
    let small = client.send(client.intent(1, 1)).await.expect("accepted");
    let large = client.send(client.intent(2, LARGE)).await.expect("accepted");
    client.approve(&large.transfer_id).await;
    client.until(&large, "approved", "coordinator").await;

    drop(nodes.pop());
    client.until_held_back(&large).await;
    client.assert_waits_for_node_3(&large).await;
    client.until(&small, "approved", "coordinator").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_short_restart_costs_transfers_no_quota() {
    let (cluster, running) = start("[links]\nrestart_grace = \"10m\"\n");
    let policy = cluster.install(&running, policy(&cluster), 1).await;
    let mut nodes = connect_all(&cluster, &running, [Script::Keeps; 3]).await;
    let client = Client::new(&cluster, &running, policy).await;
    let mut transfers = Vec::new();
    for number in [1, 2] {
        let sent = client.send(client.intent(number, LIMIT / 5 * 2)).await.expect("accepted");
        client.approve(&sent.transfer_id).await;
        transfers.push(client.until(&sent, "approved", "coordinator").await);
    }

    // Without node 3, the first would fit and leave too little for the second.
    drop(nodes.pop());
    wait_connected(&cluster, &running, 2).await;
    assert_eq!(code(client.attempt(&transfers[0], 0).await), Some(FailureCode::Unavailable));

    nodes.push(Node::connect(&cluster, &running, 3, Script::Keeps).await);
    wait_connected(&cluster, &running, 3).await;
    for transfer in &transfers {
        let approved = client.until(transfer, "approved", "coordinator").await;
        assert_eq!(client.sign(&approved, 0).await.round, 0);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_grace_period_ends_and_a_holder_that_keeps_disconnecting_gets_no_second() {
    let (cluster, running) = start("[links]\nrestart_grace = \"5s\"\n");
    let policy = cluster.install(&running, policy(&cluster), 1).await;
    let mut nodes = connect_all(&cluster, &running, [Script::Keeps; 3]).await;
    let client = Client::new(&cluster, &running, policy).await;

    drop(nodes.pop());
    wait_connected(&cluster, &running, 2).await;
    let sent = client.send(client.intent(1, LIMIT / 5)).await.expect("accepted");
    client.approve(&sent.transfer_id).await;
    let approved = client.until(&sent, "approved", "coordinator").await;
    assert_eq!(code(client.attempt(&approved, 0).await), Some(FailureCode::Unavailable));

    tokio::time::sleep(core::time::Duration::from_secs(5)).await;
    let returned = Node::connect(&cluster, &running, 3, Script::Keeps).await;
    wait_connected(&cluster, &running, 3).await;
    drop(returned);
    wait_connected(&cluster, &running, 2).await;
    let approved = client.until(&sent, "approved", "coordinator").await;
    assert_eq!(client.sign(&approved, 0).await.round, 0);
}
