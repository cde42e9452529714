//! `quorate node replace` proposes the new quota holders.

use std::collections::BTreeSet;

use quorate_founding::sample::SampleWallet;
use quorate_policy::document::Document;
use serde_json::Value;

use crate::{
    verbs::{assert_output, expect_exit, ok, run},
    world::{ClusterBuilder, PAYEE, WALLET},
};

#[tokio::test(flavor = "multi_thread")]
async fn replacing_a_node_proposes_it_as_a_quota_holder_once() {
    let four_nodes = ClusterBuilder::new().init(|args| {
        args.nodes = 4;
        args.minority_threshold = true;
    });
    let (cluster, _dir) = four_nodes.start().await;
    let key = cluster.create_key_on(&[1, 2, 3], WALLET, "ed25519", 2).await.expect("a key");
    let mut sample = cluster.made().sample.clone();
    sample.quota_holders = vec![1, 2, 3];
    "24h".clone_into(&mut sample.loosen_delay);
    sample.wallets.push(SampleWallet::solana(WALLET, key.id, ("payee", PAYEE), (1_000, 1), "0s"));
    cluster.install(&sample).await.expect("the policy");

    let run = |person: &str, line: &str| {
        let line = format!(
            "{line} --person {person} --credential key --signing-key people/{person}.key --yes --json"
        );
        run(cluster.layout().root(), &line)
    };
    let replace = "node replace 3 --with 4";
    for flags in ["--dry-run", "--out signed"] {
        let output = run("alice", &format!("{replace} {flags}"));
        assert_output(&output, 0, "propose no policy version");
    }

    let output = run("alice", replace);
    expect_exit(&output, 5);
    let reply: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    let order = reply["order"].as_str().expect("an id");
    let proposal = reply["quota_holders"]["proposals"][0]["id"].as_str().expect("an id");
    ok(&run("bob", &format!("proposal sign {order} --key-operation")));

    // After the reshare, a repeat still finds what is left to do.
    assert_eq!(ok(&run("alice", replace))["proposals"][0]["id"], proposal);
    ok(&run("bob", &format!("proposal sign {proposal}")));
    let client = cluster.client("client").await.expect("a client");
    let pending = Document::parse(&client.policy(2).await.expect("version 2").document);
    assert_eq!(pending.expect("a policy").quota_holders(), Some(&BTreeSet::from([1, 2, 4])));

    assert_output(&run("alice", replace), 3, "node 3 holds none of the selected keys");
}
