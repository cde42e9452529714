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
    let line = |difference: &Difference| format!("{}: {difference}", difference.direction.as_str());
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
    let differences = comparison.differences.iter().map(|difference| {
        json!({
            "part": difference.part, "name": difference.name, "action": difference.action.as_str(),
            "direction": difference.direction.as_str(), "text": difference.to_string(),
        })
    });
    let signers = comparison.signers.iter().map(|signers| {
        let people: Vec<&str> = signers.people.iter().map(AsRef::as_ref).collect();
        json!({"group": signers.group.as_str(), "min": signers.min, "people": people})
    });
    json!({
        "change": comparison.change.to_string(), "reasons": comparison.reasons, "delay_ms": comparison.delay.as_ms(),
        "differences": Value::from_iter(differences), "signers": Value::from_iter(signers),
    })
}
