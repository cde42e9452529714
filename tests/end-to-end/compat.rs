//! Backward compatibility: this build opens the clusters that released builds wrote, keeps their
//! guarantees and continues to sign. `tests/compat/README.md` describes the archives.
//!
//! This module tests the oldest, of cc94118, through the client library.

mod archives;
mod unpack;

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use cli::people;
use ed25519_dalek::SigningKey;
use quorate_client::{Client, Error, Fix, Options, Order, Released};
use quorate_core::{
    frost::{Package, Pool, SigningRequest, Tweak, aggregate, sign},
    id::Purpose,
    verify::bip340_verify,
};
use quorate_demo::{
    local::Process,
    transactions::{TRANSFER_GAS, ethereum, solana::transfer},
};
use quorate_founding::sample;
use quorate_node_cli::backup::{file::BackupFile, recovery};
use quorate_policy::cluster::ClusterFile;
use quorate_proto::v1::ClusterInfo;
use rand_core::UnwrapErr;
use serde_json::Value;

use self::unpack::{SERVICES, unpack_cluster};
use crate::{
    verbs::run_ok,
    world::{QUORATE, WAIT_TIMEOUT, poll},
};

/// The account that the archived policy allows the Solana wallet to pay.
const EXCHANGE: [u8; 32] = [0x66; 32];

/// The cluster from the archive, run by this build.
struct ReleasedCluster {
    /// The directory created by `cluster init`.
    root: PathBuf,
    client: Client,
    initiator: SigningKey,
    services: BTreeMap<String, Process>,
    _dir: tempfile::TempDir,
}

fn start(root: &Path, service: &str) -> Process {
    let role = service.split('-').next().expect("a word");
    let config = root.join(service).join(format!("{role}.toml"));
    let log = root.join(service).join("log");
    Process::start(Path::new(QUORATE), role, &config, &log, false).expect("it starts")
}

impl ReleasedCluster {
    /// Unpacks the cluster and starts it.
    async fn start() -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let root = unpack_cluster("cc94118", dir.path());

        let services = SERVICES.map(|name| (name.to_owned(), start(&root, name)));
        let options = Options::beside(&root.join("cluster.toml"), "client");
        let client = poll(async || Client::connect(&options).await, Result::is_ok).await;
        let client = client.expect("a connection");
        let old = Self {
            initiator: people::read_key(&root.join("client/initiator.key")).expect("a key"),
            root,
            client,
            services: services.into(),
            _dir: dir,
        };
        old.until(|info| ready(info) == 3).await;
        old
    }

    /// Waits until the cluster info satisfies `holds`.
    async fn until(&self, holds: impl Fn(&ClusterInfo) -> bool) {
        let info = async || self.client.cluster_info().await;
        poll(info, |info| info.as_ref().is_ok_and(&holds)).await.expect("the cluster");
    }

    async fn pay(&self, wallet: &str, name: &str, raw: Vec<u8>) -> Result<Released, Error> {
        let order = Order::new(wallet, raw, name, sample::INITIATOR);
        let prepared = self.client.prepare(&order, &self.initiator).await?;
        self.client.submit(&prepared).await?;
        self.client.wait(prepared.id(), WAIT_TIMEOUT).await
    }

    /// Makes a Solana payment that needs no approvals.
    async fn payout(&self, name: &str, salt: u8) -> Result<Released, Error> {
        let wallet = self.client.wallet("hot").await?;
        let from = bs58::decode(wallet.address).into_vec().expect("base58");
        let from = from.try_into().expect("an account");
        let raw = transfer(from, EXCHANGE, 1_000, [salt; 32]).expect("a transfer");
        self.pay("hot", name, raw).await
    }

    /// Signs `message` with two shares decrypted from the backups of the named key.
    fn sign_from_backups(&self, name: &str, message: &[u8]) -> ([u8; 32], [u8; 64]) {
        let beside = self.root.parent().expect("it lies in a folder");
        let cluster = std::fs::read(self.root.join("cluster.toml")).expect("a file");
        let cluster = ClusterFile::parse(&cluster).expect("a cluster file");
        let shares = [1, 2].map(|node| {
            let file = beside.join(format!("backups/{name}-e0.0-node{node}.backup"));
            let text = std::fs::read(file).expect("a file");
            let backup = BackupFile::parse(&text).expect("a backup");
            let key = recovery::read(&beside.join(format!("rk{node}.key")), None);
            let verified = backup.verify(&cluster).expect("of this cluster");
            let (_, _, held) = verified.open(&key.expect("a recovery key")).expect("opens");
            held.share
        });
        let request = SigningRequest::new(Purpose::Bip340, message.to_vec(), Tweak::PlainBip340);
        let rng = &mut UnwrapErr(getrandom::SysRng);
        let mut pool = Pool::new();
        let mut commitments = BTreeMap::new();
        for share in &shares {
            let made = pool.generate(share, 1, rng).expect("nonces");
            commitments.insert(share.index(), made[0]);
        }
        let package =
            Package::new(shares[0].public(), commitments.clone(), &request.expect("a request"))
                .expect("a package");
        let parts = shares.iter().map(|share| {
            let nonces = pool.take(&commitments[&share.index()]).expect("its nonces");
            let part = sign(nonces, share, &package).expect("a part");
            (share.index(), part)
        });
        let signature = aggregate(&package, &parts.collect()).expect("a signature");
        (package.output_key(), *signature.as_bytes())
    }
}

