//! The founding file: what honest hosts notice if the CA or a carrier changes it. Each host has its
//! own directory and profiles. No service runs here.

use std::{
    fs,
    io::Write as _,
    path::PathBuf,
    process::{Command, Output, Stdio},
};

use quorate_policy::cluster::ClusterFile;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tempfile::TempDir;
use toml::{Table, value::Array};

use super::JOIN;
use crate::{
    verbs::{assert_output, expect_exit, ok},
    world::QUORATE,
};

const HOSTS: [(&str, &str); 3] = [
    ("north", "--governor alice --operator olga --coordinator main --address localhost:7443"),
    ("south", "--governor bob"),
    ("east", "--backend payroll --relayer relayer --endpoint ethereum:1=http://127.0.0.1:8545"),
];
const REQUESTS: &str = "../north/north.requests ../south/south.requests ../east/east.requests";
const FILE: &str = "../ca/cluster.founding";

const USAGE: i32 = 2;
const INVALID: i32 = 3;
const CONFLICT: i32 = 8;
const SECURITY: i32 = 10;

/// Three hosts that have created their keys, and a host `ca`.
struct Founding {
    base: TempDir,
    id: String,
    recovery_key: String,
}

impl Founding {
    fn new() -> Self {
        let base = tempfile::tempdir().expect("a temporary directory");
        let mut it = Self { base, id: String::new(), recovery_key: String::new() };
        it.id = it.text("ca", "setup ca --dir authority", "cluster_id");
        it.recovery_key = it.text("ca", "backup keygen --out recovery.key", "recovery_key");
        for (host, parties) in HOSTS {
            it.create(host, &format!("--node {host} {parties}"));
        }
        it
    }

    /// Like [`Self::new`], after every host has accepted the founding file.
    fn accepted() -> Self {
        let it = Self::new();
        ok(&it.found(REQUESTS, &it.recovery_key));
        for (host, _) in HOSTS {
            ok(&it.accept(host, FILE));
        }
        it
    }

