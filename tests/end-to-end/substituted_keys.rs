//! A signer notices keys that the author of a policy has substituted.

use std::{fs, path::Path};

use quorate_founding::sample::{Sample, SampleWallet};
use quorate_policy::{credential::CredentialKey, passkey::SoftwareAuthenticator};
use serde_json::Value;

use crate::{
    verbs::run,
    world::{PAYEE, WALLET, start_cluster, until_confirmed},
};

const BOB: &str = "--person bob --credential key --signing-key people/bob.key --yes --json";

/// Has bob run a command on this text, and returns its exit code and its reply.
fn run_on_policy(dir: &Path, command: &str, text: &str) -> (Option<i32>, String) {
    fs::write(dir.join("first.toml"), text).expect("written");
    let output = run(dir, &format!("{command} {BOB}"));
    let reply: Value = serde_json::from_slice(&output.stdout).expect("one object");
    (output.status.code(), reply.to_string())
}

#[tokio::test(flavor = "multi_thread")]
async fn substituted_keys_in_a_first_policy_are_refused_or_named() {
    let (mut cluster, _dir) = start_cluster().await;
    let root = &cluster.layout().root().to_owned();
    let key = cluster.create_key(WALLET).await.expect("a key");
    let mut honest = cluster.made().sample.clone();
    honest.wallets.push(SampleWallet::solana(WALLET, key.id, ("payee", PAYEE), (1_000, 1), "0s"));
    let edited = |edit: &dyn Fn(&mut Sample)| {
        let mut sample = honest.clone();
        edit(&mut sample);
        sample.render()
    };
    let sign = |flags: &str, text: &str| {
        let (exit, reply) =
            run_on_policy(root, &format!("policy sign first.toml --out consent{flags}"), text);
        assert_eq!(exit, Some(0), "{reply}");
        reply
    };
    until_confirmed(&cluster, WALLET, 3).await;
    let reply = sign("", &honest.render());
    assert!(!reply.contains("first governor") && !reply.contains("new key"), "{reply}");

    let other = ed25519_dalek::SigningKey::from_bytes(&[7; 32]).verifying_key();
    let other = CredentialKey::Ed25519(other.to_bytes());
    let device = SoftwareAuthenticator::new(&[8; 32], "example.org", "https://example.org");
    let passkey = CredentialKey::from(device.expect("a device").passkey());
    let added = |key: &CredentialKey| {
        edited(&|it| it.people[2].credentials.push(("spare".to_owned(), key.clone())))
    };
    let renamed = |key: Option<&CredentialKey>| {
        edited(&|it| {
            "caro1".clone_into(&mut it.people[2].id);
            it.people[2].credentials[0].1 = key.unwrap_or(&it.people[2].credentials[0].1).clone();
        })
    };
    let machine = format!("\n[[machine]]\nid = \"carol\"\nkey = \"{other}\"\n");
    for (text, problem) in [
        (edited(&|it| it.people[2].credentials[0].1 = other.clone()), "not their key"),
        (edited(&|it| it.people[2].credentials[0].1 = passkey.clone()), "not their key"),
        (added(&other), "not their key"),
        (renamed(None), "caro1 has the key of first governor carol"),
        (edited(&|it| it.people.truncate(2)) + &machine, "a machine or service"),
    ] {
        for command in ["policy sign first.toml --out refused", "proposal open first.toml"] {
            let (exit, reply) = run_on_policy(root, command, &text);
            assert!(exit == Some(3) && reply.contains(problem), "{reply}");
        }
        assert!(!root.join("refused").exists());
    }

    let forged = edited(&|it| it.wallets[0].key_id = [9; 32]);
    for (flags, text, warning) in [
        ("", added(&passkey), "carol has the passkey spare"),
        ("", renamed(Some(&other)), "first governor carol cannot sign"),
        ("", renamed(Some(&other)), "caro1 is not a first governor"),
        ("", forged.clone(), "only 0 of the 2 required nodes"),
        (" --as client", forged, "only 0 of the 2 required nodes"),
        (" --as client", honest.render(), "this certificate cannot verify"),
        (" --cluster nowhere.toml", honest.render(), "cannot check the first governors' keys"),
    ] {
        let reply = sign(flags, &text);
        assert!(reply.contains(warning), "{warning}: {reply}");
    }

    let add = format!(
        "wallet add cold --draft draft.toml --from-key {} --chain solana:devnet --json",
        "09".repeat(32)
    );
    fs::write(root.join("draft.toml"), honest.render()).expect("written");
    let reply = run(root, &format!("{add} --daily-limit 9~SOL --approve-above 1~SOL")).stdout;
    let reply = String::from_utf8_lossy(&reply);
    assert!(reply.contains("wallet cold has the new key"), "{reply}");

    cluster.crash_coordinator().expect("the process was running");
    assert!(sign("", &honest.render()).contains("the nodes cannot be asked"));
}
