//! A cluster of real processes, with one key and one wallet, for one test.

use std::path::Path;

use cli::{
    local::{Key, LocalCluster},
    people,
    sample::{self, SampleWallet},
    verbs::request::transfer,
};
use ed25519_dalek::{Signature, SigningKey, VerifyingKey};
use quorate_client::{Client, Order, Prepared, Released};

/// The binary under test. Only a debug build lets tests set its clock ahead.
pub(crate) const QUORATE: &str = env!("CARGO_BIN_EXE_quorate");
pub(crate) const WALLET: &str = "hot";
pub(crate) const PAYEE: [u8; 32] = [0xee; 32];
pub(crate) const WAIT_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(60);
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

/// A running cluster without keys.
pub(crate) async fn start_cluster() -> (LocalCluster, tempfile::TempDir) {
    start_cluster_with("").await
}

/// A running cluster without keys, with these tables in the coordinator's configuration.
pub(crate) async fn start_cluster_with(tables: &str) -> (LocalCluster, tempfile::TempDir) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut cluster =
        LocalCluster::create(Path::new(QUORATE), &dir.path().join("c"), false).expect("a cluster");
    cluster.configure_coordinator(tables).expect("the configuration");
    let limits = format!("[limits]\npool_entries = {POOL_ENTRIES}\n");
    cluster.configure_nodes(&limits).expect("the configuration");
    cluster.start().await.expect("all services come up");
    (cluster, dir)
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
