//! `quorate incident`.

use std::{path::Path, time::Duration};

use quorate_audit::Query;
use quorate_client::RequestId;
use quorate_evidence::{
    incident::{
        Incident, TASKS,
        bundle::{Bundle, BundleMetadata, FinishedBundle},
        entries::CollectedEntry,
        manifest::MANIFEST,
        timeline,
        verify::{BundleFindings, Verifier},
    },
    receipt::{Roster, escape_line},
};
use quorate_node_cli::clock::now_ms;
use quorate_policy::time::format_utc;
use serde_json::{Value, json};

use crate::{
    args::{
        ClusterCommand, KeyCommand, NodeCommand, NodeStatusArgs,
        incident::{
            IncidentBundleArgs, IncidentCommand, IncidentStartArgs, IncidentTimelineArgs,
            IncidentVerifyArgs,
        },
    },
    context::Context,
    fail::{Exit, Fail},
    output::{Progress, Reply},
    people,
};

/// The number of missing items that are printed; `bundle.json` lists all.
const MISSING_SHOWN: usize = 40;
/// The number of characters of a value that a timeline prints.
const VALUE_SHOWN: usize = 200;
/// Machine-oriented details that the text timeline omits.
const HIDDEN_DETAILS: [&str; 9] = [
    "event",
    "lines",
    "lines_sha256",
    "signature",
    "signatures_sha256",
    "signed_tx_sha256",
    "trail",
    "trail_hash",
    "transaction",
];

pub(super) async fn run(context: &Context, command: IncidentCommand) -> Result<Reply, Fail> {
    match command {
        IncidentCommand::Start(args) => start(args),
        IncidentCommand::Bundle(args) => bundle(context, &args).await,
        IncidentCommand::Verify(args) => verify(context, &args),
        IncidentCommand::Timeline(args) => show_timeline(context, &args),
    }
}

fn start(args: IncidentStartArgs) -> Result<Reply, Fail> {
    let now_ms = now_ms()?;
    let since_ms = args.since.ms(now_ms);
    check_period(since_ms, now_ms)?;
    let incident = Incident::new(args.by, args.reason, args.contacts, since_ms, now_ms);
    incident.write(&args.dir)?;
    let human = format!(
        "opened {} at {}; the tasks and their deadlines are in {}\n\n\
         Signing is not frozen. One approver can stop all signing now; resuming takes a quorum:\n  \
         quorate freeze --person NAME --credential NAME --signing-key FILE\n\n\
         Then preserve the evidence with `quorate incident bundle`.",
        args.dir.display(),
        format_utc(now_ms),
        args.dir.join(TASKS).display(),
    );
    let json = serde_json::to_value(&incident).map_err(Fail::failed)?;
    Ok(Reply::new(human, json).field("dir", args.dir.display().to_string().into()))
}

fn check_period(since_ms: u64, until_ms: u64) -> Result<(), Fail> {
    if since_ms <= until_ms {
        return Ok(());
    }
    Err(Fail::invalid(format_args!(
        "the period starts at {}, after its end at {}",
        format_utc(since_ms),
        format_utc(until_ms)
    ))
    .hint("times are in UTC"))
}

