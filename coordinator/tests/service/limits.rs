//! A limit shared by three nodes: spent in full, divided again, and refunded.

use std::{sync::Arc, time::Duration};

use quorate_policy::{
    amount::Amount, approval::Decision, document::PolicyHash, intent::Intent,
    quota_share::QuotaShare,
};
use quorate_proto::v1::{self, FailureCode, RequestState, quorate_client::QuorateClient};
use quorate_testkit::{edit::EditText as _, wait::Deadline};
use tonic::transport::Channel;

use super::{
    cluster::{Cluster, FEE, LOOKS, Running, start, start_again, submission, vote},
    node::{Node, Script, connect_all, wait_connected},
    quota::LIMIT,
};

const QUICK: &str = "[limits]\nsubmit_wait = \"100ms\"\n[signing]\nretry_first = \"50ms\"\nretry_max = \"200ms\"\n[links]\nheartbeat = \"100ms\"\n";

async fn submit(client: &mut QuorateClient<Channel>, intent: &Intent) -> v1::RequestStatus {
    let answer = client.submit(submission(intent.clone())).await;
    answer.expect("answers").into_inner()
}

async fn get(client: &mut QuorateClient<Channel>, of: &v1::RequestStatus) -> v1::RequestStatus {
    let query = v1::RequestQuery { request_id: of.request_id.clone() };
    let answer = client.get_request(query).await;
    answer.expect("answers").into_inner()
}

/// Waits until a request satisfies a condition.
async fn until(
    client: &mut QuorateClient<Channel>,
    of: &v1::RequestStatus,
    what: &str,
    wanted: impl Fn(&v1::RequestStatus) -> bool,
) -> v1::RequestStatus {
    let deadline = Deadline::start();
    loop {
        let status = get(client, of).await;
        if wanted(&status) {
            return status;
        }
        deadline.pause(&format!("{what}: {:?}", status)).await;
    }
}

/// Submits a payment, has alice approve it if it is large, and returns its final status.
async fn pay(
    cluster: &Cluster,
    running: &Running,
    policy: &PolicyHash,
    intent: &Intent,
) -> v1::RequestStatus {
    let mut client = cluster.client(running).await;
    let status = submit(&mut client, intent).await;
    if status.state() == RequestState::Announced {
        let vote = vote("alice", intent, policy, Decision::Approve, &status.intent_lines);
        let request =
            v1::ApproveRequest { request_id: status.request_id.clone(), signed_statement: vote };
        client.approve(request).await.expect("counts");
    }
    until(&mut client, &status, "it ends", |status| {
        let state = status.state();
        !matches!(state, RequestState::Announced | RequestState::Reserved | RequestState::Signing)
    })
    .await
}

