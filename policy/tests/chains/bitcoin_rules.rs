//! Bitcoin transactions under rules: consolidations, data outputs, and change without a key hint.

use ed25519_dalek::SigningKey;
use quorate_policy::chain::{Chain, Network};
use quorate_policy::document::{Document, PolicyHash};
use quorate_policy::evaluate::{Explanation, Facts, Fraction, explain};
use quorate_policy::intent::{Intent, SignedIntent};
use quorate_policy::ledger::Ledger;
use quorate_policy::transaction::{Scheme, WalletKeys, decode};

use crate::chains::bitcoin_wallets::case;
use crate::chains::psbt::{CHAIN, Case, Input, Output, unknown_party};

/// 2026-12-01T00:00:00Z.
const NOW: u64 = 1_796_083_200_000;

fn signer(name: u8) -> SigningKey {
    SigningKey::from_bytes(&[name; 32])
}

/// A request of the payout service.
fn request(raw_tx: Vec<u8>) -> SignedIntent {
    let intent = Intent {
        cluster_id: "c".to_owned(),
        key_id: [0x33; 32],
        wallet: "btc".to_owned(),
        chain: CHAIN.to_string(),
        raw_tx,
        initiator: "svc:payout".to_owned(),
        idempotency_key: "one".to_owned(),
        created_ms: NOW,
        expires_ms: NOW + 1_000,
        note: String::new(),
    };
    SignedIntent::sign(intent, &signer(2)).unwrap()
}

fn policy(rules: &str, path: &str) -> String {
    let public = |name| hex::encode(signer(name).verifying_key().as_bytes());
    let quorum = "{ quorum = [{ group = \"desk\", min = 1 }], delay = \"1h\" }";
    format!(
        r#"schema = 1
policy_id = "p"
version = 1
cluster_id = "c"
not_before = "2026-11-01T00:00:00Z"
governance = {{ tighten = {{ quorum = [{{ group = "desk", min = 1 }}] }}, loosen = {quorum}, freeze = {{ any_of = ["desk"] }}, unfreeze = {quorum} }}
[[person]]
id = "alice"
groups = ["desk"]
credential = [{{ id = "laptop", kind = "ed25519", key = "{}" }}]
[[machine]]
id = "svc:payout"
key = "{}"
[[wallet]]
id = "btc"
key_id = "{}"
path = "{path}"
chain = "{CHAIN}"
kinds = ["transfer"]
max_fee = "100000"
{rules}"#,
        public(1),
        public(2),
        "33".repeat(32),
    )
}

/// Evaluates a request under rules. Returns its summary lines or the reasons for its denial.
pub(crate) fn ask(
    rules: &str,
    keys: &dyn WalletKeys,
    path: &str,
    raw_tx: Vec<u8>,
) -> Result<Vec<String>, Vec<String>> {
    let text = policy(rules, path);
    let document = Document::parse(text.as_bytes()).unwrap_or_else(|error| panic!("{error}"));
    let signed = request(raw_tx);
    let ledger = Ledger::new();
    let facts = Facts {
        now_ms: NOW,
        first_seen_ms: None,
        frozen: false,
        ledger: &ledger.view(signed.digest()),
        share_of_limit: Fraction::WHOLE,
    };
    let hash = PolicyHash::of(text.as_bytes());
    match explain(&document, &hash, keys, &signed, &[], &facts) {
        Explanation::WouldSign { outline, .. } => Ok(outline.lines),
        Explanation::Denied(denied) => {
            Err(denied.reasons.iter().map(ToString::to_string).collect())
        }
        Explanation::Needs(needs) => Err(needs.reasons.iter().map(ToString::to_string).collect()),
    }
}

pub(crate) fn rule(more: &str, rest: &str) -> String {
    format!(
        "[[rule]]\nid = \"pay\"\neffect = \"allow\"\nmatch = {{ wallet = \"btc\"{more} }}\n{rest}"
    )
}

