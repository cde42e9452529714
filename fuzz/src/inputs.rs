//! Transaction files as users supply them: the client's test inputs, in various encodings.

use std::collections::BTreeMap;

use base64::prelude::*;
use quorate_client::admin::Wallet;
use quorate_policy::transaction::{Scheme, WalletKeys as _};
use quorate_proto::keys::DerivationPath;

use crate::wallet::Keys;

/// Lines of `name hex`; the file records their origin.
const FILES: &str = include_str!("../../clients/rust/tests/data/inputs.txt");

/// The files by name.
///
/// # Panics
/// If one is not in hexadecimal.
#[must_use]
pub fn files() -> BTreeMap<&'static str, Vec<u8>> {
    let lines = FILES.lines().filter(|line| !line.starts_with('#'));
    let pairs = lines.filter_map(|line| line.split_once(' '));
    pairs.map(|(name, digits)| (name, bytes(digits))).collect()
}

fn bytes(digits: &str) -> Vec<u8> {
    let places = (0..digits.len()).step_by(2);
    places.map(|at| u8::from_str_radix(&digits[at..at + 2], 16).expect("hexadecimal")).collect()
}

/// A wallet on each chain.
///
/// # Panics
/// If the root has no key.
#[must_use]
pub fn wallets() -> [Wallet; 3] {
    let root = Keys::new(Scheme::Ecdsa).public_key_at(&[]).expect("a key");
    let solana = files()["sol-wallet"].clone();
    [
        ("bitcoin:regtest", "ecdsa", root.clone()),
        ("ethereum:31337", "ecdsa", root),
        ("solana:localnet", "ed25519", solana),
    ]
    .map(|(chain, scheme, public_key)| Wallet {
        id: "hot".to_owned(),
        chain: chain.to_owned(),
        key_id: [7; 32],
        scheme: scheme.to_owned(),
        path: DerivationPath::default(),
        key: None,
        public_key,
        address: String::new(),
        ready: true,
    })
}

/// One transaction of each kind, each in a different encoding.
#[must_use]
pub fn forms() -> BTreeMap<String, Vec<u8>> {
    let files = files();
    let hex = |name: &str| {
        let digits = files[name].iter().map(|byte| format!("{byte:02x}"));
        digits.collect::<String>()
    };
    let base64 = |name: &str| BASE64_STANDARD.encode(&files[name]);
    let folded = |text: String| {
        let lines = text.as_bytes().chunks(64).map(String::from_utf8_lossy);
        lines.map(|line| format!("{line}\r\n")).collect::<String>()
    };
    let wide = |text: String| text.encode_utf16().flat_map(u16::to_le_bytes).collect();

    let seeds: [(&str, Vec<u8>); 15] = [
        ("btc-raw", files["btc-psbt"].clone()),
        ("btc-base64-folded", folded(base64("btc-psbt")).into()),
        ("btc-signed-hex", hex("btc-signed").into()),
        ("btc-bare", files["btc-bare"].clone()),
        ("eth-1559-0x", format!("0x{}\n", hex("eth-1559-payload")).into()),
        (
            "eth-1559-empty-signature",
            files["eth-1559-empty-signature"].clone(),
        ),
        (
            "eth-2930-quoted",
            format!("\u{201c}{}\u{201d}", hex("eth-2930-payload")).into(),
        ),
        ("eth-legacy-utf16", wide(hex("eth-legacy-payload"))),
        ("eth-legacy-signed", files["eth-legacy-signed"].clone()),
        ("sol-message", files["sol-message"].clone()),
        (
            "sol-among-text",
            format!(
                "\nBlockhash: 11111111111111111111111111111111\nMessage: {}\nAbsent Signers (Pubkey):\n",
                base64("sol-message")
            )
            .into(),
        ),
        (
            "sol-in-json",
            format!("{{\"fee\":0.00001,\"tx\": \"{}\"}}", base64("sol-unsigned")).into(),
        ),
        (
            "sol-url-alphabet",
            BASE64_URL_SAFE_NO_PAD.encode(&files["sol-v0-message"]).into(),
        ),
        ("sol-sponsored", files["sol-sponsored"].clone()),
        (
            "two-at-once",
            format!("{}\n{}\n", hex("sol-message"), hex("sol-v0-message")).into(),
        ),
    ];

    let named = seeds.map(|(name, bytes)| (name.to_owned(), bytes));
    named.into()
}
