//! Generates `tests/vectors/client/*.json`, which the clients in other languages must pass, and checks
//! this client against them.

mod answers;
mod transactions;
mod transfers;
mod wallets;

use std::{env, fs, path::Path, time::Duration};

use ed25519_dalek::SigningKey;
use quorate_policy::{
    chain::Address,
    conflict::ConflictKey,
    intent::{MAX_IDEMPOTENCY_KEY, MAX_LIFETIME_MS, MAX_NOTE, SignedIntent},
    statement::{Cancel, LateBlockhash, SignedStatement, Statement, StatementHeader},
    token::{Call, Token},
};
use quorate_proto::keys::Purpose;
use serde_json::{Value, json};

use self::wallets::Holder;
use crate::{Error, Order, Prepared, admin::Wallet};

const CLUSTER: &str = "c-01";
const INITIATOR: &str = "svc.payout";
const SEED: [u8; 32] = [4; 32];
const NOW_MS: u64 = 1_795_168_800_000;
const BLOCKHASH: [u8; 32] = [9; 32];

fn order(raw_tx: &[u8]) -> Order {
    Order::new("hot", raw_tx.to_vec(), "payout-7", INITIATOR)
}

fn prepare(order: &Order, wallet: &Wallet) -> Result<Prepared, Error> {
    wallet.decode(&order.raw_tx)?;
    order.sign(CLUSTER, wallet, &SigningKey::from_bytes(&SEED), NOW_MS)
}

/// Builds a test case: a payment request with its signed form, or with the field that makes it
/// invalid.
fn case(name: &str, holder: &Holder, order: &Order, refused: Option<&str>) -> Value {
    let mut case = json!({
        "name": name,
        "wallet": wallets::json(&holder.info),
        "order": {
            "raw_tx": hex::encode(&order.raw_tx),
            "idempotency_key": order.idempotency_key,
            "note": order.note,
            "lifetime_ms": u64::try_from(order.lifetime.as_millis()).unwrap(),
        },
    });

    let prepared = prepare(order, &holder.wallet);
    assert_eq!(prepared.is_err(), refused.is_some(), "{name}: {prepared:?}");
    let Ok(prepared) = prepared else {
        case["refused"] = json!(refused);
        return case;
    };

    let signed = SignedIntent::decode(prepared.as_bytes()).unwrap();
    case["signed"] = json!({
        "intent": hex::encode(signed.intent().encode()),
        "id": prepared.id().to_string(),
        "signature": hex::encode(signed.signature()),
    });

    let decoded = holder.wallet.decode(&order.raw_tx).unwrap();
    let keys = decoded.conflicts.iter().filter_map(|key| match key {
        ConflictKey::DurableNonce { .. } => None,
        ConflictKey::Nonce { nonce, .. } => Some(format!("nonce {nonce}")),
        ConflictKey::Outpoint { txid, vout, .. } => Some(format!("output {vout} of {txid}")),
    });
    case["conflict_keys"] = keys.collect();
    case
}

fn intents() -> Vec<Value> {
    let holder = Holder::new("solana:devnet", Purpose::Ed25519, 1);
    let plain = order(&holder.wallet.message("a").unwrap());
    let note = |note: &str| Order { note: note.to_owned(), ..plain.clone() };
    let key = |key: &str| Order { idempotency_key: key.to_owned(), ..plain.clone() };
    let lives = |ms| Order { lifetime: Duration::from_millis(ms), ..plain.clone() };
    let (longest_note, longest_key) = ("é".repeat(MAX_NOTE / 2), "k".repeat(MAX_IDEMPOTENCY_KEY));
    let bad_key = Some("idempotency_key");

    let cases = [
        ("a note in three scripts", note("Miete März, 三月房租, аренда 🏠"), None),
        ("a note that fits once it is composed", note(&"e\u{301}".repeat(MAX_NOTE / 2)), None),
        ("a note with markup", note("<b>\"a\" & \\ ½</b>"), None),
        ("a note of one byte too many", note(&(longest_note + "a")), Some("note")),
        ("a note of two lines", note("a\nb"), Some("note")),
        ("a note that turns the direction", note("a\u{202e}b"), Some("note")),
        ("a note that ends with a space", note("a "), Some("note")),
        ("the longest idempotency key", key(&longest_key), None),
        ("a longer idempotency key", key(&(longest_key + "k")), bad_key),
        ("no idempotency key", key(""), bad_key),
        ("an idempotency key before a line feed", key("a\n"), bad_key),
        ("an idempotency key beyond ASCII", key("ä"), bad_key),
        ("the longest life", lives(MAX_LIFETIME_MS), None),
        ("a longer life", lives(MAX_LIFETIME_MS + 1), Some("lifetime")),
        ("no life", lives(0), Some("lifetime")),
        ("no transaction", order(&[]), Some("raw_tx")),
    ];
    cases.map(|(name, order, refused)| case(name, &holder, &order, refused)).into()
}

