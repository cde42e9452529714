//! Founds a cluster without a founding file: with a request and a certificate for each party.

use std::fs;

use serde_json::Value;
use sha2::{Digest as _, Sha256};

use super::{Founders, commands, contains};

pub(super) const HOSTS: &[&str] = &["north", "south", "east"];

/// Founds a cluster with a threshold of 2, and makes a payment on Solana.
pub(super) fn found() -> Founders {
    let mut founders = Founders::new(HOSTS);
    founders.placeholders.insert("ADDRESS", bs58::encode([0xab; 32]).into_string());
    founders.placeholders.insert("BLOCKHASH", bs58::encode([5; 32]).into_string());

    for (host, line) in commands(include_str!("separate_steps.txt")) {
        if line.ends_with("quorate-node@3") {
            assert_signer_is_warned_of_missing_node(&mut founders);
        } else if line.starts_with("quorate cluster status") {
            founders.wait_for_connected(&[1, 2, 3]);
        }
        let output = founders.follow(&host, &line);
        if line.starts_with("quorate setup review") {
            for shown in ["2 of 3 nodes", "genesis.min  2", "node 3", "carol/key"] {
                assert!(output.contains(shown), "{shown} in {output}");
            }
            founders.value_of("FINGERPRINT");
            assert_eq!(founders.compared_codes.len(), 1, "all see one fingerprint");
        }
    }
    founders
}

fn assert_signer_is_warned_of_missing_node(founders: &mut Founders) {
    founders.wait_for_connected(&[1, 2]);
    let output = founders.follow(
        "north",
        "quorate policy sign policy.toml --cluster alice/cluster.toml --person alice \
         --credential key --signing-key alice/alice.key --out early.statement --yes",
    );
    assert!(output.contains("not connected: node 3;"), "{output}");
    // No later output may have this warning.
    founders.public.pop();
}

#[test]
fn three_hosts_found_a_cluster_in_separate_steps_and_no_secret_travels() {
    let mut founders = found();
    assert!(!founders.public.iter().any(|shown| contains(shown, b"has no quota")));
    for (host, line) in [
        ("east", "sudo quorate cert request --dir /etc/quorate/node-3"),
        ("east", "scp node-3.request south:"),
        ("south", "quorate cert sign node-3.request --service node-3 --code CODE --dir authority"),
        ("south", "scp node-3.certificate east:"),
        ("east", "sudo quorate cert accept node-3.certificate --dir /etc/quorate/node-3"),
    ] {
        founders.follow(host, line);
    }
    founders.assert_secrets_stayed();

    let list = founders.run("east", "quorate request list --json");
    let list: Value = serde_json::from_str(&list).expect("JSON");
    assert_eq!(list["requests"][0]["state"], "released", "paid under the daily limit: {list}");
    let policy = founders.read("north", "home/policy.toml");
    assert!(policy.contains("window = \"1d\""), "{policy}");

    let installed = founders.path("east", "etc/node-3");
    let read = |name: &str| fs::read(installed.join(name)).expect(name);
    let fingerprint = hex::encode(Sha256::digest([read("cluster.toml"), read("ca.pem")].concat()));
    assert_eq!(fingerprint, founders.placeholders["FINGERPRINT"].replace('-', ""));

    // The node connects with its renewed certificate, and the CA can revoke both by name.
    let renewed = fs::read(founders.path("east", "home/node-3.certificate")).expect("a file");
    assert!(contains(&renewed, &read("tls.pem")) && !installed.join("tls.next.key").exists());
    founders.stop("quorate-node@3");
    founders.wait_for_connected(&[1, 2]);
    founders.start("east", "quorate-node@3");
    founders.wait_for_connected(&[1, 2, 3]);
    let revoked = founders.run("south", "quorate cert revoke node-3 --dir authority --json");
    let revoked: Value = serde_json::from_str(&revoked).expect("JSON");
    assert_eq!(revoked["revoked"].as_array().map(Vec::len), Some(2), "{revoked}");
    founders.follow("south", "scp authority/ca/crl.pem north:");
    founders.follow("north", "sudo cp crl.pem /etc/quorate/coordinator-1/");
    founders.wait_for_connected(&[1, 2]);
}
