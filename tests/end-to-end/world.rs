//! A cluster of real processes, with one key and one wallet, for one test.

use std::{
    fmt::Debug,
    fs,
    path::Path,
    time::{Duration, Instant},
};

use cli::people;
use ed25519_dalek::{Signature, SigningKey, VerifyingKey};
use quorate_client::{Client, Order, Prepared, Released, Status, keys::confirmed_by};
use quorate_core::identity::ExchangeKey;
use quorate_demo::{
    local::{Key, LocalCluster, free_address},
    transactions::solana::transfer,
};
use quorate_founding::{
    sample::{self, SampleWallet},
    trial::TrialOptions,
};
use quorate_proto::v1::NodeInfo;
use quorate_testkit::wait::Deadline;

/// The binary under test. Only a debug build lets tests set its clock ahead.
pub(crate) const QUORATE: &str = env!("CARGO_BIN_EXE_quorate");
pub(crate) const WALLET: &str = "hot";
pub(crate) const PAYEE: [u8; 32] = [0xee; 32];
pub(crate) const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
/// The size of the ECDSA pools. Filling pools of the default size costs more than most tests sign.
pub(crate) const POOL_ENTRIES: u32 = 8;

pub(crate) struct TestCluster {
    pub(crate) cluster: LocalCluster,
    pub(crate) key: Key,
    pub(crate) client: Client,
    pub(crate) initiator: SigningKey,
    payments: u32,
    _dir: tempfile::TempDir,
}

/// A command that runs the binary under test without the user's profile.
pub(crate) fn command() -> std::process::Command {
    let mut command = std::process::Command::new(QUORATE);
    command.env("QUORATE_PROFILE", "none");
    command
}

/// Returns the first observation that satisfies `holds`. A timeout prints the last one.
pub(crate) async fn poll<T: Debug>(
    mut observe: impl AsyncFnMut() -> T,
    holds: impl Fn(&T) -> bool,
) -> T {
    let deadline = Deadline::start();
    loop {
        let started = Instant::now();
        let observed = observe().await;
        if holds(&observed) {
            return observed;
        }
        tokio::time::sleep(rest_after(started)).await;
        deadline.pause(&format!("{observed:?}")).await;
    }
}

/// Like [`poll`], for an observation that blocks.
#[track_caller]
pub(crate) fn poll_blocking<T: Debug>(
    mut observe: impl FnMut() -> T,
    holds: impl Fn(&T) -> bool,
) -> T {
    let deadline = Deadline::start();
    loop {
        let started = Instant::now();
        let observed = observe();
        if holds(&observed) {
            return observed;
        }
        std::thread::sleep(rest_after(started));
        deadline.pause_blocking(&format!("{observed:?}"));
    }
}

/// The further pause after an observation. It keeps a costly one, such as a run of the CLI, to a
/// small share of a processor.
fn rest_after(started: Instant) -> Duration {
    (started.elapsed() * 8).min(Duration::from_secs(1))
}

/// Describes a cluster without keys, in a temporary directory. By default it has three nodes and
/// one coordinator on SQLite.
pub(crate) struct ClusterBuilder {
    args: TrialOptions,
    coordinator_tables: String,
    dir: tempfile::TempDir,
}

impl ClusterBuilder {
    pub(crate) fn new() -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let args = TrialOptions::local(dir.path().join("c"), free_address().expect("a port"));
        Self { args, coordinator_tables: String::new(), dir }
    }

    /// Changes the arguments of `cluster init`.
    pub(crate) fn init(mut self, edit: impl FnOnce(&mut TrialOptions)) -> Self {
        edit(&mut self.args);
        self
    }

    /// Adds tables to the first coordinator's configuration.
    pub(crate) fn coordinator(mut self, tables: &str) -> Self {
        self.coordinator_tables += tables;
        self
    }

    /// Creates the cluster's files, and starts nothing.
    pub(crate) fn stopped(self) -> (LocalCluster, tempfile::TempDir) {
        let cluster =
            LocalCluster::create_as(Path::new(QUORATE), &self.args, false).expect("a cluster");
        if !self.coordinator_tables.is_empty() {
            cluster.configure_coordinator(&self.coordinator_tables).expect("the configuration");
        }
        (cluster, self.dir)
    }

    /// Starts the cluster, with small pools.
    pub(crate) async fn start(self) -> (LocalCluster, tempfile::TempDir) {
        let (mut cluster, dir) = self.stopped();
        shrink_pools(&cluster);
        cluster.start().await.expect("all services come up");
        (cluster, dir)
    }
}

/// The files of a default cluster, none of whose services runs yet.
pub(crate) fn stopped_cluster() -> (LocalCluster, tempfile::TempDir) {
    ClusterBuilder::new().stopped()
}

/// Gives every node pools of [`POOL_ENTRIES`] from its next start.
pub(crate) fn shrink_pools(cluster: &LocalCluster) {
    for index in cluster.indexes() {
        set_pool_entries(&cluster.layout().node_config(index), POOL_ENTRIES);
    }
}

/// Sets the size of a node's ECDSA pools, unless its configuration already has limits.
pub(crate) fn set_pool_entries(config: &Path, entries: u32) {
    let text = fs::read_to_string(config).expect("a configuration");
    if !text.contains("[limits]") {
        let text = format!("{text}\n[limits]\npool_entries = {entries}\n");
        fs::write(config, text).expect("written");
    }
}

/// A running default cluster without keys.
pub(crate) async fn start_cluster() -> (LocalCluster, tempfile::TempDir) {
    ClusterBuilder::new().start().await
}

