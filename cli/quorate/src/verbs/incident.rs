//! `quorate incident`.

use std::{path::Path, time::Duration};

use quorate_audit::Query;
use quorate_client::RequestId;
use quorate_node_cli::clock::now_ms;
use quorate_policy::{
    cluster::ClusterFile,
    credential::CredentialKey,
    document::{Document, MAX_DOCUMENT},
    time::format_utc,
};
use serde_json::{Value, json};

use crate::{
    args::{
        ClusterCommand, KeyCommand, NodeCommand, NodeStatusArgs,
        incident::{
            IncidentBundleArgs, IncidentCommand, IncidentStartArgs, IncidentTimelineArgs,
            IncidentVerifyArgs,
        },
    },
    bounded,
    context::Context,
    fail::{Exit, Fail},
    incident::{
        Incident, TASKS,
        bundle::{About, Bundle, RECEIPTS},
        entries::{self, Found},
        manifest::{MANIFEST, Manifest, SIGNATURE},
        timeline,
    },
    output::{Progress, Reply},
    people,
    receipt::{Receipt, Roster, as_text},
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
    check_span(since_ms, now_ms)?;
    let incident = Incident::new(args.by, args.reason, args.contacts, (since_ms, now_ms));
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

fn check_span(since_ms: u64, until_ms: u64) -> Result<(), Fail> {
    if since_ms <= until_ms {
        return Ok(());
    }
    let (since, until) = (format_utc(since_ms), format_utc(until_ms));
    Err(Fail::invalid(format_args!("the period starts at {since}, after its end at {until}"))
        .hint("times are in UTC"))
}

async fn bundle(context: &Context, args: &IncidentBundleArgs) -> Result<Reply, Fail> {
    let (incident, now_ms) = (Incident::read(&args.dir)?, now_ms()?);
    let key = args.key.as_deref().map(people::read_key).transpose()?;
    let since_ms = args.since.map_or(incident.since_ms, |since| since.ms(now_ms));
    let until_ms = args.until.map(|until| until.ms(now_ms));
    check_span(since_ms, until_ms.unwrap_or(now_ms))?;

    let cluster = &context.common.cluster;
    let roster = Roster::read(cluster)?;
    let signer = (args.person.to_string(), args.credential.to_string());
    let about = About::new(&roster, signer, now_ms, (since_ms, until_ms));

    let progress = Progress::spinner(context.output, "getting the logs cosigned");
    let client = context.connect("operator").await;
    if let Ok(client) = &client {
        // A proof request for any id makes all logs publish and get cosigned now, which the proofs
        // of their latest entries need.
        let _unknown = client.prove_request(RequestId::from_bytes([0; 32])).await;
    }

    progress.message("reading the logs on this machine");
    let mut bundle = Bundle::begin(&args.dir, cluster, roster, about)?;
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
            bundle.add_requests(&client, (most, patience), super::request::object).await?;
            bundle.add_checkpoints(&client).await?;
        }
        Err(fail) => {
            bundle.miss("status, policies, requests, receipts and cosigned checkpoints", fail);
        }
    }

    let (path, about, hash) = bundle.finish(key.as_ref())?;
    drop(progress);

    let signed = match &key {
        Some(_) => format!("signed by {} with {}", about.person, about.credential),
        None => format!(
            "NOT SIGNED yet; in that directory, run: {}",
            people::ssh_command(Path::new(MANIFEST))
        ),
    };
    let first = format!("wrote {}\n{signed}", path.display());
    Ok(summary(&first, &about, hash)?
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

fn summary(first: &str, about: &About, hash: [u8; 32]) -> Result<Reply, Fail> {
    let (since, until) = (about.since_ms, about.until_ms.unwrap_or(about.made_ms));
    let mut rows = vec![
        first.to_owned(),
        format!("time      {} to {}", format_utc(since), format_utc(until)),
        format!("contains  {} log entries, {} receipts", about.entries, about.receipts),
        format!("manifest  {}", hex::encode(hash)),
    ];
    let missing = about.missing.iter().take(MISSING_SHOWN);
    rows.extend(missing.map(|what| format!("MISSING   {}", as_text(what))));
    if about.missing.len() > MISSING_SHOWN {
        rows.push(format!("MISSING   {} items in total: see bundle.json", about.missing.len()));
    }
    let json = serde_json::to_value(about).map_err(Fail::failed)?;
    Ok(Reply::new(rows.join("\n"), json).field("manifest_sha256", hex::encode(hash).into()))
}

fn verify(context: &Context, args: &IncidentVerifyArgs) -> Result<Reply, Fail> {
    let (dir, path) = (&args.dir, &context.common.cluster);
    let hint = "a bundle is verified against your own cluster file, never the one inside it: pass yours with --cluster";
    let cluster = ClusterFile::parse(
        &bounded::read(path, bounded::CONFIG_FILE).map_err(|fail| fail.hint(hint))?,
    )
    .map_err(|e| Fail::invalid(format_args!("{}: {e}", path.display())))?;
    let (roster, manifest) = (Roster::from(&cluster), Manifest::check(dir)?);

    let inside = |file: &Path| {
        let both = file.canonicalize().ok().zip(dir.canonicalize().ok());
        both.is_some_and(|(file, dir)| file.starts_with(dir))
    };
    if let Some(file) =
        [Some(path), args.policy.as_ref()].into_iter().flatten().find(|file| inside(file))
    {
        return Err(Fail::invalid(format_args!("{} is part of the bundle", file.display()))
            .hint("a bundle cannot verify itself: use your own cluster file and policy"));
    }

    let about = About::read(dir)?;
    let who = as_text(&format!("{} with {}", about.person, about.credential));
    let mut doubts = Vec::new();
    match signer(&about, &cluster, args.policy.as_deref())? {
        _ if !dir.join(SIGNATURE).exists() => {
            doubts.push(format!("it is unsigned: {SIGNATURE} is missing"));
        }
        Some(key) => manifest.check_signature(dir, &key)?,
        None => doubts.push(format!(
            "the signature of {who} was not checked: pass a policy that contains that key with --policy"
        )),
    }
    if about.cluster_id != roster.id {
        doubts.push(format!("it is from another cluster than {}", roster.id));
    }

    let excluded =
        crate::receipt::excluded_nodes(&args.distrust.nodes, args.policy.as_deref(), &roster)?;
    for name in manifest.files.keys().filter(|name| name.starts_with(RECEIPTS)) {
        let file = dir.join(name);
        let receipt = Receipt::read(&file)?;
        if !receipt.cluster.is_within(&roster) {
            doubts.push(format!("{} lists other nodes than your cluster file", as_text(name)));
        } else if let Err(flaw) = receipt.check_without(&excluded) {
            receipt.check().map_err(|flaw| flaw.in_file(&file))?;
            doubts.push(format!("{}: {flaw}", as_text(name)));
        }
    }

    let mut unproven = 0_usize;
    entries::read(dir, &roster.trust(), |found| {
        unproven = unproven.saturating_add(usize::from(!found.is_proven));
        Ok(())
    })?;

    let first = if doubts.is_empty() {
        format!(
            "VERIFIED: signed by {who}; {} files match their hashes, and every receipt is valid",
            manifest.files.len()
        )
    } else {
        format!("NOT VERIFIED: the files match their hashes, but\n  {}", doubts.join("\n  "))
    };
    let mut reply = summary(&first, &about, manifest.hash())?;
    if unproven > 0 {
        reply = reply.line(&format!("UNPROVEN  {unproven} entries have no valid proof under your cluster file; the timeline marks them"));
    }

    let exit = if doubts.is_empty() { Exit::Done } else { Exit::CheckFailed };
    Ok(reply
        .field("verified", doubts.is_empty().into())
        .field("doubts", doubts.into())
        .field("unproven", unproven.into())
        .exit(exit))
}

/// Looks up the key of the bundle's signer in the verifier's own files.
fn signer(
    about: &About,
    cluster: &ClusterFile,
    policy: Option<&Path>,
) -> Result<Option<CredentialKey>, Fail> {
    let Some(path) = policy else {
        let mut governors = cluster.genesis.governors.iter();
        let found = governors.find(|one| {
            one.person.as_str() == about.person && one.credential.as_str() == about.credential
        });
        return Ok(found.map(|one| one.key.clone()));
    };
    let bytes = bounded::read(path, u64::try_from(MAX_DOCUMENT).unwrap_or(u64::MAX))?;
    let document = Document::parse(&bytes)
        .map_err(|e| Fail::invalid(format_args!("{}: {e}", path.display())))?;
    Ok(document.enrolled(&about.person, &about.credential).map(|(_, key)| key))
}

fn show_timeline(context: &Context, args: &IncidentTimelineArgs) -> Result<Reply, Fail> {
    let (trust, now_ms) = (Roster::read(&context.common.cluster)?.trust(), now_ms()?);
    let mut query = Query::default();
    query.since_ms = args.since.map(|since| since.ms(now_ms));
    query.until_ms = args.until.map(|until| until.ms(now_ms));
    check_span(query.since_ms.unwrap_or(0), query.until_ms.unwrap_or(u64::MAX))?;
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

fn object(found: Found) -> Value {
    let entry = found.entry;
    json!({
        "at_ms": entry.at_ms, "party": found.origin.party().to_string(), "log": found.origin.to_string(), "index": found.index,
        "kind": entry.kind.as_str(), "request": entry.request.map(hex::encode), "actor": entry.actor, "details": entry.details,
        "proven": found.is_proven,
    })
}

fn row(found: &Found) -> String {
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
    let (at, party) = (format_utc(entry.at_ms), found.origin.party().to_string());
    format!("{at:<24} {mark} {party:<11} {:>6}  {}", found.index, as_text(&words.join(" ")))
}