fn total(nodes: &[Node]) -> QuotaShare {
    let booked = nodes.iter().map(|node| node.books.lock().total());
    booked.fold(QuotaShare::ZERO, QuotaShare::saturating_add)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_limit_is_spent_in_full_and_not_a_unit_more() {
    let (cluster, running) = start(QUICK);
    let policy = cluster.install_policy(&running).await;
    let nodes = connect_all(&cluster, &running, [Script::Keeps; 3]).await;
    let small = pay(&cluster, &running, &policy, &cluster.intent(1, 1_000)).await;
    assert_eq!(small.state(), RequestState::Released, "{small:?}");
    assert!(small.timings_us.contains_key("vouchers"));
    assert!(small.booked_until_ms > small.updated_ms);
    let rest = LIMIT - 1_000 - 2 * FEE;
    let large = pay(&cluster, &running, &policy, &cluster.intent(2, rest)).await;
    assert_eq!(large.state(), RequestState::Released, "{large:?}");
    assert!(large.timings_us.contains_key("vouchers"));
    assert_eq!(total(&nodes), QuotaShare::of(Amount::from_u64(LIMIT), 1));
    let mut client = cluster.client(&running).await;
    let refused = submit(&mut client, &cluster.intent(3, 1)).await;
    assert_eq!(refused.state(), RequestState::Denied);
    assert_eq!(
        refused.reasons[0].message,
        "1d limit of wallet hot for native has 0 SOL left; this asks 0.000005001 SOL"
    );
    assert_eq!(refused.booked_until_ms, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_one_node_away_half_passes_and_the_refusal_says_so() {
    let (cluster, running) = start(QUICK);
    let policy = cluster.install_policy(&running).await;
    let mut nodes = connect_all(&cluster, &running, [Script::Keeps; 3]).await;
    drop(nodes.pop());
    wait_connected(&cluster, &running, 2).await;
    let mut client = cluster.client(&running).await;
    let most = LIMIT / 2 + 1;
    let refused = submit(&mut client, &cluster.intent(1, most)).await;
    assert_eq!(refused.state(), RequestState::Denied);
    let reason = &refused.reasons[0];
    assert_eq!(
        reason.message,
        format!(
            "1d limit of wallet hot for native has 0.02 SOL left; node 3 is offline, so at most 0.01 SOL would pass now; this asks 0.{:09} SOL",
            most + FEE
        )
    );
    assert_eq!(
        reason.remedy,
        "ask for at most 0.01 SOL, fee included, or wait until node 3 is back"
    );
    let paid = pay(&cluster, &running, &policy, &cluster.intent(2, LIMIT / 2 - FEE)).await;
    assert_eq!(paid.state(), RequestState::Released, "{paid:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_approved_payment_waits_for_the_node_with_the_remaining_quota() {
    let (cluster, running) = start(QUICK);
    let policy = cluster.install_policy(&running).await;
    let mut nodes = connect_all(&cluster, &running, [Script::Keeps; 3]).await;
    let mut client = cluster.client(&running).await;
    let intent = cluster.intent(1, LIMIT - FEE);
    let status = submit(&mut client, &intent).await;
    assert_eq!(status.state(), RequestState::Announced, "{status:?}");
    drop(nodes.pop());
    wait_connected(&cluster, &running, 2).await;
    let vote = vote("alice", &intent, &policy, Decision::Approve, &status.intent_lines);
    let request =
        v1::ApproveRequest { request_id: status.request_id.clone(), signed_statement: vote };
    let waits = client.approve(request).await.expect("counts").into_inner();
    assert_eq!(waits.state(), RequestState::Announced, "{waits:?}");
    assert!(waits.reasons[0].message.contains("node 3 is offline"), "{waits:?}");
    nodes.push(Node::connect(&cluster, &running, 3, Script::Keeps).await);
    let paid = until(&mut client, &status, "it is signed", |status| {
        status.state() == RequestState::Released
    });
    paid.await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_less_quota_than_estimated_is_left_out() {
    for full in 0..3 {
        let (cluster, running) = start(QUICK);
        let policy = cluster.install_policy(&running).await;
        let nodes = connect_all(&cluster, &running, [Script::Keeps; 3]).await;
        // Reserved through another coordinator.
        nodes[full].books.lock().fill(6_000_000);
        let paid = pay(&cluster, &running, &policy, &cluster.intent(1, 3_000_000 - FEE)).await;
        assert_eq!(paid.state(), RequestState::Released, "{paid:?}");
        assert_eq!(total(&nodes), QuotaShare::of(Amount::from_u64(6_000_000 + 4_000_000), 1));
    }
}

/// Signers rotate, so the faulty node is asked both for proofs and for shares.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_faulty_holder_costs_the_others_no_more_than_its_absence() {
    let codes = [FailureCode::Denied, FailureCode::Limit, FailureCode::Unavailable];
    let faults = codes.map(Script::KeepsAndRefuses).into_iter();
    for fault in faults.chain([Script::KeepsAndForges, Script::KeepsAndHangs, Script::Silent]) {
        let (cluster, running) = start(
            &QUICK.edit("[signing]", "[signing]\nanswer_timeout = \"2s\"\nlate_after = \"1s\""),
        );
        let policy = cluster.install_policy(&running).await;
        let _nodes = connect_all(&cluster, &running, [Script::Keeps, Script::Keeps, fault]).await;
        for number in 1..=5 {
            let intent = cluster.intent(number, LIMIT / 10 - FEE);
            let paid = pay(&cluster, &running, &policy, &intent).await;
            assert_eq!(paid.state(), RequestState::Released, "{fault:?}: {paid:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_that_every_holder_refuses_fails_with_their_reasons() {
    let (cluster, running) = start(QUICK);
    let policy = cluster.install_policy(&running).await;
    let _nodes = connect_all(&cluster, &running, [Script::Refuses(FailureCode::Denied); 3]).await;
    let failed = pay(&cluster, &running, &policy, &cluster.intent(1, 900_000)).await;
    assert_eq!(failed.state(), RequestState::Failed, "{failed:?}");
    assert_eq!(failed.failure.expect("a reason").code(), FailureCode::Denied);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_over_the_limit_fails_and_names_the_amount_that_would_pass() {
    let (cluster, running) = start(QUICK);
    let policy = cluster.install_policy(&running).await;
    let nodes = connect_all(&cluster, &running, [Script::Keeps; 3]).await;
    for node in &nodes {
        node.books.lock().fill(6_000_000);
    }
    let intent = cluster.intent(1, 3_000_000);
    let failed = pay(&cluster, &running, &policy, &intent).await;
    assert_eq!(failed.state(), RequestState::Failed, "{failed:?}");
    let failure = failed.failure.clone().expect("a reason");
    assert_eq!(failure.code(), FailureCode::Limit);
    assert_eq!(
        failure.message,
        "1d limit of wallet hot for native has 0.002 SOL left; this asks 0.003005 SOL"
    );
    assert!(
        failure.hint.starts_with("ask for at most 0.002 SOL, fee included"),
        "{}",
        failure.hint
    );
    let mut client = cluster.client(&running).await;
    until(&mut client, &failed, "it is given back", |status| status.booked_until_ms == 0).await;
    let paid = pay(&cluster, &running, &policy, &cluster.intent(2, 1_900_000)).await;
    assert_eq!(paid.state(), RequestState::Released, "{paid:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_request_is_refunded_when_the_last_member_reconnects_and_can_be_resubmitted() {
    let (cluster, running) = start(QUICK);
    let policy = cluster.install_policy(&running).await;
    let refuses = Script::KeepsAndRefuses(FailureCode::Denied);
    let mut nodes = connect_all(&cluster, &running, [refuses, refuses, Script::Keeps]).await;
    let gone = nodes.pop().expect("three");
    let books = Arc::clone(&gone.books);
    drop(gone);
    wait_connected(&cluster, &running, 2).await;
    let intent = cluster.intent(1, 900_000);
    let failed = pay(&cluster, &running, &policy, &intent).await;
    assert_eq!(failed.state(), RequestState::Failed, "{failed:?}");
    assert!(failed.booked_until_ms > failed.updated_ms);
    let mut again = intent.clone();
    again.idempotency_key = "another".to_owned();
    let mut client = cluster.client(&running).await;
    let twin = submit(&mut client, &again).await;
    assert_eq!(twin.state(), RequestState::Denied, "the same bytes may be signed");

    // The refund is still outstanding when the third node reconnects.
    drop(nodes);
    running.stop().await;
    let running = start_again(&cluster);
    let mut nodes = Vec::new();
    for index in [1, 2] {
        nodes.push(Node::connect(&cluster, &running, index, Script::Keeps).await);
    }
    wait_connected(&cluster, &running, 2).await;
    let parts = (Arc::default(), books);
    nodes.push(Node::connect_as(&cluster, &running, 3, Script::Keeps, parts).await);
    let mut client = cluster.client(&running).await;
    until(&mut client, &failed, "it is given back", |status| status.booked_until_ms == 0).await;
    again.idempotency_key = "a third".to_owned();
    let paid = pay(&cluster, &running, &policy, &again).await;
    assert_eq!(paid.state(), RequestState::Released, "{paid:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_possibly_signed_request_stays_reserved_and_reports_until_when() {
    let (cluster, running) = start(QUICK);
    let policy = cluster.install_policy(&running).await;
    let refuses = Script::KeepsAndRefuses(FailureCode::Denied);
    let nodes = connect_all(&cluster, &running, [refuses, Script::Keeps, refuses]).await;
    let intent = cluster.intent(1, 900_000);
    let failed = pay(&cluster, &running, &policy, &intent).await;
    assert_eq!(failed.state(), RequestState::Failed, "{failed:?}");
    // The nodes are asked for non-signing commitments after the request has ended.
    for _ in 0..LOOKS {
        let stored = cluster.copy_of_store();
        let owed = coordinator::store::Store::owed(&stored, 0).await;
        if owed.expect("reads").is_empty() {
            break;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let mut client = cluster.client(&running).await;
    let status = get(&mut client, &failed).await;
    assert!(status.booked_until_ms > status.updated_ms);
    assert!(!nodes[1].books.lock().total().is_zero());
    running.stop().await;
    let store = cluster.store();
    let owed = coordinator::store::Store::owed(&store, 0).await;
    assert_eq!(owed, Ok(Vec::new()), "there is nothing more to ask");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refusal_says_that_an_earlier_absence_has_reduced_the_limit() {
    let (cluster, running) = start(QUICK);
    let policy = cluster.install_policy(&running).await;
    let mut nodes = connect_all(&cluster, &running, [Script::Keeps; 3]).await;
    drop(nodes.pop());
    wait_connected(&cluster, &running, 2).await;
    pay(&cluster, &running, &policy, &cluster.intent(1, LIMIT / 2 - FEE)).await;
    nodes.push(Node::connect(&cluster, &running, 3, Script::Keeps).await);
    wait_connected(&cluster, &running, 3).await;
    let refused = pay(&cluster, &running, &policy, &cluster.intent(2, 1_000)).await;
    let message = &refused.reasons[0].message;
    assert!(message.ends_with("or was away for a payment"), "{message}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_payment_that_a_holder_keeps_refusing_blocks_no_small_one() {
    let (cluster, running) = start(QUICK);
    let policy = cluster.install_policy(&running).await;
    let scripts = [Script::Keeps, Script::Keeps, Script::Refuses(FailureCode::Unavailable)];
    let nodes = connect_all(&cluster, &running, scripts).await;
    let mut client = cluster.client(&running).await;

    let intent = cluster.intent(1, LIMIT - FEE);
    let status = submit(&mut client, &intent).await;
    let vote = vote("alice", &intent, &policy, Decision::Approve, &status.intent_lines);
    let request =
        v1::ApproveRequest { request_id: status.request_id.clone(), signed_statement: vote };
    client.approve(request).await.expect("counts");
    until(&mut client, &status, "the first try ends", |status| status.failure.is_some()).await;

    assert_eq!(total(&nodes), QuotaShare::ZERO);

    // Each try of the large payment claims the limit for a moment.
    let deadline = Deadline::start();
    for number in (2..=u8::MAX).cycle() {
        let small = pay(&cluster, &running, &policy, &cluster.intent(number, 1_000)).await;
        if small.state() == RequestState::Released {
            break;
        }
        deadline.pause(&format!("{:?}", small.reasons)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_signers_prove_their_shares_after_the_quota_holders_change() {
    let (cluster, running) = start(QUICK);
    let first = cluster.install_policy(&running).await;
    let text =
        cluster.policy().edit("version = 1", &format!("version = 2\nprev_hash = \"{first}\""));
    let text = text.edit("nodes = [1, 2, 3]", "nodes = [1, 2]");
    let policy = cluster.install(&running, text, 2).await;
    let nodes = connect_all(&cluster, &running, [Script::Keeps; 3]).await;

    let paid = pay(&cluster, &running, &policy, &cluster.intent(1, 1_000)).await;

    assert_eq!(paid.state(), RequestState::Released, "{paid:?}");
    let proofs = nodes.iter().map(|node| node.books.lock().asked);
    assert_eq!(Vec::from_iter(proofs), [1, 1, 0]);
}