#[test]
fn a_consolidation_is_a_payment_of_its_fee() {
    for (name, fee) in [("consolidation", 858_u64), ("child pays for parent", 8_760)] {
        let (account, raw) = case(name);
        let ask = |rules: &str| ask(rules, &account, "m", raw.clone());
        let listed = ", to = \"allowlist\", kind = \"transfer\"";
        let limit = |max: u64| {
            format!(
                "limits = [{{ scope = \"wallet\", window = \"24h\", asset = \"native\", max = \"{max}\" }}]\n"
            )
        };
        // The list is empty, and the limit is exactly the fee.
        assert!(ask(&rule(listed, &limit(fee))).is_ok(), "{name}");
        assert!(ask(&rule(", to = \"any\"", "")).is_ok(), "{name}");
        let above = ask(&rule(listed, &limit(fee - 1))).unwrap_err();
        let asks = format!("this asks 0.{} BTC", format!("{fee:08}").trim_end_matches('0'));
        assert!(above[0].contains(&asks), "{above:?}");
        // Nothing is allowed without a rule, people are asked as for any payment, and a deny rule
        // ends it.
        assert!(ask("").unwrap_err()[0].contains("no rule allows"), "{name}");
        let other = ", to = \"bcrt1qw508d6qejxtdg4y5r3zarvary0c5xw7kygt080\"";
        assert!(ask(&rule(other, "")).is_err(), "{name}");
        let people = "require = [{ group = \"desk\", min = 1 }]\n";
        let waits = ask(&rule(listed, people)).unwrap_err();
        assert!(waits[0].contains("0 of 1 desk approved"), "{waits:?}");
        let deny = "[[rule]]\nid = \"no\"\neffect = \"deny\"\nmatch = { wallet = \"btc\" }\n";
        assert!(ask(&format!("{}{deny}", rule(listed, ""))).is_err(), "{name}");
    }
}

#[test]
fn data_needs_a_rule_that_lets_coins_go_anywhere() {
    let (account, raw) = case("memo");
    let lines = ask(&rule("", ""), &account, "m", raw.clone()).unwrap();
    assert!(lines.iter().any(|line| line.contains("=:ETH.ETH:0x5aAeb6")), "{lines:?}");
    assert!(ask(&rule(", to = \"any\"", ""), &account, "m", raw.clone()).is_ok());

    // The recipient is listed, and the data could tell it to pay somebody who is not.
    let decoded = decode(CHAIN, &raw, &account, &[]).unwrap();
    let to = decoded.transfers[0].to;
    let list = format!(
        "[[address]]\nlabel = \"vault\"\nchain = \"{CHAIN}\"\nto = \"{to}\"\nassets = [\"native\"]\nadded = \"2026-11-01T00:00:00Z\"\nusable_after = \"2026-11-01T00:00:00Z\"\n"
    );
    for to in ["allowlist".to_owned(), to.to_string()] {
        let rules = format!("{list}{}", rule(&format!(", to = \"{to}\""), ""));
        let reasons = ask(&rules, &account, "m", raw.clone()).unwrap_err();
        let [reason] = reasons.as_slice() else {
            panic!("{reasons:?}");
        };
        assert!(reason.contains("data") && reason.contains("to = \"any\""), "{reason}");
    }
}

#[test]
fn change_without_a_path_is_explained() {
    let mut case = Case::new(Scheme::Ecdsa);
    case.outputs[1].hint = None;
    let rules = rule(", to = \"allowlist\"", "");
    let reasons = ask(&rules, &case.keys, "m/3", case.maps(0).write()).unwrap_err();
    let said = "this may be your change: the psbt has no derivation path for it";
    assert!(reasons.iter().any(|reason| reason.contains(said)), "{reasons:?}");
    // Where some output is known to be change, the others are payments.
    let case = Case::new(Scheme::Ecdsa);
    let reasons = ask(&rules, &case.keys, "m/3", case.maps(0).write()).unwrap_err();
    assert!(!reasons.iter().any(|reason| reason.contains(said)), "{reasons:?}");
}

#[test]
fn hundreds_of_refused_payments_make_a_short_answer() {
    let (account, raw) = case("a hundred payments");
    let reasons = ask(&rule(", to = \"allowlist\"", ""), &account, "m", raw).unwrap_err();
    assert!(reasons.len() < 20, "{}", reasons.len());
    assert!(reasons.last().unwrap().contains("more"), "{reasons:?}");
}

