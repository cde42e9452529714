//! `quorate policy lint`: reports a document's errors and likely mistakes.

use std::path::Path;

use quorate_policy::{
    cluster::ClusterFile,
    compare::first_governors::governor_mismatches,
    document::{Document, PolicyHash},
    governance::{GovernanceError, check_quota_holders},
    lint::{
        Advice, Level, Nodes,
        budgets::lint_budgets,
        credentials,
        defaults::lint_defaults,
        limits::{lint_limit_chains, lint_windows},
        lint,
        overlaps::lint_overlaps,
        semantics::lint_semantics,
        transfers::lint_transfers,
        waits_on_solana,
        wallets::lint_change_branches,
    },
};
use serde_json::{Value, json};

use super::{PolicyFile, ceilings, document_errors, founders};
use crate::{
    args::lint::PolicyLintArgs,
    context::Context,
    fail::{Exit, Fail},
    output::Reply,
};

pub(in crate::verbs) fn run(context: &Context, args: &PolicyLintArgs) -> Result<Reply, Fail> {
    let PolicyFile { bytes, document } = PolicyFile::read(&args.document)?;
    let cluster = cluster_of(context, &document, &args.document)?;

    let nodes = cluster.as_ref().and_then(nodes);
    let warnings = lint(&document, nodes);
    let warnings = warnings.into_iter().chain(waits_on_solana(&document));
    let mut found: Vec<Advice> = warnings.map(Advice::from).collect();
    found.extend(credentials(&document));
    found.extend(lint_transfers(&document, nodes));
    found.extend(lint_semantics(&document));
    found.extend(lint_defaults(&document));
    found.extend(lint_change_branches(&document));
    found.extend(lint_limit_chains(&document));
    found.extend(lint_windows(&document));
    found.extend(lint_overlaps(&document));
    found.extend(lint_budgets(&document));
    found.extend(ceilings::lint(&document, &args.prices)?);
    found.sort_by_key(|finding| std::cmp::Reverse(finding.level));

    let hash = PolicyHash::of(&bytes);
    let mut human = format!(
        "policy   {} version {}\ncluster  {}\nhash     {hash}\npeople   {}\nwallets  {}\nrules    {}\n",
        document.policy_id(),
        document.version(),
        document.cluster_id(),
        document.people().len(),
        document.wallets().len(),
        document.rules().len(),
    );
    human.extend(found.iter().map(lines));
    if cluster.is_none() {
        human.push_str(
            "note     effective limits are not shown: pass the document's cluster file with --cluster FILE\n",
        );
    }

    let json = json!({
        "policy_id": document.policy_id().as_str(), "version": document.version(),
        "cluster_id": document.cluster_id().as_str(), "hash": hash.to_string(),
        "people": document.people().len(), "wallets": document.wallets().len(),
        "rules": document.rules().len(),
        "warnings": found.iter().map(ToString::to_string).collect::<Vec<_>>(),
        "findings": found.iter().map(object).collect::<Vec<_>>(),
    });

    let warned = found.iter().any(|finding| finding.level == Level::Warning);
    let exit = if args.strict && warned { Exit::CheckFailed } else { Exit::Done };
    Ok(Reply::new(human, json).exit(exit))
}

/// Formats a finding: its headline, then one line per detail.
pub(super) fn lines(found: &Advice) -> String {
    let mut text = format!("{:<8} {}\n", found.level.as_str(), found.headline());
    for detail in &found.details {
        text.push_str(&format!("           {detail}\n"));
    }
    text
}

pub(super) fn object(found: &Advice) -> Value {
    json!({
        "level": found.level.as_str(), "rule": found.rule.as_ref().map(AsRef::<str>::as_ref),
        "message": found.message, "details": found.details,
    })
}

/// Returns the document's cluster file if it is available, or an error if the two are inconsistent.
pub(super) fn cluster_of(
    context: &Context,
    document: &Document,
    path: &Path,
) -> Result<Option<ClusterFile>, Fail> {
    let cluster = cluster(context, document);
    if let Some(cluster) = &cluster {
        check_quota_holders(document, cluster).map_err(|error| match error {
            GovernanceError::Document(error) => document_errors(path, &error),
            other => Fail::new(Exit::CheckFailed, other),
        })?;
    }
    Ok(cluster)
}

/// Refuses a first policy that substitutes a governor of the cluster file or a party of the
/// founding file, if those are available.
pub(super) fn first_policy(context: &Context, document: &Document) -> Result<(), Fail> {
    if document.prev_hash().is_some() {
        return Ok(());
    }
    let Some(cluster) = cluster(context, document) else {
        return Ok(());
    };

    let mut mismatches = governor_mismatches(document, &cluster);
    mismatches.retain(|mismatch| mismatch.is_substitution());
    if mismatches.is_empty() {
        return founders::check(context, document);
    }
    let problems = Vec::from_iter(mismatches.iter().map(ToString::to_string)).join("; ");
    Err(Fail::invalid(format_args!("the first policy contradicts the cluster file: {problems}")).hint(
        "do not sign this draft, and tell the other governors; give each first governor exactly their key from the cluster file, and change keys in a later version",
    ))
}

/// Returns the document's cluster file if it is available. Effective limits depend on it.
pub(super) fn cluster(context: &Context, document: &Document) -> Option<ClusterFile> {
    let cluster = context.cluster_file().ok();
    cluster.filter(|cluster| cluster.cluster_id == *document.cluster_id())
}

fn nodes(cluster: &ClusterFile) -> Option<Nodes> {
    Some(Nodes { threshold: cluster.threshold, parties: u16::try_from(cluster.nodes.len()).ok()? })
}
