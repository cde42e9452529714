//! Seeds of the `reserve_proof` target.

use bitcoin::secp256k1::{Message, Secp256k1, SecretKey};
use ed25519_dalek::{Signer as _, SigningKey};
use quorate_policy::transaction::{Hash, RootKey, Scheme, Task, assemble, decode};
use quorate_policy::{address, chain::Chain, message};
use quorate_watcher::{RESERVES_STATEMENT, ReserveProof, ReserveReport};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use crate::{Seeds, named};

pub fn seeds() -> Seeds {
    let [first, second] = [1, 2].map(|number| {
        let mut account = account("bitcoin:regtest", "ecdsa", number);
        account["block_hash"] = "ab".repeat(32).into();
        account["coins"] =
            json!([{"txid": "cd".repeat(32), "vout": number, "amount": "5", "height": 8}]);
        account
    });
    let mut ethereum = account("ethereum:1", "ecdsa", 1);
    ethereum["block_hash"] = format!("0x{}", "ab".repeat(32)).into();
    let token = json!({"asset": format!("erc20:0x{}", "33".repeat(20)), "amount": "9".repeat(77)});
    ethereum["holdings"].as_array_mut().expect("holdings").push(token);
    let all = [first, second, ethereum, account("solana:mainnet", "ed25519", 1)];
    named([
        ("all-chains", proof(&all)),
        ("bitcoin", proof(&all[..2])),
        ("ethereum", proof(&all[2..3])),
        ("solana", proof(&all[3..])),
    ])
}

fn proof(accounts: &[Value]) -> Vec<u8> {
    let json = json!({
        "format": "quorate/reserves/v1", "statement": RESERVES_STATEMENT, "challenge": "audit",
        "accounts": accounts,
    });
    let proof = ReserveProof::parse(&json.to_string()).expect("a proof");
    assert_eq!(ReserveReport::offline(&proof, Some("audit")).problems, [""; 0]);
    serde_json::to_vec(&proof).expect("JSON")
}

fn account(chain_name: &str, scheme_name: &str, seed: u8) -> Value {
    let chain = Chain::parse(chain_name).expect("a chain");
    let scheme = Scheme::parse(scheme_name).expect("a scheme");
    let ed25519 = SigningKey::from_bytes(&[seed; 32]);
    let ecdsa = SecretKey::from_slice(&[seed; 32]).expect("a key");
    let public_key = match scheme {
        Scheme::Ed25519 => ed25519.verifying_key().to_bytes().to_vec(),
        _ => ecdsa.public_key(&Secp256k1::new()).serialize().to_vec(),
    };
    let address = address::at(chain, scheme, &public_key).expect("an address").to_string();
    let text =
        format!("Quorate proof of reserves v1. Address {address} on {chain}. Challenge: audit");
    let (key, raw) = (RootKey { scheme, public_key }, message::from_text(chain.family(), &text));
    let task = &decode(chain, &raw, &key, &[]).expect("a message").tasks[0];
    let signature = match scheme {
        Scheme::Ed25519 => ed25519.sign(&task.message).to_bytes().to_vec(),
        _ => sign_ecdsa(task, &ecdsa),
    };
    let assembled = assemble(chain, &raw, &key, &[], std::slice::from_ref(&signature));
    json!({
        "chain": chain_name, "address": address, "scheme": scheme_name,
        "public_key": hex::encode(&key.public_key), "message": text,
        "signature": message::printed(chain.family(), &assembled.expect("a signature")),
        "raw_signature": hex::encode(signature), "block": 9,
        "holdings": [{"asset": "native", "amount": "5"}], "coins": [],
    })
}

fn sign_ecdsa(task: &Task, key: &SecretKey) -> Vec<u8> {
    let digest = match task.hash {
        Hash::Keccak256 => alloy_primitives::keccak256(&task.message).0,
        _ => Sha256::digest(Sha256::digest(&task.message)).into(),
    };
    let signature = Secp256k1::new().sign_ecdsa_recoverable(&Message::from_digest(digest), key);
    let (id, bytes) = signature.serialize_compact();
    let id = (task.hash == Hash::Keccak256).then_some(u8::from(id.to_i32() == 1));
    bytes.into_iter().chain(id).collect()
}
