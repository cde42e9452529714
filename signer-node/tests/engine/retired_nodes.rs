//! A retired node that still runs, as it would for a thief of its disk.

use quorate_proto::v1::FailureCode;
use quorate_proto::v1::coordinator_frame::Body as Call;

use crate::engine::cluster::{Cluster, MINUTE, SOL, WALLET_RULES, code, wait_for};
use crate::engine::reshare::Wish;

/// Returns a cluster with a key on three nodes, and its policy, which retires node 1.
async fn with_retired_node() -> (Cluster, String) {
    let mut cluster = Cluster::new().await;
    cluster.generate("hot", "ed25519").await;
    let policy = cluster.document(&[WALLET_RULES, "[ledger]\nnodes = [2, 3]\n"]);
    let policy = format!("retired_nodes = [1]\n{policy}");
    cluster.install(&policy, &["erin", "frank"]).await;
    (cluster, policy)
}

#[tokio::test]
async fn a_retired_node_does_not_count_as_a_witness_signer_or_member() {
    let (cluster, policy) = with_retired_node().await;

    let small = cluster.pay(SOL / 10, 1);
    let approval = [cluster.approve(&small, &policy, "bob")];
    let with_retired = cluster.request(&[0, 2], &small, &approval).await;
    let refusal = cluster.share(2, &with_retired).await.unwrap_err();
    assert_eq!(refusal.message, "node 1 is retired");
    cluster.sign(&[1, 2], &small, &approval).await.unwrap();

    // Node 3 misses a delayed payment. The acknowledgements of nodes 1 and 2 would replace its own.
    let large = cluster.pay(3 * SOL / 2, 2);
    let both = ["alice", "bob"].map(|name| cluster.approve(&large, &policy, name));
    let mut receipts = Vec::new();
    for node in 0..2 {
        receipts.push(cluster.announce(node, &large).await.unwrap().into());
    }
    cluster.advance(31 * MINUTE);
    let mut request = cluster.request(&[1, 2], &large, &both).await;
    request.receipts = receipts;
    cluster.share(1, &request).await.unwrap();
    let refusal = cluster.call(2, Call::Sign(request)).await.unwrap_err();
    assert_eq!(refusal.message, "request is not ready to sign yet");

    let on_all_nodes = Cluster::order_of(cluster.now(), "next", "ed25519");
    assert_eq!(
        code(cluster.call(1, Call::StartDkg(on_all_nodes)).await),
        FailureCode::NotAuthorised
    );
}

#[tokio::test]
async fn a_retired_node_is_refused_in_a_reshare_and_loses_its_tunnel() {
    let (mut cluster, _) = with_retired_node().await;
    let (all, others) = (vec![0, 1, 2], vec![1, 2]);
    for (dealers, members) in [(all.clone(), others.clone()), (others.clone(), all)] {
        let (call, _) = cluster.draft("hot", &Wish { dealers, members, ..Wish::refresh(&[]) });
        assert_eq!(cluster.begin(1, &call).await.unwrap_err().message, "node 1 is retired");
    }

    let engine = cluster.engine(1);
    let has_tunnel = |peer| engine.peer_version(&cluster.id(peer)).is_some();
    assert!(wait_for(|| (has_tunnel(0) && has_tunnel(2)).then_some(())).await.is_some());
    engine.tick().await.unwrap();
    assert_eq!((has_tunnel(0), has_tunnel(2)), (false, true));
    cluster.reshare("hot", &Wish::refresh(&others)).await;
}

#[tokio::test]
async fn a_retired_node_does_not_confirm_a_restored_share() {
    let (mut cluster, policy) = with_retired_node().await;
    let secrets = cluster.secrets(1);
    cluster.start_restored(1, &secrets).await;
    cluster.recover_first(1, &policy, &[]).await;
    let refusal = cluster.catch_up(1, &[cluster.attestation(0, 1).await]).await.unwrap_err();
    assert!(refusal.message.starts_with("0 of 2 members confirm"), "{refusal:?}");
    // Nor is it waited for.
    let status = cluster.catch_up(1, &[cluster.attestation(2, 1).await]).await.unwrap();
    assert!(status.catching_up.is_empty());
}
