//! Changes to the receipts in `tests/vectors/receipts`. A receipt that verifies under the genuine roster
//! states a genuine request, policy and transaction.
#![no_main]

use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;
use quorate_evidence::receipt::Receipt;
use quorate_fuzz::{files, script::Script};
use serde_json::Value;

const SIGNED_FIELDS: [&str; 6] =
    ["request", "intent", "lines", "policy", "signatures", "signed_tx"];

static GENUINE: LazyLock<[Value; 8]> = LazyLock::new(|| {
    [
        include_str!("../../tests/vectors/receipts/ethereum-approved.json"),
        include_str!("../../tests/vectors/receipts/ethereum-replacement.json"),
        include_str!("../../tests/vectors/receipts/solana-late.json"),
        include_str!("../../tests/vectors/receipts/address-book/earlier-policy.json"),
        include_str!("../../tests/vectors/receipts/address-book/tron.json"),
        include_str!("../../tests/vectors/receipts/gate/ask.json"),
        include_str!("../../tests/vectors/receipts/transfers/bitcoin-batch.json"),
        include_str!("../../tests/vectors/receipts/upgrade/both-versions.json"),
    ]
    .map(|text| serde_json::from_str(text).expect("JSON"))
});

fuzz_target!(|bytes: &[u8]| {
    let script = &mut Script::new(bytes);
    let [genuine, other] = [(); 2].map(|()| &GENUINE[script.below(GENUINE.len())]);
    let mut changed = genuine.clone();
    for _ in 0..script.below(4) {
        change(script, &mut changed, other);
    }
    let text = changed.to_string();
    let edited =
        if script.below(8) == 1 { script.edit(text.as_bytes()) } else { text.clone().into() };
    let file = files::temporary(&edited);
    let verified = Receipt::read(file.path()).and_then(|receipt| {
        receipt.verify(&[]).map_err(|error| error.in_file(file.path()))?;
        Ok(receipt)
    });
    match verified {
        Ok(receipt) => {
            let receipt = serde_json::to_value(receipt).expect("JSON");
            let is_same = |it: &Value| SIGNED_FIELDS.iter().all(|name| it[name] == receipt[name]);
            assert!(receipt["cluster"] != genuine["cluster"] || is_same(genuine) || is_same(other));
        }
        Err(fail) => {
            assert!(changed != *genuine || edited != text.as_bytes(), "{fail:?}");
            assert!(!fail.message.contains(char::is_control), "{fail:?}");
        }
    }
});

/// Changes one value, or takes it from another receipt. Hexadecimal text stays hexadecimal.
fn change(script: &mut Script<'_>, value: &mut Value, other: &Value) {
    match (script.below(16), value) {
        (15, value) => *value = other.clone(),
        (14, value) => *value = Value::Null,
        (decision, Value::Array(items)) if !items.is_empty() => {
            let at = script.below(items.len());
            match decision {
                13 => drop(items.remove(at)),
                12 => items.push(items[at].clone()),
                _ => change(script, &mut items[at], &other[at]),
            }
        }
        (_, Value::Object(fields)) => {
            let at = script.below(fields.len());
            if let Some((name, field)) = fields.iter_mut().nth(at) {
                change(script, field, &other[name]);
            }
        }
        (_, Value::String(text)) => {
            let decoded = hex::decode(&text).ok();
            let mut bytes = decoded.clone().unwrap_or_else(|| text.clone().into());
            script.change(&mut bytes);
            *text = match decoded {
                Some(_) => hex::encode(bytes),
                None => String::from_utf8_lossy(&bytes).into(),
            };
        }
        (_, value) => *value = u64::from(script.byte()).rotate_left(script.byte().into()).into(),
    }
}
