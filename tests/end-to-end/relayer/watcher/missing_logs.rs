//! Logs that do not reach back to a payment are no evidence of a theft.

use std::{
    fs,
    path::PathBuf,
    time::{Duration, UNIX_EPOCH},
};

use quorate_audit::{AuditEntry, Kind, Log, LogKey, Options};
use quorate_demo::local::LocalCluster;
use quorate_founding::sample::GROUP;
use serde_json::Value;

use crate::{
    chain_services::RelayedCluster,
    providers::{
        chain::LOCAL,
        deployment::{Deployment, KeyOrigin},
    },
    verbs::run_ok,
    world::WAIT_TIMEOUT,
};

const PAYEE: &str = "0x6666666666666666666666666666666666666666";
const PATIENCE_SECONDS: u64 = 4;
/// A payment of more wei, with its fee, waits for approvals.
const APPROVAL_THRESHOLD: u64 = 100_000_000_000_000_000;
/// The number of entries that move to an archive together.
const SEGMENT: u64 = 256;

/// Mines a payment that the cluster has signed, and returns its hash.
async fn pay(deployment: &Deployment) -> Value {
    let raw = deployment.next_transaction("hot", PAYEE, 1, Vec::new()).await;
    let signed = deployment.sign("hot", raw).await;
    deployment.chain.mine_signed(&signed).await["transactionHash"].take()
}

fn log_folder(cluster: &LocalCluster, node: u16) -> PathBuf {
    cluster.layout().node(node).join("audit")
}

/// Stops all nodes, changes the log of each, and starts them again.
async fn change_logs(cluster: &mut LocalCluster, change: impl Fn(&LocalCluster, u16)) {
    for node in cluster.indexes() {
        cluster.crash_node(node).expect("a running node");
    }
    cluster.connected(0).await.expect("all nodes disconnect");

    for node in cluster.indexes() {
        change(cluster, node);
        cluster.start_node(node).expect("a process");
    }
    cluster.connected(3).await.expect("all nodes reconnect");
}

/// Appends a segment's worth of entries with the node's own key, in place of many payments.
fn pad_log(cluster: &LocalCluster, node: u16) {
    let config = cluster.config(node).expect("a configuration");
    let identity = quorate_signer_node::backup::export(&config).expect("a store").identity;
    let key =
        LogKey::node(&identity.dangerous_to_seed(), cluster.id(), node, |it| identity.sign(it));
    let mut options = Options::default();
    options.patience = WAIT_TIMEOUT;
    let log = Log::open(&log_folder(cluster, node), key.expect("a key"), options).expect("a log");

    let now_ms = UNIX_EPOCH.elapsed().expect("a time").as_millis().try_into().expect("a time");
    for _ in 0..SEGMENT {
        log.append(AuditEntry::new(Kind::new("padding"), now_ms));
    }
    log.close().expect("closed");
}

/// Archives the first segment of each node's log, as soon as another node has cosigned it.
async fn archive_logs(RelayedCluster { cluster, watcher, .. }: &RelayedCluster) {
    for node in cluster.indexes() {
        let line =
            format!("audit archive --config node-{node}/node.toml --to archive-{node} --keep 1");
        let is_archived =
            async || run_ok(cluster.layout().root(), &line)["first"].as_u64() >= Some(SEGMENT);
        watcher.until("the entries are archived", is_archived).await;
    }
}

async fn stays_unverified(RelayedCluster { watcher, .. }: &RelayedCluster, transaction: &Value) {
    watcher.event("outflow-unverified", transaction).await;

    // The verdict would follow within half the patience.
    tokio::time::sleep(Duration::from_secs(2 * PATIENCE_SECONDS)).await;
    assert_eq!(watcher.events("outflow-unsigned"), [Value::Null; 0]);
    assert!(!watcher.is_frozen().await);
}

/// The thief signs an unapproved request that the coordinator has lost, so only the logs can tell.
async fn an_outflow_that_the_logs_lack_freezes(deployment: &mut Deployment) {
    let raw = deployment.next_transaction("hot", PAYEE, APPROVAL_THRESHOLD + 1, Vec::new()).await;
    deployment.submit("hot", raw.clone()).await;

    // The watcher indexes new requests every five seconds.
    tokio::time::sleep(Duration::from_secs(8)).await;
    deployment.lose_coordinator_store().await;

    let signed = deployment.sign_with_leaked_key("hot", &raw).await;
    let receipt = deployment.chain.mine_signed(&signed).await;
    deployment.watcher.freezes_for(&receipt["transactionHash"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: restarts the nodes, and outlasts the watcher's patience"]
async fn only_logs_that_cover_an_outflow_can_freeze() {
    let edit = |policy: String| {
        policy
            + &format!(
                "[[rule]]\nid = 'large'\neffect = 'allow'\nrequire = [{{ group = '{GROUP}', min = 2 }}]\n\
                 match = {{ wallet = 'hot', to = 'any', asset = 'native', amount_over = '{APPROVAL_THRESHOLD}' }}\n"
            )
    };
    let created = Deployment::create_with(LOCAL, 1, KeyOrigin::Leaked, edit).await;
    let Some(mut deployment) = created else { return };
    let tables = format!(
        "patience = \"{PATIENCE_SECONDS}s\"\nlookahead = 1\n\
         [chain.test]\nid = \"{LOCAL}\"\npoll_interval = \"500ms\"\nstart_block = 1\n\
         [endpoint.test]\nchain = \"test\"\nurl = \"{}\"\n",
        deployment.chain.url()
    );

    let archived = pay(&deployment).await;
    change_logs(&mut deployment.cluster, pad_log).await;
    archive_logs(&deployment).await;
    deployment.watcher.start(&tables).await;
    stays_unverified(&deployment, &archived).await;

    deployment.watcher.process.crash().expect("a running watcher");
    let lost = pay(&deployment).await;
    let remove_log = |cluster: &LocalCluster, node| {
        fs::remove_dir_all(log_folder(cluster, node)).expect("removed");
    };
    change_logs(&mut deployment.cluster, remove_log).await;
    deployment.watcher.process.start().expect("a process");
    stays_unverified(&deployment, &lost).await;

    an_outflow_that_the_logs_lack_freezes(&mut deployment).await;
}
