//! `quorate demo` passes its checks and leaves no files or processes behind.

use std::{
    fs,
    os::unix::{fs::symlink, process::CommandExt as _},
    path::Path,
    process::{Command, Stdio},
};

use ed25519_dalek::{Signature, VerifyingKey};
use quorate_testkit::wait::eventually_blocking;
use serde_json::Value;

use crate::{
    chain_services::start_anvil,
    verdicts::{anvil_mines, bitcoin_accepts},
    world::{QUORATE, poll_blocking},
};

/// The checks that the demo must report, in order.
const CHECKS: &[&str] = &[
    "cluster-init",
    "cluster-up",
    "dkg",
    "dkg-ecdsa",
    "dkg-taproot",
    "policy-installed",
    "small",
    "large-waits",
    "large-one-approval",
    "large-locked",
    "large-released",
    "over-limit",
    "nearly-all",
    "not-on-allow-list",
    "late-approval",
    "usdc-to-new-recipient",
    "ethereum-transfer",
    "ethereum-fee-bump",
    "bitcoin-payment",
    "bitcoin-fee-bump",
    "erc20-transfer",
    "bitcoin-withdrawal",
    "ethereum-not-on-allow-list",
    "ethereum-unlimited-approve",
    "bitcoin-over-limit",
    "tron-usdt",
    "within-budget",
    "over-budget",
    "over-budget-approved",
    "freeze",
    "frozen",
    "unfreeze-needs-quorum",
    "unfreeze",
    "after-unfreeze",
    "node-killed",
    "signed-without-node-3",
    "rest-too-large",
    "rest-without-node-3",
    "take-over",
    "no-approvals",
    "byte-changed",
    "byte-changed-and-re-signed",
    "same-question-unchanged",
    "everybody-back",
    "completed",
];

fn bytes(value: &Value) -> Vec<u8> {
    hex::decode(value.as_str().expect("a string")).expect("hexadecimal")
}

/// Processes whose command line mentions this directory.
fn processes_of(dir: &Path) -> Vec<String> {
    let needle = dir.to_str().expect("a plain path");
    fs::read_dir("/proc")
        .expect("proc")
        .filter_map(|entry| fs::read(entry.ok()?.path().join("cmdline")).ok())
        .map(|line| String::from_utf8_lossy(&line).replace('\0', " "))
        .filter(|line| line.contains(needle) && line.contains("run"))
        .collect()
}

