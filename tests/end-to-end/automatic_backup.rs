//! The backups that running nodes write by themselves.

use std::{
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
};

use quorate_client::ceremony::Change;
use quorate_demo::local::{LocalCluster, scrape};
use quorate_founding::sample::SampleWallet;
use quorate_testkit::wait::eventually;
use tempfile::TempDir;

use crate::{
    offline::by,
    verbs::{json_of, run, run_ok},
    world::{PAYEE, TestCluster, WALLET, poll, stopped_cluster},
};

/// A stopped cluster whose nodes back up to `backups` in its root. That folder does not exist yet.
fn configured_cluster() -> (LocalCluster, TempDir, PathBuf) {
    let (cluster, dir) = stopped_cluster();
    let keygen = run_ok(cluster.layout().root(), "backup keygen --out recovery.key");
    let recipient = keygen["recovery_key"].as_str().expect("a key");
    let table = format!("[backup]\nfolder = \"../backups\"\nrecipients = \"{recipient}\"\n");
    cluster.configure_nodes(&table).expect("the configuration");
    let folder = cluster.layout().root().join("backups");
    (cluster, dir, folder)
}

/// Lists the files whose names start with `prefix`, the oldest date first.
fn files(folder: &Path, prefix: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).expect("a folder").flatten();
    let named = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix));
    let mut paths: Vec<PathBuf> = named.map(|entry| entry.path()).collect();
    paths.sort();
    paths
}

async fn until_metric_is(node: SocketAddr, name: &str, value: f64) {
    let sample = async || {
        let text = scrape(node).await.unwrap_or_default();
        let sample = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        (name, sample.and_then(|sample| sample.parse::<f64>().ok()))
    };
    poll(sample, |(_, sample)| *sample == Some(value)).await;
}

async fn refresh(cluster: &LocalCluster) {
    let change = Change::default();
    let ended = cluster.reshare(&[WALLET], &change, &["alice"]).await.expect("a key operation");
    assert!(ended.is_done(), "{}", ended.why());
}

/// Starts the cluster with one wallet, and returns it with the hash of its policy.
async fn start_with_wallet(mut cluster: LocalCluster, dir: TempDir) -> (TestCluster, String) {
    cluster.start().await.expect("all services come up");
    let key = cluster.create_key(WALLET).await.expect("a key");

    let limits = (1_000_000, 1_000_000);
    let mut wallet = SampleWallet::solana(WALLET, key.id, ("payee", PAYEE), limits, "1s");
    // A restored node has no quota until one window has passed.
    wallet.window = "10s".to_owned();
    let mut sample = cluster.made().sample.clone();
    sample.wallets.push(wallet);
    let policy = cluster.install(&sample).await.expect("the policy");

    (TestCluster::around(cluster, dir, key).await, policy.to_string())
}

#[tokio::test(flavor = "multi_thread")]
async fn two_nodes_lost_after_a_refresh_sign_again_from_their_automatic_backups() {
    let (cluster, dir, folder) = configured_cluster();
    let root = cluster.layout().root().to_owned();
    fs::create_dir(&folder).expect("a new folder");
    let (mut world, policy) = start_with_wallet(cluster, dir).await;
    let all_have = |start: &str| {
        (1..=3).all(|node| !files(&folder, &format!("{start}node{node}-")).is_empty())
    };
    eventually("the backups of the new key", || all_have("hot-e0.0-")).await;
    eventually("the records files", || all_have("")).await;

    refresh(&world.cluster).await;
    eventually("the backups of the refreshed key", || all_have("hot-e1.1-")).await;
    assert!(all_have("hot-e0.0-"), "older backups are kept");

    for node in [2, 3] {
        world.cluster.crash_node(node).expect("the process was running");
        world.cluster.lose_store(node).expect("a store");
    }
    world.cluster.connected(1).await.expect("both nodes disconnect");
    for node in [2, 3] {
        let config = format!("--config node-{node}/node.toml");
        let line = format!("backup restore backups --recovery-key recovery.key {config}");
        let restored = run_ok(&root, &line);
        assert_eq!(restored["backups"][0]["epoch"], 1);
        assert!(restored["records"].is_string(), "{restored}");
        world.cluster.start_node(node).expect("it starts");
    }
    world.cluster.connected(3).await.expect("both nodes reconnect");
    for node in [2, 3] {
        let line = format!("node recover backups --policy {policy} --config node-{node}/node.toml");
        poll(async || run(&root, &line), |recovered| recovered.status.success()).await;
    }

    // Any two signers include a restored node.
    world.pay_eventually().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stop_replaces_the_records_file() {
    let (cluster, dir, folder) = configured_cluster();
    fs::create_dir(&folder).expect("a new folder");
    let (world, _policy) = start_with_wallet(cluster, dir).await;
    eventually("the first records file", || files(&folder, "node1-").len() == 1).await;
    let before = files(&folder, "node1-");

    run_ok(world.cluster.layout().root(), &format!("freeze {}", by("alice")));

    let is_replaced = || {
        let after = files(&folder, "node1-");
        after.len() == 1 && after != before
    };
    eventually("a newer records file", is_replaced).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failing_folder_blocks_no_refresh_and_is_retried() {
    let (cluster, dir, folder) = configured_cluster();
    let root = cluster.layout().root().to_owned();
    let node = cluster.serve_metrics().expect("ports").nodes[0];
    let checked = json_of(&root, "check-config node-1/node.toml", 11);
    assert!(checked.to_string().contains("backup.folder"), "{checked}");

    let (mut world, _policy) = start_with_wallet(cluster, dir).await;
    refresh(&world.cluster).await;
    world.pay_eventually().await;
    until_metric_is(node, "quorate_backup_pending", 1.0).await;
    until_metric_is(node, "quorate_shares_without_backup", 1.0).await;
    assert!(!folder.exists(), "the folder of a missing volume is not created");

    // Node 2 is down when the volume returns, so it must notice the gap at its next start.
    world.cluster.crash_node(2).expect("the process was running");
    fs::create_dir(&folder).expect("a new folder");
    until_metric_is(node, "quorate_backup_pending", 0.0).await;
    until_metric_is(node, "quorate_shares_without_backup", 0.0).await;
    world.cluster.start_node(2).expect("it starts");
    eventually("the backups of all nodes", || files(&folder, "hot-e1.1-").len() == 3).await;
    let verified = run_ok(&root, "backup verify backups");
    assert_eq!(verified["backups"].as_array().map(Vec::len), Some(3));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_writes_a_backup_again_only_if_it_is_damaged() {
    let (mut cluster, _dir, folder) = configured_cluster();
    let node = cluster.serve_metrics().expect("ports").nodes[0];
    fs::create_dir(&folder).expect("a new folder");
    cluster.start().await.expect("all services come up");
    cluster.create_key(WALLET).await.expect("a key");
    let backups = || files(&folder, "hot-e0.0-node1-");
    eventually("the first backup", || backups().len() == 1).await;

    cluster.crash_node(1).expect("the process was running");
    cluster.start_node(1).expect("it starts");
    until_metric_is(node, "quorate_backup_pending", 0.0).await;
    assert_eq!(backups().len(), 1);

    cluster.crash_node(1).expect("the process was running");
    fs::write(&backups()[0], "damaged").expect("written");
    cluster.start_node(1).expect("it starts");
    until_metric_is(node, "quorate_backup_pending", 0.0).await;
    assert_eq!(backups().len(), 2);
}
