//! One host's commands: the recovery key's parts, `setup host`, and `install` with its repeats.
//!
//! Everything is installed below a temporary directory, and `PATH` has only a stub of `systemctl`.

use std::{
    fs,
    os::unix::fs::symlink,
    path::PathBuf,
    process::{Command, Output},
};

use quorate_testkit::edit::EditText as _;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{Supervised, mode};
use crate::{
    verbs::{assert_output, ok, words},
    world::command,
};

const RELAYER: &str = "--relayer relayer --endpoint ethereum:31337=http://127.0.0.1:1";
const NORTH: &str = "north --backup-folder backups --same-file-system";
const ALL: &str = "main north relayer --backup-folder backups --same-file-system --start";
/// Creates the stub, which logs its arguments and fails for those in the file `fails`. Another
/// process writes it, because a file that any thread here has open for writing cannot be run.
const CREATE_STUB: &str = r#"mkdir bin backups && : >fails && ln -s "$(command -v id)" bin/id &&
printf '%s\n' '#!/bin/sh' 'echo "$*" >>calls; read -r fails <fails; [ "$*" != "$fails" ]' >bin/systemctl &&
chmod 700 bin/systemctl"#;

struct Host(TempDir);

impl Host {
    fn empty() -> Self {
        let host = Self(tempfile::tempdir().expect("a temporary directory"));
        let stub = Command::new("sh").args(["-c", CREATE_STUB]).current_dir(host.path("")).status();
        assert!(stub.expect("sh runs").success());
        host
    }

    /// Creates the CA and the requests of two hosts.
    fn with_requests() -> Self {
        let host = Self::empty();
        let address = quorate_demo::local::free_address().expect("a port");
        ok(&host.run("setup ca --dir authority --cluster-id c-1"));
        ok(&host.run(&format!(
            "setup host --cluster-id c-1 --node north --coordinator main --address {address} {RELAYER}"
        )));
        ok(&host.run("setup host --cluster-id c-1 --node south --governor alice --governor bob --backend payroll"));
        host
    }

    /// Founds a cluster, and accepts it for the coordinator `main`, the node `north` and `relayer`.
    fn accepted() -> Self {
        let host = Self::with_requests();
        ok(&host.run("backup keygen --parts 3 --needed 2 --out parts"));
        let found = ok(&host.run(
            "setup found north.requests south.requests --threshold 2 --genesis-min 2 --recovery-key parts/recovery.pub --dir authority",
        ));
        ok(&host.run(&format!(
            "setup accept cluster.founding --dir main --dir north --dir relayer --hosts 2 --fingerprint {} --recovery-key {}",
            found["fingerprint"].as_str().expect("a fingerprint"),
            host.read("parts/recovery.pub"),
        )));
        host
    }

    fn run(&self, line: &str) -> Output {
        command()
            .args(words(line))
            .arg("--json")
            .current_dir(self.path(""))
            .env("PATH", self.path("bin"))
            .envs(["HOME", "XDG_CONFIG_HOME"].map(|name| (name, self.path("home"))))
            .output()
            .expect("it runs")
    }

    fn install(&self, flags: &str) -> Output {
        let user = rustix::process::geteuid().as_raw();
        let places = "--config-dir etc --state-dir var --custom-units";
        self.run(&format!("install {flags} --user {user} {places}"))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().canonicalize().expect("a directory").join(name)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).expect(name)
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).expect(name);
    }

    fn rename(&self, from: &str, to: &str) {
        fs::rename(self.path(from), self.path(to)).expect(from);
    }

    fn copy(&self, from: &str, to: &str) {
        let copied = Command::new("cp").args(["-a", from, to]).current_dir(self.path("")).status();
        assert!(copied.expect("cp runs").success());
    }

    fn names(&self, dir: &str) -> Vec<String> {
        let entries = self.path(dir).read_dir().expect(dir).flatten();
        let mut names = Vec::from_iter(entries.map(|it| it.file_name().display().to_string()));
        names.sort();
        names
    }

    fn has(&self, name: &str) -> bool {
        self.path(name).exists()
    }

    /// Leaves what a crash leaves once `north`'s store is in both places.
    fn crash_with_two_stores(&self) {
        self.copy("north", "original");
        ok(&self.install(NORTH));
        self.rename("etc/node-1", "etc/.part-node-1");
        self.copy("original/node.db", "north");
    }
}

