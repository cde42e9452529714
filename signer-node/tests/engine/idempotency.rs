//! What initiators call their requests, at nodes that begin to keep the limits.

use quorate_proto::v1::{coordinator_frame::Body as Call, node_frame::Body as Answer};

use crate::cluster::*;

const RULE: &str = r#"[[rule]]
id = "pay"
effect = "allow"
match = { wallet = "hot", to = "allowlist" }
limits = [{ scope = "tx", asset = "native", max = "2000000000" }]
"#;

#[tokio::test]
async fn a_node_that_begins_to_keep_the_limits_counts_once_it_knows_the_names_of_before() {
    let mut cluster = Cluster::new().await;
    cluster.generate("hot", "ed25519").await;
    let keepers = |nodes: &str| format!("[ledger]\nnodes = {nodes}\n");
    let one = cluster.document(&[&keepers("[1, 2]"), RULE]);
    cluster.install(&one, &["erin", "frank"]).await;
    cluster.advance(HOUR);
    // Of those that know the names one is away: the other alone could have been passed over before.
    cluster.stop(0).await;
    let two = cluster.document_version(2, Some(&one), &[&keepers("[1, 2, 3]"), RULE]);
    cluster.install(&two, &["erin", "frank", "grace"]).await;
    cluster.advance(72 * HOUR);
    let signed = cluster.pay(SOL, 1);
    let request = cluster.request(&[1, 2], &signed, &[]).await;
    cluster.engine(2).tick().await.unwrap();
    let refused = cluster.call(2, Call::Sign(request)).await.unwrap_err();
    assert!(cluster.is_about_names(&refused), "{refused:?}");
    cluster.start(0).await.unwrap();
    cluster.sign(&[1, 2], &signed, &[]).await.unwrap();
}

#[tokio::test]
async fn a_new_keeper_asks_for_the_names_of_before_at_once() {
    let mut cluster = Cluster::new().await;
    cluster.generate("hot", "ed25519").await;
    let keepers = |nodes: &str| format!("[ledger]\nnodes = {nodes}\n");
    let one = cluster.document(&[&keepers("[1, 2]"), RULE]);
    cluster.install(&one, &["erin", "frank"]).await;
    cluster.advance(HOUR);
    let two = cluster.document_version(2, Some(&one), &[&keepers("[1, 2, 3]"), RULE]);
    cluster.install(&two, &["erin", "frank", "grace"]).await;
    // No heartbeat comes before one of those that know the names is lost.
    // There are no names yet: the only row says that they were copied.
    let copied = patiently(|| (cluster.count(2, "names") > 0).then_some(()));
    copied.await.expect("it asks without a heartbeat");
    cluster.stop(0).await;
    let signed = cluster.pay(SOL, 1);
    let request = cluster.request(&[1, 2], &signed, &[]).await;
    let share = cluster.call(2, Call::Sign(request)).await;
    assert!(matches!(share, Ok(Answer::Share(_))), "{share:?}");
}
