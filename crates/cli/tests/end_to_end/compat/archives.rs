//! The archived clusters in `../shared/compat`: each opens and signs, and the backups of the latest
//! release restore. Each archive from 69b2c29 on has a README that lists its contents.

mod journals;

use std::{
    collections::BTreeMap,
    fs::{self, File},
    path::{Path, PathBuf},
    process::{Child, Command, Output, Stdio},
    time::{Duration, Instant},
};

use cli::{
    local::free_address,
    transactions::{TRANSFER_GAS, ethereum},
};
use quorate_policy::cluster::ClusterFile;
use quorate_testkit::skip;
use serde_json::{Value, json};

use crate::end_to_end::{
    verbs::ok,
    world::{QUORATE, WAIT_TIMEOUT},
};

const ARCHIVES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../shared/compat");
const SERVICES: [&str; 4] = ["coordinator", "node-1", "node-2", "node-3"];
const INITIATOR: &str = "--initiator backend --initiator-key client/initiator.key";
/// A Solana payment that every archived policy allows.
const SOLANA_PAYMENT: &str = "--wallet hot --to 7tj9biW3KRJ7EEWmVUGigHiouCTXhV2dzcyvwma7Cyu7 \
    --lamports 1000 --blockhash LbUiWL3xVV8hTFYBVdbTNrpDo41NKS6o3LHHuDzjfcY";
/// The allowed Ethereum recipient from 69b2c29 on.
const EXCHANGE: [u8; 20] = alloy_primitives::hex!("5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed");
/// The recipient that was removed from the address book of a45eb382.
const REMOVED: [u8; 20] = [0x77; 20];

/// A running service. Dropping it closes its standard input, which stops it.
struct Service(Child);

impl Drop for Service {
    fn drop(&mut self) {
        let _stopped = self.0.wait();
    }
}

struct ArchivedCluster {
    services: BTreeMap<&'static str, Service>,
    /// The directory created by `cluster init`.
    root: PathBuf,
    /// Whether all processes run two days ahead of the machine's clock.
    is_ahead: bool,
    _dir: tempfile::TempDir,
}

impl ArchivedCluster {
    /// Starts the cluster of a release on a free address, or reports a skip. The archived
    /// certificates will expire, so they are reissued first.
    fn open(release: &str) -> Option<Self> {
        if !Path::new(ARCHIVES).exists() {
            skip::report("store-archives", "put the released stores in ../shared/compat");
            return None;
        }
        let dir = tempfile::tempdir().expect("a temporary directory");
        let archive = format!("{ARCHIVES}/store-{release}.tar.xz");
        let unpacked = Command::new("tar").args(["xJf", &archive, "-C"]).arg(dir.path()).status();
        assert!(unpacked.expect("tar").success(), "{archive}");
        let root = dir.path().join("custody");
        move_to_free_address(&root);
        let mut cluster = Self { services: BTreeMap::new(), root, is_ahead: false, _dir: dir };
        cluster.run("cert rotate all");
        cluster.run("cert crl");
        cluster.start(&SERVICES);
        cluster.await_ready();
        Some(cluster)
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(QUORATE);
        command.args(line.split_whitespace()).current_dir(&self.root).stdin(Stdio::null());
        command.env("QUORATE_PROFILE", "none").env("QUORATE_CLUSTER", "cluster.toml");
        if self.is_ahead {
            command.env("QUORATE_CLOCK_AHEAD", "2d");
        }
        command
    }

    fn try_run(&self, line: &str) -> Output {
        self.command(line).arg("--json").output().expect("the CLI runs")
    }

    #[track_caller]
    fn run(&self, line: &str) -> Value {
        ok(&self.try_run(line))
    }

    /// Repeats a command until it succeeds with an output that satisfies `holds`.
    #[track_caller]
    fn until(&self, line: &str, holds: impl Fn(&Value) -> bool) {
        let begun = Instant::now();
        loop {
            let output = self.try_run(line);
            if output.status.success() && holds(&ok(&output)) {
                return;
            }
            assert!(begun.elapsed() < WAIT_TIMEOUT, "{line}: {output:?}");
            std::thread::sleep(Duration::from_millis(200));
        }
    }