    fn path(&self, name: &str) -> PathBuf {
        self.base.path().join(name)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).expect(name)
    }

    fn write(&self, name: &str, bytes: impl AsRef<[u8]>) {
        fs::write(self.path(name), bytes).expect(name);
    }

    fn program(&self, host: &str, program: &str) -> Command {
        let home = self.path(host);
        fs::create_dir_all(&home).expect("a directory");
        let mut command = Command::new(program);
        command.env_clear().env("PATH", "/usr/bin:/bin").env("HOME", &home).current_dir(home);
        command
    }

    fn run(&self, host: &str, line: &str) -> Output {
        let mut command = self.program(host, QUORATE);
        command.args(line.split_whitespace()).arg("--json").output().expect("it runs")
    }

    /// Runs `setup accept` on a terminal, and types the answers.
    fn type_answers(&self, host: &str, answers: &str) -> Output {
        self.type_answers_for(host, FILE, answers)
    }

    fn type_answers_for(&self, host: &str, file: &str, answers: &str) -> Output {
        let mut script = self.program(host, "script");
        script.args(["-qec", &format!("\"$QUORATE\" setup accept {file}"), "/dev/null"]);
        script.env("QUORATE", QUORATE).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = script.spawn().expect("`script` runs");
        child.stdin.take().expect("a pipe").write_all(answers.as_bytes()).expect("typed");
        child.wait_with_output().expect("it ends")
    }

    #[track_caller]
    fn text(&self, host: &str, line: &str, field: &str) -> String {
        ok(&self.run(host, line))[field].as_str().expect(field).to_owned()
    }

    #[track_caller]
    fn create(&self, host: &str, parties: &str) -> Value {
        ok(&self.run(host, &format!("setup host --cluster-id {} {parties}", self.id)))
    }

    fn found(&self, requests: &str, recovery_key: &str) -> Output {
        let rest = format!("--genesis-min 2 --recovery-key {recovery_key} --dir authority");
        self.run("ca", &format!("setup found {requests} --threshold 3 {rest}"))
    }

    /// Founds with a new CA of the same cluster id, which signs whatever it is given.
    #[track_caller]
    fn found_again(&self, requests: &str) {
        fs::remove_dir_all(self.path("ca/authority")).expect("the CA");
        ok(&self.run("ca", &format!("setup ca --dir authority --cluster-id {}", self.id)));
        ok(&self.found(requests, &self.recovery_key));
    }

    /// Creates the joining node `name` on its own host, and enrolls it.
    fn enroll(&self, name: &str, flags: &str) -> Output {
        if !self.path(name).exists() {
            self.create(name, &format!("--node {name} {JOIN}"));
        }
        let from = format!("--from ../{name}/{name}.requests");
        self.run("ca", &format!("node enroll {from} --dir authority {flags}"))
    }

    /// Returns what `sha256sum` prints for a file, whose path starts at a host's directory.
    fn sha256(&self, file: &str) -> String {
        hex::encode(Sha256::digest(fs::read(self.path("ca").join(file)).expect(file)))
    }

    /// Accepts a file with the true number of hosts and recovery key. The fingerprint is the
    /// file's own, as a hostile CA would read it out.
    fn accept(&self, host: &str, file: &str) -> Output {
        self.accept_with(host, file, &format!("--hosts 3 --recovery-key {}", self.recovery_key))
    }

    fn accept_with(&self, host: &str, file: &str, flags: &str) -> Output {
        self.run(host, &format!("setup accept {file} --fingerprint {} {flags}", self.sha256(file)))
    }

    fn table(&self, name: &str) -> Table {
        self.read(name).parse().expect("TOML")
    }

    /// Writes an edited copy of a TOML file to `ca/forged.founding`, and returns its path.
    fn forge(&self, from: &str, edit: impl FnOnce(&mut Table)) -> &'static str {
        let mut table = self.table(from);
        edit(&mut table);
        self.write("ca/forged.founding", table.to_string());
        "../ca/forged.founding"
    }

    /// Writes an edited copy of a host's requests to `ca/forged.requests`, and returns the
    /// arguments of `setup found` with that copy.
    fn forge_requests(&self, host: &str, edit: impl FnOnce(&mut Table)) -> String {
        let genuine = format!("{host}/{host}.requests");
        let mut table = self.table(&genuine);
        edit(&mut table);
        self.write("ca/forged.requests", table.to_string());
        REQUESTS.replace(&format!("../{genuine}"), "forged.requests")
    }

    #[track_caller]
    fn assert_nothing_installed(&self) {
        for (host, _) in HOSTS {
            for file in super::files(&self.path(host)) {
                let name = file.file_name().expect("a name").to_str().expect("UTF-8");
                let is_installed = ["tls.pem", "cluster.toml", "accepted.founding"].contains(&name);
                assert!(!is_installed, "{file:?}");
            }
            assert!(!self.path(host).join(".config").exists(), "{host} has a profile");
        }
    }
}

fn list<'a>(table: &'a mut Table, key: &str) -> &'a mut Array {
    table[key].as_array_mut().expect(key)
}

fn edit_cluster(file: &mut Table, edit: impl FnOnce(&mut ClusterFile)) {
    let text = file["cluster"].as_str().expect("a cluster file");
    let mut cluster = ClusterFile::parse(text.as_bytes()).expect("a cluster file");
    edit(&mut cluster);
    file["cluster"] = cluster.render().into();
}

