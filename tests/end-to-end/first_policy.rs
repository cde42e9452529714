//! The first policy of a founded cluster, and the address of its wallet.

use std::{fs, path::Path, process::Output};

use quorate_demo::local::{Process, free_address};
use quorate_policy::document::{Document, relayer::relayer_of};
use serde_json::Value;
use tempfile::TempDir;

use crate::{
    verbs::{assert_output, ok},
    world::{self, QUORATE, poll_blocking},
};

/// Three hosts in one directory, whose nodes and coordinator run.
struct FoundedCluster {
    services: Vec<Process>,
    home: TempDir,
}

impl FoundedCluster {
    fn start() -> Self {
        let home = tempfile::tempdir().expect("a temporary directory");
        let mut it = Self { services: Vec::new(), home };
        let id = text(&ok(&it.run("setup ca --dir ca"))["cluster_id"]);
        let [address, rpc] = [(); 2].map(|()| free_address().expect("a port"));
        for parties in [
            format!(
                "n1 --governor alice --coordinator main --address {address} --listen {address}"
            ),
            "n2 --governor bob --operator olga --backend payroll".to_owned(),
            format!("n3 --relayer relayer --endpoint solana:localnet=http://{rpc}"),
        ] {
            ok(&it.run(&format!("setup host --cluster-id {id} --node {parties}")));
        }

        ok(&it.run("backup keygen --parts 3 --needed 2 --out parts"));
        let file = ok(&it.run(
            "setup found n1.requests n2.requests n3.requests --threshold 2 --genesis-min 2 \
             --recovery-key parts/recovery.pub --dir ca",
        ));
        assert!(text(&file["warnings"][0]).starts_with("no node is spare"), "{file}");
        let [fingerprint, key] = ["fingerprint", "recovery_key"].map(|name| text(&file[name]));
        for dirs in [
            "--dir n1 --dir alice --dir main",
            "--dir n2 --dir bob --dir olga --dir payroll",
            "--dir n3 --dir relayer",
        ] {
            ok(&it.run(&format!(
                "setup accept cluster.founding {dirs} --hosts 3 --fingerprint {fingerprint} \
                 --recovery-key {key}"
            )));
        }

        for (dir, role) in [("main", "coordinator"), ("n1", "node"), ("n2", "node"), ("n3", "node")]
        {
            let config = it.home.path().join(format!("{dir}/{role}.toml"));
            let log = it.home.path().join(format!("{dir}.log"));
            let service = Process::start(Path::new(QUORATE), role, &config, &log, false);
            it.services.push(service.expect("it starts"));
        }
        it.wait_for("node status --cluster olga/cluster.toml", |status| {
            (0..3).all(|at| status["nodes"][at]["connected"] == true)
        });
        it
    }

    /// Runs a command with `--json`. An underscore stands for a space within an argument.
    fn run(&self, line: &str) -> Output {
        let mut command = world::command();
        command.args(line.split_whitespace().map(|word| word.replace('_', " "))).arg("--json");
        command.env("HOME", self.home.path()).env_remove("XDG_CONFIG_HOME");
        command.current_dir(self.home.path()).output().expect("it runs")
    }

    fn run_as(&self, person: &str, line: &str) -> Output {
        self.run(&format!(
            "{line} --cluster {person}/cluster.toml --person {person} --credential key \
             --signing-key {person}/{person}.key --yes"
        ))
    }

    fn wait_for(&self, line: &str, holds: impl Fn(&Value) -> bool) -> Value {
        poll_blocking(|| serde_json::from_slice(&self.run(line).stdout).expect("JSON"), holds)
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.home.path().join(name), text).expect(name);
    }
}

fn text(value: &Value) -> String {
    value.as_str().expect("a string").to_owned()
}

const ADD: &str =
    "wallet add hot --path m/7 --chain solana:localnet --daily-limit 50_SOL --approve-above 5_SOL";

