//! Pins the addresses, rendered lines, signing tasks and signed bytes of every chain fixture.
//!
//! Rendered lines are signed by approvers and compared between nodes, so a change breaks pending
//! approvals and rolling upgrades. `data/pinned.txt` holds one digest per fixture. After adding a
//! fixture, run this test with `QUORATE_WRITE_PINS=1` and check that the file only gains lines.

use std::fmt::Write as _;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use quorate_policy::chain::{Address, Asset, Chain, Family};
use quorate_policy::reading::legacy::decode_v1;
use quorate_policy::transaction::{Hash, RootKey, Scheme, WalletKeys, assemble};
use quorate_policy::transaction_hash::transaction_hash;
use quorate_policy::{address, message};
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use crate::chains::bitcoin_wallets::Account;
use crate::chains::keys::Local;
use crate::chains::psbt::Case;

/// Every fixture is decoded on all of these, so that refusals of the wrong chain are pinned too.
const CHAINS: [&str; 6] = [
    "bitcoin:mainnet",
    "bitcoin:regtest",
    "ethereum:1",
    "ethereum:31337",
    "solana:devnet",
    "solana:mainnet",
];
const SCHEMES: [Scheme; 3] = [Scheme::Bip340, Scheme::Ecdsa, Scheme::Ed25519];

fn json(text: &str) -> Value {
    serde_json::from_str(text).unwrap()
}

fn bytes(value: &Value) -> Vec<u8> {
    hex::decode(value.as_str().unwrap()).unwrap()
}

fn keys(scheme: Scheme) -> RootKey {
    let public_key = match scheme {
        Scheme::Ed25519 => vec![1; 32],
        _ => Local::new(scheme, 7).public_key_at(&[]).unwrap(),
    };
    RootKey { scheme, public_key }
}

/// Returns the `Debug` text of an error up to its first string, so that wording is not pinned.
fn variant(error: &dyn std::fmt::Debug) -> String {
    format!("{error:?}").split('"').next().unwrap().to_owned()
}

/// Describes everything that is derived from `raw` on each chain.
fn describe(raw: &[u8], keys: &dyn WalletKeys, path: &[u32]) -> String {
    let mut out = String::new();
    for name in CHAINS {
        let chain = Chain::parse(name).unwrap();
        let Ok(decoded) = decode_v1(chain, raw, keys, path) else {
            assemble(chain, raw, keys, path, &[]).unwrap_err();
            writeln!(out, "{chain} refused").unwrap();
            continue;
        };
        let conflicts: Vec<_> = decoded.conflicts.iter().map(|key| key.digest()).collect();
        let (fee, rent) = (decoded.fee_max, decoded.rent);
        writeln!(out, "{chain} {fee} {rent} {conflicts:?} {:?}", decoded.transfers).unwrap();
        writeln!(out, "{:?} {:?}", decoded.rendering, decoded.tasks).unwrap();
        let signatures = decoded.tasks.iter().map(|task| match task.hash {
            Hash::Keccak256 => vec![1; 65],
            _ => vec![1; 64],
        });
        let signatures: Vec<_> = signatures.collect();
        let signed = assemble(chain, raw, keys, path, &signatures).unwrap();
        let printed = message::printed(chain.family(), &signed);
        writeln!(out, "{printed} {:?}", transaction_hash(chain, &signed)).unwrap();
        for wrong in [Vec::new(), vec![vec![1; 63]; signatures.len()]] {
            let error = assemble(chain, raw, keys, path, &wrong).unwrap_err();
            writeln!(out, "{}", variant(&error)).unwrap();
        }
    }
    out
}

fn solana(pin: &mut dyn FnMut(String, String)) {
    for (file, text) in [
        ("messages", include_str!("../data/solana/messages.json")),
        ("programs", include_str!("../data/solana/programs.json")),
    ] {
        let corpus = json(text);
        let keys = RootKey { scheme: Scheme::Ed25519, public_key: bytes(&corpus["wallet"]) };
        let describe = |case: &Value| describe(&bytes(&case["message"]), &keys, &[]);
        for case in corpus["good"].as_array().unwrap() {
            pin(format!("solana {file}: {}", case["name"].as_str().unwrap()), describe(case));
        }
        for group in ["refused", "mutated"] {
            if let Some(cases) = corpus[group].as_array() {
                pin(format!("solana {file}: all {group}"), cases.iter().map(describe).collect());
            }
        }
    }
}

