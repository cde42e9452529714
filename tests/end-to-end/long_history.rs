//! A history of more records than one attestation can list reaches every party.

use std::{
    fs,
    time::{Duration, Instant},
};

use cli::people;
use prost::Message as _;
use quorate_demo::local::LocalCluster;
use quorate_founding::sample;
use quorate_policy::{
    records::{GovernanceRecord, MAX_ENTRIES},
    statement::{Freeze, SignedStatement, Statement, Unfreeze},
};
use quorate_proto::v1;

use crate::{
    verbs::{ok, quorate, run_ok},
    world::{WAIT_TIMEOUT, start_cluster},
};

const UNFREEZES: usize = MAX_ENTRIES + 500;
const EXIT_UNAVAILABLE: i32 = 6;

/// Returns the cheapest record of which there can be any number: an unfreeze that lifts nothing.
/// Its random nonces make each one a new record.
fn unfreeze(cluster: &LocalCluster) -> v1::Record {
    let sign = |person| {
        let common = people::common(cluster.id(), person, sample::CREDENTIAL).expect("a header");
        cluster.sign(person, &Statement::Unfreeze(Unfreeze { common })).expect("a signature")
    };
    wire(["alice", "bob"].map(sign).into())
}

fn wire(statements: Vec<SignedStatement>) -> v1::Record {
    (&GovernanceRecord::action(statements).expect("an action")).into()
}

/// Waits until all nodes have the same records, and returns an export of `count` records.
async fn export_when_replicated(cluster: &LocalCluster, count: usize) -> v1::Records {
    let (client, begun) = (cluster.client("operator").await.expect("a client"), Instant::now());
    loop {
        let nodes = client.cluster_info().await.expect("the cluster").nodes;
        let digests =
            Vec::from_iter(nodes.iter().filter_map(|it| Some(&it.status.as_ref()?.records)));
        if matches!(digests[..], [one, two, three] if one == two && two == three)
            && let Ok(export) = client.records().await
            && export.records.len() == count
        {
            return export;
        }
        assert!(begun.elapsed() < 10 * WAIT_TIMEOUT, "the records were not replicated");
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: every party verifies thousands of records"]
async fn a_long_history_is_replicated_exported_and_imported() {
    let (mut cluster, _dir) = start_cluster().await;
    let root = &cluster.layout().root().to_owned();
    let mut sample = cluster.made().sample.clone();
    "0s".clone_into(&mut sample.unfreeze_delay);
    cluster.install(&sample).await.expect("the policy");
    cluster.crash_coordinator().expect("the process was running");

    let mut records = Vec::from_iter((0..UNFREEZES).map(|_| unfreeze(&cluster)));
    let common = people::common(cluster.id(), "bob", sample::CREDENTIAL).expect("a header");
    let freeze = cluster.sign("bob", &Statement::Freeze(Freeze { common })).expect("signed");
    records.push(wire(vec![freeze]));
    let file = v1::Records { records, testimonies: Vec::new() };
    fs::write(root.join("records"), file.encode_to_vec()).expect("written");
    for config in ["node-1/node.toml", "node-2/node.toml"] {
        run_ok(root, &format!("node accept records --config {config} --yes"));
    }
    cluster.start_coordinator().expect("it starts");
    cluster.connected(3).await.expect("all nodes");
    let export = export_when_replicated(&cluster, UNFREEZES + 2).await;

    // Without nodes, the coordinator has only the export's attestations.
    cluster.crash_coordinator().expect("the process was running");
    cluster.lose_coordinator_store().expect("a store");
    for node in cluster.indexes() {
        cluster.crash_node(node).expect("the process was running");
    }
    cluster.start_coordinator().expect("it starts");
    cluster.connected(0).await.expect("the coordinator");
    fs::write(root.join("export"), export.encode_to_vec()).expect("written");
    // On a busy machine, a debug build can exceed a page's timeout. The hint says to repeat the command.
    let mut imports = (0..3).map(|_| quorate(root, &["policy", "import", "export", "--json"]));
    ok(&imports.find(|it| it.status.code() != Some(EXIT_UNAVAILABLE)).expect("an answer in time"));
    let imported = run_ok(root, "policy export --out again");
    assert_eq!(imported["records"], UNFREEZES + 2);
}
