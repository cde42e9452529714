//! Idempotency keys at nodes that become quota holders.

use std::assert_matches;

use quorate_proto::v1::{coordinator_frame::Body as Call, node_frame::Body as Answer};
use quorate_testkit::edit::EditText as _;

use crate::engine::cluster::*;

const RULE: &str = r#"[[rule]]
id = "pay"
effect = "allow"
match = { wallet = "hot", to = "allowlist" }
limits = [{ scope = "tx", asset = "native", max = "2000000000" }]
"#;

#[tokio::test]
async fn a_node_refuses_new_quota_holders_from_one_governor() {
    let mut cluster = Cluster::new().await;
    cluster.generate("hot", "ed25519").await;
    let one = cluster.document(&["[ledger]\nnodes = [1, 2, 3]\n", RULE]);
    cluster.install(&one, &["erin", "frank"]).await;
    let two = cluster.document_version(2, Some(&one), &["[ledger]\nnodes = [1, 2]\n", RULE]);
    let raised = two.edit("schema = 1", "schema = 3");
    for (text, reason) in
        [(&two, "changes the quota holders"), (&raised, "a loosening needs 1 more")]
    {
        let call = Call::InstallPolicy(cluster.signed_policy(text, &["erin"]));
        let refused = cluster.call(0, call).await.unwrap_err();
        assert!(refused.message.contains(reason), "{refused:?}");
    }
    let state = cluster.install(&raised, &["erin", "frank"]).await;
    assert_eq!((state.version, state.pending_version), (1, 2));
}

#[tokio::test]
async fn a_new_quota_holder_counts_once_it_knows_earlier_idempotency_keys() {
    let mut cluster = Cluster::new().await;
    cluster.generate("hot", "ed25519").await;
    let one = cluster.document_with_holders(None, "[1, 2]", RULE);
    cluster.install(&one, &["erin", "frank"]).await;
    cluster.advance(HOUR);
    // One of the nodes that know the keys is down; the other alone may have missed earlier
    // requests.
    cluster.stop(0).await;
    let two = cluster.document_with_holders(Some(&one), "[1, 2, 3]", RULE);
    cluster.install(&two, &["erin", "frank", "grace"]).await;
    cluster.advance(72 * HOUR);
    let signed = cluster.pay(SOL, 1);
    let request = cluster.request(&[1, 2], &signed, &[]).await;
    cluster.engine(2).tick().await.unwrap();
    let refused = cluster.call(2, Call::Sign(request)).await.unwrap_err();
    assert!(cluster.needs_acknowledgements(&refused), "{refused:?}");
    cluster.start(0).await.unwrap();
    cluster.sign(&[1, 2], &signed, &[]).await.unwrap();
}

#[tokio::test]
async fn a_new_quota_holder_requests_earlier_idempotency_keys_at_once() {
    let mut cluster = Cluster::new().await;
    cluster.generate("hot", "ed25519").await;
    let one = cluster.document_with_holders(None, "[1, 2]", RULE);
    cluster.install(&one, &["erin", "frank"]).await;
    cluster.advance(HOUR);
    let two = cluster.document_with_holders(Some(&one), "[1, 2, 3]", RULE);
    cluster.install(&two, &["erin", "frank", "grace"]).await;
    // No heartbeat occurs before one of the nodes that know the keys is lost. There are no keys
    // yet: the only row marks them as copied.
    let copied = wait_for(|| (cluster.count(2, "names") > 0).then_some(()));
    copied.await.expect("it asks without a heartbeat");
    cluster.stop(0).await;
    let signed = cluster.pay(SOL, 1);
    let request = cluster.request(&[1, 2], &signed, &[]).await;
    let share = cluster.call(2, Call::Sign(request)).await;
    assert_matches!(share, Ok(Answer::Share(_)));
}
