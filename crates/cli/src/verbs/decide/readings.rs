//! Which nodes read the same as this machine, for people and for programs.

use quorate_policy::reading::{NodeReading, Readings, SignedReading, Verdict};
use serde_json::{Value, json};

use crate::output::Output;

/// How many agree, and a word on each node that does not.
pub(super) fn show(output: Output, readings: &Readings) {
    output.must_see(&readings.summary());
    for node in readings.nodes() {
        let what = match node.verdict {
            Verdict::Agrees => continue,
            Verdict::Behind => "has another version of the policy in force",
            Verdict::Differs if readings.allow_approval() => {
                "DIFFERS from this machine and is outvoted; tell the operators:"
            }
            Verdict::Differs => "DIFFERS from this machine:",
            Verdict::SetAside => "differs, and operators have drained it",
            _ => {
                "gave no reading: it is away or slow, or it or the coordinator is of an older build"
            }
        };
        output.must_see(&format!("      node {} {what}", node.node));
        if let (Verdict::Differs, Some(signed)) = (node.verdict, &node.signed) {
            let (ours, theirs) = (readings.lines().all(), signed.reading().lines().all());
            let same = ours.iter().zip(theirs).take_while(|(a, b)| a == b).count();
            let line = theirs.get(same).map_or("(nothing)", String::as_str);
            let number = same.saturating_add(1);
            output.must_see(&format!("        its line {number}: {line}"));
        }
    }
}

/// With what each node has signed, so that it can be kept and verified again.
pub(super) fn object(readings: &Readings) -> Value {
    let node = |node: &NodeReading| {
        let signed = node.signed.as_ref();
        json!({
            "node": node.node,
            "verdict": node.verdict.as_str(),
            "text": signed.map(SignedReading::text),
            "signature": signed.map(|signed| hex::encode(signed.signature())),
        })
    };
    json!({
        "summary": readings.summary(),
        "agreeing": readings.agreeing(),
        "headlines": readings.lines().headlines(),
        "details": readings.lines().details(),
        "nodes": readings.nodes().iter().map(node).collect::<Vec<_>>(),
    })
}
