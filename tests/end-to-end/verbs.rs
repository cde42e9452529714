//! The CLI itself: a payment as in the quick start, exit codes and invalid configurations.

use std::{
    io::Write as _,
    path::{Path, PathBuf},
    process::{Command, Output, Stdio},
};

use quorate_demo::local::Process;
use quorate_testkit::edit::EditText as _;
use serde_json::Value;

use crate::world::{QUORATE, TestCluster, start_cluster};

pub(crate) fn quorate(dir: &Path, args: &[&str]) -> Output {
    crate::world::command()
        .args(args)
        .current_dir(dir)
        .env("QUORATE_CLUSTER", dir.join("cluster.toml"))
        .stdin(Stdio::null())
        .output()
        .expect("it runs")
}

/// Splits a command line at whitespace. `~` stands for a space inside an argument.
pub(crate) fn words(line: &str) -> Vec<String> {
    line.split_whitespace().map(|word| word.replace('~', " ")).collect()
}

/// Runs a command line in `dir`; see [`words`].
pub(crate) fn run(dir: &Path, line: &str) -> Output {
    quorate(dir, &Vec::from_iter(words(line).iter().map(String::as_str)))
}

/// Runs a command line with `--json`.
pub(crate) fn run_json(dir: &Path, line: &str) -> Output {
    run(dir, &format!("{line} --json"))
}

/// Runs a command line that must succeed, and returns its JSON reply.
#[track_caller]
pub(crate) fn run_ok(dir: &Path, line: &str) -> Value {
    ok(&run_json(dir, line))
}

/// Runs a command line, asserts its exit code, and returns its JSON reply.
#[track_caller]
pub(crate) fn json_of(dir: &Path, line: &str, code: i32) -> Value {
    let output = run_json(dir, line);
    assert_eq!(output.status.code(), Some(code), "{line}: {output:?}");
    serde_json::from_slice(&output.stdout).expect("JSON")
}

/// Runs a command line, asserts its exit code, and returns standard output and standard error.
#[track_caller]
pub(crate) fn text_of(dir: &Path, line: &str, code: i32) -> String {
    let output = run(dir, line);
    assert_eq!(output.status.code(), Some(code), "{line}: {}", printed(&output));
    printed(&output)
}

/// Returns standard output, followed by standard error.
pub(crate) fn printed(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned()
}

fn json(output: &Output) -> Value {
    let text = String::from_utf8(output.stdout.clone()).expect("text");
    assert_eq!(text.lines().count(), 1, "one object: {text}");
    serde_json::from_str(&text).expect("JSON")
}

#[track_caller]
pub(crate) fn ok(output: &Output) -> Value {
    assert!(output.status.success(), "{:?}\n{}", output.status, printed(output));
    json(output)
}

/// Asserts a command's exit code and returns its standard output and standard error.
#[track_caller]
pub(crate) fn expect_exit(output: &Output, code: i32) -> String {
    let said = printed(output);
    assert_eq!(output.status.code(), Some(code), "{said}");
    said
}

/// Asserts a command's exit code, and that it has printed `words`.
#[track_caller]
pub(crate) fn assert_output(output: &Output, code: i32, words: &str) {
    let said = expect_exit(output, code);
    assert!(said.contains(words), "{words:?} is missing from:\n{said}");
}

/// Runs the CLI on a terminal and types `keys`. Its editor introduces a typo, and reverts it when
/// it is opened again.
pub(crate) fn run_on_terminal(dir: &Path, line: &str, keys: &str) -> Output {
    let mut child = Command::new("script")
        .args(["-qec", &format!("\"$QUORATE\" {line}"), "/dev/null"])
        .env("QUORATE_PROFILE", "none")
        .envs([("QUORATE", QUORATE), ("VISUAL", "sed -i 's/^schema/typo/;t;s/^typo/schema/'")])
        .current_dir(dir)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("`script` runs");
    let mut keyboard = child.stdin.take().expect("a pipe");
    keyboard.write_all(keys.as_bytes()).expect("typed");
    child.wait_with_output().expect("it ends")
}

/// Creates the files of a cluster whose coordinator is unreachable, and returns their folder.
fn init_cluster(home: &Path) -> PathBuf {
    let dir = home.join("c");
    let path = dir.to_str().expect("a UTF-8 path");
    run_ok(home, &format!("cluster init --dir {path} --listen 127.0.0.1:1"));
    dir
}