fn bitcoin(pin: &mut dyn FnMut(String, String)) {
    for case in json(include_str!("../data/psbt/wallets.json")).as_array().unwrap() {
        let [name, scheme, psbt] =
            ["name", "scheme", "psbt"].map(|key| case[key].as_str().unwrap());
        let keys = Account::new(Scheme::parse(scheme).unwrap());
        let raw = BASE64_STANDARD.decode(psbt).unwrap();
        pin(format!("bitcoin: {name}"), describe(&raw, &keys, &[]));
    }
    for scheme in [Scheme::Bip340, Scheme::Ecdsa] {
        let case = Case::new(scheme);
        for version in [0, 2] {
            let name = format!("bitcoin: {} in PSBT version {version}", scheme.as_str());
            pin(name, describe(&case.maps(version).write(), &case.keys, &case.base));
        }
    }
}

fn ethereum(pin: &mut dyn FnMut(String, String)) {
    let keys = keys(Scheme::Ecdsa);
    for line in include_str!("data/ethereum.txt").lines() {
        let (name, raw) = line.split_once(' ').unwrap();
        pin(format!("ethereum: {name}"), describe(&hex::decode(raw).unwrap(), &keys, &[]));
    }
}

fn messages(pin: &mut dyn FnMut(String, String)) {
    let keys = SCHEMES.map(keys);
    let describe = |raw: &[u8]| keys.iter().map(|keys| describe(raw, keys, &[])).collect();
    let corpus = json(include_str!("../data/messages.json"));
    // The fixtures are permits of this key, that of EIP-712's example.
    let owner = k256::ecdsa::SigningKey::from_slice(&alloy_primitives::keccak256("cow").0).unwrap();
    let public_key = owner.verifying_key().to_sec1_point(true).as_bytes().to_vec();
    let owner = RootKey { scheme: Scheme::Ecdsa, public_key };
    for (name, case) in corpus["typed"].as_object().unwrap() {
        let raw = case["data"].to_string().into_bytes();
        let others: String = describe(&raw);
        pin(format!("typed data: {name}"), self::describe(&raw, &owner, &[]) + &others);
    }
    for (name, text) in [
        ("empty", String::new()),
        ("two lines", "Sign in to example.com\nNonce: 8f2c".to_owned()),
        ("not ASCII", "\u{e9}\u{6d4b}".to_owned()),
        ("control character", "a\u{7}".to_owned()),
        ("32 bytes of one case", "a".repeat(32)),
        ("32 bytes of both cases", "aB".repeat(16)),
        ("long", "x".repeat(1_300)),
        ("too long", "x".repeat(60_000)),
    ] {
        for family in [Family::Bitcoin, Family::Ethereum, Family::Solana] {
            let raw = message::from_text(family, &text);
            let (_, cut) = raw.split_last().unwrap();
            let all: [String; 3] = [hex::encode(&raw), describe(&raw), describe(cut)];
            pin(format!("text for {family:?}: {name}"), all.concat());
        }
    }
    pin("typed data: its digest".to_owned(), describe(&[&[0x19, 1][..], &[7; 64]].concat()));
}

fn addresses(pin: &mut dyn FnMut(String, String)) {
    for name in CHAINS.into_iter().chain(["bitcoin:signet", "bitcoin:testnet", "solana:localnet"]) {
        let chain = Chain::parse(name).unwrap();
        let mut out = String::new();
        for scheme in SCHEMES {
            for key in SCHEMES.map(keys) {
                let address = address::at(chain, scheme, &key.public_key);
                writeln!(out, "{address:?}").unwrap();
                let Ok(address) = address else { continue };
                let is_on = CHAINS.map(|other| address.is_on(Chain::parse(other).unwrap()));
                let text = address.to_string();
                for text in [text.to_lowercase(), text.to_uppercase(), text.replace('a', "A"), text]
                {
                    let assets = ["erc20", "spl"].map(|it| Asset::read(&format!("{it}:{text}")));
                    writeln!(out, "{is_on:?} {:?} {assets:?}", Address::read(&text)).unwrap();
                }
            }
        }
        pin(format!("addresses on {chain}"), out);
    }
}

#[test]
fn fixtures_decode_as_released() {
    let mut lines = Vec::new();
    let mut pin = |name: String, description: String| {
        lines.push(format!("{} {name}", hex::encode(&Sha256::digest(description)[..8])));
    };
    for group in [addresses, bitcoin, ethereum, messages, solana] {
        group(&mut pin);
    }
    lines.sort_by(|one, other| one.get(16..).cmp(&other.get(16..)));
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/chains/data/pinned.txt");
    if std::env::var_os("QUORATE_WRITE_PINS").is_some() {
        std::fs::write(path, lines.join("\n") + "\n").unwrap();
    }
    let pinned = std::fs::read_to_string(path).unwrap();
    let changed: Vec<_> = lines.iter().filter(|line| !pinned.contains(*line)).collect();
    assert!(changed.is_empty(), "these fixtures decode differently: {changed:#?}");
    assert_eq!(pinned.lines().count(), lines.len(), "a pinned fixture is missing");
}