#[test]
fn the_first_policy_comes_from_the_founding_file_and_is_checked_against_it() {
    let it = FoundedCluster::start();
    let created = it.run("key create hot --cluster olga/cluster.toml");
    assert_output(&created, 0, "\"fit_for_funds\":false");

    let proposed = it.run_as("alice", ADD);
    let id = text(&ok(&proposed)["proposals"][0]["id"]);
    assert!(!String::from_utf8_lossy(&proposed.stderr).contains("ask the holder"));
    assert_eq!(ok(&it.run_as("alice", ADD))["proposals"][0]["id"], id, "a repeat is the same");

    let show = format!("proposal show {id} --cluster bob/cluster.toml");
    let honest = text(&ok(&it.run(&show))["document"]);
    substituted_founders_are_refused(&it, &honest);
    only_other_keys_need_check_codes(&it, &honest);
    three_nodes_are_told_of_both_remedies(&it, &honest);
    a_weaker_loosening_quorum_gets_a_warning(&it, &honest);

    assert_eq!(ok(&it.run_as("bob", &format!("proposal sign {id}")))["complete"], true);
    the_wallet_has_an_address(&it);
}

fn substituted_founders_are_refused(it: &FoundedCluster, honest: &str) {
    let document = Document::parse(honest.as_bytes()).expect("a policy");
    let relayer = hex::encode(relayer_of(&document, "hot").expect("a relayer").key);
    let machines = Vec::from_iter(document.machines().values());
    let [payroll, top_up]: [_; 2] = machines.try_into().expect("two machines");
    assert_eq!(payroll.id.as_str(), "payroll");
    let [payroll, top_up] = [payroll, top_up].map(|machine| hex::encode(machine.key));
    let other = other_key();

    let renamed = honest.replace("id = \"relayer\"", "id = \"carrier\"");
    let as_backend = renamed.replace(&relayer, &other)
        + &format!("\n[[machine]]\nid = \"relayer\"\nkey = \"{relayer}\"\n");
    let voting = "id = \"payroll\"\ngroups = [\"treasury\"]\nmay_count_as_human = true";
    for (forged, problem) in [
        (honest.replace(&payroll, &other), "payroll has another key"),
        (honest.replace(&relayer, &other), "relayer has another key"),
        (honest.replace(&top_up, &other), "has another key"),
        (renamed, "carrier has the key of relayer"),
        (as_backend, "relayer is a backend instead of a relayer"),
        (honest.replace("top_ups_only = true", ""), "is a backend instead of a top-up machine"),
        (honest.replace("id = \"payroll\"", voting), "counts as an approver instead of a backend"),
    ] {
        it.write("forged.toml", &forged);
        for command in ["proposal open forged.toml", "policy sign forged.toml --out refused"] {
            assert_output(&it.run_as("bob", command), 3, problem);
        }
    }
    assert!(!it.home.path().join("refused").exists());

    // A hostile governor signs without the founding file, and the coordinator serves the result.
    it.write("forged.toml", &honest.replace(&payroll, &other));
    fs::remove_file(it.home.path().join("alice/accepted.founding")).expect("a file");
    let opened = it.run_as("alice", "proposal open forged.toml");
    assert_output(&opened, 0, "ask the holder of payroll for its check code");
    let id = text(&ok(&opened)["proposals"][0]["id"]);
    assert_output(&it.run_as("bob", &format!("proposal sign {id}")), 3, "payroll has another key");

    // A directory that has its certificate accepts without the founding's checks.
    let file = ok(&it.run("setup review cluster.founding --dir alice"));
    let [fingerprint, key] = ["fingerprint", "recovery_key"].map(|name| text(&file[name]));
    ok(&it.run(&format!(
        "setup accept cluster.founding --dir alice --fingerprint {fingerprint} --recovery-key {key}"
    )));
    it.write("honest.toml", honest);
    let signed = it.run_as("alice", "policy sign honest.toml --out honest.statement");
    assert_output(&signed, 0, "ask the holder of payroll for its check code");
    fs::remove_file(it.home.path().join("alice/founders.unchecked")).expect("a file");

    it.write("alice/accepted.founding", "damaged");
    assert_output(&it.run_as("alice", "proposal open forged.toml"), 3, "accepted.founding");
}