    fn start(&mut self, services: &[&'static str]) {
        for &service in services {
            let role = service.split('-').next().expect("a role");
            let log = File::create(self.root.join(format!("{service}.log"))).expect("a log");
            let mut command =
                self.command(&format!("{role} run --config {service}/{role}.toml --stop-on-eof"));
            let child = command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(log).spawn();
            self.services.insert(service, Service(child.expect("the service starts")));
        }
    }

    #[track_caller]
    fn await_ready(&self) {
        self.until("node status", |status| {
            let nodes = status["nodes"].as_array().expect("a list").iter();
            let is_ready = |node: &&Value| {
                node["connected"] == true
                    && node["catching_up"] == false
                    && node["policy_version"] == 1
            };
            nodes.filter(is_ready).count() == 3
        });
        self.until("cluster status", |status| status["ready"] == true);
    }

    /// Stops a service and deletes all that it wrote. Its configuration and key files remain.
    fn lose(&mut self, service: &str) {
        self.services.remove(service).expect("the service was running");
        for entry in fs::read_dir(self.root.join(service)).expect("a directory") {
            let path = entry.expect("an entry").path();
            let name = path.file_name().expect("a name").to_string_lossy();
            if path.is_dir() {
                fs::remove_dir_all(&path).expect("removed");
            } else if name.contains(".db") {
                fs::remove_file(&path).expect("removed");
            }
        }
    }

    fn restore(&self, node: &str, options: &str) {
        let restored = self.run(&format!(
            "backup restore ../backups --recovery-key ../recovery.key --config {node}/node.toml {options}"
        ));
        assert_eq!(restored["backups"].as_array().map(Vec::len), Some(3));
    }

    /// Completes a restore as the runbook does: backups hold no pair setups, and a restored node
    /// signs under a daily limit only after a day.
    fn refresh_and_pass_limit_windows(&mut self) {
        let signer = "--person alice --credential key --signing-key people/alice.key";
        let refreshed = self.run(&format!("key refresh eth-hot --fresh-pairs --yes {signer}"));
        assert_eq!(refreshed["state"], "done");
        self.services.clear();
        self.is_ahead = true;
        self.start(&SERVICES);
        self.await_ready();
    }

    fn submit(&self, idempotency_key: &str, request: &str) -> Output {
        self.try_run(&format!(
            "request submit {request} --idempotency-key {idempotency_key} {INITIATOR} --wait 60"
        ))
    }

    /// Writes an Ethereum payment to a file, and returns the arguments that submit it.
    fn ethereum_payment(&self, wallet: &str, chain: u64, to: [u8; 20]) -> String {
        let raw = ethereum(chain, 100, TRANSFER_GAS, to, 1_000, Vec::new());
        fs::write(self.root.join("payment.tx"), hex::encode(raw)).expect("written");
        format!("--wallet {wallet} --tx payment.tx")
    }

    /// Has a request signed, and returns its signers.
    #[track_caller]
    fn sign(&self, idempotency_key: &str, request: &str) -> Value {
        let request = ok(&self.submit(idempotency_key, request));
        assert_eq!(request["state"], "released");
        request["signers"].clone()
    }

    /// Signs with the Ed25519, ECDSA and BIP 340 keys, and returns the signers of each.
    #[track_caller]
    fn sign_with_every_key(&self, chain: u64) -> [Value; 3] {
        [
            self.sign("today-hot", SOLANA_PAYMENT),
            self.sign("today-eth", &self.ethereum_payment("eth", chain, EXCHANGE)),
            self.sign("today-tap", "--wallet tap --message today"),
        ]
    }

    #[track_caller]
    fn assert_refused(&self, idempotency_key: &str, request: &str, code: &str) {
        let output = self.submit(idempotency_key, request);
        let reply: Value = serde_json::from_slice(&output.stdout).expect("JSON");
        assert_eq!(reply["error"]["code"], code, "{output:?}");
    }

    #[track_caller]
    fn assert_removal_holds(&self) {
        self.assert_refused("removed", &self.ethereum_payment("eth", 31337, REMOVED), "denied");
    }

    /// Waits until dora's suspension and the archived address book are in force.
    #[track_caller]
    fn await_archived_decisions(&self) {
        self.until("cluster status", |status| status["suspended"][0]["person"] == "dora");
        let states = |entries: &Value| -> BTreeMap<String, Value> {
            let entries = entries.as_array().expect("a list").iter();
            entries.map(|entry| (entry["address"].to_string(), entry["state"].clone())).collect()
        };
        let archived = fs::read(self.root.join("../addresses.json")).expect("a file");
        let archived = states(&serde_json::from_slice(&archived).expect("JSON"));
        self.until("address list --state all", |list| states(&list["entries"]) == archived);
    }
}

/// Replaces the coordinator's address in its configuration and in every copy of the cluster file.
fn move_to_free_address(root: &Path) {
    let file = fs::read(root.join("cluster.toml")).expect("a file");
    let old = ClusterFile::parse(&file).expect("a cluster file").coordinator.addr;
    let new = free_address().expect("a port").to_string();
    let copies = SERVICES.map(|service| root.join(service).join("cluster.toml"));
    let others = ["cluster.toml", "coordinator/coordinator.toml"].map(|file| root.join(file));
    for path in copies.iter().filter(|copy| copy.exists()).chain(&others) {
        let text = fs::read_to_string(path).expect("a file");
        fs::write(path, text.replace(&old, &new)).expect("written");
    }
}

#[test]
fn the_cluster_of_cc94118_opens_and_signs() {
    let Some(cluster) = ArchivedCluster::open("cc94118") else { return };
    cluster.assert_refused("p1", SOLANA_PAYMENT, "conflict");
    // The third key has no wallet; the parent module signs with its backups.
    cluster.sign("today-hot", SOLANA_PAYMENT);
    cluster.sign("today-eth", &cluster.ethereum_payment("eth-hot", 1, [0xee; 20]));
}

#[test]
fn the_cluster_of_69b2c29_opens_and_signs() {
    let Some(cluster) = ArchivedCluster::open("69b2c29") else { return };
    assert_eq!(cluster.run("cluster status")["suspended"][0]["person"], "dora");
    assert_eq!(cluster.run("receipt verify ../receipt-p3.json")["idempotency_key"], "p3");
    cluster.assert_refused("p1", SOLANA_PAYMENT, "conflict");
    cluster.sign_with_every_key(1);
}

#[test]
fn the_cluster_of_a45eb382_opens_and_signs() {
    let Some(cluster) = ArchivedCluster::open("a45eb382") else { return };
    cluster.await_archived_decisions();
    assert_eq!(cluster.run("receipt verify ../receipt-p3.json")["idempotency_key"], "p3");
    let transfer = cluster.run("transfer status --idempotency-key w1 --initiator backend");
    assert_eq!(transfer["state"], "final");
    cluster.assert_refused("p1", SOLANA_PAYMENT, "conflict");
    cluster.assert_removal_holds();
    cluster.sign_with_every_key(31337);
}

#[test]
fn backups_of_a45eb382_restore_a_node_among_its_peers() {
    let Some(mut cluster) = ArchivedCluster::open("a45eb382") else { return };
    cluster.lose("node-3");
    cluster.restore("node-3", "");
    cluster.start(&["node-3"]);
    cluster.await_ready();
    cluster.refresh_and_pass_limit_windows();

    // Without node 1, every signature needs the restored node.
    cluster.services.remove("node-1");
    cluster.until("node status", |status| status["nodes"][0]["connected"] == false);
    assert_eq!(cluster.sign_with_every_key(31337), [(); 3].map(|()| json!([2, 3])));
}

#[test]
fn backups_of_a45eb382_and_a_policy_export_recover_from_total_loss() {
    let Some(mut cluster) = ArchivedCluster::open("a45eb382") else { return };
    let policy = cluster.run("policy show")["hash"].as_str().expect("a hash").to_owned();
    let records = cluster.run("policy export --out before.records")["records"].clone();
    for service in SERVICES {
        cluster.lose(service);
    }
    for node in &SERVICES[1..] {
        cluster.restore(node, "--offline");
    }
    cluster.start(&SERVICES);

    // The command refuses until the node has heard from its peers. The two recovered nodes then
    // vouch for the third.
    for node in ["node-1", "node-2"] {
        let recover =
            format!("node recover ../kept.records --policy {policy} --config {node}/node.toml");
        cluster.until(&recover, |_| true);
    }
    cluster.await_ready();
    cluster.await_archived_decisions();
    assert_eq!(cluster.run("policy show")["hash"], policy);
    assert_eq!(cluster.run("policy export --out after.records")["records"], records);

    cluster.refresh_and_pass_limit_windows();
    cluster.assert_removal_holds();
    cluster.sign_with_every_key(31337);
}
