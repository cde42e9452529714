//! ABIs and ERC-7730 descriptors for `quorate policy import-abi`. The output is printable TOML with
//! only the reported rules, each for the chosen wallet and contract.
//!
//! A zero byte separates the file from `base.json`, which it may include.
#![no_main]

use cli::{fail::Exit, fuzzing::AbiImport};
use libfuzzer_sys::fuzz_target;
use quorate_policy::chain::{Address, Chain};
use serde_json::Value;

const POLICY: &str = include_str!("../seeds/tables-policy.toml");
const CONTRACT: &str = "0x1111111111111111111111111111111111111111";

fuzz_target!(|bytes: &[u8]| {
    let folder = tempfile::tempdir().expect("a temporary folder");
    for (name, bytes) in ["abi.json", "base.json"].iter().zip(bytes.splitn(2, |byte| *byte == 0)) {
        if includes_other_folder(bytes) {
            return;
        }
        std::fs::write(folder.path().join(name), bytes).expect("a file");
    }

    let wallet = "eth".parse().expect("an id");
    let contract = Address::parse(CONTRACT).expect("an address");
    let import =
        AbiImport::new(folder.path().join("abi.json"), wallet, Chain::Ethereum(1), contract);
    let printed = match import.print() {
        Ok(printed) => printed,
        Err(fail) => return assert!(!fail.message.contains(char::is_control), "{fail:?}"),
    };
    check_rules(&printed);

    let selector = printed["rules"][0]["selector"].as_str().expect("a rule");
    match import.add_to(POLICY, selector) {
        Ok(drafted) => assert_eq!(drafted.rules().len(), 1),
        // Every refusal of the input has another exit code.
        Err(fail) => assert_ne!(fail.exit, Exit::Failed, "the policy was not editable: {fail:?}"),
    }
});

/// A run must not depend on files that the input does not supply.
fn includes_other_folder(bytes: &[u8]) -> bool {
    let text = quorate_client::input::text(bytes).unwrap_or_default();
    let json: Value = serde_json::from_str(&text).unwrap_or_default();
    json["includes"].as_str().is_some_and(|name| name.contains('/'))
}

fn check_rules(printed: &Value) {
    let text = printed["toml"].as_str().expect("a text");
    assert!(text.bytes().all(|byte| matches!(byte, b' '..=b'~' | b'\n')), "{text:?}");
    let document: toml_edit::DocumentMut = text.parse().expect("TOML");
    let rules = document["rule"].as_array_of_tables().expect("rules");
    let reported = printed["rules"].as_array().expect("rules");
    assert_eq!((document.len(), rules.len()), (1, reported.len()));
    for (rule, reported) in rules.iter().zip(reported) {
        assert!(rule.iter().all(|(key, _)| ["id", "effect", "match", "transfers"].contains(&key)));
        let scope = ["wallet", "contract", "function"].map(|key| rule["match"][key].as_str());
        assert_eq!(scope, [Some("eth"), Some(CONTRACT), reported["function"].as_str()]);
    }
}