fn only_other_keys_need_check_codes(it: &FoundedCluster, honest: &str) {
    let extra = format!("\n[[machine]]\nid = \"shop\"\nkey = \"{}\"\n", other_key());
    it.write("extra.toml", &(honest.to_owned() + &extra));
    let signed = ok(&it.run_as("bob", "policy sign extra.toml --out extra.statement"));
    let warnings = signed["warnings"].to_string();
    assert_eq!(warnings.matches("check code").count(), 1, "{warnings}");
    assert!(warnings.contains("the holder of shop"), "{warnings}");
}

fn three_nodes_are_told_of_both_remedies(it: &FoundedCluster, honest: &str) {
    it.write("three.toml", honest);
    let signed = ok(&it.run_as("bob", "policy sign three.toml --out strict.statement"));
    let warnings = signed["warnings"].to_string();
    for words in ["waits while one is away", "use 4 nodes", "policy acknowledgements majority"] {
        assert!(warnings.contains(words), "{warnings}");
    }

    ok(&it.run_as("bob", "policy acknowledgements majority --draft three.toml"));
    let signed = ok(&it.run_as("bob", "policy sign three.toml --out majority.statement"));
    let warnings = signed["warnings"].to_string();
    assert!(warnings.contains("pay one twice") && !warnings.contains("spare"), "{warnings}");
}

fn a_weaker_loosening_quorum_gets_a_warning(it: &FoundedCluster, honest: &str) {
    let loosen = honest.lines().find(|line| line.starts_with("loosen = ")).expect("a quorum");
    let one_of = |group: &str| format!("{{ group = \"{group}\", min = 1 }}");
    let two_groups = format!("{}, {}", one_of("a"), one_of("b"));
    let warning = "as few as 1 may then loosen all of it, after a delay of 0s";
    for (index, (quorum, groups, is_weak)) in [
        ("{ group = \"treasury\", min = 2 }", ["a", "b"], false),
        (one_of("treasury").as_str(), ["a", "b"], true),
        (two_groups.as_str(), ["a", "b"], false),
        (two_groups.as_str(), ["a\", \"b", "b"], true),
    ]
    .into_iter()
    .enumerate()
    {
        let mut draft =
            honest.replace(loosen, &format!("loosen = {{ quorum = [{quorum}], delay = \"0s\" }}"));
        for names in groups {
            let extended = format!("groups = [\"{names}\", \"treasury\"]");
            draft = draft.replacen("groups = [\"treasury\"]", &extended, 1);
        }
        it.write("weak.toml", &draft);
        let signed = ok(&it.run_as("bob", &format!("policy sign weak.toml --out weak-{index}")));
        assert_eq!(signed["warnings"].to_string().contains(warning), is_weak, "{signed}");
    }
}

fn other_key() -> String {
    hex::encode(ed25519_dalek::SigningKey::from_bytes(&[7; 32]).verifying_key())
}

fn the_wallet_has_an_address(it: &FoundedCluster) {
    let olga = |line: &str| it.run(&format!("{line} --cluster olga/cluster.toml"));
    let list = it.wait_for("wallet list --cluster bob/cluster.toml", |list| {
        list["wallets"][0]["confirmed"] == true
    });
    let wallet = &list["wallets"][0];
    let expected = &ok(&olga("key address hot --path m/7"))["addresses"][0]["address"];
    assert_ne!(expected, &ok(&olga("key address hot"))["addresses"][0]["address"]);
    assert_eq!(&wallet["main_address"], expected);
    let of_backend = ok(&it.run("wallet list --cluster payroll/cluster.toml"));
    assert_eq!(of_backend["wallets"][0]["main_address"], Value::Null);

    // No node has a backup, which a test network does not need.
    let by_name = olga("key address --wallet hot");
    assert_eq!(&ok(&by_name)["main_address"], expected);
    assert_output(&by_name, 0, "\"fit_for_funds\":false");
    assert_output(&olga("key address --wallet hot --count 1"), 3, "has no deposit addresses");
}
