//! Verifies and shows whether the cluster is fit for funds.

use quorate_client::Client;
use quorate_founding::enrollment::FoundingFile;
use quorate_node_cli::help::wrap;
use quorate_proto::verdict::{Assessment, Finding, Verdict};
use serde_json::{Value, json};

use crate::{context::Context, fail::Fail, output::printable};

/// The width of the labels in the cluster's status.
const LABEL_COLUMNS: usize = 10;
const LINE_COLUMNS: usize = 100;

const SOURCES: &str = "each node signed for its keys, and for its backups as of its hourly check; the rest is the coordinator's report";
const UNSEEN: &str = "not checked: independent operators, the printed recovery key, backup storage that outlives its host, an audit";

/// Assesses the cluster. An error becomes a finding, because the verdict must not fail a command.
pub(crate) async fn assess(context: &Context, client: &Client) -> Assessment {
    try_assess(context, client).await.unwrap_or_else(|fail| {
        let hint = "correct that and ask again";
        Assessment::unknown(format!("the backups could not be checked: {}", fail.message), hint)
    })
}

pub(super) async fn try_assess(context: &Context, client: &Client) -> Result<Assessment, Fail> {
    let recovery_key = accepted_recovery_key(context)?;
    let mut challenge = [0; 32];
    getrandom::fill(&mut challenge)
        .map_err(|error| Fail::failed(format_args!("no random numbers: {error}")))?;
    let evidence = client.fitness_evidence(&challenge).await?;
    Ok(Assessment::new(client.cluster(), recovery_key.as_ref(), &challenge, &evidence))
}

/// Returns the recovery key of the founding file beside the cluster file, if there is one.
pub(super) fn accepted_recovery_key(context: &Context) -> Result<Option<[u8; 32]>, Fail> {
    Ok(FoundingFile::accepted(&context.common.cluster)?.map(|file| file.recovery_key))
}

/// Returns the findings that are more than notes, worst first.
pub(super) fn failures(assessment: &Assessment) -> impl Iterator<Item = &Finding> {
    assessment.findings.iter().filter(|finding| finding.verdict != Verdict::Fit)
}

/// The JSON field `fit_for_funds`; `None` if the verdict is unknown.
pub(crate) fn is_fit(assessment: &Assessment) -> Option<bool> {
    let verdict = assessment.verdict();
    (verdict != Verdict::Unknown).then_some(verdict == Verdict::Fit)
}

pub(super) const fn label(verdict: Verdict) -> &'static str {
    match verdict {
        Verdict::Fit => "FIT",
        Verdict::Unknown => "UNKNOWN",
        Verdict::NotFit => "NOT FIT",
    }
}

/// The `funds` lines of the text output.
pub(super) fn lines(assessment: &Assessment) -> String {
    let line = |label: &str, text: &str| {
        let text = format!("{label:LABEL_COLUMNS$}{}", printable(text));
        wrap(text.split_inclusive(' '), LINE_COLUMNS, LABEL_COLUMNS).join("\n") + "\n"
    };

    let mut text = line("funds", label(assessment.verdict()));
    for Finding { verdict, check, is_reported, .. } in &assessment.findings {
        let kind = match verdict {
            Verdict::Fit => "  note",
            Verdict::Unknown => "  unknown",
            Verdict::NotFit => "  failed",
        };
        let source = if *is_reported { "the coordinator reports: " } else { "" };
        text.push_str(&line(kind, &format!("{source}{}", check.message)));
        text.push_str(&line("", &check.hint));
    }
    if assessment.verdict() == Verdict::Fit {
        text.push_str(&line("  source", SOURCES));
        text.push_str(&line("  note", UNSEEN));
    }
    text
}

/// The fields of the JSON output.
pub(super) fn fields(assessment: &Assessment) -> [(&'static str, Value); 3] {
    let object = |Finding { verdict, check, is_reported, .. }: &Finding| {
        json!({
            "reason": check.reason, "message": check.message, "hint": check.hint,
            "unknown": *verdict == Verdict::Unknown, "reported_by_coordinator": is_reported,
        })
    };
    let notes = assessment.findings.iter().filter(|finding| finding.verdict == Verdict::Fit);
    [
        ("fit_for_funds", is_fit(assessment).into()),
        ("unfit", failures(assessment).map(object).collect()),
        ("fitness_notes", notes.map(object).collect()),
    ]
}
