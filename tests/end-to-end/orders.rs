//! Key operations from the command line: the text that approvers see, the checks before they sign,
//! and the results.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Output,
};

use quorate_testkit::edit::EditText as _;
use serde_json::Value;

use crate::{
    verbs::{quorate, run, run_json, text_of},
    world::{poll, start_cluster},
};

/// More keys than the summary of a key operation lists by name.
const KEYS: usize = 10;

/// Runs a command line with `--json`, and asserts that its reply is documented. Returns the exit
/// code, the reply and standard error.
pub(crate) fn run_documented(dir: &Path, line: &str) -> (i32, Value, String) {
    let Output { status, stdout, stderr } = run_json(dir, line);
    let text = String::from_utf8(stdout).expect("text");
    let said = String::from_utf8(stderr).expect("text");
    assert!(!text.is_empty(), "{line} printed nothing: {said}");
    let reply = serde_json::from_str(&text).expect("one JSON object");
    documented(&reply);
    (status.code().expect("an exit code"), reply, said)
}

/// Asserts that every field of a reply is documented in the JSON reference.
fn documented(reply: &Value) {
    const PAGE: &str = include_str!("../../docs/reference/json.md");
    match reply {
        Value::Object(fields) => {
            for (name, value) in fields {
                let written = [format!("`{name}`"), format!("`error.{name}`")];
                let listed = name == "error" || written.iter().any(|it| PAGE.contains(it));
                assert!(listed, "docs/reference/json.md does not explain {name}");
                // The keys of `addresses` are chain names.
                if name != "addresses" {
                    documented(value);
                }
            }
        }
        Value::Array(items) => items.iter().for_each(documented),
        _ => {}
    }
}

/// The signing options of a sample approver.
fn person(name: &str) -> String {
    format!("--person {name} --credential key --signing-key people/{name}.key --yes")
}

/// The cluster file with the identities of nodes 1 and 2 exchanged.
fn swapped_cluster_file(dir: &Path) -> PathBuf {
    let text = fs::read_to_string(dir.join("cluster.toml")).expect("the cluster file");
    let identities: Vec<&str> =
        text.lines().filter(|line| line.starts_with("identity = ")).take(2).collect();
    let (one, two) = (identities[0], identities[1]);
    let swapped = text.edit(one, "identity = here").replace(two, one).edit("identity = here", two);
    let path = dir.join("confused.toml");
    fs::write(&path, swapped).expect("a new file");
    path
}