#[tokio::test]
async fn the_demo_passes_its_checks_and_its_signatures_verify() {
    let home = tempfile::tempdir().expect("a temporary directory");
    let run = crate::world::command()
        .args(["demo", "--json"])
        .env("TMPDIR", home.path())
        .stdin(Stdio::null())
        .output()
        .expect("the demo runs");
    let stdout = String::from_utf8(run.stdout).expect("text");
    assert_eq!(stdout.lines().count(), 1, "exactly one object: {stdout}");
    let told: Value = serde_json::from_str(&stdout).expect("JSON");

    let failed: Vec<&Value> =
        told["checks"].as_array().expect("checks").iter().filter(|c| c["ok"] != true).collect();
    assert!(failed.is_empty(), "{failed:#?}\n{}", String::from_utf8_lossy(&run.stderr));
    let names: Vec<&str> = told["checks"]
        .as_array()
        .expect("checks")
        .iter()
        .map(|c| c["name"].as_str().expect("a name"))
        .collect();
    let has_tron = quorate_policy::chain::Chain::parse("tron:nile").is_ok();
    let expected = CHECKS.iter().copied().filter(|name| has_tron || *name != "tron-usdt");
    assert_eq!(names, expected.collect::<Vec<_>>());
    assert_eq!(run.status.code(), Some(0));
    assert_eq!(told["cluster"], serde_json::json!({"nodes": 3, "threshold": 2}));

    let wallet = &told["wallets"][0];
    assert_eq!(wallet["scheme"], "ed25519");
    let public = bytes(&wallet["public_key"]);
    assert_eq!(wallet["address"], bs58::encode(&public).into_string());
    let others = &told["wallets"].as_array().expect("wallets")[3..];
    let children = Vec::from_iter(others.iter().map(|wallet| bytes(&wallet["public_key"])));

    let (mut outcomes, mut to_mine) = (Vec::new(), Vec::new());
    let requests = told["requests"].as_array().expect("requests");
    let replaced = |name: &Value| requests.iter().any(|request| &request["replaces"] == name);
    for request in requests {
        let outcome = request["outcome"].as_str().expect("an outcome");
        outcomes.push((request["name"].as_str().expect("a name"), outcome));
        let unsigned = bytes(&request["unsigned_tx"]);
        assert_eq!(bytes(&request["digest"]).len(), 32);
        assert!(request["timings_ms"].is_object());
        if outcome == "released" {
            let signed = bytes(&request["signed_tx"]);
            match request["chain"].as_str().expect("a chain") {
                "bitcoin:regtest" => {
                    assert_eq!(request["signatures"].as_array().expect("list").len(), 2);
                    bitcoin_accepts(&unsigned, &signed);
                    continue;
                }
                "ethereum:31337" => {
                    if !replaced(&request["name"]) {
                        to_mine.push(signed);
                    }
                    continue;
                }
                // The list of checks covers it, and `verify_demo.py` verifies it with tronpy.
                "tron:nile" => {
                    outcomes.pop();
                    continue;
                }
                chain => assert_eq!(chain, wallet["chain"]),
            }
            let signature: [u8; 64] = bytes(&request["signature"]).try_into().expect("64 bytes");
            // The fee payer follows the three header bytes and the account count.
            let payer: [u8; 32] = unsigned[4..36].try_into().expect("32 bytes");
            let mut wallets = children.iter().chain([&public]);
            assert!(wallets.any(|wallet| wallet[..] == payer));
            VerifyingKey::from_bytes(&payer)
                .expect("a point")
                .verify_strict(&unsigned, &Signature::from_bytes(&signature))
                .expect("a signature of the wallet over the unsigned transaction");
            let signed = [&[1], &signature[..], &unsigned[..]].concat();
            assert_eq!(bytes(&request["signed_tx"]), signed);
        } else {
            assert_eq!((&request["signature"], &request["signed_tx"]), (&"".into(), &"".into()));
            assert_ne!(request["reason"], "");
        }
    }
    assert_eq!(
        outcomes,
        [
            ("small", "released"),
            ("large", "released"),
            ("over-limit", "denied"),
            ("nearly-all", "released"),
            ("not-on-allow-list", "denied"),
            ("late-approval", "released"),
            ("usdc-to-new-recipient", "released"),
            ("ethereum-transfer", "released"),
            ("ethereum-fee-bump", "released"),
            ("bitcoin-payment", "released"),
            ("bitcoin-fee-bump", "released"),
            ("erc20-transfer", "released"),
            ("bitcoin-withdrawal", "released"),
            ("ethereum-not-on-allow-list", "denied"),
            ("ethereum-unlimited-approve", "denied"),
            ("bitcoin-over-limit", "denied"),
            ("within-budget", "released"),
            ("over-budget", "released"),
            ("frozen", "denied"),
            ("after-unfreeze", "released"),
            ("node-killed", "released"),
            ("rest-too-large", "denied"),
            ("rest-without-node-3", "released"),
            ("no-approvals", "denied"),
            ("byte-changed", "denied"),
            ("byte-changed-and-re-signed", "denied"),
        ]
    );
    assert_left_nothing(home.path());
    assert_eq!(to_mine.len(), 2);
    if let Some(anvil) = start_anvil().await {
        let ethereum = told["wallets"][1]["address"].as_str().expect("an address");
        anvil.set_coins(ethereum, 10_000_000_000_000_000_000).await.expect("anvil");
        for signed in to_mine {
            anvil_mines(&anvil, &signed, ethereum).await;
        }
    }
}

