//! Off-chain messages of every chain: no panic, one signature, no conflict key, and every decoded
//! message fits in an approval. Typed data is also decoded under a policy with a smart account.
#![no_main]

use std::sync::{LazyLock, OnceLock};

use libfuzzer_sys::fuzz_target;
use quorate_fuzz::approval;
use quorate_fuzz::wallet::Keys;
use quorate_policy::amount::Amount;
use quorate_policy::chain::{Chain, Network};
use quorate_policy::context::{DecodeContext, SummaryVersion};
use quorate_policy::decode::context::decode_context;
use quorate_policy::decode::request::decode_payload;
use quorate_policy::document::Document;
use quorate_policy::family::WalletRef;
use quorate_policy::message::{is_message, typed};
use quorate_policy::transaction::{RootKey, Scheme, WalletKeys, assemble, decode};

/// The chains of the seeds, with their signature schemes.
static CHAINS: LazyLock<[(Chain, Scheme); 6]> = LazyLock::new(|| {
    [
        (Chain::Bitcoin(Network::Regtest), Scheme::Bip340),
        (Chain::Bitcoin(Network::Regtest), Scheme::Ecdsa),
        (Chain::Ethereum(1), Scheme::Ecdsa),
        (Chain::Ethereum(31_337), Scheme::Ecdsa),
        (Chain::SolanaDevnet, Scheme::Ed25519),
        (Chain::parse("tron:mainnet").expect("a build with Tron"), Scheme::Ecdsa),
    ]
});

fn keys(scheme: Scheme) -> Box<dyn WalletKeys + Send + Sync> {
    match scheme {
        Scheme::Ed25519 => Box::new(RootKey { scheme, public_key: vec![1; 32] }),
        _ => Box::new(Keys::new(scheme)),
    }
}

/// A policy that names the sender of the user operations among the seeds.
const POLICY: &str = r#"schema = 1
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
[[wallet]]
id = "w"
key_id = "2222222222222222222222222222222222222222222222222222222222222222"
chain = "ethereum:1"
kinds = ["transfer"]
max_fee = "1"
[[smart_account]]
chain = "ethereum:1"
address = "0x2222222222222222222222222222222222222222"
entry_point = "0x4337084D9E255Ff0702461CF8895CE9E3b5Ff108"
"#;

/// Checks that neither the summary version nor the policy changes the signed bytes.
fn check_contexts(raw: &[u8], keys: &dyn WalletKeys) {
    static DOCUMENT: OnceLock<Document> = OnceLock::new();
    let document = DOCUMENT.get_or_init(|| Document::parse(POLICY.as_bytes()).expect("a policy"));
    let wallet = document.wallets().values().next().expect("a wallet");
    let chain = wallet.chain;
    let [v1, v2, evaluated] = [
        DecodeContext::without_policy(SummaryVersion::V1),
        DecodeContext::without_policy(SummaryVersion::V2),
        decode_context(document, wallet),
    ]
    .map(|context| decode_payload(&WalletRef { chain, keys, path: &[], context }, raw).ok());
    assert!(v2.is_some() || evaluated.is_none(), "only the policy makes it decode");
    let all: Vec<_> = [v1, v2, evaluated].into_iter().flatten().collect();
    for message in &all {
        assert!(!message.transfers.is_empty(), "every message needs a rule");
        assert!(message.conflicts.is_empty());
        assert_eq!(message.tasks, all[0].tasks);
        approval::fits(raw, &message.rendering);
    }
}

fuzz_target!(|raw: &[u8]| {
    static KEYS: OnceLock<Vec<Box<dyn WalletKeys + Send + Sync>>> = OnceLock::new();
    let keys = KEYS.get_or_init(|| CHAINS.map(|(_, scheme)| keys(scheme)).into());
    if let Some(found) = std::str::from_utf8(raw).ok().and_then(typed::find) {
        let text = std::str::from_utf8(&found).expect("text out of text");
        assert_eq!(typed::find(text).as_ref(), Some(&found), "one form");
    }
    for ((chain, _), keys) in CHAINS.iter().zip(keys) {
        if !is_message(chain.family(), raw) {
            continue;
        }
        if *chain == Chain::Ethereum(1) {
            check_contexts(raw, keys.as_ref());
        }
        let Ok(message) = decode(*chain, raw, keys.as_ref(), &[]) else {
            continue;
        };
        assert!(!message.transfers.is_empty(), "every message needs a rule");
        assert_eq!((message.tasks.len(), message.fee_max), (1, Amount::ZERO));
        assert!(message.conflicts.is_empty());
        approval::fits(raw, &message.rendering);
        // A signed message must never decode as an unsigned one.
        let signature = match chain {
            Chain::Bitcoin(_) | Chain::SolanaDevnet => vec![1; 64],
            _ => [&[1; 64][..], &[0]].concat(),
        };
        if let Ok(signed) = assemble(*chain, raw, keys.as_ref(), &[], &[signature]) {
            assert!(decode(*chain, &signed, keys.as_ref(), &[]).is_err());
        }
    }
});