#[test]
fn honest_hosts_accept_one_file_and_every_command_can_be_repeated() {
    let it = Founding::new();
    assert_output(&it.found(REQUESTS, "missing.pub"), INVALID, "missing.pub is neither a file nor");
    let founded = ok(&it.found(REQUESTS, &it.recovery_key));
    assert_eq!(founded["fingerprint"], it.sha256(FILE));
    let east = json!(["node 3", "backend payroll", "relayer relayer with relayer-gas"]);
    assert_eq!(founded["hosts"][2], json!({"name": "east", "parties": east}));
    fs::remove_file(it.path("ca/authority/issued.founding")).expect("the CA's copy");
    assert_eq!(ok(&it.found(REQUESTS, &it.recovery_key)), founded);

    let reviewed = ok(&it.run("north", &format!("setup review {FILE}")));
    assert_eq!(reviewed["fingerprint"], founded["fingerprint"]);
    it.assert_nothing_installed();

    for (host, _) in HOSTS {
        assert_eq!(ok(&it.accept(host, FILE))["recovery_key"], it.recovery_key);
    }
    // As after a crash between two parties.
    fs::remove_file(it.path("north/olga/operator/tls.pem")).expect("a certificate");
    ok(&it.accept("north", FILE));
    assert!(it.path("north/olga/operator/tls.pem").exists());
    ok(&it.accept("north", FILE));

    for dir in ["north/north", "north/main", "north/alice", "south/bob", "east/relayer"] {
        assert_eq!(it.read(&format!("{dir}/accepted.founding")), it.read("ca/cluster.founding"));
        assert_eq!(it.read(&format!("{dir}/cluster.toml")), it.read("ca/authority/cluster.toml"));
    }
    assert_eq!(ok(&it.run("north", "whoami"))["person"]["id"], "alice");
    assert_eq!(ok(&it.run("east", "whoami"))["initiator"]["id"], "payroll");
    assert!(it.text("north", "whoami --profile olga", "cluster").ends_with("olga/cluster.toml"));
}

#[test]
fn a_profile_of_another_cluster_is_kept() {
    let it = Founding::new();
    let profile = "cluster = '/srv/other/cluster.toml'\ncluster_id = 'other'\n";
    fs::create_dir_all(it.path("south/.config/quorate/profiles")).expect("a directory");
    it.write("south/.config/quorate/profiles/default.toml", profile);
    ok(&it.found(REQUESTS, &it.recovery_key));

    let answers = format!("3\n{}\n{}\n", it.sha256(FILE), it.recovery_key);
    assert_output(&it.type_answers("south", &answers), 0, "default was not saved");
    assert_eq!(it.read("south/.config/quorate/profiles/default.toml"), profile);
    assert_eq!(ok(&it.run("south", "whoami --profile bob"))["person"]["id"], "bob");
}

#[test]
fn every_answer_is_required_and_none_is_shown_before_its_prompt() {
    let it = Founding::new();
    ok(&it.found(REQUESTS, &it.recovery_key));
    let fingerprint = it.sha256(FILE);
    let key = &it.recovery_key;
    for (flags, missing) in [
        (format!("--fingerprint {fingerprint} --recovery-key {key}"), "--hosts"),
        (format!("--hosts 3 --recovery-key {key}"), "--fingerprint"),
        (format!("--hosts 3 --fingerprint {fingerprint}"), "--recovery-key"),
    ] {
        let output = it.run("east", &format!("setup accept {FILE} {flags}"));
        assert_output(&output, USAGE, &format!("{missing} is required without a terminal"));
    }

    let shown =
        expect_exit(&it.type_answers("east", &format!("3\n{}\n", "0".repeat(64))), SECURITY);
    assert!(shown.contains("north: node 1, coordinator main, governor alice"), "{shown}");
    assert!(!shown.contains(&fingerprint[..8]) && !shown.contains(&key[..8]), "{shown}");
    assert_output(&it.type_answers("east", "4\n"), SECURITY, "brings in 3 hosts, not 4");
    let output = it.type_answers("east", &format!("3\n{fingerprint}\n{}\n", &key[..32]));
    assert_output(&output, INVALID, "expected all 64 hexadecimal digits");
    let output = it.type_answers("east", &format!("3\n{fingerprint}\n{fingerprint}\n"));
    assert_output(&output, SECURITY, "has another recovery key");
    assert_output(&output, SECURITY, "repeat the command, and if it still differs");
    it.assert_nothing_installed();

    let output = it.type_answers("east", &format!("3\n{fingerprint}\n{key}\n"));
    assert_output(&output, 0, "sudo quorate install east relayer --backup-folder FOLDER --start");
}

