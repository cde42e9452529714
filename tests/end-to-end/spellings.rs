//! The use of profiles by the subcommands in groups, and key operations as proposals.

use std::{fs, process::Stdio};

use serde_json::json;

use crate::{
    orders::run_documented,
    world::{self, start_cluster},
};

/// Command lines that need no cluster to be answered, and whether they read a selected profile.
const READS_PROFILE: [(&str, bool); 12] = [
    ("audit evidence verify none", true),
    ("audit reserves prove --challenge c --endpoints none --out o", true),
    ("audit reserves verify none --challenge c --signatures-only", false),
    ("cluster bench --wallet hot --to none", true),
    ("node pair list", true),
    ("policy blocklist list", true),
    ("request qr show none", false),
    ("setup completion bash", false),
    ("setup manual --out file/man1", false),
    ("wallet allowance list --endpoints none", true),
    ("wallet rpc serve --wallet hot --upstream none --token-file none", true),
    ("watcher run --config none", false),
];

/// A damaged profile makes visible whether a subcommand reads it.
#[test]
fn a_subcommand_in_a_group_reads_a_profile_only_if_it_can_use_one() {
    let home = tempfile::tempdir().expect("a directory");
    let profiles = home.path().join("quorate/profiles");
    fs::create_dir_all(&profiles).expect("a directory");
    fs::write(profiles.join("default.toml"), "damaged").expect("a profile");
    fs::write(home.path().join("file"), "").expect("a file");

    for (line, reads_profile) in READS_PROFILE {
        let mut command = world::command();
        command.env("QUORATE_PROFILE", "default").env("XDG_CONFIG_HOME", home.path());
        command.args(line.split(' ')).current_dir(home.path()).stdin(Stdio::null());
        let said = String::from_utf8(command.output().expect("it runs").stderr).expect("text");
        assert_eq!(said.contains("is not a profile"), reads_profile, "{line}: {said}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: starts a cluster"]
async fn key_operations_are_listed_and_signed_as_proposals() {
    let (cluster, _dir) = start_cluster().await;
    cluster.create_key("hot").await.expect("a key");
    let dir = cluster.layout().root();
    let check = |line: &str, code: i32| {
        let (ended, reply, said) = run_documented(dir, line);
        assert_eq!(ended, code, "{line}: {reply}\n{said}");
        (reply, said)
    };
    let [alice, bob] = ["alice", "bob"]
        .map(|it| format!("--person {it} --credential key --signing-key people/{it}.key"));
    let open = || {
        let (reply, _) = check(&format!("key refresh hot {alice} --yes"), 5);
        reply["order"].as_str().expect("an id").to_owned()
    };

    // Without a terminal the command ends at its prompt.
    let (_, said) = check(&format!("key refresh hot {alice}"), 2);
    let key = &check("key refresh hot --dry-run", 0).0["order"]["keys"][0];
    let [key_id, sharing] = ["key_id", "sharing"].map(|it| key[it].as_str().expect("hex"));
    let details = format!("{key_id:.16}): epoch 0, sharing {sharing:.16}, attempts 1 to 4");
    assert!(said.contains(&details), "{said}");
    assert!(said.lines().count() < 12, "{said}");
    let (_, said) = check(&format!("key reshare hot --nodes 1,2 {alice}"), 2);
    assert!(said.contains("member: 2 node 2 "), "{said}");

    let id = open();
    let short = &id[..8];
    assert_eq!(check("proposal list", 0).0["waiting"][0]["id"], id);
    assert_eq!(check("proposal list --key-operations", 0).0["orders"][0]["order"], id);
    assert_eq!(check(&format!("proposal show {short}"), 5).0["order"], id);
    for selector in [String::new(), format!("{short} ")] {
        let (_, said) = check(&format!("proposal sign {selector}{bob}"), 2);
        for text in ["refresh the shares of key hot", "not a change of the policy", id.as_str()] {
            assert!(said.contains(text), "{said}");
        }
    }
    check(&format!("proposal sign {alice}"), 3);
    check(&format!("proposal discard {short} {alice} --yes"), 3);

    // Whoever passes the hash of a document with --yes must not sign a key operation with that id.
    let (refusal, _) = check(&format!("proposal sign {id} {bob} --yes"), 2);
    assert!(refusal["error"]["message"].to_string().contains("key operation"), "{refusal}");
    check(&format!("proposal sign {id} --person bob --ssh-body body"), 2);
    check(&format!("proposal sign {id} {bob} --yes --no-wait"), 2);
    check(&format!("proposal sign {id} {bob} --yes --out body"), 2);
    assert!(!dir.join("body").exists());
    check(&format!("proposal sign {id} {id} {bob} --key-operation --yes"), 2);
    check(&format!("proposal sign {short} --dry-run"), 0);
    let (done, _) = check(&format!("proposal sign {short} {bob} --key-operation --yes"), 0);
    assert_eq!(done["state"], "done");
    assert_eq!(check(&format!("proposal show {short}"), 0).0["state"], "done");
    assert_eq!(check(&format!("proposal watch {short}"), 0).0["finished"], 1);
    assert_eq!(check("proposal list --key-operations", 0).0["orders"], json!([]));
    assert_eq!(check("proposal list --ended --limit 1", 0).0["orders"][0]["order"], id);

    // With a statement and --out, signing needs no certificate.
    check(&format!("key refresh hot {alice} --yes --out alice.order"), 0);
    check(
        &format!("proposal sign --statement alice.order {bob} --yes --out bob.order --as none"),
        0,
    );
    check(&format!("freeze {alice} --out freeze"), 0);
    check("proposal send alice.order freeze", 2);
    check("proposal send freeze --dry-run", 2);
    assert_eq!(check("proposal send alice.order bob.order", 0).0["state"], "done");

    assert_eq!(check(&format!("proposal cancel {}", open()), 9).0["state"], "cancelled");
}
