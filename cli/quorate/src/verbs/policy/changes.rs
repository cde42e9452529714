//! Formats a comparison of two policy documents for `policy edit` and `policy sign`.

use quorate_node_cli::clock::now_ms;
use quorate_policy::{
    compare::{Comparison, Difference, Signers},
    document::Document,
    time::{Period, format_utc},
};
use serde_json::{Value, json};

use crate::fail::Fail;

/// One line per difference, then one per reason: a loosening can result from several differences
/// together.
pub(super) fn lines(comparison: &Comparison) -> Vec<String> {
    if comparison.differences.is_empty() {
        return vec!["nothing changes but the version".to_owned()];
    }
    let line = |one: &Difference| format!("{}: {one}", one.direction.as_str());
    let reasons = comparison.reasons.iter().map(|why| format!("why it loosens: {why}"));
    comparison.differences.iter().map(line).chain(reasons).collect()
}

/// Describes the required signers and the delay.
pub(super) fn needs(comparison: &Comparison, document: &Document) -> Result<String, Fail> {
    let signers: Vec<String> = comparison.signers.iter().map(Signers::to_string).collect();
    let mut wait = match comparison.delay {
        Period::ZERO => "as soon as it is activated".to_owned(),
        delay => format!("{} after it is activated", delay.in_words()),
    };
    if document.not_before_ms() > now_ms()? {
        wait.push_str(&format!(", and not before {}", format_utc(document.not_before_ms())));
    }
    Ok(format!(
        "counts as  a {}\nmust sign  {}\nin force   {wait}",
        comparison.change,
        signers.join(" and ")
    ))
}

pub(super) fn object(comparison: &Comparison) -> Value {
    let difference = |one: &Difference| {
        json!({
            "part": one.part, "name": one.name, "action": one.action.as_str(),
            "direction": one.direction.as_str(), "text": one.to_string(),
        })
    };
    let signers = |one: &Signers| {
        let people: Vec<&str> = one.people.iter().map(AsRef::as_ref).collect();
        json!({"group": one.group.as_str(), "min": one.min, "people": people})
    };
    json!({
        "change": comparison.change.to_string(), "reasons": comparison.reasons, "delay_ms": comparison.delay.as_ms(),
        "differences": comparison.differences.iter().map(difference).collect::<Value>(),
        "signers": comparison.signers.iter().map(signers).collect::<Value>(),
    })
}