#[test]
fn a_substituted_or_dropped_request_is_noticed_by_its_host() {
    let it = Founding::new();
    it.create("mallory", "--node south --governor bob --backend payroll");

    it.found_again(&it.forge_requests("east", |host| {
        list(host, "requests")[1] = it.read("mallory/payroll.request").into();
    }));
    let words = "lists backend payroll on your host, but none of your directories has that request";
    assert_output(&it.accept("east", FILE), SECURITY, words);

    it.found_again(&it.forge_requests("south", |host| {
        *list(host, "requests") = ["south", "bob"]
            .map(|name| it.read(&format!("mallory/{name}.request")).into())
            .to_vec();
    }));
    assert_output(&it.accept("south", FILE), SECURITY, "lacks the request of your governor bob");

    it.found_again(&it.forge_requests("north", |host| drop(list(host, "requests").pop())));
    assert_output(&it.accept("north", FILE), SECURITY, "lacks the request of your operator olga");
    it.assert_nothing_installed();
}

#[test]
fn a_certificate_that_was_accepted_first_does_not_hide_a_substitution() {
    let it = Founding::new();
    it.create("mallory", "--backend payroll");
    ok(&it.found(REQUESTS, &it.recovery_key));
    let line = "cert sign ../east/payroll.request --client payroll --dir authority";
    let agreed = it.text("ca", line, "fingerprint");
    ok(&it.run("east", &format!("setup accept payroll.certificate --fingerprint {agreed}")));

    let node = it.read("ca/authority/ca/issued/node-1.service.pem");
    let forged = it.forge("ca/cluster.founding", |file| {
        list(file, "hosts")[2] = it.read("mallory/payroll.requests").into();
        file["certificates"] = node.into();
    });
    let output = it.accept_with("east", forged, "--dir payroll");
    assert_output(&output, SECURITY, "gives payroll a key or a role that is not yours");
}

#[test]
fn an_added_party_is_noticed_wherever_it_is_listed() {
    let it = Founding::new();
    it.create("mallory", "--node fourth --governor mallory --operator oscar");

    it.found_again(&it.forge_requests("south", |host| {
        list(host, "requests").push(it.read("mallory/oscar.request").into());
    }));
    assert_output(&it.accept("south", FILE), SECURITY, "lists operator oscar on your host");

    it.found_again(&format!("{REQUESTS} ../mallory/oscar.request"));
    assert_output(&it.accept("north", FILE), SECURITY, "brings in 4 hosts, not 3");
    let forged = it.forge("ca/cluster.founding", |file| drop(list(file, "hosts").pop()));
    assert_output(&it.accept("north", forged), INVALID, "a certificate without a request");

    // Two honest hosts as one would keep the count right.
    let merged = it.forge_requests("north", |host| {
        list(host, "requests").append(list(&mut it.table("south/south.requests"), "requests"));
    });
    it.found_again(&merged.replace("../south/south.requests", "../mallory/oscar.request"));
    assert_output(&it.accept("south", FILE), SECURITY, "lists node north on your host");

    it.found_again(&format!("{REQUESTS} ../mallory/fourth.requests"));
    let larger = ClusterFile::parse(it.read("ca/authority/cluster.toml").as_bytes());
    let larger = larger.expect("a cluster file");
    it.found_again(REQUESTS);
    let additions: [&dyn Fn(&mut ClusterFile); 3] = [
        &|cluster| cluster.nodes.clone_from(&larger.nodes),
        &|cluster| cluster.genesis.clone_from(&larger.genesis),
        &|cluster| cluster.coordinator.pins.push([7; 32]),
    ];
    for add in additions {
        let forged = it.forge("ca/cluster.founding", |file| edit_cluster(file, add));
        assert_output(&it.accept("east", forged), SECURITY, "is not that of its hosts");
    }

    // A joining node must not turn the founding into an update, which has no count.
    it.create("late", &format!("--node late {JOIN}"));
    let forged = it.forge("ca/cluster.founding", |file| {
        list(file, "hosts").push(it.read("late/late.requests").into());
    });
    assert_output(&it.accept("east", forged), SECURITY, "is for a later node");
    it.assert_nothing_installed();
}