/// Evaluates a transaction that spends 100,000 satoshi on these P2WPKH outputs. It always decodes,
/// so that a payment signed by an earlier build can still be verified.
fn denial(version: i32, amounts: &[u64]) -> Option<String> {
    let mut case = Case::new(Scheme::Bip340);
    let script = unknown_party(1);
    let output = |satoshi: &u64| Output { script: script.clone(), satoshi: *satoshi, hint: None };
    (case.version, case.outputs) = (version, amounts.iter().map(output).collect());
    let raw = case.maps(2).write();
    decode(CHAIN, &raw, &case.keys, &case.base).unwrap();
    ask(&rule("", ""), &case.keys, "m/3", raw).err().map(|reasons| reasons.join("\n"))
}

#[test]
fn dust_is_denied_unless_it_is_ephemeral() {
    // Bitcoin Core's `GetDustThreshold` gives 294 satoshi for P2WPKH.
    assert_eq!(denial(2, &[90_000, 294]), None);
    assert!(denial(2, &[90_000, 293]).unwrap().contains("output 1 is dust"));
    assert_eq!(denial(3, &[99_999, 1]), None, "one dust output and no fee");
    assert!(denial(3, &[99_998, 1, 1]).unwrap().contains("output 2 is dust"));
}

#[test]
fn version_3_is_denied_above_10_000_virtual_bytes() {
    // Two Taproot inputs and the header take 127.5 virtual bytes, and each output 31.
    assert_eq!(denial(3, &[300; 318]), None);
    assert!(denial(3, &[300; 319]).unwrap().contains("BIP 431"));
    assert_eq!(denial(2, &[300; 319]), None);
}

#[test]
fn the_size_limit_allows_for_the_longest_ecdsa_signatures() {
    // With 71-byte signatures this is 9,993 virtual bytes, and with 72-byte ones 10,029.
    let mut case = Case::new(Scheme::Ecdsa);
    case.version = 3;
    case.inputs = (0..146).map(|_| Input { satoshi: 1_000, path: vec![3], sequence: 0 }).collect();
    case.outputs.push(Output { script: unknown_party(2), satoshi: 1_000, hint: None });
    let reasons = ask(&rule("", ""), &case.keys, "m/3", case.maps(0).write()).unwrap_err();
    assert!(reasons[0].contains("BIP 431"), "{reasons:?}");
    case.inputs.pop();
    ask(&rule("", ""), &case.keys, "m/3", case.maps(0).write()).unwrap();
}

#[test]
fn the_size_limit_counts_the_sighash_byte_of_taproot_signatures() {
    // The header and the outputs weigh 338 units and each input 230, which leaves 102 of 40,000.
    let mut case = Case::new(Scheme::Bip340);
    case.version = 3;
    case.outputs_alone = true;
    case.inputs = (0..172).map(|_| Input { satoshi: 1_000, path: vec![3], sequence: 0 }).collect();
    let with_sighash_all = |inputs: usize| {
        let mut maps = case.maps(0);
        for fields in maps.inputs.iter_mut().take(inputs) {
            fields.push((vec![3], 1_u32.to_le_bytes().to_vec()));
        }
        ask(&rule("", ""), &case.keys, "m/3", maps.write())
    };

    with_sighash_all(102).unwrap();
    let reasons = with_sighash_all(103).unwrap_err();
    assert!(reasons[0].contains("can reach 10001 virtual bytes"), "{reasons:?}");
}

#[test]
fn testnet4_is_an_alias_that_older_builds_cannot_read() {
    let testnet = Chain::Bitcoin(Network::Testnet);
    assert_eq!(Chain::parse("bitcoin:testnet4"), Ok(testnet));
    for (name, is_new) in [("bitcoin:testnet", false), ("bitcoin:testnet4", true)] {
        let text = policy("", "m").replace("bitcoin:regtest", name);
        let document = Document::parse(text.as_bytes()).unwrap();
        assert_eq!(document.wallets().values().next().unwrap().chain, testnet);
        assert_eq!(!document.predates_nested_calls(), is_new);
    }
}
