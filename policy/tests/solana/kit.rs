//! Version 1, references, wrapped SOL, splits and merges, as `@solana/kit` builds them: see
//! `data/solana/README.md`.

use quorate_policy::chain::{Address, Chain};
use quorate_policy::context::{DecodeContext, SummaryVersion};
use quorate_policy::decode::request::decode_payload;
use quorate_policy::family::WalletRef;
use quorate_policy::solana::build::{self, Instruction};
use quorate_policy::solana::{self, OPEN, SolanaRefusal, Version};
use quorate_policy::transaction::{self, RootKey, Scheme, Transaction};
use quorate_policy::transaction_hash::transaction_hash;
use serde_json::{Value, json};

use super::{approval_of, bytes, wallet};

const CHAIN: Chain = Chain::SolanaDevnet;

fn corpus() -> (Value, RootKey) {
    let corpus = serde_json::from_str(include_str!("../data/solana/kit.json")).unwrap();
    let public_key = wallet(&corpus).to_vec();
    (corpus, RootKey { scheme: Scheme::Ed25519, public_key })
}

fn decode(message: &[u8], keys: &RootKey) -> Result<Transaction, String> {
    let context = DecodeContext::without_policy(SummaryVersion::V2);
    let wallet = WalletRef { chain: CHAIN, keys, path: &[], context };
    decode_payload(&wallet, message).map_err(|error| error.to_string())
}

fn good(corpus: &Value, name: &str) -> Vec<u8> {
    let mut cases = corpus["good"].as_array().unwrap().iter();
    bytes(&cases.find(|case| case["name"] == name).unwrap()["message"])
}

#[test]
fn kit_messages_decode_and_assemble_as_intended() {
    let (corpus, keys) = corpus();
    let cases = corpus["good"].as_array().unwrap();
    assert_eq!(cases.len(), 49);
    for case in cases {
        let (name, message) = (&case["name"], bytes(&case["message"]));
        let decoded = decode(&message, &keys).unwrap_or_else(|error| panic!("{name}: {error}"));
        let transfers = decoded.transfers.iter().map(|it| {
            let [from, to] = [it.from, it.to].map(|address| address.to_string());
            json!([it.kind.as_str(), it.asset.to_string(), from, to, it.amount.to_string()])
        });
        let found = json!({
            "transfers": transfers.collect::<Vec<_>>(),
            "fee_max": decoded.fee_max.to_string(),
            "rent": decoded.rent.to_string(),
        });
        assert_eq!(found, case["expected"], "{name}");
        let lines = decoded.rendering.join("\n");
        assert!(lines.contains(case["shown"].as_str().unwrap()), "{name}: {lines}");
        approval_of(&message, &decoded.rendering);

        let signed =
            transaction::assemble(CHAIN, &message, &keys, &[], &[bytes(&case["signature"])]);
        let signed = signed.unwrap();
        assert_eq!(signed, bytes(&case["transaction"]), "{name}");
        assert_eq!(json!(transaction_hash(CHAIN, &signed)), case["hash"], "{name}");
    }
}

#[test]
fn near_misses_are_refused_with_their_cause() {
    let (corpus, keys) = corpus();
    for case in corpus["refused"].as_array().unwrap() {
        let Err(error) = decode(&bytes(&case["message"]), &keys) else {
            panic!("{} is accepted", case["name"]);
        };
        for words in case["says"].as_str().unwrap().split(".*") {
            assert!(error.contains(words), "{}: {error}", case["name"]);
        }
    }
}

#[test]
fn refusals_name_the_instruction() {
    let (corpus, keys) = corpus();
    let me = Address::from_bytes(wallet(&corpus));
    let names = corpus["names"].as_array().unwrap();
    assert!(names.len() > 100);
    for row in names {
        let program = Address::parse(row[0].as_str().unwrap()).unwrap();
        let instruction = Instruction { program, accounts: Vec::new(), data: bytes(&row[1]) };
        let message = build::message(me, &[instruction], [9; 32], Version::V0).unwrap();
        let error = decode(&message, &keys).unwrap_err();
        assert!(error.contains(&format!("{} of the ", row[2].as_str().unwrap())), "{row}: {error}");
    }
}

#[test]
fn no_changed_or_missing_byte_keeps_the_meaning() {
    let (corpus, keys) = corpus();
    for name in [
        "a full configuration, 1",
        "tokens with two references, 1",
        "unwrap a part, 0",
        "split into a seeded account, 1",
        "merge, 0",
    ] {
        let message = good(&corpus, name);
        let original = decode(&message, &keys).unwrap().rendering;
        assert!(decode(&[&message[..], &[0]].concat(), &keys).is_err());
        for place in 0..message.len() {
            assert!(decode(&message[..place], &keys).is_err(), "{name}, cut at {place}");
            for flip in [1, 0x80] {
                let mut changed = message.clone();
                changed[place] ^= flip;
                let lines = decode(&changed, &keys).map(|it| it.rendering);
                assert_ne!(lines.as_ref(), Ok(&original), "{name}, byte {place}");
            }
        }
    }
}

#[test]
fn version_1_takes_a_late_blockhash_or_a_durable_nonce() {
    let (corpus, keys) = corpus();
    let message = good(&corpus, "another fee payer, 1");
    let signed = solana::assemble_for(&message, &wallet(&corpus), &[7; 64]).unwrap();
    let blockhash = solana::blockhash_of(&signed).unwrap();
    let open = solana::with_blockhash(&message, &OPEN).unwrap();
    assert!(solana::is_open(&open) && !solana::is_open(&message));
    assert_eq!(solana::with_blockhash(&open, &blockhash), Ok(message));

    let durable = good(&corpus, "a durable nonce, 1");
    assert_eq!(decode(&durable, &keys).unwrap().conflicts.len(), 1);
    let open = solana::with_blockhash(&durable, &OPEN).unwrap();
    assert_eq!(decode(&open, &keys), Err(SolanaRefusal::OpenNonce.to_string()));
    // The released result type has no variant for it.
    let released = solana::decode(&durable, &wallet(&corpus));
    assert_eq!(released, Err(SolanaRefusal::UnknownVersion { version: 1 }));
}

#[test]
fn version_1_has_the_chains_bounds() {
    let (corpus, keys) = corpus();
    let message = |signers: u8, accounts: u8, instructions: u8| {
        let others = (1..accounts).flat_map(|byte| [byte; 32]);
        let addresses: Vec<u8> = wallet(&corpus).into_iter().chain(others).collect();
        let head = [0x81, signers, 0, 0, 0, 0, 0, 0];
        let headers = [1, 0, 0, 0].repeat(instructions.into());
        [&head[..], &[9; 32], &[instructions, accounts], &addresses, &headers].concat()
    };
    for (message, says) in [
        (message(13, 13, 1), "13 signers"),
        (message(1, 65, 1), "65 accounts"),
        (message(1, 2, 65), "65 instructions"),
    ] {
        let error = decode(&message, &keys).unwrap_err();
        assert!(error.contains(says), "{error}");
    }
}