#[test]
fn a_changed_role_or_fragment_is_noticed_by_its_host() {
    let it = Founding::new();
    let fragment = it.read("east/relayer/policy-fragment.toml");
    let field = |file: &str, key: &str| it.table(file)[key].as_str().expect(key).to_owned();
    let [relayer_key, gas_key] =
        ["key", "top_up_key"].map(|key| field("east/relayer/policy-fragment.toml", key));
    let payroll_key = field("east/payroll.request", "key");
    let watcher = format!(
        "format = \"quorate-fragment-1\"\ncluster_id = '{}'\nrole = 'watcher'\n\
         id = 'payroll'\nkey = '{payroll_key}'\n",
        it.id
    );
    it.create("mallory", "--backend mallory");
    let other_key = field("mallory/mallory.request", "key");

    for (fragments, name) in [
        (vec![], "relayer"),
        (vec![fragment.replace(&gas_key, &other_key)], "relayer"),
        (vec![fragment.replace("ethereum:1", "ethereum:10")], "relayer"),
        (vec![fragment.clone(), watcher], "payroll"),
    ] {
        it.found_again(&it.forge_requests("east", |host| host["fragments"] = fragments.into()));
        let words = format!("changes the role or the policy fragment of {name}");
        assert_output(&it.accept("east", FILE), SECURITY, &words);
    }

    for (edited, words) in [
        (fragment.replace(&relayer_key, &other_key), "fragment without a request of its own"),
        (fragment.replace("relayer-gas", "alice"), "have the same name"),
        (fragment.replace(&gas_key, &payroll_key), "have the same key"),
    ] {
        let requests = it.forge_requests("east", |host| host["fragments"] = vec![edited].into());
        assert_output(&it.found(&requests, &it.recovery_key), INVALID, words);
    }

    it.found_again(REQUESTS);
    let promoted = it.read("ca/cluster.founding").replace("\"backend\"", "\"governor\"");
    it.write("ca/forged.founding", promoted);
    assert_output(&it.accept("north", "../ca/forged.founding"), SECURITY, "was altered");
    it.assert_nothing_installed();
}

#[test]
fn a_swapped_recovery_key_and_two_different_files_are_noticed() {
    let it = Founding::new();
    let other = it.text("ca", "backup keygen --out other.key", "recovery_key");
    // Nobody has the secret of the second, so its backups would never open.
    for swapped in [other.clone(), format!("{}{}", &it.recovery_key[..32], &other[32..])] {
        ok(&it.found(REQUESTS, &swapped));
        assert_output(&it.accept("south", FILE), SECURITY, "has another recovery key");
    }

    ok(&it.found(REQUESTS, &it.recovery_key));
    let forged = it.forge("ca/cluster.founding", |file| {
        edit_cluster(file, |cluster| cluster.genesis.min = 1);
    });
    let answers = format!("--hosts 3 --recovery-key {}", it.recovery_key);
    let line = format!("setup accept {forged} {answers} --fingerprint {}", it.sha256(FILE));
    assert_output(&it.run("south", &line), SECURITY, "does not have the fingerprint");

    // An edited file is still a founding file, whatever its name.
    let text = it.read("ca/cluster.founding");
    it.write("ca/edited.txt", text.replacen("-1\"\n", "-1\" # checked\n", 1));
    let line = format!("setup accept ../ca/edited.txt {answers} --fingerprint {}", it.sha256(FILE));
    assert_output(&it.run("south", &line), SECURITY, "the file was changed");

    // The fingerprint of a certificate file covers no recovery key and no other host.
    ok(&it.run("ca", "cert sign ../south/bob.request --approver bob --dir authority"));
    let output = it.accept("south", "../south/bob.certificate");
    assert_output(&output, USAGE, "takes no --hosts or --recovery-key");
    it.write("ca/forged.founding", it.read("south/bob.certificate"));
    assert_output(&it.accept("south", forged), INVALID, "forged.founding is not a founding file");
    it.assert_nothing_installed();
}