#[test]
fn an_interrupted_setup_of_a_host_is_repeated_and_deletes_no_key() {
    let host = Host::empty();
    let setup = "setup host --cluster-id c-1 --node north --governor alice";
    // The last write fails, which leaves what a crash before it leaves.
    fs::create_dir(host.path("north.requests")).expect("a folder");
    assert!(!host.run(setup).status.success());
    fs::remove_dir(host.path("north.requests")).expect("an empty folder");
    let unused_key = host.read("alice/alice.key");

    ok(&host.run(setup));
    let key = host.read("alice/alice.key");
    assert_ne!(key, unused_key);
    let aside = host.names("north.unfinished");
    let alice = aside.iter().find(|name| name.ends_with("-alice")).expect("alice's directory");
    assert_eq!(host.read(&format!("north.unfinished/{alice}/alice.key")), unused_key);

    // A finished run's keys stay, even if its requests were carried away.
    host.rename("north.requests", "sent");
    assert_output(&host.run(setup), 3, "already exists");
    assert_eq!(host.read("alice/alice.key"), key);
}

#[test]
fn a_repeated_setup_of_a_host_moves_only_what_the_interrupted_run_created() {
    let host = Host::empty();
    ok(&host.run("setup host --cluster-id c-1 --governor bob"));
    let key = host.read("bob/bob.key");
    let setup = "setup host --cluster-id c-1 --node north";
    fs::create_dir(host.path("north.requests")).expect("a folder");
    assert!(!host.run(setup).status.success());
    fs::remove_dir(host.path("north.requests")).expect("an empty folder");

    assert_output(&host.run(&format!("{setup} --governor bob")), 3, "already exists");
    assert_eq!(host.read("bob/bob.key"), key);
}

#[test]
fn a_recovery_key_is_generated_and_tested_only_as_parts() {
    let host = Host::empty();
    let made = ok(&host.run("backup keygen --parts 3 --needed 2 --out parts"));
    assert_eq!(host.names("parts"), ["part-1.txt", "part-2.txt", "part-3.txt", "recovery.pub"]);
    assert_eq!(made["recovery_key"], host.read("parts/recovery.pub").trim());
    assert_eq!(mode(&host.path("parts/part-1.txt")), 0o600);

    let before = host.names("");
    let checked = ok(&host.run("backup join parts/part-1.txt parts/part-3.txt --check"));
    assert_eq!(checked, json!({"recovery_key": made["recovery_key"]}));
    assert_eq!(host.names(""), before);
    let joined = ok(&host.run("backup join parts/part-2.txt parts/part-3.txt --out whole.key"));
    assert_eq!(joined["recovery_key"], made["recovery_key"]);

    for (line, code, words) in [
        ("keygen --parts 3 --needed 2 --out parts", 3, "is not empty"),
        ("keygen --parts 2 --needed 3 --out other", 2, "--needed must be between"),
        ("keygen --parts 3 --out other", 2, "--needed"),
        ("keygen --parts 3 --needed 2 --out other --passphrase-file fails", 2, "cannot be used"),
        ("join parts/part-1.txt --check", 3, "needed"),
        ("join parts/part-1.txt parts/part-2.txt", 2, "--out"),
        ("join parts/part-1.txt parts/part-2.txt --check --out other", 2, "cannot be used"),
    ] {
        assert_output(&host.run(&format!("backup {line}")), code, words);
    }
    assert!(!host.has("other"));
}

#[test]
fn a_mistake_in_setup_host_creates_nothing() {
    let host = Host::empty();
    let before = host.names("");
    for (flags, words) in [
        ("--relayer relayer", "--endpoint"),
        ("--relayer relayer --endpoint nonsense", "--endpoint number 1"),
        ("--relayer north --endpoint ethereum:1=http://127.0.0.1:1", "two parties are named north"),
        ("--relayer relayer --endpoint ethereum:1=https://rpc.example", "has one endpoint"),
        ("--join --governor alice", "cannot be used"),
    ] {
        let line = format!("setup host --cluster-id c-1 --node north {flags}");
        assert_output(&host.run(&line), 2, words);
    }
    assert_eq!(host.names(""), before);

    let policy = "11".repeat(32);
    let line = format!("setup host --cluster-id c-1 --node sixth --join --policy {policy}");
    assert_eq!(ok(&host.run(&line))["file"], "sixth.requests");
    assert!(host.read("sixth.requests").contains("joins = true"));
}

