//! Message signing from the command line, with signatures verified by independent libraries.

use std::{fs, path::Path};

use alloy_primitives::{Address as EthereumAddress, eip191_hash_message, hex::FromHex as _};
use bitcoin::secp256k1::{
    Message, Secp256k1,
    ecdsa::{RecoverableSignature, RecoveryId},
};
use ed25519_dalek::{Signature, VerifyingKey};
use quorate_founding::sample::{SampleAsset, SampleWallet};
use serde_json::Value;

use crate::{
    verbs::{ok, quorate},
    world::start_cluster,
};

const ETHER: u64 = 1_000_000_000_000_000_000;
const TEXT: &str = "This address is ours.";

fn wallet(id: &str, key_id: [u8; 32], path: &str, chain: &str, payee: &str) -> SampleWallet {
    SampleWallet {
        id: id.to_owned(),
        key_id,
        path: path.to_owned(),
        chain: chain.to_owned(),
        kinds: vec!["transfer", "message"],
        max_fee: 0,
        addresses: vec![("payee".to_owned(), payee.to_owned())],
        assets: vec![SampleAsset { name: "native".to_owned(), daily: ETHER, large: ETHER }],
        lock: "1s".to_owned(),
        window: "24h".to_owned(),
    }
}

/// Recovers the signer's address with a library that the signing side does not use.
fn signer(digest: [u8; 32], printed: &str) -> String {
    let bytes = <[u8; 65]>::from_hex(printed).expect("65 bytes");
    let id = RecoveryId::from_i32(i32::from(bytes[64]) - 27).expect("27 or 28");
    let signature = RecoverableSignature::from_compact(&bytes[..64], id).expect("r and s");
    let key =
        Secp256k1::new().recover_ecdsa(&Message::from_digest(digest), &signature).expect("a key");
    EthereumAddress::from_raw_public_key(&key.serialize_uncompressed()[1..]).to_checksum(None)
}

fn submit(dir: &Path, wallet: &str, what: [&str; 2]) -> Value {
    let name = format!("{wallet}{}", what[0]);
    let common = [
        "request",
        "submit",
        "--json",
        "--wallet",
        wallet,
        "--idempotency-key",
        &name,
        "--initiator",
        "backend",
        "--initiator-key",
        "client/initiator.key",
        "--wait",
        "60",
    ];
    let told = ok(&quorate(dir, &[&common[..], &what].concat()));
    assert_eq!(told["state"], "released");
    told
}

#[tokio::test(flavor = "multi_thread")]
async fn safe_confirmations_and_text_messages_are_signed() {
    let (cluster, _dir) = start_cluster().await;
    let ecdsa = cluster.create_key_of("ecdsa", "ecdsa").await.expect("a key");
    let ed25519 = cluster.create_key("solana").await.expect("a key");
    let mut sample = cluster.made().sample.clone();
    let payee = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";
    let nobody = bs58::encode([9; 32]).into_string();
    sample.wallets.extend([
        wallet("eth", ecdsa.id, "m/0/0", "ethereum:31337", payee),
        wallet(
            "btc",
            ecdsa.id,
            "m/1/0",
            "bitcoin:regtest",
            "bcrt1qw508d6qejxtdg4y5r3zarvary0c5xw7kygt080",
        ),
        wallet("sol", ed25519.id, "m", "solana:localnet", &nobody),
    ]);
    cluster.install(&sample).await.expect("the policy");
    let client = cluster.client("client").await.expect("a client");
    let own = client.wallet("eth").await.expect("the wallet").address;
    let dir = cluster.layout().root();

    // A Safe confirmation of a transfer to a listed address; the digest comes from ethers.
    let vectors = include_str!("../../policy/tests/data/messages.json");
    let vectors: Value = serde_json::from_str(vectors).expect("JSON");
    let safe = &vectors["typed"]["safe"];
    fs::write(dir.join("safe.json"), safe["data"].to_string()).expect("a file");
    let told = submit(dir, "eth", ["--tx", "safe.json"]);
    let digest = safe["digest"].as_str().expect("a digest");
    let digest = <[u8; 32]>::from_hex(digest).expect("32 bytes");
    let printed = told["message_signature"].as_str().expect("a signature");
    assert_eq!(signer(digest, printed), own);

    let told = submit(dir, "eth", ["--message", TEXT]);
    let printed = told["message_signature"].as_str().expect("a signature");
    assert_eq!(signer(eip191_hash_message(TEXT).0, printed), own);

    fs::write(dir.join("text"), format!("{TEXT}\r\n")).expect("a file");
    let told = submit(dir, "btc", ["--message-file", "text"]);
    let printed = told["message_signature"].as_str().expect("a signature");
    assert!(printed.starts_with("smpAk"), "two items of a witness: {printed}");

    let told = submit(dir, "sol", ["--message", TEXT]);
    let printed = told["message_signature"].as_str().expect("a signature");
    let signature = bs58::decode(printed).into_vec().expect("base58");
    let message = [b"\xffsolana offchain\0\0\x15\0", TEXT.as_bytes()].concat();
    VerifyingKey::from_bytes(&ed25519.solana().expect("a key"))
        .and_then(|key| key.verify_strict(&message, &Signature::from_slice(&signature)?))
        .expect("the wallet's signature");
}
