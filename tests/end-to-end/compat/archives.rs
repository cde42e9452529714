//! The archived clusters from 69b2c29 on, through the CLI: each opens and signs, and the backups
//! from a45eb382 on restore. Each archive has a README that lists its contents.

mod founded;
mod journals;
mod postgres;
mod recorded;
mod releases;

use std::{
    collections::BTreeMap,
    fs::{self, File},
    path::PathBuf,
    process::{Child, Command, Output, Stdio},
};

use quorate_demo::transactions::{TRANSFER_GAS, ethereum};
use quorate_testkit::edit::EditText as _;
use serde_json::{Value, json};

use self::releases::{
    RELEASE_5A494C80, RELEASE_69B2C29, RELEASE_85139B1B, RELEASE_A2C778E9, RELEASE_A45EB382,
    RELEASE_C51F889C, RELEASE_F1AC19C2, Release,
};
use super::unpack::{SERVICES, unpack_cluster};
use crate::{
    verbs::{expect_exit, ok},
    world::{QUORATE, poll_blocking},
};

const INITIATOR: &str = "--initiator backend --initiator-key client/initiator.key";
const ALICE: &str = "--person alice --credential key --signing-key people/alice.key";
/// A Solana payment that every archived policy allows.
const SOLANA_PAYMENT: &str = "--wallet hot --to 7tj9biW3KRJ7EEWmVUGigHiouCTXhV2dzcyvwma7Cyu7 \
    --lamports 1000 --blockhash LbUiWL3xVV8hTFYBVdbTNrpDo41NKS6o3LHHuDzjfcY";
/// The allowed Ethereum recipient.
const EXCHANGE: [u8; 20] = alloy_primitives::hex!("5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed");
/// The recipient that was removed from the address book, from a45eb382 on.
const REMOVED: [u8; 20] = [0x77; 20];
/// The options that open the backups: with the recovery key, or from 5a494c80 on with its parts.
const RECOVERY_KEY: &str = "--recovery-key ../recovery.key";
const RECOVERY_PARTS: &str = "--part ../parts/part-1.txt --part ../parts/part-3.txt";

/// A running service. Dropping it closes its standard input, which stops it.
struct Service(Child);

impl Drop for Service {
    fn drop(&mut self) {
        let _stopped = self.0.wait();
    }
}

struct ArchivedCluster {
    services: BTreeMap<&'static str, Service>,
    release: Release,
    /// The policy version that every node must reach.
    policy_version: u64,
    /// The directory created by `cluster init`.
    root: PathBuf,
    /// Whether all processes run two days ahead of the machine's clock.
    is_ahead: bool,
    _dir: tempfile::TempDir,
}