#[tokio::test(flavor = "multi_thread")]
async fn a_payment_from_the_command_line() {
    // The threshold for approvals includes the fee of 5,000.
    let world = TestCluster::new(1_000_000_000, 6_000).await;
    let dir = world.cluster.layout().root().to_owned();
    let to = bs58::encode(crate::world::PAYEE).into_string();
    let blockhash = bs58::encode([5; 32]).into_string();
    let submit = |lamports: &str, name: &str| {
        let save = format!("{name}.intent");
        quorate(
            &dir,
            &[
                "request",
                "submit",
                "--json",
                "--wallet",
                "hot",
                "--to",
                &to,
                "--lamports",
                lamports,
                "--blockhash",
                &blockhash,
                "--idempotency-key",
                name,
                "--initiator",
                "backend",
                "--initiator-key",
                "client/initiator.key",
                "--note",
                "Miete für März",
                "--save",
                &save,
            ],
        )
    };
    // Pair setups exist only once there is an ECDSA key, so there is nothing to renew.
    let pairs = run_ok(&dir, "node pair list");
    assert_eq!(pairs["pairs"].as_array().map(Vec::len), Some(0));
    // A running node accepts its operator's confirmation that the clock is right.
    let clock = ["node", "clock", "--config", "node-1/node.toml", "--json"];
    assert_eq!(ok(&quorate(&dir, &clock))["fault"], Value::Null);
    let settled = quorate(&dir, &[&clock[..], &["--settle", "--yes"]].concat());
    assert_eq!(ok(&settled)["settled"], true);
    let renew = quorate(&dir, &["node", "pair", "renew", "1", "2", "--dry-run"]);
    assert_eq!(renew.status.code(), Some(3), "{renew:?}");
    let output = submit("5000", "payout-7");
    assert_eq!(output.status.code(), Some(5), "it waits: {output:?}");
    let told = json(&output);
    assert_eq!(told["state"], "announced");
    let id = told["request_id"].as_str().expect("an id").to_owned();

    // Without a terminal, the approval cannot be confirmed.
    let approve = |person: &str, rest: &[&str]| {
        let key = format!("people/{person}.key");
        let mut args = vec![
            "approve",
            &id,
            "--json",
            "--person",
            person,
            "--credential",
            "key",
            "--signing-key",
            &key,
        ];
        args.extend(rest);
        quorate(&dir, &args)
    };
    assert_eq!(approve("alice", &[]).status.code(), Some(2));
    let output = approve("alice", &["--yes"]);
    ok(&output);
    let shown = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(
        shown.contains(&to) && shown.contains("5000") && shown.contains("Miete für März"),
        "the signed details must be shown: {shown}"
    );
    ok(&approve("bob", &["--yes"]));

    let done = run_ok(&dir, &format!("request status {id} --wait 30"));
    assert_eq!(done["state"], "released");
    // Resubmitting the saved bytes returns the same payment.
    let again = run_ok(&dir, "request submit --intent payout-7.intent --wait 30");
    assert_eq!(again["signed_tx"], done["signed_tx"]);

    let listed = run_ok(&dir, "request list");
    assert_eq!(listed["requests"].as_array().map(Vec::len), Some(1));
    let status = run_ok(&dir, "cluster status");
    assert_eq!(status["nodes"].as_array().map(Vec::len), Some(3));
    let key = run_ok(&dir, "key show hot");
    assert_eq!(key["state"], "active");
    let policy = run_ok(&dir, "policy show");
    let linted = run_ok(&dir, "policy lint policy.toml");
    assert_eq!(policy["hash"], linted["hash"]);

    // Only the initiator can cancel a request.
    let waiting = json(&submit("6000", "payout-8"));
    let id = waiting["request_id"].as_str().expect("an id").to_owned();
    let cancel = |person: &str, key: &str| {
        quorate(
            &dir,
            &[
                "request",
                "cancel",
                &id,
                "--json",
                "--person",
                person,
                "--credential",
                "key",
                "--signing-key",
                key,
            ],
        )
    };
    assert_eq!(cancel("alice", "people/alice.key").status.code(), Some(7));
    assert_eq!(ok(&cancel("backend", "client/initiator.key"))["state"], "cancelled");

    // Two payments around a freeze: one that waits for approvals, and one that needs none.
    let waiting = json(&submit("7000", "payout-9"))["request_id"].clone();
    let waiting = waiting.as_str().expect("an id");
    let frozen = quorate(
        &dir,
        &[
            "freeze",
            "--json",
            "--person",
            "alice",
            "--credential",
            "key",
            "--signing-key",
            "people/alice.key",
        ],
    );
    assert_eq!(ok(&frozen)["frozen"], true);
    let stopped = submit("800", "payout-10");
    assert_eq!(stopped.status.code(), Some(4), "{stopped:?}");
    let resend = || {
        let intent = ["request", "submit", "--intent", "payout-10.intent"];
        quorate(&dir, &[&intent[..], &["--wait", "30"]].concat())
    };
    let said = expect_exit(&resend(), 4);
    assert!(said.contains("signing was frozen by alice at 20"), "{said}");
    assert!(said.contains("2 of treasury have signed an unfreeze"), "{said}");
    assert!(said.contains("idempotency key has not been used up"), "{said}");
    assert!(!said.contains("change the request, or the policy"), "{said}");
    let status = quorate(&dir, &["cluster", "status"]);
    assert!(String::from_utf8_lossy(&status.stdout).contains("YES: frozen by alice since 20"));
    let approve = quorate(
        &dir,
        &[
            "approve",
            waiting,
            "--yes",
            "--person",
            "bob",
            "--credential",
            "key",
            "--signing-key",
            "people/bob.key",
        ],
    );
    assert!(approve.status.success(), "{approve:?}");
    remedies_are_the_same(&dir, waiting, 5);
    for person in ["alice", "bob"] {
        let (key, out) = (format!("people/{person}.key"), format!("{person}.unfreeze"));
        run_ok(
            &dir,
            &format!("unfreeze --person {person} --credential key --signing-key {key} --out {out}"),
        );
    }
    let alone = quorate(&dir, &["unfreeze", "--statement", "alice.unfreeze"]);
    let said = expect_exit(&alone, 5);
    assert!(said.contains("1 more of treasury (bob, carol)"), "{said}");
    assert!(said.contains("send all files together"), "{said}");
    // Signing again overwrites the earlier statement.
    let alice = [
        "unfreeze",
        "--json",
        "--person",
        "alice",
        "--credential",
        "key",
        "--signing-key",
        "people/alice.key",
        "--out",
        "alice.unfreeze",
    ];
    let before = std::fs::read(dir.join("alice.unfreeze")).expect("a statement");
    ok(&quorate(&dir, &alice));
    assert_ne!(std::fs::read(dir.join("alice.unfreeze")).ok(), Some(before));
    let both = quorate(
        &dir,
        &["unfreeze", "--json", "--statement", "alice.unfreeze", "--statement", "bob.unfreeze"],
    );
    assert_eq!(ok(&both)["frozen"], false);
    let said = expect_exit(&resend(), 0);
    assert!(said.contains("released"), "the same bytes: {said}");

    let unknown_party = bs58::encode([0xcd; 32]).into_string();
    let listed = submit_to(&dir, &unknown_party, &blockhash);
    assert_eq!(listed.status.code(), Some(4), "{listed:?}");
    let denied = json(&listed)["request_id"].clone();
    remedies_are_the_same(&dir, denied.as_str().expect("an id"), 4);
}