#[tokio::test(flavor = "multi_thread")]
async fn approvers_of_a_key_operation_see_every_key_attempt_and_node() {
    let (cluster, _dir) = start_cluster().await;
    let dir = cluster.layout().root().to_owned();
    let names: Vec<String> = (0..KEYS).map(|n| format!("key-{n}")).collect();
    for name in &names {
        cluster.create_key(name).await.expect("a key");
    }
    let (_, listed, _) = run_documented(&dir, "key list");
    let ids: Vec<String> = listed["keys"]
        .as_array()
        .expect("a list")
        .iter()
        .map(|key| key["key_id"].as_str().expect("hex").to_owned())
        .collect();
    assert_eq!(ids.len(), KEYS);
    for key in listed["keys"].as_array().expect("a list") {
        assert!(key["age_ms"].as_u64().is_some_and(|age| age < 600_000), "{key}");
        assert_eq!(key["refresh_due_ms"], Value::Null, "no policy, no interval");
        assert_eq!(key["holders"].as_array().map(Vec::len), Some(3));
    }

    // Shown before anybody signs: every key with its attempts, every node with its id.
    let refresh = format!("key refresh {}", names.join(" "));
    let (code, reply, said) = run_documented(&dir, &format!("{refresh} --dry-run"));
    assert_eq!((code, &reply["kind"]), (0, &Value::from("refresh")));
    let nodes: Vec<String> = run_documented(&dir, "node status").1["nodes"]
        .as_array()
        .expect("a list")
        .iter()
        .map(|node| node["node_id"].as_str().expect("hex").to_owned())
        .collect();
    let whole = |text: &str| {
        ids.iter().all(|id| {
            let mut lines = text.lines();
            lines.any(|line| line.contains(&format!("key: {id} ")) && line.contains(" next 1 to "))
        }) && nodes.iter().all(|id| {
            (1..=3).any(|number| text.contains(&format!("member: {number} node {number} {id}")))
        })
    };
    assert!(whole(&said), "{said}");
    let object = &reply["order"];
    assert_eq!(object["keys"].as_array().map(Vec::len), Some(KEYS));
    assert_eq!(object["keys"][9]["first_attempt"], 1);
    assert_eq!(object["holders"], object["members"]);

    // After the first of two approvers has signed, the operation waits.
    let alice = person("alice");
    let (code, waiting, said) = run_documented(&dir, &format!("{refresh} {alice}"));
    assert_eq!(code, 5, "{waiting}");
    assert!(whole(&said), "{said}");
    let order = waiting["order"].as_str().expect("hex").to_owned();
    let shown = quorate(&dir, &["proposal", "show", &order]);
    assert_eq!(shown.status.code(), Some(5));
    assert!(whole(&String::from_utf8_lossy(&shown.stdout)), "{shown:?}");
    let (_, told, _) = run_documented(&dir, &format!("proposal show {order}"));
    let text = told["text"].as_array().expect("lines");
    let text: Vec<&str> = text.iter().filter_map(Value::as_str).collect();
    assert!(whole(&text.join("\n")), "{told}");
    assert_eq!(told["ordered"]["keys"].as_array().map(Vec::len), Some(KEYS));

    let list = quorate(&dir, &["proposal", "list", "--key-operations"]);
    let list = String::from_utf8_lossy(&list.stdout).into_owned();
    assert!(list.contains("waiting   0 of 10 keys, missing: "), "{list}");

    // The second approver cannot sign with a cluster file that maps these indexes to other nodes.
    let bob = person("bob");
    let sign = format!("proposal sign --key-operation {order}");
    let other = swapped_cluster_file(&dir);
    let (code, reply, _) =
        run_documented(&dir, &format!("{sign} {bob} --cluster {}", other.display()));
    assert_eq!(code, 10, "{reply}");
    let message = reply["error"]["message"].as_str().expect("text");
    assert!(message.contains("the local cluster file does not"), "{message}");

    // An ssh-keygen body with one more attempt than was shown is a different operation, although
    // its summary is the same.
    let bodied = |flags: &str| {
        run_documented(
            &dir,
            &format!("{sign} --person bob --credential key --ssh-body body.txt {flags}"),
        )
    };
    assert_eq!(bodied("").0, 0);
    let body = fs::read_to_string(dir.join("body.txt")).expect("the body");
    assert!(whole(&body), "{body}");
    let more = body.replacen(" next 1 to 4", " next 1 to 5", 1);
    assert_ne!(body, more, "the first key's attempts are raised");
    fs::write(dir.join("body.txt"), more).expect("written");
    fs::write(dir.join("body.sig"), "not looked at").expect("written");
    let (code, reply, said) = bodied("--ssh-signature body.sig");
    assert_eq!(code, 3, "{reply}");
    assert!(!said.contains("Full text to sign"), "another order is not shown as this one: {said}");

    // With the second signature the operation completes, and the keys have a new epoch.
    let (code, reply, said) = run_documented(&dir, &format!("{sign} {bob}"));
    assert_eq!((code, &reply["state"]), (0, &Value::from("done")), "{reply}");
    assert!(whole(&said), "{said}");
    assert!(said.contains("attempt 1"), "each stage is reported: {said}");
    let (_, listed, _) = run_documented(&dir, "key list");
    assert!(
        listed["keys"].as_array().expect("a list").iter().all(|key| key["epoch"] == 1),
        "{listed}"
    );
    let (code, watched, _) = run_documented(&dir, &format!("proposal watch {order}"));
    assert_eq!((code, &watched["finished"]), (0, &Value::from(KEYS)));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_sees_the_effect_of_draining_and_the_age_of_keys() {
    let (mut cluster, _dir) = start_cluster().await;
    let dir = cluster.layout().root().to_owned();
    let key = cluster.create_key("hot").await.expect("a key");
    let stuck = |node: &str| {
        let (code, told, _) = run_documented(&dir, &format!("node drain {node} --dry-run"));
        assert_eq!((code, &told["dry_run"]), (0, &Value::from(true)), "{told}");
        told["stuck_keys"].as_array().map_or(0, Vec::len)
    };
    assert_eq!(stuck("1"), 0, "two are left, and two sign");
    assert_eq!(run_documented(&dir, "node drain 9 --dry-run").0, 3);
    let (_, drained, _) = run_documented(&dir, "node drain 1");
    assert_eq!(drained["drained"], true);
    assert_eq!(stuck("2"), 1, "only one would be left");
    let (_, status, _) = run_documented(&dir, "node status 2");
    assert_eq!(status["nodes"][0]["drained"], false, "nothing was changed");
    assert_eq!(run_documented(&dir, "node resume 1").1["drained"], false);

    // With one of three nodes offline, the key is still listed with three shares.
    cluster.crash_node(3).expect("the process was running");
    cluster.connected(2).await.expect("the node disconnects");
    let list = quorate(&dir, &["key", "list"]);
    let list = String::from_utf8_lossy(&list.stdout).into_owned();
    assert!(list.contains("2-of-3 epoch 0 "), "{list}");
    assert!(list.contains(" old, no refresh set"), "{list}");
    assert!(list.trim_end().ends_with(&hex::encode(key.id)), "{list}");
    let shown = quorate(&dir, &["key", "show", "hot"]);
    let shown = String::from_utf8_lossy(&shown.stdout).into_owned();
    assert!(shown.contains("held by     nodes 1, 2, 3 (away)"), "{shown}");
    assert!(shown.contains("refresh     manual only"), "{shown}");

    // These subcommands need an approver, except with --dry-run.
    for line in [
        "key refresh hot",
        "key reshare hot --nodes 1,2 --dealers 1,2",
        "key retire hot --reason moved",
    ] {
        text_of(&dir, line, 2);
        let (code, told, said) = run_documented(&dir, &format!("{line} --dry-run"));
        assert_eq!((code, &told["dry_run"]), (0, &Value::from(true)), "{told}");
        assert!(said.contains(&hex::encode(key.id)), "{said}");
    }
    let (_, orders, _) = run_documented(&dir, "proposal list --ended");
    assert_eq!(orders["orders"].as_array().map(Vec::len), Some(0), "none was sent");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refresh_renews_the_pair_setups_once_whichever_key_is_named_first() {
    let (cluster, _dir) = start_cluster().await;
    let dir = cluster.layout().root().to_owned();
    cluster.install(&cluster.made().sample.clone()).await.expect("a policy");
    for (name, scheme) in [("sol", "ed25519"), ("eth", "ecdsa"), ("btc", "ecdsa")] {
        assert!(quorate(&dir, &["key", "create", name, "--scheme", scheme]).status.success());
    }

    for (arguments, expected) in
        [("sol", "kept"), ("sol eth", "renewed"), ("sol eth --fresh-pairs", "fresh")]
    {
        let command = format!("key refresh {arguments} --dry-run");
        let (_, reply, _) = run_documented(&dir, &command);
        assert_eq!(reply["order"]["pair_setups"], expected);
    }

    // A body that lifts bans does not pass for the default.
    let refresh = "key refresh eth --person alice --credential key --ssh-body body";
    for (flags, expected) in
        [("--fresh-pairs", "pair_setups: fresh"), ("--ssh-signature body", "is not this order")]
    {
        let output = run(&dir, &format!("{refresh} {flags}"));
        assert!(String::from_utf8_lossy(&output.stderr).contains(expected), "{output:?}");
    }

    let alice = person("alice");
    let (code, reply, _) = run_documented(&dir, &format!("key refresh sol eth btc {alice}"));
    assert_eq!(code, 0, "{reply}");

    // Nodes report their setups with their next status.
    let operator = cluster.client("operator").await.expect("a client");
    let generations = async || {
        let nodes = operator.cluster_info().await.expect("the nodes").nodes;
        let statuses = nodes.into_iter().filter_map(|node| node.status);
        Vec::from_iter(statuses.flat_map(|status| status.pairs).map(|pair| pair.generation))
    };
    let generations = poll(generations, |generations| !generations.contains(&1)).await;
    assert_eq!(generations, [2; 6]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_operation_is_followed_across_a_restart_of_the_coordinator() {
    let (mut cluster, _dir) = start_cluster().await;
    let dir = cluster.layout().root().to_owned();
    cluster.create_key("hot").await.expect("a key");
    let (_, waiting, _) = run_documented(&dir, &format!("key refresh hot {}", person("alice")));
    let order = waiting["order"].as_str().expect("hex");
    let id = hex::decode(order).expect("hex").try_into().expect("an id");

    let operator = cluster.client("operator").await.expect("a client");
    let (sender, mut updates) = tokio::sync::mpsc::unbounded_channel();
    let report = move |_: &_| sender.send(()).expect("a receiver");
    let watching = tokio::spawn(async move { operator.watch_order(id, report).await });
    updates.recv().await.expect("the first status");

    cluster.crash_coordinator().expect("stops");
    cluster.start_coordinator().expect("starts");
    cluster.connected(3).await.expect("connects");
    let sign = format!("proposal sign {order} --key-operation {}", person("bob"));
    let (code, reply, _) = run_documented(&dir, &sign);
    assert_eq!(code, 0, "{reply}");

    assert_eq!(watching.await.expect("a task").expect("a status").state, "done");
}