/// Builds the cases for everything that a wallet signs or must refuse.
fn payments(chain: &str, purpose: Purpose, transactions: transactions::Maker) -> Vec<Value> {
    let (holder, other_wallet) = (Holder::new(chain, purpose, 1), Holder::new(chain, purpose, 2));
    let answered = |name: &str, raw_tx: &[u8], other: &[u8]| {
        let mut case = case(name, &holder, &order(raw_tx), None);
        let good = answers::released(&holder, raw_tx);
        case["answer"] = answers::json(&good);
        case["variants"] = answers::signatures(&holder, &good, other).into();
        case
    };
    let (own, others) =
        (transactions(&holder.wallet, 50_000), transactions(&holder.wallet, 60_000));
    let pairs = own.iter().zip(&others);
    let mut cases: Vec<Value> =
        pairs.map(|((name, raw_tx), (_, other))| answered(name, raw_tx, other)).collect();
    let variants = cases[0]["variants"].as_array_mut().unwrap();
    variants.extend(answers::circumstances(&holder, &other_wallet, &own[0].1, &others[0].1));

    let text = "Prüfung 2026";
    let message = |text| holder.wallet.message(text).unwrap();
    let mut proof = answered("a text", &message(text), &message("another"));
    proof["text"] = json!(text);
    cases.push(proof);

    // Ethereum transactions name their chain but not their sender.
    let third_party = Holder::new(&chain.replace("ethereum:", "ethereum:1"), purpose, 2);
    for (name, raw_tx) in [
        ("a transaction of another wallet", &transactions(&third_party.wallet, 50_000)[0].1[..]),
        ("a bare digest", &[0x5a; 32]),
    ] {
        cases.push(case(name, &holder, &order(raw_tx), Some("raw_tx")));
    }
    cases
}

fn statements() -> Vec<Value> {
    let (request, nonce) = ([0xab; 32], [0xcd; 16]);
    let mut cases = Vec::new();
    for (issued_ms, credential) in [(NOW_MS, "key"), (NOW_MS + 50, "laptop")] {
        let common = StatementHeader {
            cluster: CLUSTER.to_owned(),
            person: INITIATOR.to_owned(),
            credential: credential.to_owned(),
            nonce,
            issued_ms,
            expires_ms: issued_ms.saturating_add(300_000),
        };

        let cancel = Statement::Cancel(Cancel { common: common.clone(), request });
        let late =
            Statement::LateBlockhash(LateBlockhash { common, request, blockhash: BLOCKHASH });
        let (request, blockhash) =
            (hex::encode(request), Address::from_bytes(BLOCKHASH).to_string());

        for (statement, matter) in [
            (cancel, json!({"kind": "cancel", "request": request})),
            (late, json!({"kind": "blockhash", "request": request, "blockhash": blockhash})),
        ] {
            let signed = SignedStatement::sign(&statement, &SigningKey::from_bytes(&SEED)).unwrap();
            cases.push(json!({
                "matter": matter,
                "credential": credential,
                "nonce": hex::encode(nonce),
                "issued_ms": issued_ms,
                "text": str::from_utf8(signed.body()).unwrap(),
                "signed": hex::encode(signed.encode()),
            }));
        }
    }
    cases
}

fn tokens() -> Vec<Value> {
    let calls = [
        ("GET", "/v1/requests?text=M%C3%A4rz+1&limit=2", ""),
        ("POST", "/v1/requests", r#"{"note":"März"}"#),
    ];
    let case = |(method, target, body): (&str, &str, &str)| {
        let (key, expires_ms) = (SigningKey::from_bytes(&SEED), NOW_MS + 60_000);
        let call = Call { cluster_id: CLUSTER, method, target };
        let token = Token::sign(INITIATOR, expires_ms, &call, body.as_bytes(), &key).to_string();
        json!({"method": method, "target": target, "body": body, "expires_ms": expires_ms, "token": token})
    };
    calls.map(case).into()
}

#[test]
fn checked_in_vectors_match_this_client() {
    use transactions::{bitcoin, ethereum, solana};
    for (name, cases) in [
        ("intents", intents()),
        ("statements", statements()),
        ("tokens", tokens()),
        ("transfers", transfers::cases()),
        ("solana", payments("solana:devnet", Purpose::Ed25519, solana)),
        ("ethereum", payments("ethereum:31337", Purpose::Ecdsa, ethereum)),
        ("segwit", payments("bitcoin:mainnet", Purpose::Ecdsa, bitcoin)),
        ("taproot", payments("bitcoin:signet", Purpose::Bip340, bitcoin)),
    ] {
        let made = json!({
            "cluster_id": CLUSTER,
            "initiator": INITIATOR,
            "seed": hex::encode(SEED),
            "now_ms": NOW_MS,
            "cases": cases,
        });

        let path = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join(format!("../../tests/vectors/client/{name}.json"));
        if env::var_os("QUORATE_GENERATE").is_some() {
            // Escape the right-to-left override, which would garble the file in an editor.
            fs::write(&path, format!("{made:#}\n").replace('\u{202e}', "\\u202e")).unwrap();
        }

        let kept: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
        assert!(
            kept == made,
            "{name}.json differs from this client's output. If released libraries still work with it, regenerate it:\nQUORATE_GENERATE=1 cargo test-crate quorate-client --lib vectors"
        );
    }
}
