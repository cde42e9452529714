//! `quorate policy explain`: says who may pay what, and who approves beyond that.

use quorate_policy::{
    compare::explanation::{ExplainedEntry, explain_policy},
    lint::{
        Advice,
        budgets::lint_budgets,
        limits::{lint_limit_chains, lint_windows},
        lint,
        overlaps::lint_overlaps,
    },
};
use serde_json::{Value, json};

use super::{check, read_draft};
use crate::{args::lint::PolicyExplainArgs, context::Context, fail::Fail, output::Reply};

/// The parts of a policy, each with its heading.
const HEADINGS: [(&str, &str); 6] = [
    ("rule", "Rules: every matching rule applies, and whatever no rule allows is denied"),
    ("budget", "Budgets: they apply in addition, and allow nothing by themselves"),
    ("price", "Prices"),
    ("address_list", "Address lists"),
    ("gate", "Risk gate"),
    ("group", "Approvers: nobody approves their own request"),
];

pub(in crate::verbs) fn run(context: &Context, args: &PolicyExplainArgs) -> Result<Reply, Fail> {
    let document = read_draft(context, &args.document)?.document;
    let entries = explain_policy(&document);

    // A draft may have stand-ins for its keys and governance, so only findings on payments apply.
    let of_rules = lint(&document, None).into_iter().filter(|warning| warning.rule.is_some());
    let mut findings = Vec::from_iter(of_rules.map(Advice::from));
    findings.extend(lint_limit_chains(&document));
    findings.extend(lint_windows(&document));
    findings.extend(lint_overlaps(&document));
    findings.extend(lint_budgets(&document));
    findings.sort_by_key(|finding| std::cmp::Reverse(finding.level));

    let mut paragraphs = Vec::new();
    if document.rules().is_empty() {
        paragraphs.push("The policy has no rules, so every payment is denied\n".to_owned());
    }
    for (part, heading) in HEADINGS {
        let text: String = entries.iter().filter(|entry| entry.part == part).map(lines).collect();
        if !text.is_empty() {
            paragraphs.push(format!("{heading}\n{text}"));
        }
    }
    if !findings.is_empty() {
        paragraphs.push(findings.iter().map(check::lines).collect());
    }

    let json = json!({
        "entries": entries.iter().map(object).collect::<Value>(),
        "findings": findings.iter().map(check::object).collect::<Value>(),
    });
    Ok(Reply::new(paragraphs.join("\n"), json))
}

fn lines(entry: &ExplainedEntry) -> String {
    let mut text = format!("  {}: {}\n", entry.name, entry.text);
    text.extend(entry.details.iter().map(|detail| format!("      {detail}\n")));
    text
}

fn object(entry: &ExplainedEntry) -> Value {
    json!({"part": entry.part, "name": entry.name, "text": entry.text, "details": entry.details})
}