#[test]
fn a_carried_file_keeps_its_fingerprint_and_a_damaged_one_is_named() {
    let it = Founding::new();
    let windows = |text: &str| format!("\u{feff}{}", text.replace('\n', "\r\n"));
    it.write("east/east.requests", windows(&it.read("east/east.requests")));
    ok(&it.found(REQUESTS, &it.recovery_key));
    let text = it.read("ca/cluster.founding");
    let review = |bytes: &[u8]| {
        it.write("east/carried.founding", bytes);
        it.run("east", "setup review carried.founding")
    };

    let utf16: Vec<u8> = windows(&text).encode_utf16().flat_map(u16::to_le_bytes).collect();
    let padded = format!("{text}\n\n");
    for carried in
        [windows(&text).as_bytes(), &utf16, text.trim_end().as_bytes(), padded.as_bytes()]
    {
        assert_eq!(ok(&review(carried))["fingerprint"], it.sha256(FILE));
    }

    let without_crl = text.replace("X509 CRL", "X509");
    let oversized = format!("{text}#{}", "x".repeat(4 << 20));
    let requests = it.read("east/east.requests");
    for (damaged, words) in [
        (&text.as_bytes()[..text.len() / 2], "the file was changed after it was written"),
        (without_crl.as_bytes(), "expected a PEM revocation list"),
        (requests.as_bytes(), "is not a founding file"),
        (b"", "is not a founding file"),
        (b"\x89PNG\xff\xff\x80", "save it as UTF-8"),
        (oversized.as_bytes(), "larger than"),
    ] {
        let said = expect_exit(&review(damaged), INVALID);
        assert!(said.contains("carried.founding") && said.contains(words), "{words}: {said}");
    }

    let other = Founding::new();
    ok(&other.found(REQUESTS, &other.recovery_key));
    let words = format!("is for cluster {}, but east is for {}", other.id, it.id);
    assert_output(&review(other.read("ca/cluster.founding").as_bytes()), SECURITY, &words);
    assert_output(&it.accept("ca", FILE), USAGE, "has no party's directory");
    it.assert_nothing_installed();
}

#[test]
fn names_from_the_file_stay_text() {
    let it = Founding::new();
    ok(&it.found(REQUESTS, &it.recovery_key));
    let name = "x\u{1b}[2J\u{9b}\r\naccepted";
    let escaped = r"x\u001b[2J\u009b\r\naccepted";
    let edits: [&dyn Fn(&mut Table); 4] = [
        &|file| drop(file.insert(name.to_owned(), 1.into())),
        &|file| {
            let host = &mut list(file, "hosts")[1];
            *host = host.as_str().expect("a host").replace("bob", escaped).into();
        },
        &|file| {
            let host = &mut list(file, "hosts")[2];
            *host = host.as_str().expect("a host").replace("relayer-gas", escaped).into();
        },
        &|file| {
            let cluster = file["cluster"].as_str().expect("a cluster file");
            file["cluster"] = cluster.replace("localhost", escaped).into();
        },
    ];
    for edit in edits {
        let forged = it.forge("ca/cluster.founding", edit);
        let output = it.program("north", QUORATE).args(["setup", "review", forged]).output();
        let output = output.expect("it runs");
        let said = String::from_utf8([output.stdout, output.stderr].concat()).expect("text");
        assert!(!output.status.success() && said.contains("forged.founding"), "{said}");
        assert!(!said.contains(|c: char| c.is_control() && c != '\n'), "{said:?}");
        assert!(!said.lines().any(|line| line.starts_with("accepted")), "{said}");
    }
}

