//! One secret under two key ids, on a main network and on a test network.

use std::{fs, path::Path};

use ed25519_dalek::SigningKey;
use quorate_demo::transactions::solana::transfer;

use crate::{
    opaque::{import, signer, submit},
    readings::faulty,
    verbs::{assert_output, expect_exit, run},
    world::{PAYEE, poll, start_cluster},
};

const SEED: [u8; 32] = [5; 32];
const CONFLICT: &str = "wallet devnet on solana:devnet shares its secret key";
const SIGNED_VERSION: &str = "next.toml --statement alice.policy --statement bob.policy";

fn wallet(network: &str, key_id: &[u8]) -> String {
    let key_id = hex::encode(key_id);
    format!(
        "\n[[wallet]]\nid = '{network}'\nkey_id = '{key_id}'\nchain = 'solana:{network}'\nkinds = ['transfer']\nmax_fee = '5000'\n\
         [[rule]]\nid = '{network}'\neffect = 'allow'\nmatch = {{ wallet = '{network}' }}\n"
    )
}

fn sign_next_version(dir: &Path, added: &str) {
    expect_exit(&run(dir, "policy edit next.toml --no-editor"), 0);
    let draft = fs::read_to_string(dir.join("next.toml")).expect("the draft");
    fs::write(dir.join("next.toml"), draft + added).expect("a file");

    for person in ["alice", "bob"] {
        let line = format!("policy sign next.toml --yes --out {person}.policy {}", signer(person));
        assert_output(&run(dir, &line), 0, "has an imported key");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_test_wallet_on_a_mainnet_secret_is_refused_and_signs_nothing_if_it_is_in_force() {
    let (mut cluster, _dir) = start_cluster().await;
    let dir = &cluster.layout().root().to_owned();
    fs::write(dir.join("seed"), hex::encode(SEED)).expect("a file");
    let real = import(&mut cluster, "real", "--seed-file seed").await;
    let rehearsal = import(&mut cluster, "rehearsal", "--seed-file seed").await;

    let mut sample = cluster.made().sample.clone();
    sample.loosen_delay = "0s".to_owned();
    faulty::install_first(&cluster, &(sample.render() + &wallet("mainnet", &real))).await;
    sign_next_version(dir, &wallet("devnet", &rehearsal));

    for line in [
        format!("proposal open next.toml --yes {}", signer("alice")),
        format!("policy activate {SIGNED_VERSION}"),
        format!("node order {SIGNED_VERSION} --config node-1/node.toml --yes"),
    ] {
        assert_output(&run(dir, &line), 4, CONFLICT);
    }

    // Two nodes apply the version, as older builds would. The other parties must follow them.
    for node in [1, 2] {
        let line = format!("node accept {SIGNED_VERSION} --config node-{node}/node.toml --yes");
        expect_exit(&run(dir, &line), 0);
    }
    let client = cluster.client("operator").await.expect("a client");
    let versions = async || {
        let info = client.cluster_info().await.expect("the status");
        let nodes = info.nodes.into_iter().map(|node| node.status?.policy);
        Vec::from_iter(nodes.chain([info.policy]).map(|policy| policy.unwrap_or_default().version))
    };
    poll(versions, |versions| versions.iter().all(|version| *version == 2)).await;

    let address = SigningKey::from_bytes(&SEED).verifying_key().to_bytes();
    let pay = |wallet, lamports| {
        let payment = transfer(address, PAYEE, lamports, [9; 32]).expect("a transfer");
        submit(dir, wallet, (wallet, &payment), "--wait 60 --tx")
    };
    expect_exit(&pay("mainnet", 1), 0);
    let refused = pay("devnet", 2);
    assert_output(&refused, 4, CONFLICT);
    assert_output(&refused, 4, "quorate key create");
    let on_mainnet = run(dir, "key address rehearsal --chain solana:mainnet");
    assert_output(&on_mainnet, 3, "cannot get a wallet on solana:mainnet");
    assert!(!expect_exit(&run(dir, "key address rehearsal"), 0).contains("mainnet"));
}
