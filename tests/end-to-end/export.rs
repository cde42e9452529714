//! Key export requires an approved key operation and two operators at each node, and is encrypted
//! to one recovery key.

use std::fs;
use std::path::Path;

use bitcoin::secp256k1::{PublicKey, Secp256k1, SecretKey};
use cli::people;
use quorate_founding::sample;
use serde_json::Value;

use crate::{
    leave::assert_refused,
    verbs::{ok, printed, quorate, run_ok},
    world::{poll, shrink_pools, stopped_cluster},
};

/// Configures two export operators for a node and writes their keys to `root`.
fn configure_operators(root: &Path, node: u16) {
    let mut names = Vec::new();
    for number in 1..=2 {
        let key = people::generate_key().expect("randomness");
        names.push(hex::encode(key.verifying_key().as_bytes()));
        let file = root.join(format!("operator-{node}-{number}.key"));
        people::write_key(&file, &key).expect("a file");
    }
    let file = root.join(format!("node-{node}/node.toml"));
    let text = fs::read_to_string(&file).expect("a configuration");
    let line = format!("export_operators = \"{}\"\n", names.join(" "));
    fs::write(&file, line + &text).expect("written");
}

/// Runs `backup recover` on both results of an export. `address` is that of the wallet at m/0.
fn assert_wallet_is_recovered(root: &Path, address: &str) {
    let wallet = "--chain ethereum:1 --path m/0";
    let export = format!("--export all.export --recovery-key recovery.key {wallet}");
    let secret = format!("--secret-file secret --package eth.package {wallet}");
    for source in [&export, &secret] {
        assert_refused(root, source, 2, "does not authenticate the chain code");
        let line = format!("backup recover {source} --expect-address {address} --dry-run");
        assert_eq!(run_ok(root, &line)["address"], address);
    }
    assert_refused(root, &export.replace("all.", "one."), 9, "1 shares, 2 are needed");

    let text = fs::read_to_string(root.join("all.export")).expect("the export");
    let package = fs::read_to_string(root.join("eth.package")).expect("the package");
    let chain_code = &package[2 * 78..2 * 110];
    fs::write(root.join("all.export"), text.replace(chain_code, &"00".repeat(32)))
        .expect("written");
    assert_refused(root, &format!("{export} --expect-address {address}"), 11, "not an address");
    assert_refused(root, &format!("{export} --package eth.package"), 11, "chain code differs");
    fs::write(root.join("secret"), "11".repeat(32)).expect("written");
    assert_refused(root, &secret, 11, "does not match the public key");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_is_exported_only_with_all_consents_and_is_then_disabled() {
    let (mut cluster, _dir) = stopped_cluster();
    let root = cluster.layout().root().to_owned();
    for node in 1..=2 {
        configure_operators(&root, node);
    }
    shrink_pools(&cluster);
    cluster.start().await.expect("all services come up");
    let key = cluster.create_key_of("eth", "ecdsa").await.expect("a key");
    let mut policy = cluster.made().sample.clone();
    policy.exports = 2;
    cluster.install(&policy).await.expect("the policy");
    let made = run_ok(&root, "backup keygen --out recovery.key");
    let recipient = made["recovery_key"].as_str().expect("a key").to_owned();

    let people: Vec<String> = policy.people.iter().map(|one| one.id.clone()).collect();
    let signing = |person: &str| {
        let file = cluster.layout().person_key(person);
        [
            "--person",
            person,
            "--credential",
            sample::CREDENTIAL,
            "--signing-key",
            file.to_str().expect("a path"),
            "--yes",
            "--no-wait",
            "--json",
        ]
        .map(str::to_owned)
    };
    let run = |verb: &[&str], more: &[String]| {
        let mut args: Vec<&str> = verb.to_vec();
        args.extend(more.iter().map(String::as_str));
        quorate(&root, &args)
    };
    let export = ["key", "export", "eth", "--recipient", &recipient, "--reason", "exit"];
    let shown = run(&export, &["--dry-run".to_owned()]);
    assert!(printed(&shown).contains("WARNING"), "{}", printed(&shown));
    let begun = run(&export, &signing(&people[0]));
    let begun: Value = serde_json::from_slice(&begun.stdout).expect("JSON");
    assert_eq!(begun["state"], "waiting");
    let order = begun["order"].as_str().expect("an id").to_owned();
    let consent = |node: u16, number: u16, more: &[&str]| {
        let config = format!("node-{node}/node.toml");
        let key = format!("operator-{node}-{number}.key");
        let mut args = vec!["key", "export-consent", &order, "--config", &config];
        args.extend(["--operator-key", &key, "--yes", "--json"]);
        args.extend(more);
        quorate(&root, &args)
    };
    // Node 1's operators consent before the approvers do, which releases nothing.
    let nothing = ok(&consent(1, 1, &["--dry-run"]));
    assert_eq!(nothing["dry_run"], true);
    ok(&consent(1, 1, &[]));
    ok(&consent(1, 2, &[]));
    assert!(!consent(1, 2, &[]).status.success(), "an operator can consent only once");
    let fetch =
        |file: &str| quorate(&root, &["key", "export-fetch", &order, "--out", file, "--json"]);
    assert!(printed(&fetch("none")).contains("no node has released"));

    let sign = run(&["proposal", "sign", "--key-operation", &order], &signing(&people[1]));
    assert_eq!(ok(&sign)["state"], "running");
    poll(async || fetch("one.export"), |fetched| fetched.status.success()).await;
    let open = |file: &str, out: &str| {
        let verb = ["key", "export-open", file, "--recovery-key", "recovery.key"];
        quorate(&root, &[&verb[..], &["--out", out, "--json"]].concat())
    };
    assert!(printed(&open("one.export", "secret")).contains("1 shares, 2 are needed"));
    // One operator of node 2 is not enough, and node 1's operators do not count at node 2.
    ok(&consent(2, 1, &[]));
    fs::copy(root.join("operator-1-2.key"), root.join("operator-2-9.key")).expect("copied");
    assert!(printed(&consent(2, 9, &[])).contains("is not one of the operators"));
    tokio::time::sleep(std::time::Duration::from_secs(5)).await;
    let still = run_ok(&root, &format!("proposal show {order}"));
    assert_eq!(still["state"], "running");
    ok(&consent(2, 2, &[]));
    let end = run_ok(&root, &format!("proposal watch {order}"));
    assert_eq!(end["state"], "done");
    ok(&fetch("all.export"));

    // A tampered encrypted share is identified, and no key is written.
    let text = fs::read_to_string(root.join("all.export")).expect("a file");
    let mut spoilt: Value = serde_json::from_str(&text).expect("JSON");
    let gift = spoilt["gifts"][1].as_str().expect("hex").to_owned();
    let last = if gift.ends_with('0') { "1" } else { "0" };
    spoilt["gifts"][1] = format!("{}{last}", &gift[..gift.len() - 1]).into();
    fs::write(root.join("spoilt.export"), spoilt.to_string()).expect("written");
    let refused = printed(&open("spoilt.export", "secret"));
    assert!(refused.contains("share 2, from member 2"), "{refused}");
    assert!(!root.join("secret").exists());

    let opened = ok(&open("all.export", "secret"));
    let secret = fs::read_to_string(root.join("secret")).expect("the secret");
    let secret: SecretKey = secret.trim().parse().expect("a scalar");
    let public = PublicKey::from_secret_key(&Secp256k1::new(), &secret);
    assert_eq!(opened["public_key"], public.to_string());
    assert_eq!(key.public.bytes(), public.serialize());

    run_ok(&root, "key show eth --package eth.package");
    let address = key.public.address("ethereum:1", &"m/0".parse().expect("a path"));
    assert_wallet_is_recovered(&root, &address.expect("an address"));

    let client = cluster.client("operator").await.expect("an operator");
    assert_eq!(client.key("eth").await.expect("the key").state, "exported");
}