#[test]
fn the_demo_is_short_and_ends_with_the_next_steps() {
    let mut demo = crate::world::command();
    let run = demo.arg0("target/debug/quorate").arg("demo").output().expect("the demo runs");
    let text = String::from_utf8(run.stdout).expect("text");
    assert_eq!(run.status.code(), Some(0), "{text}");

    assert!(text.lines().count() <= 60, "{text}");
    for line in text.lines() {
        assert!(line.chars().count() <= 100, "too wide: {line}");
        assert!(!line.contains(['[', '{']), "debug output: {line}");
        let mut numbers = line.split(|character: char| !character.is_ascii_digit());
        assert!(numbers.all(|digits| digits.len() <= 4), "base units: {line}");
    }

    let (_, next_steps) = text.split_once("\nNext:\n").expect("next steps");
    assert!(next_steps.contains(" target/debug/quorate demo --console\n"), "{text}");
}

#[test]
fn a_failed_check_shows_its_detail_and_a_passed_one_only_with_verbose() {
    // This `ssh-keygen` writes no key, which stops the demo after key generation.
    let programs = tempfile::tempdir().expect("a temporary directory");
    symlink("/bin/true", programs.path().join("ssh-keygen")).expect("a link");

    for flag in [None, Some("--verbose")] {
        let mut demo = crate::world::command();
        demo.arg("demo").args(flag).env("PATH", programs.path());
        let run = demo.output().expect("the demo runs");
        let text = String::from_utf8(run.stdout).expect("text");
        assert_eq!(run.status.code(), Some(11), "{text}");

        let (passed, failed) = text.split_once("FAILED").expect("a failed check");
        assert_eq!(passed.contains("key for Bitcoin: "), flag.is_some(), "{text}");
        assert!(failed.contains("carol-ssh.pub"), "{text}");
        assert!(failed.contains("--dir DIR"), "{text}");
    }
}

/// Refreshes, reshares, loses and restores shares 30 days after the keys were created and the
/// policy was signed.
#[test]
#[ignore = "slow: rehearses every key operation"]
fn the_lifecycle_demo_passes_after_a_month() {
    let home = tempfile::tempdir().expect("a temporary directory");
    let run = Command::new(QUORATE)
        .args(["demo", "--lifecycle", "--json"])
        .env("TMPDIR", home.path())
        .env("QUORATE_CLOCK_AHEAD", "30d")
        .stdin(Stdio::null())
        .output()
        .expect("the demo runs");
    let told: Value = serde_json::from_slice(&run.stdout).expect("JSON");
    let checks = told["checks"].as_array().expect("checks");
    let failed: Vec<&Value> = checks.iter().filter(|check| check["ok"] != true).collect();
    let why = String::from_utf8_lossy(&run.stderr);
    assert!(failed.is_empty(), "{failed:#?}\n{why}");
    assert_eq!(run.status.code(), Some(0), "{why}");
    let has = |name: &str| checks.iter().any(|check| check["name"] == name);
    assert!(has("months-later") && has("old-backup-refused"), "{told:#}");
    assert_left_nothing(home.path());
}

fn assert_left_nothing(home: &Path) {
    assert_eq!(processes_of(home), Vec::<String>::new(), "no child is left");
    let left: Vec<_> = fs::read_dir(home).expect("the directory").collect();
    assert!(left.is_empty(), "nothing is left: {left:?}");
}

#[test]
fn an_interrupted_or_killed_demo_leaves_no_process_behind() {
    for signal in ["INT", "TERM", "KILL"] {
        let home = tempfile::tempdir().expect("a temporary directory");
        let mut demo = crate::world::command()
            .arg("demo")
            .env("TMPDIR", home.path())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .expect("the demo starts");
        eventually_blocking("four services come up", || processes_of(home.path()).len() >= 4);
        let sent = Command::new("kill")
            .args(["-s", signal, &demo.id().to_string()])
            .status()
            .expect("kill runs");
        assert!(sent.success());
        let status = demo.wait().expect("it ends");
        if signal == "KILL" {
            // The demo cannot clean up, but its services stop when their standard input closes.
            poll_blocking(|| processes_of(home.path()), Vec::is_empty);
        } else {
            assert_eq!(status.code(), Some(130), "after SIG{signal}");
            assert_left_nothing(home.path());
        }
    }
}
