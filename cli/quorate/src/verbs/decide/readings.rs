//! Reports which nodes' signed transaction summaries (readings) match the local one, as text and
//! JSON.

use quorate_policy::{
    document::address_book::labels::EntryLabel,
    reading::{SignedNodeSummary, TransactionSummary},
    tally::{CheckedNodeSummary, SummaryComparison, Verdict},
};
use serde_json::{Value, json};

use crate::output::Output;

/// Prints the number of nodes that agree, and a line for each node that does not.
pub(super) fn show(output: Output, readings: &SummaryComparison) {
    output.must_see(&readings.summary());
    // That line already includes a single label.
    if readings.labels().len() > 1 {
        for label in readings.labels() {
            output.must_see(&format!("      {label}"));
        }
    }

    for node in readings.nodes() {
        let what = match node.verdict {
            Verdict::Agrees => continue,
            Verdict::Behind => {
                "has a different policy version active, or lacks an address book entry"
            }
            Verdict::Differs if readings.allow_approval() => {
                "DIFFERS from this machine and is outvoted; tell the operators:"
            }
            Verdict::Differs => "DIFFERS from this machine:",
            Verdict::SetAside => "differs, and operators have drained it",
            _ => "sent no summary: it is disconnected or slow",
        };

        output.must_see(&format!("      node {} {what}", node.node));
        if let (Verdict::Differs, Some(signed)) = (node.verdict, &node.signed) {
            let ours = readings.lines().all();
            let theirs = signed.reading().lines().all();
            let same = ours.iter().zip(theirs).take_while(|(a, b)| a == b).count();
            let line = theirs.get(same).map_or("(nothing)", String::as_str);
            let number = same.saturating_add(1);
            output.must_see(&format!("        its line {number}: {line}"));
        }
    }
}

/// The JSON form. It includes each node's signed text, so that it can be stored and verified again.
pub(super) fn object(readings: &SummaryComparison, rendered: &TransactionSummary) -> Value {
    let node = |node: &CheckedNodeSummary| {
        let signed = node.signed.as_ref();
        json!({
            "node": node.node,
            "verdict": node.verdict.as_str(),
            "text": signed.map(SignedNodeSummary::text),
            "signature": signed.map(|signed| hex::encode(signed.signature())),
        })
    };

    let label = |entry: &EntryLabel| {
        json!({
            "list": entry.list.as_str(), "address": entry.address.to_string(), "to": entry.to.to_string(),
            "label": entry.label, "addition": entry.addition.to_string(),
        })
    };

    json!({
        "summary": readings.summary(),
        "version": 2,
        "agreeing": readings.agreeing(),
        "headlines": rendered.headlines(),
        "details": rendered.details(),
        "labels": readings.labels().iter().map(label).collect::<Vec<_>>(),
        "nodes": readings.nodes().iter().map(node).collect::<Vec<_>>(),
    })
}
