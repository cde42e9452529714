//! Tests against receipts from real clusters. Never regenerate them: every later build must verify
//! them.

use std::path::PathBuf;

use serde_json::{Value, json};

use super::Receipt;

fn files() -> Vec<PathBuf> {
    let dir = PathBuf::from(concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/vectors/receipts"));
    let paths = dir.read_dir().expect("the vectors");
    let mut paths = Vec::from_iter(paths.map(|entry| entry.expect("an entry").path()));
    paths.retain(|path| path.extension().is_some_and(|end| end == "json"));
    assert!(paths.len() >= 10, "{paths:?}");
    paths
}

fn vector(name: &str) -> Value {
    let path = files().into_iter().find(|path| path.file_stem().is_some_and(|stem| stem == name));
    serde_json::from_slice(&std::fs::read(path.expect("a vector")).expect("a file")).expect("JSON")
}

pub(super) fn receipt(name: &str) -> Receipt {
    serde_json::from_value(vector(name)).expect("a receipt")
}

/// Returns why a verifier with the genuine fingerprint rejects the receipt.
fn refusal(changed: &Value, fingerprint: [u8; 32]) -> Option<String> {
    match serde_json::from_value::<Receipt>(changed.clone()) {
        Err(error) => Some(error.to_string()),
        Ok(receipt) if receipt.format != super::FORMAT => Some("format".to_owned()),
        Ok(receipt) if receipt.cluster.fingerprint() != fingerprint => {
            Some("fingerprint".to_owned())
        }
        Ok(receipt) => receipt.verify(&[]).err().map(|error| error.to_string()),
    }
}

fn fingerprint(good: &Value) -> [u8; 32] {
    let receipt: Receipt = serde_json::from_value(good.clone()).expect("a receipt");
    receipt.cluster.fingerprint()
}

/// Returns each leaf value with its JSON pointer.
fn leaves(at: &str, value: &Value) -> Vec<(String, Value)> {
    match value {
        Value::Object(fields) => Vec::from_iter(
            fields.iter().flat_map(|(name, value)| leaves(&format!("{at}/{name}"), value)),
        ),
        Value::Array(items) => Vec::from_iter(
            items
                .iter()
                .enumerate()
                .flat_map(|(index, value)| leaves(&format!("{at}/{index}"), value)),
        ),
        leaf => vec![(at.to_owned(), leaf.clone())],
    }
}

/// Returns copies of the text with one character changed, at both ends and at positions between.
fn mutations(text: &str, places: usize) -> Vec<Value> {
    let letters = Vec::from_iter(text.chars());
    let spread = (0..letters.len()).step_by(letters.len().div_ceil(places));
    let change = |at: usize| {
        let mut changed = letters.clone();
        changed[at] = if changed[at] == '0' { '1' } else { '0' };
        Value::from(String::from_iter(changed))
    };
    spread.chain(letters.len().checked_sub(1)).map(change).collect()
}

#[test]
fn receipts_of_earlier_builds_verify_and_no_field_can_be_changed() {
    for path in files() {
        Receipt::read(&path).expect("a receipt").verify(&[]).expect("a valid receipt");
    }
    for (name, places) in [("solana-late", 12), ("bitcoin-replacement", 3), ("ethereum-typed", 1)] {
        let good = vector(name);
        let own = fingerprint(&good);
        assert_eq!(refusal(&good, own), None);
        for (pointer, value) in leaves("", &good) {
            let others = match &value {
                Value::String(text) => mutations(text, places),
                Value::Number(number) => {
                    vec![json!(number.as_u64().and_then(|n| n.checked_add(1)))]
                }
                _ => vec![good["intent"].clone()],
            };
            for other in others {
                let mut changed = good.clone();
                *changed.pointer_mut(&pointer).expect("a field") = other;
                assert!(
                    refusal(&changed, own).is_some(),
                    "{name}{pointer}: {:?}",
                    changed.pointer(&pointer)
                );
            }
        }
    }
}

#[test]
fn receipts_from_before_and_during_an_upgrade_verify() {
    let dir =
        PathBuf::from(concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/vectors/receipts/upgrade"));
    for name in [
        "safe-over-limit",
        "safe-delegate-call",
        "mixed-cluster",
        "both-versions",
        "top-up-over-limit",
        "top-up-mixed",
        "bitcoin-gain-over-limit",
        "bitcoin-gain-mixed",
    ] {
        let mut receipt = Receipt::read(&dir.join(format!("{name}.json"))).expect(name);
        receipt.verify(&[]).expect(name);
        // An older summary must be present exactly if it was used beside a newer one.
        receipt.lines_v1 = receipt.lines_v1.is_none().then(|| receipt.lines.clone());
        assert_eq!(receipt.verify(&[]).expect_err(name).part, "lines");
    }
}

#[test]
fn receipts_of_transfers_verify() {
    let dir = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/vectors/receipts/transfers");
    for (name, transfers, approvals) in [
        ("approved", 1, 2),
        ("bitcoin-batch", 2, 4),
        ("cancellation", 0, 0),
        ("fee-bump", 1, 2),
        ("observed", 1, 0),
        ("passkey", 1, 0),
        ("retry-hashes", 1, 2),
        ("retry-passkey", 1, 2),
        ("solana-round-marker", 1, 2),
        ("waived", 1, 0),
    ] {
        let receipt = Receipt::read(&PathBuf::from(format!("{dir}/{name}.json"))).expect(name);
        let checked = receipt.verify(&[]).expect(name);
        assert_eq!(checked.transfers.len(), transfers, "{name}");
        assert_eq!(checked.approvals.len(), approvals, "{name}");
    }
}

#[test]
fn genuine_parts_of_other_receipts_are_rejected() {
    let (good, other) = (vector("ethereum-approved"), vector("ethereum-text"));
    let own = fingerprint(&good);
    let refused = |pointer: &str, value: Value, why: &str| {
        let mut changed = good.clone();
        *changed.pointer_mut(pointer).expect("a field") = value;
        let said = refusal(&changed, own).unwrap_or_default();
        assert!(said.contains(why), "{pointer}: {said:?}");
    };
    let (proofs, approvals, words) =
        (&good["attestations"], &good["statements"], &good["key"]["confirmations"]);
    refused("/attestations", json!([proofs[0]]), "signed by 1 nodes");
    refused("/attestations", json!([proofs[0], proofs[0]]), "appear once");
    refused("/attestations", json!([proofs[0], good["release"]]), "not a share entry");
    refused("/attestations", other["attestations"].clone(), "of this request");
    refused("/release", other["release"].clone(), "of this request");
    refused("/key/confirmations", json!([words[0]]), "signed by 1 nodes");
    refused("/key/confirmations", json!([words[0], words[0]]), "appear once");
    refused("/key", vector("solana")["key"].clone(), "names a different key");
    refused("/statements", json!([approvals[0]]), "missing from the receipt");
    refused("/statements", json!([approvals[0], approvals[1], approvals[0]]), "twice");
    refused(
        "/statements",
        vector("ethereum-replacement")["statements"].clone(),
        "a different request",
    );
    refused("/signatures", other["signatures"].clone(), "does not verify");
    refused("/signatures", json!([]), "signatures");
    refused("/lines", other["lines"].clone(), "do not match the intent");
    let policy = good["policy"].as_str().expect("a text");
    refused("/policy", json!(format!("{policy}# more\n")), "under a different policy");
}

/// Returns a receipt of `tests/vectors/receipts/address-book`.
fn listed_vector(name: &str) -> Value {
    let dir = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/vectors/receipts/address-book");
    let bytes = std::fs::read(format!("{dir}/{name}.json")).expect(name);
    serde_json::from_slice(&bytes).expect("JSON")
}

#[test]
fn address_book_records_cannot_be_changed_left_out_or_exchanged() {
    let names = [
        "bitcoin-outputs",
        "deposit-address",
        "earlier-policy",
        "safe",
        "safe-contract",
        "solana",
        "token-memo",
    ];
    for name in names {
        let good = listed_vector(name);
        let own = fingerprint(&good);
        assert_eq!(refusal(&good, own), None, "{name}");
        for (pointer, value) in leaves("/address_book", &good["address_book"]) {
            let others = match &value {
                Value::String(text) => mutations(text, 3),
                number => vec![json!(number.as_u64().and_then(|n| n.checked_add(1)))],
            };
            for other in others {
                let mut changed = good.clone();
                *changed.pointer_mut(&pointer).expect("a field") = other;
                assert!(refusal(&changed, own).is_some(), "{name}{pointer}");
            }
        }
        let mut changed = good;
        changed.as_object_mut().expect("an object").remove("address_book");
        assert!(refusal(&changed, own).is_some_and(|why| why.contains("no rule allows")), "{name}");
    }
}

#[test]
fn a_file_reads_the_same_however_it_was_saved() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let (path, good) = (dir.path().join("receipt.json"), vector("solana"));
    let read = |bytes: &[u8]| {
        std::fs::write(&path, bytes).expect("written");
        Receipt::read(&path)
    };
    let text = format!("\u{feff}{good:#}").replace('\n', "\r\n");
    let wide = Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
    for bytes in [text.as_bytes(), &wide] {
        read(bytes).expect("a receipt").verify(&[]).expect("a valid receipt");
    }
    for (wrong, why) in [
        (text.replace("receipt/v1", "receipt/v2"), "unsupported receipt format"),
        (text.replacen('{', "{\"paid\": 1,", 1), "unknown field"),
        (text.replacen('{', "{\"lines\": [],", 1), "duplicate field"),
        (text.replacen('{', r#"{"\nVERIFIED": 1,"#, 1), r"`\nVERIFIED`"),
        (String::new(), "is not a receipt"),
    ] {
        let refused = read(wrong.as_bytes()).expect_err(why);
        assert!(refused.message.contains(why), "{refused}");
    }
}

#[test]
fn distrusted_nodes_are_not_counted() {
    let mut receipt = receipt("solana");
    receipt.attestations.truncate(2);
    let mut refused = 0;
    for node in 1..=3 {
        match receipt.verify(&[node]) {
            Ok(checked) => {
                let logs = checked.attestations.iter().chain(&checked.release);
                let mut named = logs.flat_map(|one| &one.cosigners).chain(&checked.confirmed_by);
                assert!(named.all(|one| *one != node));
            }
            Err(error) => {
                assert!(error.why.contains("that you distrust"), "{error}");
                refused += 1;
            }
        }
    }
    assert_eq!(refused, 2);
}