/// Waits until at least `count` nodes have confirmed a key, which they do in their next status.
pub(crate) async fn until_confirmed(cluster: &LocalCluster, name: &str, count: usize) {
    let client = cluster.client("operator").await.expect("a client");
    let key = async || client.key(name).await.expect("the key");
    poll(key, |key| confirmed_by(client.cluster(), key).len() >= count).await;
}

/// Waits until the coordinator's view of the nodes satisfies `holds`.
pub(crate) async fn until_nodes(client: &Client, holds: impl Fn(&[NodeInfo]) -> bool) {
    let nodes = async || client.cluster_info().await.expect("the cluster").nodes;
    poll(nodes, |nodes| holds(nodes)).await;
}

/// Restarts all nodes after the same edit of each one's configuration.
pub(crate) async fn reconfigure_nodes(cluster: &mut LocalCluster, edit: impl Fn(&str) -> String) {
    for index in cluster.indexes() {
        cluster.crash_node(index).expect("it stops");
    }
    // Otherwise the old links could be taken for the new ones.
    cluster.connected(0).await.expect("all nodes disconnect");

    for index in cluster.indexes() {
        let file = cluster.layout().root().join(format!("node-{index}/node.toml"));
        let text = fs::read_to_string(&file).expect("a configuration");
        fs::write(&file, edit(&text)).expect("written");
        cluster.start_node(index).expect("it starts");
    }
    cluster.connected(3).await.expect("all nodes reconnect");
}

/// Crashes every service and deletes every store. Then restores the nodes from their backups.
pub(crate) fn restore_all_nodes(cluster: &mut LocalCluster) {
    let recovery = ExchangeKey::generate(&mut rand_core::UnwrapErr(getrandom::SysRng));
    cluster.crash_coordinator().expect("the process was running");
    cluster.lose_coordinator_store().expect("a store");

    for node in cluster.indexes() {
        cluster.crash_node(node).expect("the process was running");
        let files = cluster.back_up(node, recovery.public()).expect("a backup");
        cluster.lose_store(node).expect("a store");
        cluster.restore(node, &files, &recovery).expect("a new store");
    }
}

impl TestCluster {
    /// A wallet that may spend `daily` lamports in 24 hours, and up to `large` at a time without
    /// approvals.
    pub(crate) async fn new(daily: u64, large: u64) -> Self {
        let (cluster, dir) = start_cluster().await;
        Self::of(cluster, dir, (daily, large)).await
    }

    /// Adds a wallet with these limits to a running cluster without keys; see [`Self::new`].
    pub(crate) async fn of(
        cluster: LocalCluster,
        dir: tempfile::TempDir,
        limits: (u64, u64),
    ) -> Self {
        let key = cluster.create_key(WALLET).await.expect("a key");
        let mut sample = cluster.made().sample.clone();
        sample.wallets.push(SampleWallet::solana(WALLET, key.id, ("payee", PAYEE), limits, "1s"));
        cluster.install(&sample).await.expect("the policy");
        Self::around(cluster, dir, key).await
    }

    /// Wraps a running cluster whose policy already has the wallet for this key.
    pub(crate) async fn around(cluster: LocalCluster, dir: tempfile::TempDir, key: Key) -> Self {
        let client = cluster.client("client").await.expect("a client");
        let initiator = people::read_key(&cluster.layout().initiator_key()).expect("the initiator");
        Self { cluster, key, client, initiator, payments: 0, _dir: dir }
    }

    /// The cluster's directory.
    pub(crate) fn root(&self) -> &Path {
        self.cluster.layout().root()
    }

    /// Builds a transfer that differs from all earlier ones of this cluster.
    pub(crate) fn raw(&mut self, lamports: u64) -> Vec<u8> {
        self.payments += 1;
        let mut blockhash = [9; 32];
        blockhash[..4].copy_from_slice(&self.payments.to_be_bytes());
        transfer(self.key.solana().expect("a solana key"), PAYEE, lamports, blockhash)
            .expect("a transfer")
    }

    pub(crate) async fn order(&mut self, name: &str, lamports: u64) -> Prepared {
        let raw = self.raw(lamports);
        let order = Order::new(WALLET, raw, name, sample::INITIATOR);
        self.client.prepare(&order, &self.initiator).await.expect("a valid request")
    }

    /// Makes a payment, which must be signed.
    pub(crate) async fn pay(&mut self, name: &str, lamports: u64) {
        let prepared = self.order(name, lamports).await;
        self.client.submit(&prepared).await.expect("accepted");
        let end = self.client.wait(prepared.id(), WAIT_TIMEOUT).await;
        self.assert_signed(&end.expect("signed"));
    }

    /// Repeats a payment under new idempotency keys until one is signed.
    pub(crate) async fn pay_eventually(&mut self) {
        let attempt = async || {
            let name = format!("attempt-{}", self.payments);
            let prepared = self.order(&name, 7).await;
            self.client.submit(&prepared).await?;
            self.client.wait(prepared.id(), WAIT_TIMEOUT).await
        };
        let end = poll(attempt, Result::is_ok).await;
        self.assert_signed(&end.expect("signed"));
    }

    /// Waits until the status of a request satisfies `holds`.
    pub(crate) async fn wait_for_status(
        &self,
        request: &Prepared,
        holds: impl Fn(&Status) -> bool,
    ) -> Status {
        poll(async || self.client.status(request.id()).await.expect("a status"), holds).await
    }

    /// Verifies independently that the transaction is signed by the wallet.
    pub(crate) fn assert_signed(&self, end: &Released) {
        let tx = end.signed_tx();
        assert_eq!((tx[0], &tx[1..65]), (1, end.signature()), "one signature comes first");
        VerifyingKey::from_bytes(&self.key.solana().expect("a solana key"))
            .expect("a point")
            .verify_strict(&tx[65..], &Signature::from_slice(end.signature()).expect("64 bytes"))
            .expect("the wallet's signature");
    }
}