async fn bundle(context: &Context, args: &IncidentBundleArgs) -> Result<Reply, Fail> {
    let incident = Incident::read(&args.dir)?;
    let now_ms = now_ms()?;
    let key = args.key.as_deref().map(people::read_key).transpose()?;
    let since_ms = args.since.map_or(incident.since_ms, |since| since.ms(now_ms));
    let until_ms = args.until.map(|until| until.ms(now_ms));
    check_period(since_ms, until_ms.unwrap_or(now_ms))?;

    let cluster = &context.common.cluster;
    let roster = Roster::read(cluster)?;
    let metadata = BundleMetadata::new(
        &roster,
        args.person.to_string(),
        args.credential.to_string(),
        now_ms,
        since_ms,
        until_ms,
    );

    let progress = Progress::spinner(context.output, "getting the logs cosigned");
    let client = context.connect("operator").await;
    if let Ok(client) = &client {
        // A proof request for any id makes all logs publish and get cosigned now, which the proofs
        // of their latest entries need.
        let _unknown = client.prove_request(RequestId::from_bytes([0; 32])).await;
    }

    progress.message("reading the logs on this machine");
    let mut bundle = Bundle::begin(&args.dir, cluster, roster, metadata)?;
    for (path, number) in args.hosts.configs.iter().zip(1..) {
        bundle.add_configuration(path, number)?;
    }
    for dir in &args.hosts.logs {
        bundle.add_log(dir)?;
    }

    progress.message("querying the cluster");
    match client {
        Ok(client) => {
            add_status(context, &mut bundle).await?;
            bundle.add_policies(&client).await?;
            let most = usize::try_from(args.max_requests).unwrap_or(usize::MAX);
            let patience = Duration::from_millis(args.patience.as_ms());
            bundle.add_requests(&client, most, patience, super::request::report::object).await?;
            bundle.add_checkpoints(&client).await?;
        }
        Err(fail) => {
            bundle.note_missing(
                "status, policies, requests, receipts and cosigned checkpoints",
                fail,
            );
        }
    }

    let FinishedBundle { path, metadata, manifest_hash } = bundle.finish(key.as_ref())?;
    drop(progress);

    let signed = match &key {
        Some(_) => format!("signed by {} with {}", metadata.person, metadata.credential),
        None => format!(
            "NOT SIGNED yet; in that directory, run: {}",
            people::ssh_command(Path::new(MANIFEST))
        ),
    };
    let heading = format!("wrote {}\n{signed}", path.display());
    Ok(summary(&heading, &metadata, manifest_hash)?
        .field("dir", path.display().to_string().into())
        .field("signed", key.is_some().into()))
}

/// Adds the `--json` output of the status subcommands to the bundle.
async fn add_status(context: &Context, bundle: &mut Bundle) -> Result<(), Fail> {
    let nodes = NodeCommand::Status(NodeStatusArgs { index: None });
    let replies = [
        ("cluster", super::cluster::run(context, ClusterCommand::Status { nagios: false }).await),
        ("nodes", super::node::run(context, nodes).await),
        ("keys", super::key::run(context, KeyCommand::List).await),
        ("orders", super::order::list(context, true, 1000).await),
    ];
    for (name, reply) in replies {
        bundle.put_json(&format!("status/{name}.json"), reply.map(Reply::into_json))?;
    }
    Ok(())
}

fn summary(heading: &str, metadata: &BundleMetadata, hash: [u8; 32]) -> Result<Reply, Fail> {
    let until_ms = metadata.until_ms.unwrap_or(metadata.made_ms);
    let mut rows = vec![
        heading.to_owned(),
        format!("time      {} to {}", format_utc(metadata.since_ms), format_utc(until_ms)),
        format!("contains  {} log entries, {} receipts", metadata.entries, metadata.receipts),
        format!("manifest  {}", hex::encode(hash)),
    ];
    let missing = metadata.missing.iter().take(MISSING_SHOWN);
    rows.extend(missing.map(|what| format!("MISSING   {}", escape_line(what))));
    if metadata.missing.len() > MISSING_SHOWN {
        rows.push(format!("MISSING   {} items in total: see bundle.json", metadata.missing.len()));
    }
    let json = serde_json::to_value(metadata).map_err(Fail::failed)?;
    Ok(Reply::new(rows.join("\n"), json).field("manifest_sha256", hex::encode(hash).into()))
}

fn verify(context: &Context, args: &IncidentVerifyArgs) -> Result<Reply, Fail> {
    let verifier = Verifier {
        cluster: &context.common.cluster,
        policy: args.policy.as_deref(),
        distrusted: &args.distrust.nodes,
    };
    findings_reply(verifier.verify(&args.dir)?)
}

