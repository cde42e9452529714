//! Incident bundles from a real cluster, running or stopped, and the report for auditors.

use std::{fs, path::Path, process::Command};

use serde_json::Value;

use crate::{
    receipts::approvers,
    verbs::{expect_exit, ok, quorate},
    world::{TestCluster, WAIT_TIMEOUT},
};

const CONFIGS: [&str; 4] =
    ["--config", "coordinator/coordinator.toml", "--config", "node-1/node.toml"];
const ALICE: [&str; 6] =
    ["--person", "alice", "--credential", "key", "--signing-key", "people/alice.key"];

/// Reads all files below a directory, optionally only those with this extension.
fn texts(dir: &Path, ending: Option<&str>) -> Vec<String> {
    let mut found = Vec::new();
    for entry in dir.read_dir().expect("a folder") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            found.extend(texts(&path, ending));
        } else if ending.is_none_or(|ending| path.extension().is_some_and(|end| end == ending)) {
            found.extend(fs::read_to_string(&path));
        }
    }
    found
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bundle_collects_evidence_lists_gaps_and_is_tamper_evident() {
    let mut world = TestCluster::new(1_000_000, 100_000).await;
    let dir = world.cluster.layout().root().to_owned();
    let run = |parts: &[&[&str]]| quorate(&dir, &parts.concat());
    let prepared = world.order("small", 7).await;
    world.client.submit(&prepared).await.expect("accepted");
    world.client.wait(prepared.id(), WAIT_TIMEOUT).await.expect("released");
    let id = prepared.id().to_string();

    let start = [
        "incident",
        "start",
        "case",
        "--by",
        "alice",
        "--contact",
        "counsel, +1 555 0100",
        "--reason",
    ];
    expect_exit(&run(&[&start, &["two\nlines"]]), 2);
    let told = ok(&run(&[&start, &["an unknown payment", "--json"]]));
    let due = |task: &Value| {
        task["due_ms"].as_u64().expect("a time") - told["opened_ms"].as_u64().expect("a time")
    };
    let hours = Vec::from_iter(
        told["tasks"].as_array().expect("a list").iter().map(|task| due(task) / 3_600_000),
    );
    assert!(hours.contains(&72) && hours.ends_with(&[90 * 24]), "{hours:?}");
    expect_exit(&run(&[&start, &["again"]]), 3);
    assert_eq!(ok(&run(&[&["cluster", "status", "--json"]]))["frozen"], false);

    let bundle = ["incident", "bundle", "case", "--json"];
    let told = ok(&run(&[&bundle, &ALICE, &CONFIGS, &["--config", "node-1/store.key"]]));
    let missing = told["missing"].to_string();
    assert!(
        missing.contains("the log of node-2") && missing.contains("store.key is not a node.toml"),
        "{missing}"
    );
    assert!(!missing.contains("node-1:") && !missing.contains("node-1,"), "{missing}");
    let first = dir.join("case/bundle-1");
    for file in [
        "policies/1.toml",
        "status/keys.json",
        "checkpoints/cosigned.json",
        &format!("receipts/{id}.json"),
    ] {
        assert!(first.join(file).is_file(), "{file}: {missing}");
    }
    let sums = Command::new("sha256sum")
        .args(["-c", "--strict", "SHA256SUMS"])
        .current_dir(&first)
        .output();
    expect_exit(&sums.expect("sha256sum"), 0);
    let (all, secrets) = (texts(&first, None).concat(), texts(&dir, Some("key")));
    assert!(secrets.len() > 8, "the cluster's keys were found");
    for line in secrets.iter().flat_map(|text| text.lines()).filter(|line| line.len() > 40) {
        assert!(!all.contains(line), "a key is in the bundle");
    }
    let verify = |name: &str, more: &[&str]| run(&[&["incident", "verify", name], more]);
    let told = ok(&verify("case/bundle-1", &["--json"]));
    assert_eq!(told["receipts"], 1, "{told}");
    let doubted = verify("case/bundle-1", &["--distrust", "1,2"]);
    assert!(expect_exit(&doubted, 11).contains("that you distrust"));
    // On a busy machine the coordinator's last entries may not be cosigned in time.
    let unproven = told["unproven"].as_u64().expect("a number");
    expect_exit(&verify("case/bundle-1", &["--cluster", "case/bundle-1/cluster.toml"]), 3);

    // An entry found in two sources appears once.
    let timeline =
        ["incident", "timeline", "case/bundle-1", "node-1/audit", "--json", "--request", &id];
    let told = ok(&run(&[&timeline]));
    let entries = told["entries"].as_array().expect("a list");
    assert!(entries.is_sorted_by_key(|entry| entry["at_ms"].as_u64()), "{told}");
    assert!(
        entries
            .iter()
            .all(|entry| (entry["proven"] == true || unproven > 0) && entry["request"] == id),
        "{told}"
    );
    assert!(entries.windows(2).all(|both| both[0] != both[1]), "{told}");
    let shares = entries.iter().filter(|entry| entry["kind"] == "share");
    assert!(
        shares.count() >= 2 && entries.iter().any(|entry| entry["kind"] == "signature"),
        "{told}"
    );

    let report = ok(&run(&[&["audit", "report", "ccss", "--json"], &CONFIGS]));
    let about = |id: &str, field: &str| {
        let mut rows = report["requirements"].as_array().expect("a list").iter();
        rows.find(|row| row["id"] == id).expect(id)[field].to_string()
    };
    for (id, field, words) in [
        ("1.02.2.1", "seen", "takes 2 of 3 shares"),
        ("1.03.1.1", "concerns", "node-1 has the seal unlock of kind key-file"),
        ("1.03.2.1", "concerns", "node 1 records no backup"),
        ("1.05.1.1", "concerns", "of alice"),
        ("1.05.8.1", "seen", "2 of treasury"),
        ("2.02.1.1", "seen", "/node-2/"),
        ("2.02.2.2", "concerns", "coordinator has no sink"),
    ] {
        assert!(about(id, field).contains(words), "{id}: {}", about(id, field));
    }
    assert!(report["not_seen"].to_string().contains("the configuration of node-3"));

    // Tampering is detected, even if the manifest is regenerated.
    let logs = first.join("logs").read_dir().expect("the logs");
    let mut logs = logs.map(|entry| entry.expect("a file").path());
    let log =
        logs.find(|path| path.to_string_lossy().contains("/logs/node-1-")).expect("a node's log");
    let text = fs::read_to_string(&log).expect("its lines");
    fs::write(&log, text.replacen(r#"\"at_ms\":1"#, r#"\"at_ms\":2"#, 1)).expect("written");
    assert!(expect_exit(&verify("case/bundle-1", &[]), 10).contains("was changed"));
    let timeline = || run(&[&["incident", "timeline", "case/bundle-1"]]);
    assert!(expect_exit(&timeline(), 10).contains("was changed"));
    let anew = "cut -c67- SHA256SUMS | xargs sha256sum >../sums && mv ../sums SHA256SUMS";
    expect_exit(
        &Command::new("sh").args(["-c", anew]).current_dir(&first).output().expect("a shell"),
        0,
    );
    assert!(expect_exit(&timeline(), 0).contains(&format!("; {} marked ?", unproven + 1)));
    assert!(expect_exit(&verify("case/bundle-1", &[]), 10).contains("not the signer's signature"));
    fs::write(first.join("more"), "").expect("written");
    assert!(expect_exit(&verify("case/bundle-1", &[]), 10).contains("more was added"));
    fs::remove_file(&log).expect("removed");
    assert!(expect_exit(&verify("case/bundle-1", &[]), 10).contains("is missing"));
    for pipe in [log, first.join("SHA256SUMS")] {
        let _absent = fs::remove_file(&pipe);
        expect_exit(&Command::new("mkfifo").arg(&pipe).output().expect("mkfifo"), 0);
        for output in [verify("case/bundle-1", &[]), timeline()] {
            assert!(expect_exit(&output, 10).contains("is not a regular file"));
        }
    }

    world.cluster.crash_coordinator().expect("the process was running");
    let dora = ["--person", "dora", "--credential", "key", "--ssh", "--log", "node-2/audit"];
    let told = ok(&run(&[&bundle, &dora, &CONFIGS]));
    assert!(told["entries"].as_u64() > Some(3) && told["signed"] == false, "{told}");
    assert!(told["missing"].to_string().contains("requests, receipts"), "{told}");
    assert!(expect_exit(&verify("case/bundle-2", &[]), 11).contains("it is unsigned"));
    if let Some(approver) = approvers::ssh("dora", "ed25519", &dir.join("dora")) {
        approvers::ssh_sign(&dir.join("dora"), &dir.join("case/bundle-2/SHA256SUMS"));
        assert!(expect_exit(&verify("case/bundle-2", &[]), 11).contains("--policy"));
        let mut sample = world.cluster.made().sample.clone();
        sample.people.push(approver.person);
        fs::write(dir.join("own.toml"), sample.render()).expect("written");
        expect_exit(&verify("case/bundle-2", &["--policy", "own.toml"]), 0);
    }
}
