//! Ready transfers count against a budget, and the service `Budgets` reports it.

use prost::bytes::Bytes;
use quorate_proto::v1::{
    self, BudgetQuery, BudgetStatus, FailureCode, RequestState, budgets_client::BudgetsClient,
};
use quorate_testkit::wait::Deadline;

use super::{Client, policy};
use crate::service::{
    cluster::{Cluster, start, start_again, submission},
    node::{Node, Script, connect_all, wait_connected},
};

pub(super) const THREE_PAYMENTS: &str = "count = 3\nwindow = \"24h\"\n";
pub(super) const ABOVE: &str = "above = { require = [{ group = \"treasury\", min = 1 }] }\n";
/// The submission of an attempt that is not signed takes this long.
const SHORT_WAIT: &str = "[limits]\nsubmit_wait = \"1s\"\n";
const DAY_MS: u64 = 86_400_000;

pub(super) fn with_budget(cluster: &Cluster, keys: &[&str]) -> String {
    let policy = policy(cluster);
    format!("{policy}[[budget]]\nid = \"daily\"\n{}", keys.concat())
}

impl Client<'_> {
    pub(super) async fn budgets(&self, request_id: &Bytes) -> Vec<BudgetStatus> {
        let query = BudgetQuery { request_id: request_id.clone() };
        let list = BudgetsClient::new(self.channel.clone()).list_budgets(query).await;
        list.expect("answers").into_inner().budgets
    }

    async fn used(&self) -> String {
        self.budgets(&Bytes::new()).await.remove(0).used
    }

    async fn until_first_try_fails(&self, transfer: &v1::TransferStatus) {
        let deadline = Deadline::start();
        while self.attempt(transfer, 0).await.expect("answers").failure.is_none() {
            deadline.pause("the attempt's first try has not ended").await;
        }
    }

    /// Sends small transfers, each later than the one before.
    pub(super) async fn send_several(&self, count: u8) -> Vec<v1::TransferStatus> {
        let mut transfers = Vec::new();
        for number in 0..count {
            tokio::time::sleep(core::time::Duration::from_millis(2)).await;
            transfers.push(self.send(self.intent(number, 1_000)).await.expect("accepted"));
        }
        transfers
    }

    async fn states(&self, transfers: &[v1::TransferStatus]) -> Vec<String> {
        let mut states = Vec::new();
        for transfer in transfers {
            states.push(self.get(transfer).await.state);
        }
        states
    }
}

