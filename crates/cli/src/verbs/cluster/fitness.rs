//! Verifies and shows whether the cluster is fit for funds.

use quorate_client::Client;
use quorate_node_cli::help::wrap;
use quorate_policy::document::PolicyHash;
use quorate_proto::verdict::{Assessment, Finding, Verdict};
use serde_json::{Value, json};

use crate::{
    context::Context,
    enrollment::FoundingFile,
    fail::{Exit, Fail},
    output::printable,
};

/// The width of the labels in the cluster's status.
const LABEL_COLUMNS: usize = 10;
const LINE_COLUMNS: usize = 100;

const SOURCES: &str = "each node signed for its keys, and for its backups as of its hourly check; the rest is the coordinator's report";
const UNSEEN: &str = "not checked: independent operators, the printed recovery key, backup storage that outlives its host, an audit";

/// Assesses the cluster. An error becomes a finding, because the verdict must not fail a command.
pub(super) async fn assess(context: &Context, client: &Client) -> Assessment {
    try_assess(context, client).await.unwrap_or_else(|fail| {
        let hint = "correct that and ask again";
        Assessment::unknown(format!("the backups could not be checked: {}", fail.message), hint)
    })
}

async fn try_assess(context: &Context, client: &Client) -> Result<Assessment, Fail> {
    let recovery_key = FoundingFile::accepted(&context.common.cluster)?.map(|it| it.recovery_key);
    let mut challenge = [0; 32];
    getrandom::fill(&mut challenge)
        .map_err(|error| Fail::failed(format_args!("no random numbers: {error}")))?;
    let evidence = client.fitness_evidence(&challenge).await?;
    Ok(Assessment::new(client.cluster(), recovery_key.as_ref(), &challenge, &evidence))
}

/// Warns on standard error unless the cluster is fit for funds. Returns the JSON field
/// `fit_for_funds`.
pub(crate) async fn warn_unless_fit(context: &Context, client: &Client) -> Option<bool> {
    warn(context, &assess(context, client).await)
}

/// The result of the checks that precede printing an address.
pub(crate) struct FundingCheck {
    /// The JSON field `fit_for_funds`.
    pub(crate) is_fit: Option<bool>,
    /// Whether a threshold of nodes confirm the policy, or the address depends on none.
    pub(crate) is_policy_confirmed: bool,
}

/// Like [`warn_unless_fit`], and checks the policy from which an address is derived.
pub(crate) async fn check_funding(
    context: &Context,
    client: &Client,
    policy: Option<PolicyHash>,
) -> Result<FundingCheck, Fail> {
    let assessment = assess(context, client).await;
    let is_policy_confirmed = match policy {
        Some(hash) => confirm_policy(context, client, &assessment, &hash)?,
        None => true,
    };
    Ok(FundingCheck { is_fit: warn(context, &assessment), is_policy_confirmed })
}

/// A threshold of nodes includes an honest one, so only a threshold confirms or refutes a policy.
/// Too few statements give a warning and no error, because nodes may be offline.
fn confirm_policy(
    context: &Context,
    client: &Client,
    assessment: &Assessment,
    hash: &PolicyHash,
) -> Result<bool, Fail> {
    let threshold = usize::from(client.cluster().threshold);
    let (same, other): (Vec<_>, Vec<_>) =
        assessment.policy_hashes.iter().partition(|signed| signed[..] == hash.as_bytes()[..]);
    if same.len() >= threshold {
        return Ok(true);
    }
    if other.len() >= threshold {
        let message = "the coordinator sent a policy that the nodes do not have in force";
        return Err(Fail::new(Exit::Unavailable, message).hint(
            "repeat the command, because the policy may just have changed; if this persists, suspect the coordinator",
        ));
    }

    context.output.must_see(&format!(
        "WARNING: only {} of the {threshold} required nodes confirm the policy, so an address derived from it may be false. Before you pay to one, start or upgrade the nodes and the coordinator, and repeat the command without --state; if this persists, suspect the coordinator.",
        same.len(),
    ));
    Ok(false)
}

fn warn(context: &Context, assessment: &Assessment) -> Option<bool> {
    if let Some(worst) = failures(assessment).next() {
        let state = match worst.verdict {
            Verdict::NotFit => "is not fit for funds",
            Verdict::Unknown | Verdict::Fit => "may not be fit for funds",
        };
        context.output.must_see(&format!(
            "WARNING: this cluster {state}: {}.\nDeposit nothing until `quorate status` says FIT.",
            printable(&worst.check.message),
        ));
    }
    is_fit(assessment)
}

/// Returns the findings that are more than notes, worst first.
pub(super) fn failures(assessment: &Assessment) -> impl Iterator<Item = &Finding> {
    assessment.findings.iter().filter(|finding| finding.verdict != Verdict::Fit)
}

fn is_fit(assessment: &Assessment) -> Option<bool> {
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
