//! Only the initiator of a request and operators receive its signatures.

use quorate_cluster_testkit::people::person_key;
use quorate_proto::v1::{self, audit_client::AuditClient, quorate_client::QuorateClient};
use quorate_testkit::wait::Deadline;

use super::{MACHINE, serve, submission};
use crate::service::{
    cluster::{self, cancellation},
    node::{Script, connect_all},
};

const GUARDIAN: &str = "siem";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn guardians_and_approvers_read_requests_without_signatures() {
    let served = serve("tls = \"none\"\noperators = [\"erin\"]");
    let cluster = &served.cluster;
    let running = &served.running;
    let key = hex::encode(person_key(GUARDIAN).verifying_key());
    let guardian = format!("\n[[guardian]]\nid = \"{GUARDIAN}\"\nkey = \"{key}\"\n");
    cluster.install(running, cluster.policy() + &guardian, 1).await;
    let _nodes = connect_all(cluster, running, [Script::Honest; 3]).await;
    let intent = cluster.intent(1, 1_000);
    let body = submission(&intent);
    let paid = served.post(MACHINE, "/v1/requests", &body).await.ok();
    let signature = paid["signatures"][0].as_str().expect("a signature");
    let path = format!("/v1/requests/{}", hex::encode(intent.digest()));

    for (name, receives) in [(MACHINE, true), ("erin", true), ("alice", false), (GUARDIAN, false)] {
        for answer in [
            served.get(name, &path).await,
            served.get(name, &format!("{path}?wait_ms=1")).await,
            served.get(name, "/v1/requests").await,
            // Every reader sees the signed intent and can submit it again.
            served.post(name, "/v1/requests", &body).await,
        ] {
            let text = answer.ok().to_string();
            assert_eq!(text.contains(signature), receives, "{name}: {text}");
            assert_eq!(text.contains("signatures_withheld"), !receives, "{name}");
        }
        let payments = served.get(name, "/v1/payments").await.ok();
        let hash = &payments["items"][0]["versions"][0]["transaction_hash"];
        assert_eq!(hash.is_string(), receives, "{name}");
    }

    let query = v1::RequestQuery { request_id: intent.digest().to_vec().into() };
    for (holder, receives) in
        [(MACHINE, true), ("unlisted", false), ("alice", false), (GUARDIAN, false)]
    {
        let channel = cluster.channel_of(holder, running).await;
        let mut client = QuorateClient::new(channel.clone());
        let list = client.list_requests(v1::ListRequestsQuery::default()).await;
        let mut statuses = list.expect("a list").into_inner().requests;
        let mut watch = client.watch_request(query.clone()).await.expect("a stream");
        statuses.extend(watch.get_mut().message().await.expect("a status"));
        statuses.push(client.get_request(query.clone()).await.expect("a status").into_inner());
        let again = client.submit(cluster::submission(intent.clone())).await;
        statuses.push(again.expect("a status").into_inner());
        assert_eq!(statuses.len(), 4);
        for status in statuses {
            let empty = [
                status.signature.is_empty(),
                status.signatures.is_empty(),
                status.signed_tx.is_empty(),
            ];
            assert_eq!(empty, [!receives; 3], "{holder}");
        }
        let proof = AuditClient::new(channel).prove_request(query.clone()).await;
        let logs = proof.expect("a proof").into_inner().logs;
        assert_eq!(logs.iter().any(|log| log.node == 0), receives, "{holder}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_removal_of_a_name_ends_its_open_streams_and_its_tokens() {
    let served = serve("tls = \"none\"");
    let cluster = &served.cluster;
    let running = &served.running;
    let key = hex::encode(person_key(GUARDIAN).verifying_key());
    let guardian = format!("\n[[guardian]]\nid = \"{GUARDIAN}\"\nkey = \"{key}\"\n");
    let first = cluster.install(running, cluster.policy() + &guardian, 1).await;
    let _nodes = connect_all(cluster, running, [Script::Honest; 3]).await;
    let intent = cluster.intent(1, 5_000_000);
    served.post(MACHINE, "/v1/requests", &submission(&intent)).await.ok();

    let query = v1::RequestQuery { request_id: intent.digest().to_vec().into() };
    let mut client = QuorateClient::new(cluster.channel_of(GUARDIAN, running).await);
    let mut watch = client.watch_request(query.clone()).await.expect("a stream").into_inner();
    watch.message().await.expect("a status");

    let head = format!("version = 2\nprev_hash = \"{first}\"");
    cluster.install(running, cluster.policy().replace("version = 1", &head), 2).await;
    let deadline = Deadline::start();
    while client.get_request(query.clone()).await.is_ok() {
        deadline.pause("the guardian is still admitted").await;
    }
    assert_eq!(served.get(GUARDIAN, "/v1/requests").await.status, 401);

    let signed_statement = cancellation(MACHINE, intent.digest());
    let cancel = v1::CancelRequest { request_id: query.request_id, signed_statement };
    cluster.client(running).await.cancel(cancel).await.expect("cancelled");
    loop {
        match watch.message().await {
            Ok(status) => {
                assert_ne!(status.expect("a status").state(), v1::RequestState::Cancelled);
            }
            Err(error) => break assert!(error.message().contains("was removed"), "{error}"),
        }
    }
}
