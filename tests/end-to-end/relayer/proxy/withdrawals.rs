//! Validator withdrawals (EIP-4895), which anvil lacks.
//!
//! A balance must rise in the withdrawal's own block, and only a transaction can do that. Every
//! proxy therefore shows a payment of [`CONSENSUS_LAYER`] as a withdrawal, and its transaction as
//! one without an effect.

use serde_json::{Value, json};

use super::evm::{GWEI, number, quantity};

/// The account whose payments appear as validator withdrawals. They must be whole gwei.
pub(crate) const CONSENSUS_LAYER: &str = "0x4895489548954895489548954895489548954895";

/// Rewrites a JSON-RPC response of the chain.
pub(super) fn rewrite(body: &[u8]) -> Vec<u8> {
    if !String::from_utf8_lossy(body).contains(CONSENSUS_LAYER) {
        return body.to_vec();
    }

    let mut response: Value = serde_json::from_slice(body).expect("JSON");
    if let Some(transactions) = response["result"]["transactions"].as_array() {
        let payments = transactions.iter().filter(|it| it["from"] == CONSENSUS_LAYER);
        response["result"]["withdrawals"] = payments.map(withdrawal).collect();
    }

    hide_payments(&mut response);
    response.to_string().into_bytes()
}

fn withdrawal(payment: &Value) -> Value {
    let gwei = number(&payment["value"]).expect("an amount") / GWEI;
    json!({
        "index": payment["nonce"], "validatorIndex": quantity(1),
        "address": payment["to"], "amount": quantity(gwei),
    })
}

/// Removes the recipient and the amount from transactions, receipts and traces.
fn hide_payments(answer: &mut Value) {
    match answer {
        Value::Object(fields) if fields.get("from").is_some_and(|it| it == CONSENSUS_LAYER) => {
            fields.insert("to".to_owned(), CONSENSUS_LAYER.into());
            fields.entry("value").and_modify(|wei| *wei = quantity(0));
        }
        Value::Object(fields) => fields.values_mut().for_each(hide_payments),
        Value::Array(items) => items.iter_mut().for_each(hide_payments),
        _ => {}
    }
}
