//! `quorate backup recover` with the exit kits that release 5a494c80 stored.

use std::{fs, path::Path};

use alloy_primitives::Address;
use base64::{
    Engine as _,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use bitcoin::{
    CompressedPublicKey, Network, NetworkKind, PrivateKey,
    bip32::{ChainCode, ChildNumber, Fingerprint, Xpriv, Xpub},
    secp256k1::{PublicKey, Secp256k1},
};
use ed25519_dalek::{Signature, VerifyingKey};
use quorate_core::{identity::ExchangeKey, party::wallet::ExitKit};
use quorate_testkit::archives;
use serde_json::Value;
use tempfile::TempDir;

use crate::{leave::assert_refused, verbs::run_ok};

/// The exit key with which the archive was made.
const EXIT_KEY: [u8; 32] = [9; 32];

const ETH_KIT: &str = "--exit-kit wallets/eth.kit --exit-key exit.key";

/// Unpacks the archive, and writes its exit key in hexadecimal to `exit.key`.
fn released_kits() -> TempDir {
    let dir = tempfile::tempdir().expect("a temporary directory");
    archives::unpack("wallets-5a494c80", dir.path());
    write(dir.path(), "exit.key", hex::encode(EXIT_KEY));
    dir
}

fn write(dir: &Path, file: &str, contents: impl AsRef<[u8]>) {
    fs::write(dir.join(file), contents).expect("written");
}

fn read_text(dir: &Path, file: &str) -> String {
    fs::read_to_string(dir.join(file)).expect(file)
}

fn read_kit(dir: &Path, name: &str) -> ExitKit {
    let bytes = fs::read(dir.join(format!("wallets/{name}.kit"))).expect("a file");
    ExitKit::decode(&bytes).expect("a kit")
}

fn recover(dir: &Path, options: &str) -> Value {
    run_ok(dir, &format!("backup recover {options}"))
}

/// Returns the extended public key of the wallet `eth`.
fn root_xpub(dir: &Path) -> Xpub {
    let kit = read_kit(dir, "eth");
    Xpub {
        network: NetworkKind::Main,
        depth: 0,
        parent_fingerprint: Fingerprint::default(),
        child_number: ChildNumber::from(0),
        public_key: PublicKey::from_slice(&kit.public().public_key()).expect("a key"),
        chain_code: ChainCode::from(*kit.public().chain_code()),
    }
}

/// Derives the key of the wallet `eth` at `m/0/INDEX` with rust-bitcoin.
fn child_key(dir: &Path, index: u32) -> PublicKey {
    let path = [0, index].map(ChildNumber::from);
    root_xpub(dir).derive_pub(&Secp256k1::new(), &path).expect("a child").public_key
}

fn evm_address(dir: &Path, index: u32) -> Address {
    Address::from_raw_public_key(&child_key(dir, index).serialize_uncompressed()[1..])
}

/// Returns the key of the wallet `sol` at `m/0/0`, under which its device signs.
fn solana_key(dir: &Path) -> VerifyingKey {
    let child = read_kit(dir, "sol").public().derive(&"m/0/0".parse().expect("a path"));
    VerifyingKey::try_from(child.expect("a child").public_key.as_slice()).expect("a key")
}

#[test]
fn secp256k1_children_equal_those_of_rust_bitcoin() {
    let dir = released_kits();
    let dir = dir.path();
    let curve = Secp256k1::new();

    let child = child_key(dir, 0);
    let address = bitcoin::Address::p2wpkh(&CompressedPublicKey(child), Network::Bitcoin);
    let wallet = format!("--chain bitcoin:mainnet --path m/0/0 --expect-address {address}");
    recover(dir, &format!("{ETH_KIT} {wallet} --out btc"));
    let main = PrivateKey::from_wif(read_text(dir, "btc/main.wif").trim()).expect("a key");
    assert_eq!(main.public_key(&curve).inner, child);

    let descriptor = read_text(dir, "btc/descriptor.txt");
    let xprv = descriptor.split(['(', '/']).nth(1).expect("a key");
    let xprv: Xpriv = xprv.parse().expect("an extended key");
    assert_eq!(Xpub::from_priv(&curve, &xprv), root_xpub(dir));

    let wallet = format!("--path m --children m/0/0-2 --expect-address {}", evm_address(dir, 1));
    recover(dir, &format!("{ETH_KIT} --chain ethereum:1 {wallet} --out eth"));
    for index in 0..=2 {
        let keystore = read_text(dir, &format!("eth/{index}.json"));
        let keystore: Value = serde_json::from_str(&keystore).expect("JSON");
        assert_eq!(keystore["address"], hex::encode(evm_address(dir, index)));
    }

    // `key import` reads every file back.
    for (file, expected, path) in [
        ("btc/main.wif", address.to_string(), "m"),
        ("btc/descriptor.txt", address.to_string(), "m/0/0"),
        ("btc/descriptors.json", address.to_string(), "m/0/0"),
        ("eth/1.json --passphrase-file eth/passphrase.txt", evm_address(dir, 1).to_string(), "m"),
    ] {
        let source = format!("--scheme ecdsa --secret-file {file} --expect-address {expected}");
        let shown = run_ok(dir, &format!("key import old --dry-run {source}"));
        assert_eq!(shown["matched_address"]["path"], path, "{file}");
    }
}

#[test]
fn an_ed25519_child_signs_a_solana_sweep() {
    let dir = released_kits();
    let dir = dir.path();
    let key = solana_key(dir);
    let address = bs58::encode(key.as_bytes()).into_string();
    write(dir, "balances.csv", format!("address,amount\n{address},1000000000\n"));

    // The public key of the scalar 7.
    let other = "DQkurkeUr1yjS59aHLwwk68JBymnGN6yNjUuTvyw5m28";
    let source = "--exit-kit wallets/sol.kit --exit-key exit.key";
    let wallet = format!("--chain solana:mainnet --path m/0/0 --expect-address {address}");
    let sweep = format!("--balances balances.csv --to {other} --blockhash {other}");
    recover(dir, &format!("{source} {wallet} {sweep} --out sweep"));

    let call = read_text(dir, "sweep/transaction-1.json");
    let call: Value = serde_json::from_str(&call).expect("JSON");
    let transaction = STANDARD.decode(call["params"][0].as_str().expect("text")).expect("base64");
    assert_eq!(transaction[0], 1, "the number of signatures");
    let (signature, message) = transaction[1..].split_first_chunk::<64>().expect("a signature");
    key.verify_strict(message, &Signature::from_bytes(signature)).expect("a valid signature");
}

#[test]
fn a_changed_chain_code_is_caught() {
    let dir = released_kits();
    let dir = dir.path();
    let solana_address = bs58::encode(solana_key(dir).as_bytes()).into_string();

    for (name, chain, child) in [
        ("eth", "ethereum:1", evm_address(dir, 0).to_string()),
        ("sol", "solana:mainnet", solana_address),
    ] {
        let kit = read_kit(dir, name);
        let mut bytes = kit.encode();
        let at = bytes.windows(32).position(|it| it == kit.public().chain_code());
        bytes[at.expect("the chain code")] ^= 1;
        write(dir, "changed.kit", bytes);

        // The root key does not depend on the chain code, so its address confirms nothing.
        let source = format!("--exit-kit changed.kit --exit-key exit.key --chain {chain}");
        let root = recover(dir, &format!("{source} --path m --dry-run"));
        let root = root["address"].as_str().expect("an address");

        let unconfirmed = "an exit kit does not authenticate the chain code";
        for (options, code, cause) in [
            ("--path m/0/0".to_owned(), 2, unconfirmed),
            (format!("--path m --children m/0/0-1 --expect-address {root}"), 2, unconfirmed),
            (format!("--path m/0/0 --expect-address {child}"), 11, "another copy of the kit"),
        ] {
            assert_refused(dir, &format!("{source} {options}"), code, cause);
        }
    }
}

#[test]
fn kits_and_exit_keys_open_as_people_save_them() {
    let dir = released_kits();
    let dir = dir.path();
    let address = evm_address(dir, 0);
    let assert_opens = |source: &str| {
        let wallet = format!("--chain ethereum:1 --path m/0/0 --expect-address {address}");
        recover(dir, &format!("{source} {wallet} --dry-run"));
    };
    let utf16 = |text: &str| -> Vec<u8> {
        format!("\u{feff}{text}\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect()
    };

    let kit = read_kit(dir, "eth").encode();
    let (text, digits) = (URL_SAFE_NO_PAD.encode(&kit), hex::encode(EXIT_KEY));
    let lines: Vec<_> = text.as_bytes().chunks(76).map(String::from_utf8_lossy).collect();
    let saved: [(Vec<u8>, Vec<u8>); 5] = [
        (text.clone().into(), format!("0x{digits}\n").into()),
        (format!("\u{feff}{}\r\n", lines.join(" \r\n")).into(), "0909 0909\r\n".repeat(8).into()),
        (format!("\"{text}\"\n").into(), format!("\"0X{digits}\"").into()),
        (STANDARD.encode(&kit).into(), format!("\u{feff}{digits}").into()),
        (utf16(&text), utf16(&digits)),
    ];
    for (kit, key) in saved {
        write(dir, "saved.kit", kit);
        write(dir, "saved.key", key);
        assert_opens("--exit-kit saved.kit --exit-key saved.key");
    }

    // The file of `backup keygen`, and its printed parts.
    let key = ExchangeKey::dangerous_from_bytes(&EXIT_KEY.into()).expect("a key");
    quorate_node_cli::backup::recovery::write(&dir.join("keygen.key"), &key, None)
        .expect("written");
    run_ok(dir, "backup split --recovery-key keygen.key --parts 2 --needed 2 --out parts");
    assert_opens("--exit-kit wallets/eth.kit --exit-key keygen.key");
    assert_opens("--exit-kit wallets/eth.kit --part parts/part-1.txt --part parts/part-2.txt");
}

#[test]
fn bad_kits_and_exit_keys_are_named_and_nothing_is_written() {
    let dir = released_kits();
    let dir = dir.path();
    let mut kit = read_kit(dir, "eth").encode();
    write(dir, "empty.kit", "");
    write(dir, "cut.kit", &URL_SAFE_NO_PAD.encode(&kit)[..40_000]);
    // The first backup follows the package and its own length, and starts with its version.
    let challenge = 1 + 4 + read_kit(dir, "eth").public().encode().len() + 4 + 1;
    kit[challenge + 16] ^= 1;
    write(dir, "damaged.kit", kit);
    write(dir, "short.key", &hex::encode(EXIT_KEY)[1..]);
    write(dir, "large.key", "ff".repeat(32));
    run_ok(dir, "backup keygen --out other.key");

    for (kit, key, code, cause) in [
        ("empty.kit", "exit.key", 3, "empty.kit is not a complete exit kit"),
        ("cut.kit", "exit.key", 3, "cut.kit is not a complete exit kit"),
        ("exit.key", "exit.key", 3, "exit.key is not a complete exit kit"),
        ("damaged.kit", "exit.key", 7, "or is damaged"),
        ("wallets/eth.kit", "other.key", 7, "made for another exit key"),
        ("wallets/eth.kit", "short.key", 3, "does not contain 64 hexadecimal digits"),
        ("wallets/eth.kit", "large.key", 3, "is not a secret exit key"),
        ("wallets/sol.kit", "exit.key", 3, "scheme is ed25519"),
    ] {
        let options = format!("--exit-kit {kit} --exit-key {key} --chain ethereum:1 --path m");
        assert_refused(dir, &options, code, cause);
    }
}
