//! The shown spellings of subcommands, and the older ones that the help hides.

use std::{fs, process::Stdio};

use serde_json::{Value, json};

use crate::end_to_end::{
    orders::run_documented,
    world::{self, start_cluster},
};

/// Each older spelling, the shown one, and arguments that need no cluster to be answered.
const SPELLINGS: [(&str, &str, &str); 26] = [
    ("allowance list", "wallet allowance list", "--endpoints none"),
    ("asset add", "wallet asset add", "USDC --wallet hot --daily-limit 8 --approve-above 1"),
    ("bench", "cluster bench", "--wallet hot"),
    ("blocklist list", "policy blocklist list", ""),
    ("device test", "setup device test", "none"),
    ("drill run", "cluster drill run", "none"),
    ("evidence verify", "audit evidence verify", "none"),
    ("limit set", "wallet limit set", "5 --wallet hot"),
    ("manual", "setup manual", "--out file/man1"),
    ("nonce-account show", "wallet nonce-account show", "--wallet hot"),
    ("order cancel", "proposal cancel", "41d9"),
    ("order list", "proposal list --key-operations", ""),
    ("order show", "proposal show", "41d9"),
    ("order sign", "proposal sign --key-operation", "41d9 --dry-run"),
    ("order watch", "proposal watch", "41d9"),
    ("pair list", "node pair list", ""),
    ("person code", "approver code", "none"),
    ("person keygen", "approver keygen", "dave --out file/dave.key"),
    ("qr show", "request qr show", "none"),
    ("relayer check", "watcher check", "--config none"),
    ("relayer watch", "watcher run", "--config none"),
    ("report ccss", "audit report ccss", ""),
    ("reserves prove", "audit reserves prove", "--challenge c --endpoints none --out o"),
    ("reserves verify", "audit reserves verify", "none --signatures-only"),
    ("rpc serve", "wallet rpc serve", "--wallet hot --upstream none --token-file none"),
    ("sink list", "audit sink list", "--config none"),
];

/// A damaged profile makes visible whether a subcommand reads it.
#[test]
#[ignore = "slow: starts the CLI a hundred times"]
fn both_spellings_give_the_same_reply_and_use_the_same_profile() {
    let home = tempfile::tempdir().expect("a directory");
    let profiles = home.path().join("quorate/profiles");
    fs::create_dir_all(&profiles).expect("a directory");
    fs::write(profiles.join("default.toml"), "damaged").expect("a profile");
    fs::write(home.path().join("file"), "").expect("a file");
    let reply = |line: String| {
        let mut command = world::command();
        command.env_remove("QUORATE_PROFILE").env("XDG_CONFIG_HOME", home.path());
        command.args(line.split_whitespace()).current_dir(home.path()).stdin(Stdio::null());
        let output = command.output().expect("it runs");
        let json: Value = serde_json::from_slice(&output.stdout).expect(&line);
        (output.status.code(), json, String::from_utf8(output.stderr).expect("text"))
    };
    for (old, shown, arguments) in SPELLINGS {
        for global in ["--json", "--json --profile default"] {
            let [before, after] =
                [old, shown].map(|it| reply(format!("{global} {it} {arguments}")));
            assert_eq!(before, after, "{shown}");
        }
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
    assert_eq!(check("proposal list --key-operations", 0).0, check("order list", 0).0);
    assert_eq!(
        check(&format!("proposal show {short}"), 5).0,
        check(&format!("order show {id}"), 5).0
    );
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
