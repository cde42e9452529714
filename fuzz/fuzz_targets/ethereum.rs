//! Ethereum transactions, in both summary versions and with a policy: no panic, and every decoded
//! transaction is valid on one chain only, declares its nonce, and fits in an approval.
//!
//! A policy never makes a refused payload decode.
#![no_main]

use std::sync::OnceLock;

use libfuzzer_sys::fuzz_target;
use quorate_fuzz::approval;
use quorate_fuzz::wallet::Keys;
use quorate_policy::chain::{Chain, Family, implementation};
use quorate_policy::conflict::ConflictKey;
use quorate_policy::context::{DecodeContext, SummaryVersion};
use quorate_policy::decode::context::decode_context;
use quorate_policy::decode::request::decode_payload;
use quorate_policy::document::Document;
use quorate_policy::family::WalletRef;
use quorate_policy::message::is_message;
use quorate_policy::payload::PayloadKind;
use quorate_policy::transaction::{Hash, Scheme, Transaction, assemble, decode};

/// The chains of the seeds, and three whose coin is also a token.
const CHAINS: [u64; 6] = [1, 5, 1337, 137, 5042, 42_220];

/// A policy with a wallet on each chain, a fungible token and a defined function.
fn policy() -> Document {
    let mut text = r#"schema = 1
policy_id = "fuzz"
version = 1
cluster_id = "c"
not_before = "2026-01-01T00:00:00Z"
[governance]
tighten = { quorum = [{ group = "g", min = 1 }] }
loosen = { quorum = [{ group = "g", min = 1 }], delay = "48h" }
freeze = { any_of = ["g"] }
unfreeze = { quorum = [{ group = "g", min = 1 }], delay = "4h" }
[[person]]
id = "p"
groups = ["g"]
[[person.credential]]
id = "k"
kind = "ed25519"
key = "d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a"
[[asset]]
chain = "ethereum:1"
asset = "erc20:0xA0b86991c6218b36c1d19D4a2e9Eb0cE3606eB48"
name = "USDC"
decimals = 6
[[rule]]
id = "disperse"
effect = "allow"
match = { contract = "0xD152f549545093347A162Dce210e7293f1452150", function = "disperseToken(address token,address[] recipients,uint256[] values)" }
transfers = [{ to = "recipients", token = "token", amount = "values" }]
"#
    .to_owned();
    let key = "22".repeat(32);
    for id in CHAINS {
        text.push_str(&format!(
            "[[wallet]]\nid = \"w{id}\"\nkey_id = \"{key}\"\nchain = \"ethereum:{id}\"\nkinds = [\"transfer\", \"contract_call\"]\nmax_fee = \"1\"\n"
        ));
    }
    Document::parse(text.as_bytes()).expect("a valid policy")
}

fn check(chain: Chain, raw: &[u8], transaction: &Transaction) {
    assert!((1..=4096).contains(&transaction.transfers.len()));
    assert!(transaction.transfers.iter().enumerate().all(|(index, it)| it.instruction == index));
    let [task] = transaction.tasks.as_slice() else {
        panic!("{} signatures", transaction.tasks.len())
    };
    assert_eq!((task.hash, task.message.as_slice()), (Hash::Keccak256, raw));
    let [ConflictKey::Nonce { chain: used, .. }] = transaction.conflicts.as_slice() else {
        panic!("{:?}", transaction.conflicts)
    };
    assert_eq!(*used, chain);
    approval::fits(raw, &transaction.rendering);
}

fuzz_target!(|raw: &[u8]| {
    static FIXTURE: OnceLock<(Keys, Document)> = OnceLock::new();
    let (keys, document) = FIXTURE.get_or_init(|| (Keys::new(Scheme::Ecdsa), policy()));
    if PayloadKind::of(raw).is_some() || is_message(Family::Ethereum, raw) {
        return; // another target's
    }
    let is_underpriced = implementation(Family::Ethereum).is_underpriced_replacement(raw, raw);
    let mut understood = 0;
    for wallet in document.wallets().values() {
        let chain = wallet.chain;
        let [v1, v2, evaluated] = [
            DecodeContext::without_policy(SummaryVersion::V1),
            DecodeContext::without_policy(SummaryVersion::V2),
            decode_context(document, wallet),
        ]
        .map(|context| decode_payload(&WalletRef { chain, keys, path: &[], context }, raw).ok());
        assert!(v2.is_some() || evaluated.is_none(), "only the policy makes it decode");
        assert!(v1.as_ref().is_none_or(|it| it.transfers.len() == 1));
        for transaction in [&v1, &v2, &evaluated].into_iter().flatten() {
            check(chain, raw, transaction);
        }
        if v1.is_none() && v2.is_none() {
            continue;
        }
        understood += 1;
        assert!(is_underpriced, "a transaction replaces itself");
        // A signed transaction must never decode as an unsigned one.
        let signature = [&[1; 64][..], &[0]].concat();
        let signed = assemble(chain, raw, keys, &[], &[signature]).expect("it decodes");
        assert!(decode(chain, &signed, keys, &[]).is_err());
    }
    assert!(understood <= 1, "valid on several chains");
});