#[test]
fn an_altered_requests_file_is_refused() {
    let host = Host::with_requests();
    ok(&host.run("backup keygen --parts 2 --needed 2 --out parts"));
    ok(&host.run("setup host --cluster-id c-2 --operator olga"));
    let genuine: toml::Table = host.read("north.requests").parse().expect("TOML");
    let [north, relayer, olga, fragment] =
        ["north.request", "relayer.request", "olga.request", "relayer/policy-fragment.toml"]
            .map(|name| host.read(name));
    for (key, texts, words) in [
        ("requests", vec![], "no request"),
        ("requests", vec![north.as_str()], "a policy fragment without a request of its own"),
        ("requests", vec![&relayer, &relayer], "two parties named relayer"),
        ("requests", vec![&relayer, &olga], "is for cluster c-2"),
        ("fragments", vec![&fragment, &fragment], "a policy fragment without a request of its own"),
    ] {
        let mut altered = genuine.clone();
        altered.insert(key.to_owned(), texts.into());
        host.write("north.requests", &altered.to_string());
        let found = host.run(
            "setup found north.requests south.requests --threshold 2 --genesis-min 2 --recovery-key parts/recovery.pub --dir authority",
        );
        assert_output(&found, 3, words);
    }
}

#[test]
fn a_relayer_that_assemble_drafts_as_a_backend_can_still_be_added() {
    let host = Host::with_requests();
    let requests = ["north", "south", "main", "alice", "bob", "payroll", "relayer"];
    let requests = requests.map(|name| format!("{name}.request")).join(" ");
    ok(&host.run(&format!("setup assemble {requests} --threshold 2 --genesis-min 2 --out out")));
    let add_relayer = |initiator: &str| {
        let draft = format!("--cluster out/cluster.toml --draft {initiator}.toml");
        host.copy("out/policy.toml", &format!("{initiator}.toml"));
        ok(&host.run(&format!(
            "wallet add hot --from-key {} --chain ethereum:31337 --daily-limit 9~ETH --approve-above 1~ETH --initiator {initiator} {draft}",
            "11".repeat(32)
        )));
        host.run(&format!("relayer add relayer/policy-fragment.toml {draft}"))
    };

    assert_output(&add_relayer("relayer"), 8, "the policy lets relayer pay");
    ok(&add_relayer("payroll"));
    let policy: toml::Table = host.read("payroll.toml").parse().expect("TOML");
    let ids = |list: &str| {
        let entries = policy[list].as_array().expect(list);
        Vec::from_iter(entries.iter().filter_map(|entry| entry["id"].as_str()))
    };
    assert_eq!(ids("relayer"), ["relayer"]);
    assert_eq!(ids("machine"), ["payroll", "relayer-gas"]);
}

#[test]
fn one_command_installs_and_starts_a_host_with_backups() {
    let host = Host::accepted();
    let installed = ok(&host.install(ALL));
    let units = ["quorate-coordinator@1", "quorate-node@1", "quorate-relayer@1"];
    let calls = ["enable --now", "is-active"].map(|verb| units.map(|it| format!("{verb} {it}\n")));
    assert_eq!(host.read("calls"), calls.concat().concat());
    assert!(["main", "north", "relayer"].iter().all(|source| !host.has(source)));

    let config: toml::Table = host.read("etc/node-1/node.toml").parse().expect("TOML");
    let recovery_key = host.read("parts/recovery.pub");
    assert_eq!(config["backup"]["recipients"].as_str(), Some(recovery_key.trim()));
    assert_eq!(config["backup"]["folder"].as_str(), host.path("backups/node-1").to_str());
    assert_eq!(mode(&host.path("backups/node-1")), 0o700);
    assert_eq!(mode(&host.path("etc/relayer-1/client/tls.key")), 0o600);

    for (index, role) in ["coordinator", "node", "relayer"].into_iter().enumerate() {
        let config = installed["services"][index]["config"].as_str().expect("a path");
        let service = Supervised::start(role, config.as_ref());
        service.runs();
        service.stop();
    }
    assert!(host.has("var/relayer-1/journal.db") && !host.has("etc/relayer-1/journal.db"));
    assert_eq!(ok(&host.install(ALL))["services"], Value::Array(Vec::new()), "a repeat");
    assert_output(&host.install("nowhere --start"), 3, "nowhere");
}

#[test]
fn every_directory_is_checked_before_the_first_is_installed() {
    let host = Host::accepted();
    let backups = "--backup-folder backups --same-file-system";
    let refused = |flags: &str, words: &str| {
        assert_output(&host.install(&format!("main north {flags}")), 3, words);
        assert!(!host.has("etc") && !host.has("var") && host.names("backups").is_empty());
    };
    assert_output(&host.install("main north"), 2, "add --backup-folder");
    refused(&format!("alice {backups}"), "has no node.toml");
    refused("--backup-folder backups", "is on the file system of the store");
    refused("--backup-folder absent", "mount a volume");

    let config = host.read("north/node.toml");
    symlink("north", host.path("link")).expect("a link");
    for key in ["north/store.key", "link/store.key"] {
        let key = host.path(key).display().to_string();
        host.write("north/node.toml", &config.edit("store.key", &key));
        refused(&format!("{backups} --start"), "which --start would delete");
    }

    host.write("north/node.toml", &config);
    refused(&format!("{backups} --recovery-key {}", "ab".repeat(32)), "another recovery key");
    host.rename("north/accepted.founding", "moved");
    refused(backups, "has no accepted founding file");
}