/// Counts the nodes that are connected and have caught up.
fn ready(info: &ClusterInfo) -> usize {
    let nodes = info.nodes.iter().filter(|node| node.connected);
    let statuses = nodes.filter_map(|node| node.status.as_ref());
    statuses.filter(|status| status.catching_up.is_empty()).count()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_of_the_released_build_opens_and_keeps_signing() {
    let mut old = ReleasedCluster::start().await;
    let root = old.root.clone();
    let listed = run_ok(&root, "key list");
    let listed = listed["keys"].as_array().expect("a list").iter();
    let keys: BTreeMap<&str, (&Value, &Value)> = listed
        .map(|key| (key["name"].as_str().expect("text"), (&key["state"], &key["epoch"])))
        .collect();
    let active = Value::from("active");
    let [zero, two] = [0, 2].map(Value::from);
    let expected =
        [("eth-hot", (&active, &zero)), ("hot", (&active, &two)), ("tap", (&active, &zero))];
    assert_eq!(keys, BTreeMap::from(expected));
    assert_eq!(run_ok(&root, "policy show")["version"], 1);

    // Released payments can still be queried, and no idempotency key can be reused, whether its
    // request was released or expired.
    let released = old.client.list("released", "hot", 10).await;
    assert_eq!(released.expect("the list").len(), 2);
    for (salt, name) in [(1, "p1"), (2, "p2"), (3, "big")] {
        let refused = old.payout(name, salt).await;
        let taken = matches!(refused, Err(Error::Fix(Fix::Conflict { .. })));
        assert!(taken, "{name}: {refused:?}");
    }

    // Every key signs: two through their wallets, and the one without a wallet from its backups.
    old.payout("today", 4).await.expect("released");
    let raw = ethereum(1, 0, TRANSFER_GAS, [0xee; 20], 1_000, Vec::new());
    let end = old.pay("eth-hot", "today-eth", raw).await;
    let wallet = old.client.wallet("eth-hot").await.expect("the wallet");
    assert_eq!(end.expect("released").signature().len(), 65);
    assert!(wallet.address.starts_with("0x"));
    let (key, signature) = old.sign_from_backups("tap", b"today");
    assert!(bip340_verify(&key, b"today", &signature));

    // The backups verify, and restore a node that has lost its disk.
    let verified = run_ok(&root, "backup verify ../backups");
    assert_eq!(verified["backups"].as_array().map(Vec::len), Some(9));
    old.services.remove("node-3").expect("the process was running").stop();
    for file in ["node.db", "node.db-wal", "node.db-shm"] {
        let _absent = std::fs::remove_file(root.join("node-3").join(file));
    }
    run_ok(&root, "backup restore ../backups --config node-3/node.toml --recovery-key ../rk3.key");
    let back = start(&root, "node-3");
    old.services.insert("node-3".to_owned(), back);
    old.until(|info| ready(info) == 3).await;
    let signer = "--person alice --credential key --signing-key people/alice.key --yes";
    assert_eq!(run_ok(&root, &format!("key refresh tap {signer}"))["state"], "done");
    old.payout("restored", 5).await.expect("released");
    let expired = old.client.list("expired", "hot", 10).await.expect("a list");
    assert_eq!(expired[0].idempotency_key, "big");
}

/// Today's nodes deny these calls, because their rules do not decode the embedded call.
#[test]
fn receipts_of_module_calls_that_a2c778e9_signed_verify() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    quorate_testkit::archives::unpack("receipts-a2c778e9", dir.path());

    for rule in ["function", "selector"] {
        let receipt = run_ok(dir.path(), &format!("receipt verify receipt-{rule}.json"));
        assert_eq!(receipt["idempotency_key"], rule);
    }
}