fn findings_reply(findings: BundleFindings) -> Result<Reply, Fail> {
    let BundleFindings { metadata, manifest_hash, files, doubts, unproven_entries } = findings;
    let is_verified = doubts.is_empty();
    let heading = if is_verified {
        let signer = metadata.signer();
        format!(
            "VERIFIED: signed by {signer}; {files} files match their hashes, and every receipt is valid"
        )
    } else {
        format!("NOT VERIFIED: the files match their hashes, but\n  {}", doubts.join("\n  "))
    };

    let mut reply = summary(&heading, &metadata, manifest_hash)?;
    if unproven_entries > 0 {
        reply = reply.line(&format!("UNPROVEN  {unproven_entries} entries have no valid proof under your cluster file; the timeline marks them"));
    }
    Ok(reply
        .field("verified", is_verified.into())
        .field("doubts", doubts.into())
        .field("unproven", unproven_entries.into())
        .exit(if is_verified { Exit::Done } else { Exit::CheckFailed }))
}

fn show_timeline(context: &Context, args: &IncidentTimelineArgs) -> Result<Reply, Fail> {
    let trust = Roster::read(&context.common.cluster)?.trust();
    let now_ms = now_ms()?;
    let mut query = Query::default();
    query.since_ms = args.since.map(|since| since.ms(now_ms));
    query.until_ms = args.until.map(|until| until.ms(now_ms));
    check_period(query.since_ms.unwrap_or(0), query.until_ms.unwrap_or(u64::MAX))?;
    let request = args.request.as_deref().map(super::request::parse_id).transpose()?;
    query.request = request.map(|id| *id.as_bytes());

    let all = timeline::merge(&args.sources, &query, &trust)?;
    for log in args.sources.iter().filter_map(|dir| quorate_audit::Reader::open(dir).ok()) {
        super::audit::source::warn_if_partial(&log, context.output);
    }

    if context.output.is_json() {
        return Ok(Reply::new("", json!({"entries": Vec::from_iter(all.into_iter().map(object))})));
    }
    for found in &all {
        context.output.say(&row(found));
    }
    let unproven = all.iter().filter(|found| !found.is_proven).count();
    let human = format!(
        "{} entries, each timed by its own service's clock; {unproven} marked ? have no valid proof",
        all.len()
    );
    Ok(Reply::new(human, Value::Null))
}

fn object(found: CollectedEntry) -> Value {
    let entry = found.entry;
    json!({
        "at_ms": entry.at_ms, "party": found.origin.party().to_string(), "log": found.origin.to_string(), "index": found.index,
        "kind": entry.kind.as_str(), "request": entry.request.map(hex::encode), "actor": entry.actor, "details": entry.details,
        "proven": found.is_proven,
    })
}

fn row(found: &CollectedEntry) -> String {
    let entry = &found.entry;
    let mut words = vec![format!("{} {}", entry.kind, entry.text("event").unwrap_or_default())];
    words.extend(entry.request.iter().map(|id| format!("request={:.12}", hex::encode(id))));
    words.extend(entry.actor.iter().map(|actor| format!("by={}", json!(actor))));
    let details = entry.details.iter().filter(|(name, _)| !HIDDEN_DETAILS.contains(&name.as_str()));
    words.extend(details.map(|(name, value)| {
        let hash = value.as_str().filter(|text| text.len() == 64 && hex::decode(text).is_ok());
        let text = hash.map_or_else(|| value.to_string(), |hash| format!("{hash:.12}"));
        let rest = if text.chars().count() > VALUE_SHOWN { "…" } else { "" };
        format!("{name}={text:.VALUE_SHOWN$}{rest}")
    }));

    let mark = if found.is_proven { ' ' } else { '?' };
    let at = format_utc(entry.at_ms);
    let party = found.origin.party().to_string();
    format!("{at:<24} {mark} {party:<11} {:>6}  {}", found.index, escape_line(&words.join(" ")))
}
