//! Signing succeeds despite faulty nodes, and fails where it must.

use std::time::Duration;

use quorate_core::{evidence, verify};
use quorate_policy::solana;
use quorate_proto::v1::{self, Failure, FailureCode, RequestState};

use super::{
    cluster::{Cluster, FEE, LOOKS, start, start_again, submission},
    node::{Node, Script, connect_all, roster, wait_connected},
};

const QUICK: &str = "[signing]\nretry_first = \"50ms\"\n[links]\nheartbeat = \"100ms\"\n";

/// Timings for tests with unresponsive nodes, which are then replaced quickly.
const SHORT_TIMEOUTS: &str =
    "[signing]\nanswer_timeout = \"500ms\"\nlate_after = \"100ms\"\nretry_first = \"50ms\"\n";

fn assert_released(cluster: &Cluster, status: &v1::RequestStatus, raw_tx: &[u8]) {
    assert_eq!(status.state(), RequestState::Released, "{:?} {:?}", status.failure, status.reasons);
    let signature: [u8; 64] = status.signature.as_ref().try_into().expect("64 bytes");
    assert!(verify::ed25519_verify_strict(&cluster.wallet_key(), raw_tx, &signature));
    assert_eq!(status.signed_tx.as_ref(), solana::assemble(raw_tx, &signature));
    assert_eq!(status.signers.len(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_honest_nodes_sign_and_the_answer_never_changes() {
    let (cluster, running) = start(QUICK);
    cluster.install_policy(&running).await;
    let nodes = connect_all(&cluster, &running, [Script::Honest; 3]).await;
    let mut client = cluster.client(&running).await;
    let mut first = Vec::new();
    let asked = || nodes.iter().map(Node::times_asked).collect::<Vec<_>>();
    for number in 1..=200 {
        // On a busy machine a node may seem slow for a while; no node is left out for long.
        if number > 6 && asked().iter().all(|count| *count >= 2) {
            break;
        }
        assert!(number < 200, "the load is not spread: {:?}", asked());
        let intent = cluster.intent(number, 1_000);
        let request = submission(intent.clone());
        let status = client.submit(request.clone()).await.expect("answers").into_inner();
        assert_released(&cluster, &status, &intent.raw_tx);
        for phase in ["reserve", "commitments", "shares", "aggregate", "total"] {
            assert!(status.timings_us.contains_key(phase), "{phase} is not measured");
        }
        first.push((request, status));
    }
    let before = asked();
    assert!(before.iter().sum::<usize>() >= 2 * first.len(), "two shares per signature");
    for (request, status) in first {
        let again = client.submit(request).await.expect("answers").into_inner();
        assert_eq!((again.signature, again.signed_tx), (status.signature, status.signed_tx));
    }
    assert_eq!(asked(), before, "nothing was signed again");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_silent_node_delays_at_most_the_first_requests() {
    let (cluster, running) = start(SHORT_TIMEOUTS);
    cluster.install_policy(&running).await;
    let nodes = connect_all(&cluster, &running, [Script::Honest; 3]).await;
    let mut client = cluster.client(&running).await;
    nodes[0].play(Script::Silent);
    for number in 1..=6 {
        let intent = cluster.intent(number, 1_000);
        let status = client.submit(submission(intent.clone())).await.expect("answers").into_inner();
        assert_released(&cluster, &status, &intent.raw_tx);
        assert_eq!(status.signers, [2, 3]);
    }
    assert!(nodes[0].times_asked() <= 3, "a silent node is asked last: {}", nodes[0].times_asked());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lying_node_is_named_with_evidence_and_the_signature_comes() {
    let (cluster, running) = start(QUICK);
    cluster.install_policy(&running).await;
    let nodes =
        connect_all(&cluster, &running, [Script::Honest, Script::Lies, Script::Honest]).await;
    let mut client = cluster.client(&running).await;
    for number in 1..=6 {
        let intent = cluster.intent(number, 1_000);
        let status = client.submit(submission(intent.clone())).await.expect("answers").into_inner();
        assert_released(&cluster, &status, &intent.raw_tx);
        assert_eq!(status.signers, [1, 3]);
    }
    assert_eq!(nodes[1].times_asked(), 1, "it is not asked again");
    running.stop().await;
    let store = cluster.store();
    let rows = store.evidence().await.expect("read");
    assert_eq!(rows.len(), 1);
    assert_eq!(rows[0].node, 2);
    let (culprit, _) =
        evidence::verify(&roster(&cluster), &rows[0].evidence).expect("holds for anybody");
    assert_eq!(culprit, cluster.identities[1].public().node_id());
    let alerts =
        store.events(0, 1_000).await.expect("read").into_iter().filter(|row| row.kind == "alert");
    assert_eq!(alerts.count(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_node_without_quota_is_replaced_and_two_hold_the_request_up() {
    let (cluster, running) = start(QUICK);
    cluster.install_policy(&running).await;
    let nodes = connect_all(&cluster, &running, [Script::Honest; 3]).await;
    let mut client = cluster.client(&running).await;
    nodes[2].play(Script::Refuses(FailureCode::Limit));
    for number in 1..=4 {
        let intent = cluster.intent(number, 1_000);
        let status = client.submit(submission(intent.clone())).await.expect("answers").into_inner();
        assert_released(&cluster, &status, &intent.raw_tx);
        assert_eq!(status.signers, [1, 2]);
    }
    nodes[1].play(Script::Refuses(FailureCode::Limit));
    let status =
        client.submit(submission(cluster.intent(9, 1_000))).await.expect("answers").into_inner();
    // They report no usage, so nothing shows that the request cannot fit.
    assert_eq!(status.state(), RequestState::Signing);
    assert_eq!(status.failure.expect("a reason").code(), FailureCode::Limit);
    assert!(status.signature.is_empty() && status.signed_tx.is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a36_two_liars_get_no_signature_out() {
    let (cluster, running) = start(QUICK);
    cluster.install_policy(&running).await;
    let _nodes =
        connect_all(&cluster, &running, [Script::Lies, Script::Lies, Script::Honest]).await;
    let mut client = cluster.client(&running).await;
    let status =
        client.submit(submission(cluster.intent(1, 1_000))).await.expect("answers").into_inner();
    assert_eq!(status.state(), RequestState::Failed);
    let failure = status.failure.expect("a reason");
    assert_eq!((failure.code(), failure.culprits), (FailureCode::Aborted, vec![1, 2]));
    assert!(status.signature.is_empty() && status.signed_tx.is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a18_a_security_abort_is_shown_and_never_tried_again() {
    let (cluster, running) = start(QUICK);
    cluster.install_policy(&running).await;
    let nodes =
        connect_all(&cluster, &running, [Script::Refuses(FailureCode::SecurityAbort); 3]).await;
    let mut client = cluster.client(&running).await;
    let request = submission(cluster.intent(1, 1_000));
    let status = client.submit(request.clone()).await.expect("answers").into_inner();
    assert_eq!(status.state(), RequestState::Failed);
    assert_eq!(status.failure.expect("a reason").code(), FailureCode::SecurityAbort);
    let asked = || nodes.iter().map(Node::times_asked).sum::<usize>();
    assert!(nodes.iter().all(|node| node.times_asked() <= 1), "nobody is asked twice");
    for node in &nodes {
        node.play(Script::Honest);
    }
    let before = asked();
    let again = client.submit(request).await.expect("answers").into_inner();
    assert_eq!(again.state(), RequestState::Failed);
    tokio::time::sleep(Duration::from_millis(500)).await;
    assert_eq!(asked(), before, "nobody was asked again");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a18_one_false_alarm_is_recorded_but_cannot_veto() {
    let (cluster, running) = start(QUICK);
    cluster.install_policy(&running).await;
    let wolf = Script::Refuses(FailureCode::SecurityAbort);
    let _nodes = connect_all(&cluster, &running, [wolf, Script::Honest, Script::Honest]).await;
    let mut client = cluster.client(&running).await;
    for number in 1..=3 {
        let intent = cluster.intent(number, 1_000);
        let status = client.submit(submission(intent.clone())).await.expect("answers").into_inner();
        assert_released(&cluster, &status, &intent.raw_tx);
        assert_eq!(status.signers, [2, 3]);
    }
    running.stop().await;
    let events = cluster.store().events(0, 1_000).await.expect("read");
    assert_eq!(events.iter().filter(|row| row.kind == "alert").count(), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a96_a_request_that_was_being_signed_at_a_crash_goes_on_and_is_debited_once() {
    let (cluster, running) = start(&format!("{SHORT_TIMEOUTS}[limits]\nsubmit_wait = \"2s\"\n"));
    cluster.install_policy(&running).await;
    let nodes = connect_all(&cluster, &running, [Script::Silent; 3]).await;
    let mut client = cluster.client(&running).await;
    let intent = cluster.intent(1, 900_000);
    let request = submission(intent.clone());
    let waiting = {
        let request = request.clone();
        tokio::spawn(async move { client.submit(request).await })
    };
    for _ in 0..LOOKS {
        if nodes.iter().map(Node::times_asked).sum::<usize>() > 0 || waiting.is_finished() {
            break;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    drop(nodes);
    running.crash().await;
    drop(waiting);

    let running = start_again(&cluster);
    let nodes = connect_all(&cluster, &running, [Script::Honest; 3]).await;
    let mut client = cluster.client(&running).await;
    let mut status = client.submit(request).await.expect("answers").into_inner();
    for _ in 0..LOOKS {
        if status.state() == RequestState::Released {
            break;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
        let query = v1::RequestQuery { request_id: status.request_id.clone() };
        status = client.get_request(query).await.expect("answers").into_inner();
    }
    assert_released(&cluster, &status, &intent.raw_tx);
    drop(nodes);
    running.stop().await;
    let kinds: Vec<_> = cluster.store().events(0, 10_000).await.expect("read");
    let debits = kinds.iter().filter(|row| {
        row.kind == "reserve"
            && row.request.map(|id| id.as_bytes().to_vec()) == Some(status.request_id.to_vec())
    });
    assert_eq!(debits.count(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_without_a_quorum_waits_reserved_and_is_signed_when_nodes_come() {
    let options = format!("{QUICK}[limits]\nsubmit_wait = \"100ms\"\n");
    let (cluster, running) = start(&options);
    cluster.install_policy(&running).await;
    let _one = Node::connect(&cluster, &running, 1, Script::Honest).await;
    wait_connected(&cluster, &running, 1).await;
    let mut client = cluster.client(&running).await;
    let intent = cluster.intent(1, 1_000);
    let status = client.submit(submission(intent.clone())).await.expect("answers").into_inner();
    assert_eq!(status.state(), RequestState::Reserved);
    let query = v1::RequestQuery { request_id: status.request_id };
    let mut changes = client.watch_request(query).await.expect("follows").into_inner();
    let _two = Node::connect(&cluster, &running, 2, Script::Honest).await;
    let mut last = None;
    while let Some(status) = changes.message().await.expect("goes on") {
        last = Some(status);
    }
    assert_released(&cluster, &last.expect("the end is shown"), &intent.raw_tx);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a86_the_limit_holds_for_many_callers_at_once() {
    // A payment without a node that has timed out counts twice. Long timeouts prevent that, so the
    // whole limit can be spent.
    let (cluster, running) = start("[signing]\nanswer_timeout = \"20s\"\nlate_after = \"20s\"\n");
    cluster.install_policy(&running).await;
    let _nodes = connect_all(&cluster, &running, [Script::Keeps; 3]).await;
    let client = cluster.client(&running).await;
    // With its fee each takes a twentieth of the wallet's limit.
    let each = 1_000_000 - FEE;
    let tasks: Vec<_> = (1..=30)
        .map(|number| {
            let (mut client, request) = (client.clone(), submission(cluster.intent(number, each)));
            tokio::spawn(async move { client.submit(request).await.expect("answers").into_inner() })
        })
        .collect();
    let mut released = 0;
    for task in tasks {
        let status = task.await.expect("runs");
        match status.state() {
            RequestState::Released => released += 1,
            state => assert_eq!(state, RequestState::Denied, "{:?}", status.failure),
        }
    }
    assert_eq!(released, 20);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a96_the_same_bytes_get_the_same_answer_after_the_wallet_is_removed() {
    let (cluster, running) = start(QUICK);
    cluster.install_policy(&running).await;
    let _nodes = connect_all(&cluster, &running, [Script::Honest; 3]).await;
    let mut client = cluster.client(&running).await;
    let request = submission(cluster.intent(1, 1_000));
    let first = client.submit(request.clone()).await.expect("answers").into_inner();
    assert_eq!(first.state(), RequestState::Released);
    cluster.rename_wallet(&running).await;
    let again = client.submit(request).await.expect("answers").into_inner();
    assert_eq!(again.signature, first.signature);
    // A new request for the old wallet name is refused.
    let fresh = client.submit(submission(cluster.intent(2, 1_000))).await;
    assert_eq!(Failure::from(&fresh.expect_err("no such wallet")).code(), FailureCode::Unknown);
}

/// No request is retried during this test, and every node is needed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_that_find_the_pools_empty_do_not_take_each_others_commitments() {
    let options =
        "[signing]\nnonces_low = 1\nnonces_high = 2\nretry_first = \"60s\"\nretry_max = \"60s\"\n";
    let (cluster, running) = start(options);
    cluster.install_policy(&running).await;
    let scripts = [Script::Honest, Script::Honest, Script::Refuses(FailureCode::Unavailable)];
    let _nodes = connect_all(&cluster, &running, scripts).await;
    let client = cluster.client(&running).await;
    let pay = |number| {
        let (mut client, intent) = (client.clone(), cluster.intent(number, 1_000));
        async move { (client.submit(submission(intent.clone())).await, intent) }
    };
    for (answer, intent) in futures_util::future::join_all((1..=40).map(pay)).await {
        assert_released(&cluster, answer.expect("answers").get_ref(), &intent.raw_tx);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_signer_is_replaced_before_its_call_times_out() {
    sign_beside_a_stalled_node(Script::Honest).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_signer_is_replaced_although_its_partner_was_late_too() {
    sign_beside_a_stalled_node(Script::Slow).await;
}

async fn sign_beside_a_stalled_node(others: Script) {
    // Longer than a submission waits.
    let (cluster, running) = start("[signing]\nanswer_timeout = \"40s\"\nlate_after = \"200ms\"\n");
    // Under a limit the substitutes would wait for the late node's reservation proof.
    let policy = cluster.policy();
    let unlimited = policy.lines().filter(|line| !line.starts_with("limits = "));
    cluster.install(&running, Vec::from_iter(unlimited).join("\n"), 1).await;
    let nodes = connect_all(&cluster, &running, [Script::Stalls, others, others]).await;
    let mut client = cluster.client(&running).await;
    for number in (1..=200).take_while(|_| nodes[0].times_asked() == 0) {
        let intent = cluster.intent(number, 1_000);
        let answer = client.submit(submission(intent.clone())).await;
        assert_released(&cluster, answer.expect("answers").get_ref(), &intent.raw_tx);
    }
    assert!(nodes[0].times_asked() > 0, "its turn came");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_log_no_key_is_written_for_it() {
    let (cluster, running) = start("[audit]\nenabled = false\n");
    running.stop().await;
    assert!(!cluster.folder().join("coordinator.log-key").exists());

    let store = cluster.folder().join("absent/coordinator.db");
    let refused = quorate_service::record::coordinator_seed(&store, |_| Ok(())).map(drop);
    let said = refused.expect_err("nowhere to write").to_string();
    assert!(said.contains("audit.enabled = false"), "{said}");
}