#[test]
fn a_quorum_that_one_host_reaches_is_shown_just_before_the_questions() {
    let it = Founding::new();
    ok(&it.found(REQUESTS, &it.recovery_key));
    assert!(!expect_exit(&it.type_answers("east", "0\n"), SECURITY).contains("WARNING"));

    let forged = it.forge("ca/cluster.founding", |file| {
        edit_cluster(file, |cluster| cluster.genesis.min = 1);
    });
    let shown = expect_exit(&it.type_answers_for("east", forged, "0\n"), SECURITY);
    let (_, last) = shown.rsplit_once("you are").expect("this host's entries");
    assert!(last.contains("any 1 of 2 governors can set the first policy"), "{shown}");
    assert!(last.contains("WARNING: host south alone has a quorum"), "{shown}");
}

#[test]
fn a_ca_founds_only_one_cluster() {
    let it = Founding::new();
    it.create("mallory", "--operator oscar");
    ok(&it.found(&format!("{REQUESTS} ../mallory/oscar.requests"), &it.recovery_key));
    let output = it.found(REQUESTS, &it.recovery_key);
    assert_output(&output, CONFLICT, "has founded a cluster with other parties or quorums");
}

#[test]
fn a_joining_node_gets_the_next_file_and_other_hosts_see_the_difference() {
    let it = Founding::accepted();
    let file = "../fourth/fourth.founding";
    let output = it.enroll("fourth", &format!("--code {}", "0".repeat(32)));
    assert_output(&output, SECURITY, "has another request code");
    let enrolled = ok(&it.enroll("fourth", ""));
    assert_eq!(enrolled["index"], 4);
    assert_eq!(enrolled["fingerprint"], it.sha256(file));
    assert_eq!(ok(&it.enroll("fourth", "")), enrolled, "a repeated command writes the same file");
    assert!(it.path("fourth/fourth.certificate").exists());

    assert_output(&it.accept_with("fourth", file, ""), USAGE, "--recovery-key is required");
    ok(&it.accept_with("fourth", file, &format!("--recovery-key {}", it.recovery_key)));
    let output = it.type_answers_for("east", file, &format!("{}\n", it.sha256(file)));
    assert_output(&output, 0, "that the NEW HOST reads out after it has accepted");
    let changes = ok(&it.accept_with("south", file, ""))["changes"].clone();
    assert_eq!(changes.as_array().map(Vec::len), Some(4), "{changes}");
    assert_eq!(changes[3], "ADDED        host         fourth: node 4");
    assert_eq!(it.read("south/bob/accepted.founding"), it.read("fourth/fourth.founding"));
    assert_output(&it.accept("south", FILE), SECURITY, "is older than the founding file");

    // For a host that missed a file, a second added node could be an intruder's.
    ok(&it.enroll("fifth", ""));
    let file = "../fifth/fifth.founding";
    assert_output(
        &it.accept_with("north", file, "--hosts 1"),
        SECURITY,
        "brings in 2 hosts, not 1",
    );
    ok(&it.accept_with("north", file, "--hosts 2"));
}

