//! Reports which nodes' signed transaction summaries (readings) match the local one, as text and
//! JSON.

use quorate_policy::{
    context::SummaryVersion,
    document::address_book::labels::EntryLabel,
    reading::{SignedNodeSummary, TransactionSummary, summary::version_of},
    tally::{CheckedNodeSummary, SummaryComparison, Verdict},
};
use serde_json::{Value, json};

use crate::output::Output;

/// Says how many nodes agree. Version 1 can name another coin than the lines that are signed, so its
/// wording is never shown.
fn agreement(readings: &SummaryComparison) -> String {
    match version_of(readings.lines()) {
        SummaryVersion::V2 => readings.summary(),
        SummaryVersion::V1 => format!(
            "{} of {} nodes confirm this request, but only in version 1 of the summary, which omits nested calls; upgrade the coordinator",
            readings.agreeing(),
            readings.nodes().len()
        ),
    }
}

/// Prints the number of nodes that agree, and a line for each node that does not.
pub(super) fn show(output: Output, readings: &SummaryComparison) {
    output.must_see(&agreement(readings));
    // The line of version 2 already includes a single label.
    if readings.labels().len() > 1 || version_of(readings.lines()) == SummaryVersion::V1 {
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
        "summary": agreement(readings),
        "version": match version_of(readings.lines()) {
            SummaryVersion::V1 => 1,
            SummaryVersion::V2 => 2,
        },
        "agreeing": readings.agreeing(),
        "headlines": rendered.headlines(),
        "details": rendered.details(),
        "labels": readings.labels().iter().map(label).collect::<Vec<_>>(),
        "nodes": readings.nodes().iter().map(node).collect::<Vec<_>>(),
    })
}
