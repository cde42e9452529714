//! Key import: every node's operator must allow the exact key, and its derived keys stay the same.

use std::fs;

use bitcoin::bip32::{ChainCode, ChildNumber, DerivationPath, Xpriv, Xpub};
use bitcoin::hashes::{Hash as _, sha256};
use bitcoin::secp256k1::Secp256k1;
use bitcoin::{Address, KnownHrp};
use quorate_client::keys::path;
use serde_json::json;

use crate::fitness::backup_table;
use crate::verbs::{assert_output, ok, quorate, run, run_ok};
use crate::world::{reconfigure_nodes, start_cluster};

/// The first test vector of BIP 39.
const WORDS: &str =
    "abandon abandon abandon abandon abandon abandon abandon abandon abandon abandon abandon about";
const PATH: &str = "m/44'/60'/0'/0";

#[tokio::test(flavor = "multi_thread")]
async fn a_key_is_imported_where_every_operator_has_allowed_it() {
    let (mut cluster, _dir) = start_cluster().await;
    let root = cluster.layout().root().to_owned();
    let words = root.join("words.txt");
    fs::write(&words, WORDS).expect("a file");
    let words = words.to_str().expect("a path").to_owned();
    let import = |name: &str, more: &[&str]| {
        let mut args = vec!["key", "import", name, "--scheme", "ecdsa", "--json"];
        args.extend(["--mnemonic-file", &words, "--path", PATH]);
        args.extend(more);
        quorate(&root, &args)
    };
    // An independent derivation of the same key.
    let mnemonic = bip39::Mnemonic::parse_normalized(WORDS).expect("words");
    let master = Xpriv::new_master(bitcoin::NetworkKind::Main, &mnemonic.to_seed_normalized(""));
    let steps: DerivationPath = PATH.parse().expect("a path");
    let curve = Secp256k1::new();
    let account = master.and_then(|master| master.derive_priv(&curve, &steps));
    let account = Xpub::from_priv(&curve, &account.expect("a key"));

    if quorate_policy::chain::Chain::parse("tron:mainnet").is_ok() {
        let args = ["key", "import", "tron", "--scheme", "ecdsa", "--dry-run", "--json"];
        let source = ["--mnemonic-file", &words, "--path", "m/44'/195'/0'/0/0"];
        // From tronweb's `fromMnemonic`.
        let expected = ["--expect-address", "TUEZSdKsoDHQMeZwihtdoBiN46zxhGWYdH"];
        let shown = ok(&quorate(&root, &[args.as_slice(), &source, &expected].concat()));
        assert!(shown.to_string().contains(expected[1]), "{shown}");
    }
    let shown = ok(&import("old", &["--dry-run"]));
    let public_key = account.public_key.to_string();
    assert_eq!(shown["public_key"], public_key.as_str());
    let refused = import("old", &[]);
    assert!(!refused.status.success(), "no operator has allowed it");
    let said = String::from_utf8_lossy(&refused.stdout).into_owned()
        + &String::from_utf8_lossy(&refused.stderr);
    assert!(said.contains("has not allowed the import"), "{said}");

    reconfigure_nodes(&mut cluster, |text| format!("import = \"old-1 {public_key}\"\n{text}"))
        .await;
    let done = ok(&import("old-1", &[]));
    assert_eq!(done["public_key"], public_key.as_str());
    assert_eq!(done["imported"], true);
    assert_eq!(done["fit_for_funds"], false, "these nodes have no backups");
    assert!(done["addresses"] == json!([]) && done["chain_code"].is_null(), "{done}");
    assert_eq!(done["refreshed"], true, "the dealer's shares are refreshed");
    assert!(done["warning"].as_str().is_some_and(|text| text.contains("sign alone")));

    // Derived keys are unchanged: the public key and chain code are those of the original wallet.
    let client = cluster.client("operator").await.expect("an operator");
    let info = client.key("old-1").await.expect("the key");
    assert!(info.imported && info.epoch == 1);
    let key = quorate_client::PublicKey::decode(&info.public_package).expect("a record");
    let child = key.child(&path("m/7").expect("a path")).expect("a child");
    let seventh = account.derive_pub(&curve, &[ChildNumber::from(7)]).expect("a child");
    assert_eq!(hex::encode(child.public_key()), seventh.public_key.to_string());

    // The consent covers one key under one name, once.
    for name in ["old-1", "hot"] {
        assert!(!import(name, &[]).status.success());
    }

    // Imported as a Taproot key, it has its BIP 86 addresses.
    let backups = backup_table(&root);
    fs::create_dir(root.join("backups")).expect("a new folder");
    reconfigure_nodes(&mut cluster, |text| text.replacen("old-1 ", "tap ", 1) + &backups).await;
    let args = ["key", "import", "tap", "--scheme", "bip340", "--json"];
    let internal = account.public_key.x_only_public_key().0;
    let address = Address::p2tr(&curve, internal, None, KnownHrp::Mainnet).to_string();
    let more = ["--mnemonic-file", &words, "--path", PATH, "--expect-address"];
    let other = "bc1p5cyxnuxmeuwuvkwfem96lqzszd02n6xdcjrs20cac6yqjjwudpxqkedrcr";
    let refused = quorate(&root, &[args.as_slice(), &more, &[other]].concat());
    assert_eq!(refused.status.code(), Some(11), "another address");
    let done = ok(&quorate(&root, &[args.as_slice(), &more, &[address.as_str()]].concat()));
    assert_eq!(done["public_key"], public_key.as_str());
    let shown = run_ok(&root, "key address tap");
    assert_eq!(shown["addresses"][0]["address"], address.as_str());
    // Watch-only descriptors use the original wallet's extended key as their root.
    let top = Xpub {
        depth: 0,
        parent_fingerprint: bitcoin::bip32::Fingerprint::default(),
        child_number: ChildNumber::from(0),
        ..account
    };
    let receive = format!("tr([{}]{top}/0/*)#", top.fingerprint());
    for verb in ["address", "show"] {
        let told = run_ok(&root, &format!("key {verb} tap"));
        let watched = told["descriptors"]["bitcoin:mainnet"]["receive"].as_str();
        assert!(watched.is_some_and(|text| text.starts_with(&receive)), "{told}");
    }

    // A wrong mnemonic, a wrong path and a seed given in place of a scalar are refused before any
    // share is dealt.
    fs::write(root.join("wrong.txt"), WORDS.replace("about", "above")).expect("a file");
    fs::write(root.join("scalar.txt"), "ff".repeat(32)).expect("a file");
    let wrong = root.join("wrong.txt");
    let scalar = root.join("scalar.txt");
    let (wrong, scalar) = (wrong.to_str().expect("a path"), scalar.to_str().expect("a path"));
    for args in [
        &["--scheme", "ecdsa", "--mnemonic-file", wrong, "--path", PATH][..],
        &["--scheme", "ecdsa", "--mnemonic-file", &words, "--path", "m/x"],
        &["--scheme", "ed25519", "--mnemonic-file", &words, "--path", PATH],
        &["--scheme", "ed25519", "--secret-file", scalar],
    ] {
        let mut all = vec!["key", "import", "other"];
        all.extend(args);
        assert_eq!(quorate(&root, &all).status.code(), Some(3), "{args:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_public_key_of_a_bare_secret_reveals_no_new_deposit_addresses() {
    let (mut cluster, _dir) = start_cluster().await;
    let dir = &cluster.layout().root().to_owned();
    let curve = Secp256k1::new();
    let master = Xpriv::new_master(bitcoin::NetworkKind::Main, &[7; 32]).expect("a key");
    let secret = master.private_key.secret_bytes();
    fs::write(dir.join("secret"), hex::encode(secret)).expect("a file");
    fs::write(dir.join("xprv"), master.to_string()).expect("a file");

    let public = Xpub::from_priv(&curve, &master);
    let child_address = |chain_code: [u8; 32]| {
        let root = Xpub { chain_code: ChainCode::from(chain_code), ..public };
        let child = root.derive_pub(&curve, &[0, 3].map(ChildNumber::from)).expect("a child");
        Address::p2tr(&curve, child.to_x_only_pub(), None, KnownHrp::Mainnet)
    };
    let hashed = sha256::Hash::hash(&[&b"quorate/import/chain-code/v1\n"[..], &secret].concat());
    let import = |name: &str, options: &str| {
        run(dir, &format!("key import {name} --scheme bip340 --secret-file {options}"))
    };
    let old_address = child_address([0; 32]);
    let refused = import("old", &format!("secret --dry-run --expect-address {old_address}"));
    assert_output(&refused, 11, "pass --zero-chain-code");
    assert_output(&import("old", "xprv --dry-run --zero-chain-code"), 3, "leave it out");

    let mut key_id = String::new();
    for (name, option, chain_code) in
        [("new", "", hashed.to_byte_array()), ("old", "--zero-chain-code", [0; 32])]
    {
        reconfigure_nodes(&mut cluster, |text| {
            let rest = text.strip_prefix("import = ").and_then(|rest| rest.split_once('\n'));
            let rest = rest.map_or(text, |(_, rest)| rest);
            format!("import = \"{name} {}\"\n{rest}", public.public_key)
        })
        .await;
        let options = format!("secret {option} --expect-address {}", child_address(chain_code));
        assert_output(&import(name, &options), 0, "sign alone");

        let client = cluster.client("operator").await.expect("an operator");
        let info = client.key(name).await.expect("the key");
        let key = quorate_client::PublicKey::decode(&info.public_package).expect("a record");
        assert_eq!(*key.chain_code(), chain_code);
        key_id = hex::encode(key.id());
    }

    let add_wallet = |name: &str, key: &str, range: &str| {
        let amounts = "--daily-limit 2~BTC --approve-above 1~BTC";
        let wallet = format!("{name} --from-key {key} --chain bitcoin:mainnet {range}");
        run(dir, &format!("wallet add {wallet} {amounts} --draft {name}.toml"))
    };
    for (key, range) in [
        ("old", "--deposit-addresses"),
        ("old", "--children m/0/*"),
        (key_id.as_str(), "--deposit-addresses"),
    ] {
        assert_output(&add_wallet("public", key, range), 3, "anybody could list");
    }
    assert_output(&add_wallet("used", "old", "--children m/0/0-99"), 0, "used.toml");
    assert_output(&add_wallet("private", "new", "--deposit-addresses"), 0, "private.toml");
}