#[test]
fn a_later_file_cannot_change_the_founders_the_ca_or_the_recovery_key() {
    let it = Founding::accepted();
    it.create("mallory", "--backend mallory");
    it.create("fourth", &format!("--node fourth {JOIN}"));
    let mut smuggled = it.table("fourth/fourth.requests");
    list(&mut smuggled, "requests").push(it.read("mallory/mallory.request").into());
    it.write("ca/smuggled.requests", smuggled.to_string());
    let output = it.run("ca", "node enroll --from smuggled.requests --dir authority");
    assert_output(&output, INVALID, "is not the request of a later node alone");
    ok(&it.enroll("fourth", ""));

    let edits: [&dyn Fn(&mut Array); 3] = [
        &|hosts| hosts.push(it.read("mallory/mallory.requests").into()),
        &|hosts| hosts[3] = smuggled.to_string().into(),
        &|hosts| drop(hosts.remove(2)),
    ];
    for edit in edits {
        let forged = it.forge("fourth/fourth.founding", |file| edit(list(file, "hosts")));
        assert_output(&it.accept("south", forged), SECURITY, "changes the hosts");
    }
    let forged = it.forge("fourth/fourth.founding", |file| {
        edit_cluster(file, |cluster| cluster.coordinator.pins.push([7; 32]));
    });
    assert_output(&it.accept("south", forged), SECURITY, "changes the coordinators");
    it.create("intruder", &format!("--node fourth {JOIN}"));
    let intruder = it.table("intruder/fourth.request");
    let forged = it.forge("fourth/fourth.founding", |file| {
        let identity = intruder["identity"].as_str().expect("a key");
        edit_cluster(file, |cluster| {
            hex::decode_to_slice(identity, &mut cluster.nodes[3].identity).expect("a key");
        });
    });
    assert_output(&it.accept("south", forged), SECURITY, "adds node 4, which none of its hosts");
    ok(&it.run("ca", &format!("setup ca --dir other --cluster-id {}", it.id)));
    let forged = it.forge("fourth/fourth.founding", |file| {
        file["ca"] = it.read("ca/other/ca/ca.pem").into();
    });
    assert_output(&it.accept_with("south", forged, "--new-ca"), SECURITY, "names another CA");

    let key = it.text("ca", "backup keygen --out other.key", "recovery_key");
    ok(&it.enroll("fourth", &format!("--recovery-key {key}")));
    let accept = |flags: &str| it.accept_with("south", "../fourth/fourth.founding", flags);
    assert_output(&accept(&format!("--recovery-key {key}")), SECURITY, "changes the recovery key");
    assert_output(&accept("--new-recovery-key"), USAGE, "--recovery-key is required");
    assert_eq!(it.read("south/bob/accepted.founding"), it.read("ca/cluster.founding"));
    let accepted = ok(&accept(&format!("--new-recovery-key --recovery-key {key}")));
    assert_eq!(accepted["changes"][4], "CHANGED      the recovery key");
}

#[test]
fn an_enrolled_node_is_not_certified_again_for_an_unknown_tls_key() {
    let it = Founding::accepted();
    ok(&it.enroll("fourth", ""));
    // As in a replaced CA, which has the cluster file but no record to compare the key with.
    fs::remove_file(it.path("ca/authority/ca/issued/node-4.service.pem")).expect("a record");
    assert_output(&it.enroll("fourth", ""), INVALID, "node 4 already has these keys");
}

#[test]
fn a_cluster_without_a_founding_file_gets_its_first_from_a_joining_node() {
    let it = Founding::new();
    let requests = "../north/north.request ../south/south.request ../east/east.request \
                    ../north/main.request ../north/alice.request ../south/bob.request";
    let quorums = "--threshold 3 --genesis-min 2";
    ok(&it.run("ca", &format!("setup assemble {requests} {quorums} --out authority")));
    let agreed =
        it.text("ca", &format!("cert sign {requests} --yes --dir authority"), "fingerprint");
    let line = format!("setup accept south.certificate bob.certificate --fingerprint {agreed}");
    ok(&it.run("south", &line));

    assert_output(&it.enroll("fourth", ""), USAGE, "the CA has no founding file");
    let key = format!("--recovery-key {}", it.recovery_key);
    ok(&it.enroll("fourth", &key));
    let file = "../fourth/fourth.founding";
    assert_output(&it.accept_with("south", file, ""), USAGE, "--recovery-key is required");
    for host in ["south", "fourth"] {
        assert_eq!(ok(&it.accept_with(host, file, &key))["nodes"][3]["index"], 4);
    }
    assert_eq!(it.read("south/south/accepted.founding"), it.read("fourth/fourth.founding"));
}