impl ArchivedCluster {
    fn unpack(release: Release) -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let root = unpack_cluster(release.archive, dir.path());
        Self::in_folder(release, root, dir)
    }

    fn in_folder(release: Release, root: PathBuf, dir: tempfile::TempDir) -> Self {
        let policy_version = release.policy_version + u64::from(release.has_pending_policy);

        Self {
            services: BTreeMap::new(),
            release,
            policy_version,
            root,
            is_ahead: false,
            _dir: dir,
        }
    }

    /// Starts the cluster of a release.
    fn open(release: Release) -> Self {
        let mut cluster = Self::unpack(release);
        cluster.start(&SERVICES);
        cluster.await_ready();
        cluster
    }

    /// Reads a file in the archive's top directory.
    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.root.join("..").join(file)).expect("a file")
    }

    fn read_json(&self, file: &str) -> Value {
        serde_json::from_str(&self.read(file)).expect("JSON")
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
        poll_blocking(
            || self.try_run(line),
            |output| output.status.success() && holds(&ok(output)),
        );
    }

    fn start(&mut self, services: &[&'static str]) {
        for &service in services {
            let role = service.split('-').next().expect("a role");
            self.spawn(service, &format!("{role} run --config {service}/{role}.toml"));
        }
    }

    fn spawn(&mut self, service: &'static str, line: &str) {
        let log = File::create(self.root.join(format!("{service}.log"))).expect("a log");
        let mut command = self.command(&format!("{line} --stop-on-eof"));
        let child = command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(log).spawn();
        self.services.insert(service, Service(child.expect("the service starts")));
    }

    #[track_caller]
    fn await_ready(&self) {
        self.until("node status", |status| {
            let nodes = status["nodes"].as_array().expect("a list").iter();
            let is_ready = |node: &&Value| {
                node["connected"] == true
                    && node["catching_up"] == false
                    && node["policy_version"] == self.policy_version
            };
            nodes.filter(is_ready).count() == 3
        });
        self.until("cluster status", |status| status["ready"] == true);
    }

    /// Starts every service, and asserts that the stored votes bring the pending version into force.
    fn start_and_certify_pending_policy(&mut self) {
        let policies = self.read_json("policies.json");
        let in_force = self.release.policy_version;

        // The pending version is due, but the votes for it are in the stores of nodes 1 and 2.
        self.start(&["coordinator", "node-3"]);
        self.until("node status", |status| status["nodes"][2]["policy_version"] == in_force);
        assert_eq!(self.run("policy show")["hash"], policies["in_force"]);

        self.start(&["node-1", "node-2"]);
        self.await_ready();
        self.until("policy show", |policy| policy["hash"] == policies["pending"]);
    }

    /// Starts every service for the first time, after node 3 was restored from the archived backups.
    /// No host of the release runs, so only upgraded peers can vouch for that node.
    fn start_with_restored_node(&mut self) {
        self.lose("node-3");
        self.restore("node-3", &format!("{RECOVERY_KEY} --offline"));
        self.start(&SERVICES);
        self.await_ready();

        let policies = self.read_json("policies.json");
        self.until("policy show", |policy| policy["hash"] == policies["pending"]);
    }

    /// Stops a service and deletes all that it wrote. Its configuration and key files remain.
    fn lose(&mut self, service: &str) {
        self.services.remove(service);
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
        let restored =
            self.run(&format!("backup restore ../backups --config {node}/node.toml {options}"));
        assert_eq!(restored["backups"].as_array().map(Vec::len), Some(self.release.key_count));
    }

    /// Completes a restore as the runbook does: backups hold no pair setups, and a restored node
    /// signs under a daily limit only after a day.
    fn refresh_and_pass_limit_windows(&mut self) {
        let refreshed = self.run(&format!("key refresh eth-hot --fresh-pairs --yes {ALICE}"));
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

    /// Has an opaque message approved and signed, and returns its signers.
    #[track_caller]
    fn sign_opaque_message(&self) -> Value {
        fs::write(self.root.join("message.bin"), "release 2.0").expect("written");
        let request = "--wallet release --tx message.bin --idempotency-key today-release";
        let output =
            self.try_run(&format!("request submit {request} {INITIATOR} --save message.intent"));
        expect_exit(&output, 5);

        let waiting: Value = serde_json::from_slice(&output.stdout).expect("JSON");
        let id = waiting["request_id"].as_str().expect("an id");
        self.run(&format!("approve {id} --yes --compare message.bin {ALICE}"));

        let request = self.run("request submit --intent message.intent --wait 60");
        assert_eq!(request["state"], "released");
        request["signers"].clone()
    }

    /// Returns the signers of each key.
    #[track_caller]
    fn sign_with_every_key(&self, chain: u64) -> Vec<Value> {
        let mut signers = vec![
            self.sign("today-hot", SOLANA_PAYMENT),
            self.sign("today-eth", &self.ethereum_payment("eth", chain, EXCHANGE)),
            self.sign("today-tap", "--wallet tap --message today"),
        ];
        if self.release.has_opaque_key {
            signers.push(self.sign_opaque_message());
        }
        signers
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

    /// Waits until dora's suspension, the restriction and the archived address book are in force.
    #[track_caller]
    fn await_archived_decisions(&self) {
        self.until("cluster status", |status| status["suspended"][0]["person"] == "dora");
        self.until("tighten list", |list| list["restrictions"].as_array().map(Vec::len) == Some(1));

        let states = |entries: &Value| -> BTreeMap<String, Value> {
            let entries = entries.as_array().expect("a list").iter();
            entries.map(|entry| (entry["address"].to_string(), entry["state"].clone())).collect()
        };
        let archived = states(&self.read_json("addresses.json"));
        self.until("address list --state all", |list| states(&list["entries"]) == archived);
    }
}

#[test]
fn the_cluster_of_69b2c29_opens_and_signs() {
    let cluster = ArchivedCluster::open(RELEASE_69B2C29);
    assert_eq!(cluster.run("cluster status")["suspended"][0]["person"], "dora");
    assert_eq!(cluster.run("receipt verify ../receipt-p3.json")["idempotency_key"], "p3");
    cluster.assert_refused("p1", SOLANA_PAYMENT, "conflict");
    cluster.sign_with_every_key(1);
}

#[test]
fn the_cluster_of_a45eb382_opens_and_signs() {
    let cluster = ArchivedCluster::open(RELEASE_A45EB382);
    cluster.await_archived_decisions();
    assert_eq!(cluster.run("receipt verify ../receipt-p3.json")["idempotency_key"], "p3");
    let transfer = cluster.run("transfer status --idempotency-key w1 --initiator backend");
    assert_eq!(transfer["state"], "final");
    cluster.assert_refused("p1", SOLANA_PAYMENT, "conflict");
    cluster.assert_removal_holds();
    cluster.sign_with_every_key(31337);
}

#[test]
fn the_cluster_of_5a494c80_opens_whole_and_signs() {
    let mut cluster = ArchivedCluster::open(RELEASE_5A494C80);
    cluster.await_archived_decisions();

    recorded::assert_address_book(&cluster);
    recorded::assert_payments(&cluster, &["p1", "f0", "f399"]);
    recorded::assert_transfers(&cluster);
    recorded::assert_books(&cluster);
    recorded::assert_backups(&cluster);

    cluster.assert_removal_holds();
    cluster.sign_with_every_key(31337);

    cluster.services.clear();
    recorded::assert_audit_logs(&cluster, [2077, 431, 231, 229]);
    recorded::assert_watcher_log(&cluster);
}

#[test]
fn the_cluster_of_c51f889c_opens_whole_certifies_its_pending_policy_and_signs() {
    open_whole_with_pending_policy(RELEASE_C51F889C, &["o1"], [105, 44, 44, 41]);
}

#[test]
#[ignore = "slow: the archive of 85139b1b has the same contents"]
fn the_cluster_of_f1ac19c2_opens_whole_certifies_its_pending_policy_and_signs() {
    open_whole_with_pending_policy(RELEASE_F1AC19C2, &["o1", "g1"], [113, 49, 49, 45]);
}

#[test]
fn the_cluster_of_85139b1b_opens_whole_certifies_its_pending_policy_and_signs() {
    open_whole_with_pending_policy(RELEASE_85139B1B, &["o1", "g1"], [114, 50, 50, 49]);
}

#[test]
#[ignore = "slow: the archive of 85139b1b has the same contents"]
fn the_cluster_of_a2c778e9_opens_whole_certifies_its_pending_policy_and_signs() {
    open_whole_with_pending_policy(RELEASE_A2C778E9, &["o1", "g1"], [113, 49, 49, 45]);
}

#[test]
fn the_cluster_of_a2c778e9_upgrades_its_policy_pays_and_verifies_its_old_receipts() {
    let mut cluster = ArchivedCluster::unpack(RELEASE_A2C778E9);
    cluster.start_and_certify_pending_policy();
    let bob = ALICE.replace("alice", "bob");
    let refusal = |line: &str, code| expect_exit(&cluster.try_run(line), code);

    // Neither an editor nor the coordinator loosens the old schema.
    let said = refusal(&format!("approver remove dora --yes {ALICE}"), 8);
    assert!(said.contains("quorate policy upgrade"), "{said}");
    cluster.run("policy edit looser.toml --no-editor");
    let looser = cluster.read("custody/looser.toml").edit("delay = \"20s\"", "delay = \"1s\"");
    fs::write(cluster.root.join("looser.toml"), looser).expect("written");
    let said = refusal(&format!("proposal open looser.toml --yes {ALICE}"), 8);
    assert!(said.contains("quorate policy upgrade"), "{said}");

    let is_unfit = |status: &Value| status["unfit"].to_string().contains("old_schema");
    assert!(is_unfit(&cluster.run("cluster status")));
    assert!(refusal("cluster upgrade-check", 11).contains("quorate policy upgrade"));

    let upgrade = format!("policy upgrade --yes {ALICE}");
    assert!(refusal(&upgrade, 2).contains("--highest-change-index tap=N"));
    let proposed = cluster.run(&format!("{upgrade} --highest-change-index tap=19"));
    let id = proposed["proposals"][0]["id"].as_str().expect("an id");
    cluster.run(&format!("proposal sign {id} --yes {bob}"));

    cluster.policy_version += 1;
    cluster.await_ready();
    cluster.until("policy show", |policy| policy["hash"] == id);
    assert_eq!(cluster.run(&upgrade)["changed"], false);
    cluster.until("cluster status", |status| !is_unfit(status));

    cluster.await_archived_decisions();
    cluster.sign_with_every_key(31337);
    for key in ["p3", "o1", "g1"] {
        let receipt = cluster.run(&format!("receipt verify ../receipt-{key}.json"));
        assert_eq!(receipt["idempotency_key"], key);
    }
}

/// `receipts` has the idempotency keys of the archive's further receipts.
fn open_whole_with_pending_policy(release: Release, receipts: &[&str], log_sizes: [u64; 4]) {
    let mut cluster = ArchivedCluster::unpack(release);
    cluster.start_and_certify_pending_policy();
    cluster.await_archived_decisions();

    recorded::assert_address_book(&cluster);
    recorded::assert_payments(&cluster, &["p1", "p2", "p3"]);
    recorded::assert_transfers(&cluster);
    recorded::assert_books(&cluster);
    recorded::assert_backups(&cluster);
    for key in receipts {
        let receipt = cluster.run(&format!("receipt verify ../receipt-{key}.json"));
        assert_eq!(receipt["idempotency_key"], *key);
    }

    cluster.assert_removal_holds();
    cluster.sign_with_every_key(31337);

    cluster.services.clear();
    recorded::assert_audit_logs(&cluster, log_sizes);
    recorded::assert_watcher_log(&cluster);
}

#[test]
#[ignore = "slow: restores a node and refreshes a key"]
fn backups_of_a45eb382_restore_a_node_among_its_peers() {
    restore_a_node_among_its_peers(RELEASE_A45EB382);
}

#[test]
#[ignore = "slow: restores a node and refreshes a key"]
fn backups_of_5a494c80_restore_a_node_among_its_peers() {
    restore_a_node_among_its_peers(RELEASE_5A494C80);
}

#[test]
#[ignore = "slow: restores a node and refreshes a key"]
fn backups_of_c51f889c_restore_a_node_among_its_peers() {
    restore_a_node_among_its_peers(RELEASE_C51F889C);
}

#[test]
#[ignore = "slow: restores a node and refreshes a key"]
fn backups_of_f1ac19c2_restore_a_node_among_its_peers() {
    restore_a_node_among_its_peers(RELEASE_F1AC19C2);
}

#[test]
#[ignore = "slow: restores a node and refreshes a key"]
fn backups_of_a2c778e9_restore_a_node_among_its_peers() {
    restore_a_node_among_its_peers(RELEASE_A2C778E9);
}

#[test]
#[ignore = "slow: restores a node and refreshes a key"]
fn backups_of_85139b1b_restore_a_node_among_its_peers() {
    restore_a_node_among_its_peers(RELEASE_85139B1B);
}

#[test]
#[ignore = "slow: restores a node and refreshes a key"]
fn the_cluster_of_c51f889c_upgrades_with_all_hosts_stopped_and_a_restored_node() {
    let mut cluster = ArchivedCluster::unpack(RELEASE_C51F889C);
    cluster.start_with_restored_node();
    cluster.await_archived_decisions();
    recorded::assert_transfers(&cluster);

    assert_restored_node_signs(&mut cluster);
    cluster.assert_removal_holds();
}

#[test]
#[ignore = "slow: restores every node and refreshes a key"]
fn backups_of_a45eb382_and_a_policy_export_recover_from_total_loss() {
    recover_from_total_loss(RELEASE_A45EB382, RECOVERY_KEY);
}

#[test]
#[ignore = "slow: restores every node and refreshes a key"]
fn backups_of_5a494c80_and_a_policy_export_recover_from_total_loss() {
    recover_from_total_loss(RELEASE_5A494C80, RECOVERY_PARTS);
}

#[test]
#[ignore = "slow: restores every node and refreshes a key"]
fn backups_of_c51f889c_and_a_policy_export_recover_from_total_loss() {
    recover_from_total_loss(RELEASE_C51F889C, RECOVERY_PARTS);
}

#[test]
#[ignore = "slow: restores every node and refreshes a key"]
fn backups_of_f1ac19c2_and_a_policy_export_recover_from_total_loss() {
    recover_from_total_loss(RELEASE_F1AC19C2, RECOVERY_PARTS);
}

#[test]
fn backups_of_85139b1b_and_a_policy_export_recover_from_total_loss() {
    recover_from_total_loss(RELEASE_85139B1B, RECOVERY_PARTS);
}

#[test]
#[ignore = "slow: restores every node and refreshes a key"]
fn backups_of_a2c778e9_and_a_policy_export_recover_from_total_loss() {
    recover_from_total_loss(RELEASE_A2C778E9, RECOVERY_PARTS);
}

fn restore_a_node_among_its_peers(release: Release) {
    let mut cluster = ArchivedCluster::open(release);
    cluster.lose("node-3");
    cluster.restore("node-3", RECOVERY_KEY);
    cluster.start(&["node-3"]);
    cluster.await_ready();
    assert_restored_node_signs(&mut cluster);
}

fn assert_restored_node_signs(cluster: &mut ArchivedCluster) {
    cluster.refresh_and_pass_limit_windows();

    // Without node 1, every signature needs the restored node.
    cluster.services.remove("node-1");
    cluster.until("node status", |status| status["nodes"][0]["connected"] == false);
    assert_eq!(cluster.sign_with_every_key(31337), vec![json!([2, 3]); cluster.release.key_count]);
}

fn recover_from_total_loss(release: Release, key_options: &str) {
    // No node runs before the loss, because it could add this build's files to the backups.
    let mut cluster = ArchivedCluster::unpack(release);
    cluster.start(&["coordinator"]);
    cluster.until("policy show", |policy| policy["version"] == release.policy_version);
    let policy = cluster.run("policy show")["hash"].as_str().expect("a hash").to_owned();
    let exported = cluster.run("policy export --out before.records")["records"].as_u64();

    // A recovery drops a pending version.
    let records = exported.expect("a number") - u64::from(release.has_pending_policy);
    cluster.policy_version = release.policy_version;

    for service in SERVICES {
        cluster.lose(service);
    }
    for node in &SERVICES[1..] {
        cluster.restore(node, &format!("{key_options} --offline"));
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