fn missing_groups(status: &v1::TransferStatus) -> usize {
    status.needs.as_ref().map_or(0, |needs| needs.groups.len())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ready_transfers_count_against_a_budget_and_the_oldest_gets_what_is_freed() {
    let (cluster, running) = start("");
    let text = with_budget(&cluster, &[THREE_PAYMENTS, ABOVE]);
    let policy = cluster.install(&running, text, 1).await;
    let _nodes = connect_all(&cluster, &running, [Script::Keeps; 3]).await;
    let client = Client::new(&cluster, &running, policy).await;

    client.requests().explain(submission(client.intent(99, 1_000))).await.expect("answers");
    let transfers = client.send_several(7).await;
    assert_eq!(Vec::from_iter(transfers.iter().map(missing_groups)), [0, 0, 0, 1, 1, 1, 1]);

    // The attempt takes the place of its transfer.
    client.sign(&transfers[0], 0).await;
    assert_eq!(client.used().await, "3");
    let [status] = &client.budgets(&transfers[3].transfer_id).await[..] else {
        panic!("the budget has one bound");
    };
    let expected = BudgetStatus {
        budget: "daily".into(),
        bound: "count".into(),
        window_ms: DAY_MS,
        max: "3".into(),
        used: "3".into(),
        left: "0".into(),
        asked: "1".into(),
        is_exceeded: true,
        refills_ms: status.refills_ms,
        ..BudgetStatus::default()
    };
    assert_eq!(*status, expected);
    assert!(status.refills_ms > transfers[0].created_ms + DAY_MS);
    assert!(client.budgets(&transfers[1].transfer_id).await.is_empty());

    client.approve(&transfers[6].transfer_id).await;
    client.cancel(&transfers[1]).await.expect("cancelled");
    client.until(&transfers[3], "approved", "coordinator").await;
    assert_eq!(client.states(&transfers[4..]).await, ["waiting", "waiting", "approved"]);
    assert_eq!(client.used().await, "3");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_attempt_that_waits_for_a_holder_keeps_its_place_in_a_budget() {
    let (cluster, running) = start(SHORT_WAIT);
    let text = with_budget(&cluster, &["count = 1\nwindow = \"24h\"\n", ABOVE]);
    let policy = cluster.install(&running, text, 1).await;
    let scripts = [Script::Keeps, Script::Keeps, Script::Refuses(FailureCode::Unavailable)];
    let _nodes = connect_all(&cluster, &running, scripts).await;
    let client = Client::new(&cluster, &running, policy).await;

    // It needs every holder, so no node reserves anything for it.
    let first = client.send(client.intent(0, 1_000)).await.expect("accepted");
    client.until_first_try_fails(&first).await;

    let second = client.send(client.intent(1, 1_000)).await.expect("accepted");
    assert_eq!((client.used().await.as_str(), missing_groups(&second)), ("1", 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_waiting_attempt_counts_once_after_a_restart_and_after_its_signature() {
    let (cluster, running) = start(SHORT_WAIT);
    let text = with_budget(&cluster, &["count = 1\nwindow = \"24h\"\n", ABOVE]);
    let policy = cluster.install(&running, text, 1).await;
    let scripts = [Script::Keeps, Script::Keeps, Script::Refuses(FailureCode::Unavailable)];
    let nodes = connect_all(&cluster, &running, scripts).await;
    let client = Client::new(&cluster, &running, policy).await;
    let first = client.send(client.intent(0, 1_000)).await.expect("accepted");
    client.until_first_try_fails(&first).await;

    drop(nodes);
    running.stop().await;
    let running = start_again(&cluster);
    let nodes = connect_all(&cluster, &running, scripts).await;
    let client = Client::new(&cluster, &running, policy).await;
    client.until_first_try_fails(&first).await;
    let second = client.send(client.intent(1, 1_000)).await.expect("accepted");
    assert_eq!((client.used().await.as_str(), missing_groups(&second)), ("1", 1));

    nodes[2].play(Script::Keeps);
    client.until(&first, "signed", "coordinator").await;
    assert_eq!(client.used().await, "1");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_attempt_without_reservations_loses_its_place_in_a_budget() {
    let (cluster, running) = start(SHORT_WAIT);
    let text = with_budget(&cluster, &["max = \"0.00179 SOL\"\nwindow = \"24h\"\n"]);
    let policy = cluster.install(&running, text, 1).await;
    let scripts = [Script::Keeps, Script::Keeps, Script::Refuses(FailureCode::Unavailable)];
    let _nodes = connect_all(&cluster, &running, scripts).await;
    let client = Client::new(&cluster, &running, policy).await;

    // With its marker it takes more than half of the budget, so it needs every holder.
    let first = client.send(client.intent(0, 9_000)).await.expect("accepted");
    client.until_first_try_fails(&first).await;
    drop(client.cancel(&first).await);
    let deadline = Deadline::start();
    while client.get(&first).await.attempts[0].state() != RequestState::Failed {
        deadline.pause("the attempt has not failed").await;
    }

    // Two holders have quota for this one.
    let second = client.send(client.intent(1, 1)).await.expect("accepted");
    assert_eq!(second.state, "approved", "{}", second.detail);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_coordinator_counts_the_same_transfers() {
    let (cluster, running) = start("");
    let text = with_budget(&cluster, &[THREE_PAYMENTS, ABOVE]);
    let policy = cluster.install(&running, text, 1).await;
    let nodes = connect_all(&cluster, &running, [Script::Keeps; 3]).await;
    let transfers = Client::new(&cluster, &running, policy).await.send_several(5).await;

    drop(nodes);
    running.stop().await;
    let running = start_again(&cluster);
    let _nodes = connect_all(&cluster, &running, [Script::Keeps; 3]).await;
    let client = Client::new(&cluster, &running, policy).await;

    let expected = ["approved", "approved", "approved", "waiting", "waiting"];
    let deadline = Deadline::start();
    while client.used().await != "3" || client.states(&transfers).await != expected {
        deadline.pause(&format!("{:?}", client.states(&transfers).await)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transfer_is_not_void_for_a_hard_cap_that_unsigned_transfers_fill() {
    let (cluster, running) = start("");
    let policy = cluster.install(&running, with_budget(&cluster, &[THREE_PAYMENTS]), 1).await;
    let _nodes = connect_all(&cluster, &running, [Script::Keeps; 3]).await;
    let client = Client::new(&cluster, &running, policy).await;

    let transfers = client.send_several(4).await;
    assert_eq!((transfers[3].state.as_str(), missing_groups(&transfers[3])), ("waiting", 0));
    client.cancel(&transfers[0]).await.expect("cancelled");
    client.until(&transfers[3], "approved", "coordinator").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transfer_that_needs_an_offline_node_waits_for_it_or_for_approval() {
    let (cluster, running) = start("");
    let text = with_budget(&cluster, &[THREE_PAYMENTS, ABOVE]);
    let policy = cluster.install(&running, text, 1).await;
    let mut nodes = connect_all(&cluster, &running, [Script::Keeps; 3]).await;
    let client = Client::new(&cluster, &running, policy).await;
    drop(nodes.pop());
    wait_connected(&cluster, &running, 2).await;

    let transfers = client.send_several(4).await;
    assert_eq!(Vec::from_iter(transfers.iter().map(missing_groups)), [0, 1, 1, 1]);
    let listed = client.budgets(&Bytes::new()).await.remove(0);
    assert_eq!((&*listed.used, &*listed.left, listed.is_reduced), ("1", "0", true));
    client.approve(&transfers[2].transfer_id).await;
    client.until(&transfers[2], "approved", "coordinator").await;

    let _returned = Node::connect(&cluster, &running, 3, Script::Keeps).await;
    client.until(&transfers[3], "approved", "coordinator").await;
    assert!(!client.budgets(&Bytes::new()).await.remove(0).is_reduced);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_request_is_refunded_to_its_budget() {
    let (cluster, running) = start("");
    let text = with_budget(&cluster, &[THREE_PAYMENTS, ABOVE]);
    let policy = cluster.install(&running, text, 1).await;
    let refuses = Script::KeepsAndRefuses(FailureCode::Denied);
    let _nodes = connect_all(&cluster, &running, [refuses; 3]).await;
    let client = Client::new(&cluster, &running, policy).await;

    let failed = client.requests().submit(submission(cluster.intent(1, 1_000))).await;
    assert_eq!(failed.expect("answers").into_inner().state(), RequestState::Failed);
    let deadline = Deadline::start();
    while client.used().await != "0" {
        deadline.pause("the refund").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_payment_above_each_is_reported_with_its_charge() {
    let (cluster, running) = start("");
    let text = with_budget(&cluster, &["each = \"0.0001 SOL\"\n", ABOVE]);
    let policy = cluster.install(&running, text, 1).await;
    let client = Client::new(&cluster, &running, policy).await;

    let waiting = client.requests().submit(submission(cluster.intent(1, 250_000))).await;
    let expected = BudgetStatus {
        budget: "daily".into(),
        bound: "each".into(),
        unit: "SOL".into(),
        max: "0.0001".into(),
        asked: "0.00025".into(),
        is_exceeded: true,
        ..BudgetStatus::default()
    };
    assert_eq!(
        client.budgets(&waiting.expect("answers").into_inner().request_id).await,
        [expected]
    );
    assert!(client.budgets(&Bytes::new()).await.is_empty());
}