/// Submits a payment of 9 lamports to `to`.
fn submit_to(dir: &Path, to: &str, blockhash: &str) -> Output {
    let order = [
        "request",
        "submit",
        "--json",
        "--wallet",
        "hot",
        "--to",
        to,
        "--lamports",
        "9",
        "--blockhash",
        blockhash,
        "--idempotency-key",
        "elsewhere",
        "--initiator",
        "backend",
        "--initiator-key",
        "client/initiator.key",
    ];
    quorate(dir, &order)
}

/// Asserts that `request status` shows the same remedies with and without `--wait`.
#[track_caller]
fn remedies_are_the_same(dir: &Path, id: &str, code: i32) {
    let status = quorate(dir, &["request", "status", id, "--json"]);
    let status = json(&status);
    let reasons = status["reasons"].as_array().expect("a list");
    let remedies: Vec<&str> = reasons
        .iter()
        .filter_map(|reason| reason["remedy"].as_str())
        .filter(|remedy| !remedy.is_empty())
        .collect();
    assert!(!remedies.is_empty(), "{status}");
    let wait = |seconds: &str| quorate(dir, &["request", "status", id, "--wait", seconds]);
    let mut waited = wait("1");
    // On a busy machine the one-second wait can end before the coordinator answers.
    if String::from_utf8_lossy(&waited.stderr).contains("no status arrived in time") {
        waited = wait("15");
    }
    let said = expect_exit(&waited, code);
    for remedy in remedies {
        assert!(said.contains(remedy), "{remedy} is missing: {said}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_directory_is_self_contained() {
    let (mut cluster, home) = start_cluster().await;
    let dir = cluster.layout().root().to_owned();
    // Services on one host read the shared files; the command also updates each service's copies.
    run_ok(&dir, "cert crl --days 120");
    for folder in ["node-1", "node-2", "coordinator"] {
        for (copy, common) in
            [("cluster.toml", "cluster.toml"), ("ca.pem", "ca/ca.pem"), ("crl.pem", "ca/crl.pem")]
        {
            let read = |path: &str| std::fs::read(dir.join(path)).expect("a file");
            assert_eq!(read(&format!("{folder}/{copy}")), read(common), "{folder}");
        }
    }
    cluster.crash_node(1).expect("the process was running");
    cluster.connected(2).await.expect("the node disconnects");
    let host = home.path().join("another host/etc");
    std::fs::create_dir_all(&host).expect("a folder");
    let copied = Command::new("cp")
        .arg("-r")
        .arg(dir.join("node-1"))
        .arg(dir.join("coordinator"))
        .arg(&host)
        .status();
    assert!(copied.expect("cp runs").success());
    std::fs::rename(dir.join("node-1"), dir.join("gone")).expect("moved away");
    for file in ["node-1/node.toml", "coordinator/coordinator.toml"] {
        run_ok(&host, &format!("check-config {file}"));
    }
    let node = Process::start(
        Path::new(QUORATE),
        "node",
        &host.join("node-1/node.toml"),
        &host.join("log"),
        false,
    )
    .expect("it starts");
    cluster.connected(3).await.expect("it finds the coordinator");
    node.stop();
}

#[test]
fn unknown_keys_and_wrong_files_are_refused_all_at_once() {
    let home = tempfile::tempdir().expect("a temporary directory");
    let dir = init_cluster(home.path());
    let again =
        quorate(home.path(), &["cluster", "init", "--dir", dir.to_str().expect("a UTF-8 path")]);
    assert_eq!(again.status.code(), Some(3), "nothing is overwritten");

    for (file, role) in [
        ("node-1/node.toml", Some("node")),
        ("coordinator/coordinator.toml", Some("coordinator")),
        ("cluster.toml", None),
        ("policy.toml", None),
    ] {
        let path = dir.join(file);
        run_ok(&dir, &format!("check-config {file}"));
        let good = std::fs::read_to_string(&path).expect("the file");
        std::fs::write(&path, format!("colour = \"red\"\nshape = 3\n{good}")).expect("written");
        let refused = quorate(&dir, &["check-config", file]);
        let said = String::from_utf8_lossy(&refused.stderr).into_owned();
        assert_eq!(refused.status.code(), Some(11), "{file}: {said}");
        assert!(said.contains("colour") && said.contains("shape"), "{file}: both at once: {said}");
        assert!(said.starts_with("quorate: error: ") && said.contains("\nhint: "), "{said}");
        if let Some(role) = role {
            let refused = quorate(&dir, &[role, "run", "--config", file]);
            assert_eq!(refused.status.code(), Some(3), "{role} does not start");
        }
        std::fs::write(&path, good).expect("written");
    }

    // Values that parse but would prevent the node or its logging from starting.
    let path = dir.join("node-1/node.toml");
    let good = std::fs::read_to_string(&path).expect("the file");
    let wrong = good.edit("index = 1", "index = 7").edit("log = \"info\"", "log = \"warning\"");
    std::fs::write(&path, wrong).expect("written");
    let said = expect_exit(&quorate(&dir, &["check-config", "node-1/node.toml"]), 11);
    assert!(said.contains("use error, warn, info, debug or trace"), "{said}");
    assert!(said.contains("no such node, only [1, 2, 3]"), "{said}");
    std::fs::write(&path, good).expect("written");

    // Root can read files that the service cannot.
    let checked = ["check-config", "node-1/node.toml"];
    let said = expect_exit(&quorate(&dir, &checked), 0);
    assert!(said.contains("checked as user "), "{said}");
    let said = expect_exit(&quorate(&dir, &[&checked[..], &["--user", "nobody"]].concat()), 11);
    assert!(said.contains("user nobody cannot"), "{said}");

    let lint = ["policy", "lint", "--strict", "policy.toml"];
    expect_exit(&quorate(&dir, &lint), 0);
}

#[test]
fn an_upgrade_names_the_nodes_of_the_cluster_file_as_quota_holders() {
    let home = tempfile::tempdir().expect("a temporary directory");
    let dir = init_cluster(home.path());
    let generated = std::fs::read_to_string(dir.join("policy.toml")).expect("the first policy");
    let old = generated.edit("schema = 5", "schema = 4").edit("[ledger]\nnodes = [1, 2, 3]\n", "");
    std::fs::write(dir.join("old.toml"), old).expect("written");

    run_ok(&dir, "policy upgrade --acknowledgements majority --draft old.toml");
    let upgraded = std::fs::read_to_string(dir.join("old.toml")).expect("the draft");
    assert!(upgraded.contains("nodes = [1, 2, 3]"), "{upgraded}");
    assert!(upgraded.contains("acknowledgements = \"majority\""), "{upgraded}");
}

#[test]
fn lint_warns_of_an_old_schema_and_notes_a_sole_group() {
    let home = tempfile::tempdir().expect("a temporary directory");
    let dir = init_cluster(home.path());
    let generated = std::fs::read_to_string(dir.join("policy.toml")).expect("the first policy");
    let lint = |text: &str| {
        std::fs::write(dir.join("draft.toml"), text).expect("written");
        expect_exit(&quorate(&dir, &["policy", "lint", "--strict", "draft.toml"]), 0)
    };

    let old = generated.edit("schema = 5", "schema = 3");
    std::fs::write(dir.join("old.toml"), old).expect("written");
    let said = expect_exit(&quorate(&dir, &["policy", "lint", "--strict", "old.toml"]), 11);
    assert!(said.contains("quorate policy upgrade"), "{said}");

    let found = lint(&generated);
    let sole_group = "group treasury governs and suspends keys";
    let separated = generated
        .edit("groups = [\"treasury\"]", "groups = [\"treasury\", \"security\"]")
        .edit("any_of = [\"treasury\"]", "any_of = [\"security\"]");
    assert!(found.contains(sole_group), "{found}");
    assert!(!lint(&separated).contains(sole_group));
}

#[test]
fn an_unreachable_coordinator_and_usage_errors_have_their_exit_codes() {
    let home = tempfile::tempdir().expect("a temporary directory");
    let dir = init_cluster(home.path());
    let away = quorate(&dir, &["cluster", "status", "--json"]);
    assert_eq!(away.status.code(), Some(6));
    assert_eq!(json(&away)["error"]["code"], "unavailable");

    let help = quorate(home.path(), &["help", "exit-codes"]);
    assert!(String::from_utf8_lossy(&help.stdout).contains("| 6 | `unavailable` |"));
    assert_eq!(quorate(home.path(), &["help", "nonsense"]).status.code(), Some(2));
    assert_eq!(quorate(home.path(), &["nonsense"]).status.code(), Some(2));
    for wrong in [
        &["--json"][..],
        &["nonsense", "--json"],
        &["--json", "key", "create", "hot", "--treshold", "2"],
        &["key", "create", "hot", "--threshold", "two", "--json"],
        &["cluster", "init", "--json"],
    ] {
        let output = quorate(home.path(), wrong);
        assert_eq!(output.status.code(), Some(2), "{wrong:?}");
        let told = json(&output);
        assert_eq!(told["error"]["code"], "usage", "{told}");
        assert_ne!(told["error"]["message"], "", "{told}");
    }
    let lost = expect_exit(&quorate(home.path(), &["cluster", "status"]), 3);
    assert!(lost.contains("pass the cluster file with --cluster"), "{lost}");
    assert!(quorate(home.path(), &["setup", "completion", "bash"]).status.success());
}
