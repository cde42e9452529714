//! Proofs of reserves. A proof that verifies has only genuine ownership messages, counts no address
//! or coin twice, and has the totals of its holdings.
#![no_main]

use std::collections::{BTreeMap, BTreeSet};

use alloy_primitives::U512;
use libfuzzer_sys::fuzz_target;
use quorate_policy::chain::Asset;
use quorate_watcher::{ReserveProof, ReserveReport};
use serde_json::Value;

/// A proof with every ownership message that was signed.
const GENUINE: &str = include_str!("../corpus/reserve_proof/all-chains");

fuzz_target!(|bytes: &[u8]| {
    let Ok(proof) = ReserveProof::parse(&String::from_utf8_lossy(bytes)) else { return };
    let report = ReserveReport::offline(&proof, None);
    assert!(!report.problems.concat().contains(char::is_control));
    if report.problems.is_empty() {
        check_verified(&serde_json::to_value(proof).expect("JSON"), &report);
    }
});

fn check_verified(proof: &Value, report: &ReserveReport) {
    let genuine: Value = serde_json::from_str(GENUINE).expect("JSON");
    assert!(["challenge", "statement"].iter().all(|name| proof[name] == genuine[name]));
    let (mut counted, mut sums) = (BTreeSet::new(), BTreeMap::<_, U512>::new());
    for account in items(&proof["accounts"]) {
        let is_same = |it: &Value| {
            ["chain", "address", "message"].iter().all(|name| it[name] == account[name])
        };
        assert!(items(&genuine["accounts"]).iter().any(is_same), "{account}");
        assert!(counted.insert(account["message"].to_string()));
        for coin in items(&account["coins"]) {
            assert!(counted.insert(format!("{}:{}", coin["txid"], coin["vout"]).to_lowercase()));
        }
        for holding in items(&account["holdings"]) {
            let asset = Asset::parse(text(&holding["asset"])).expect("an asset");
            let sum = sums.entry((text(&account["chain"]).to_owned(), asset)).or_default();
            *sum += text(&holding["amount"]).parse::<U512>().expect("a number");
        }
    }
    for (chain, reserves) in &report.chains {
        for (asset, total) in &reserves.totals {
            let sum = sums.remove(&(chain.to_string(), *asset)).expect("a stated asset");
            assert_eq!(sum.to_string(), total.to_string());
        }
    }
    assert!(sums.is_empty());
}

fn items(value: &Value) -> &[Value] {
    value.as_array().expect("an array")
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a string")
}