#[test]
fn units_that_need_a_drop_in_are_not_started() {
    let host = Host::accepted();
    let output =
        host.run(&format!("install {NORTH} --user 1 --config-dir etc --state-dir var --start"));
    for need in ["User=1", "etc/node-1", "var/node-1", "backups/node-1", "--custom-units"] {
        assert_output(&output, 2, need);
    }
    assert!(!host.has("etc") && !host.has("var") && !host.has("calls"));
    assert!(host.has("north/node.db") && host.names("backups").is_empty());
}

#[test]
fn a_running_relayer_is_not_installed() {
    let host = Host::accepted();
    let relayer = Supervised::start("relayer", &host.path("relayer/relayer.toml"));
    relayer.runs();
    assert_output(&host.install("relayer"), 8, "journal.db is in use");
    relayer.stop();
    ok(&host.install("relayer"));
    assert!(host.has("var/relayer-1/journal.db") && !host.has("relayer/journal.db"));
}

#[test]
fn no_key_is_deleted_until_every_unit_is_active() {
    let host = Host::accepted();
    for fails in ["enable --now quorate-node@1", "is-active quorate-relayer@1"] {
        host.write("fails", fails);
        assert_output(&host.install(ALL), 1, "is installed but not active");
        for key in ["main/tls.key", "north/store.key", "relayer/relayer.key"] {
            assert!(host.has(key), "{key}");
        }
    }
    let other_folder = "north --backup-folder . --same-file-system --start";
    assert_output(&host.install(other_folder), 3, "with another configuration");

    // The installed node has run, so its store has changed.
    host.write("var/node-1/node.db", "newer");
    host.write("fails", "");
    ok(&host.install(ALL));
    assert_eq!(host.read("var/node-1/node.db"), "newer");
    assert!(!host.has("north"));
}

#[test]
fn a_repeat_resumes_after_each_step() {
    let host = Host::accepted();
    for draft in ["etc/.part-node-1", "var/.part-node-1"] {
        fs::create_dir_all(host.path(draft)).expect("a draft");
        host.write(&format!("{draft}/node.db"), "half");
    }
    host.crash_with_two_stores();
    ok(&host.install(NORTH));
    assert!(!host.has("north/node.db"));

    host.rename("etc/node-1", "etc/.part-node-1");
    ok(&host.install(NORTH));
    ok(&host.install(NORTH));

    // A crash while `--start` deletes the source.
    for name in ["north/node.toml", "north/tls.key"] {
        fs::remove_file(host.path(name)).expect(name);
    }
    ok(&host.install(&format!("{NORTH} --start")));
    assert!(!host.has("north"));
    assert_eq!([host.names("etc"), host.names("var")], [["node-1"]; 2]);
    for (original, installed) in [("node.db", "var"), ("store.key", "etc"), ("tls.key", "etc")] {
        let [original, installed] =
            [format!("original/{original}"), format!("{installed}/node-1/{original}")]
                .map(|name| fs::read(host.path(&name)).expect("a file"));
        assert_eq!(original, installed);
    }
}

#[test]
fn a_file_without_an_identical_copy_is_never_deleted() {
    let host = Host::accepted();
    host.crash_with_two_stores();
    let store = fs::read(host.path("north/node.db")).expect("a store");
    let changed = [store.as_slice(), b"x"].concat();
    fs::write(host.path("north/node.db"), &changed).expect("written");
    assert_output(&host.install(&format!("{NORTH} --start")), 8, "node.db differs from");
    assert_eq!(fs::read(host.path("north/node.db")).expect("a store"), changed);
    assert!(!host.has("etc/node-1"), "the second store cannot be started");

    // A link to the source is not a copy.
    host.rename("var/node-1", "moved");
    symlink("../north", host.path("var/node-1")).expect("a link");
    assert_output(&host.install(NORTH), 8, "node.db differs from");

    ok(&host.install("relayer"));
    fs::remove_file(host.path("relayer/relayer.toml")).expect("removed");
    host.write("relayer/notes", "the only copy");
    assert_output(&host.install("relayer --start"), 3, "has no node.toml");
    assert!(host.has("relayer/notes") && host.has("relayer/relayer.key"));
}
