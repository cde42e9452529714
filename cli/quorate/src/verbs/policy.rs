//! `quorate policy`.

use std::{path::Path, time::Duration};

use quorate_client::{Client, Error, Fix, stops::confirm_document};
use quorate_policy::{
    document::{Document, DocumentError, PolicyHash, incomplete::Draft},
    governance::{Change, classify},
    records::RecordId,
    time::format_utc,
};
use quorate_proto::v1::{NodePolicy, PolicyInfo};
use serde_json::{Value, json};

use self::review::Baseline;
use super::{
    freeze::hint_document_bypass,
    proposal::read_statements,
    waiting::{MAX_IN_STATUS, Waiting},
};
use crate::{
    args::{PolicyActivateArgs, PolicyCommand},
    bounded,
    context::{ACTIVE_VERSION, Context},
    fail::{Exit, Fail},
    output::Reply,
};

pub(super) mod addition_summary;
pub(super) mod blocklist;
mod cancellations;
mod ceilings;
pub(super) mod change;
mod changes;
pub(super) mod check;
pub(super) mod edit;
pub(super) mod eval;
pub(super) mod explain;
mod founders;
mod labels;
pub(super) mod listing;
mod lookalikes;
mod networks;
pub(super) mod records;
mod restriction;
pub(super) mod review;
pub(super) mod sign;
pub(super) mod tighten;
pub(super) mod trial;
mod vaults;
mod wallet_keys;
mod warnings;

/// The timeout for optional questions. It is short because approvers also sign offline.
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) async fn run(context: &Context, command: PolicyCommand) -> Result<Reply, Fail> {
    match command {
        PolicyCommand::Edit(args) => Box::pin(edit::run(context, &args)).await,
        PolicyCommand::Upgrade(args) => Box::pin(change::upgrade::run(context, &args)).await,
        PolicyCommand::Acknowledgements(args) => {
            Box::pin(change::acknowledgements::run(context, &args)).await
        }
        PolicyCommand::Threshold(args) => {
            Box::pin(change::amounts::threshold(context, *args)).await
        }
        PolicyCommand::Budget(args) => Box::pin(change::amounts::budget(context, *args)).await,
        PolicyCommand::Price(args) => Box::pin(change::amounts::price(context, *args)).await,
        PolicyCommand::Hours(args) => Box::pin(change::hours::run(context, *args)).await,
        PolicyCommand::ImportAbi(args) => Box::pin(change::import_abi::run(context, &args)).await,
        PolicyCommand::Lint(args) => check::run(context, &args),
        PolicyCommand::Explain(args) => explain::run(context, &args),
        PolicyCommand::Try(args) => trial::try_payment(context, &args),
        PolicyCommand::Test(args) => trial::test(context, &args),
        PolicyCommand::Eval(args) => eval::run(context, &args).await,
        PolicyCommand::Sign(args) => sign::run(context, &args).await,
        PolicyCommand::Activate(args) => activate(context, &args).await,
        PolicyCommand::Export(args) => records::export(context, &args).await,
        PolicyCommand::Import(args) => records::import(context, &args).await,
        PolicyCommand::Show => show(context).await,
        PolicyCommand::Blocklist(command) => Box::pin(blocklist::run(context, &command)).await,
    }
}

/// A policy document with its exact bytes, which its hash covers.
struct PolicyFile {
    bytes: Vec<u8>,
    document: Document,
}

impl PolicyFile {
    fn read(path: &Path) -> Result<Self, Fail> {
        let bytes = bounded::read(path, bounded::POLICY_FILE)?;
        let document = Document::parse(&bytes).map_err(|error| document_errors(path, &error))?;
        Ok(Self { bytes, document })
    }

    /// Fetches the active policy. Fails with [`Exit::Waiting`] before the first one.
    async fn fetch(client: &Client) -> Result<Self, Fail> {
        let bytes = active(client).await?.document.to_vec();
        let document = Document::parse(&bytes).map_err(|error| {
            Fail::invalid(format_args!("failed to parse the active policy: {error}"))
                .hint("use the build that the coordinator runs")
        })?;
        Ok(Self { bytes, document })
    }

    fn hash(&self) -> PolicyHash {
        PolicyHash::of(&self.bytes)
    }

    /// Returns whether `next` names this document as its predecessor.
    fn is_followed_by(&self, next: &Document) -> bool {
        next.prev_hash() == Some(&self.hash())
    }
}

/// Returns the result of an optional question to the coordinator, if it answers in time.
async fn ask_briefly<T>(question: impl Future<Output = Option<T>>) -> Option<T> {
    tokio::time::timeout(FETCH_TIMEOUT, question).await.ok()?
}

/// Reads a policy or a draft without keys, and says which values are stand-ins.
fn read_draft(context: &Context, path: &Path) -> Result<Draft, Fail> {
    let bytes = bounded::read(path, bounded::POLICY_FILE)?;
    let draft = quorate_policy::document::incomplete::read_draft(&bytes)
        .map_err(|error| Fail { exit: Exit::Invalid, ..document_errors(path, &error) })?;
    if !draft.omitted.is_empty() {
        let keys = Vec::from_iter(draft.omitted.iter().copied()).join(", ");
        context.output.note(&format!("{} is a draft; a cluster also needs {keys}", path.display()));
    }
    Ok(draft)
}

fn document_errors(path: &Path, error: &DocumentError) -> Fail {
    let lines = Vec::from_iter(error.problems.iter().map(|problem| {
        let text = format!("{} {}", problem.path, problem.message);
        format!("{}:{}:{}: {}", path.display(), problem.line, problem.column, text.trim_start())
    }));
    Fail::new(Exit::CheckFailed, lines.join("\n"))
        .hint("all problems are listed above; fix them and check again")
}

async fn activate(context: &Context, args: &PolicyActivateArgs) -> Result<Reply, Fail> {
    let statements = read_statements(&args.statements)?;
    if let Some(text) = restriction::RestrictionDocument::read(&args.document)? {
        if args.dry_run {
            let message = "a restriction has no dry run; submit it with `quorate policy activate`, without --dry-run";
            return Err(Fail::new(Exit::Usage, message));
        }
        let client = context.connect("client").await?;
        let mut submitted = restriction::Submissions::default();
        submitted.add(&client, &text, &statements).await?;
        return Ok(submitted.reply());
    }

    let file = PolicyFile::read(&args.document)?;
    let client = context.connect("operator").await?;
    // Failing to list what the version cancels must not keep a veto from being installed.
    let cancels = Baseline::fetch(&client).await.ok().map(|baseline| baseline.cancelled_by(&file));

    let answer = if args.dry_run {
        client.propose_policy(&file.bytes, &statements).await
    } else {
        client.install_policy(&file.bytes, &statements).await
    };
    let is_only_checked = args.dry_run && answer.is_ok();
    let mut info = match answer {
        Ok(info) => info,
        Err(error) => {
            installed(&client, &file, &error).await.ok_or_else(|| refused(error, &args.document))?
        }
    };

    if !is_only_checked {
        let id = RecordId::of_text(&file.bytes);
        confirm_tightening(&client, id, file.document.version(), &mut info.nodes).await?;
    }

    let mut reply = policy_reply(&info).field("cancels", json!(cancels));
    for cancelled in cancels.iter().flatten() {
        reply = reply.line(&format!("cancels  {cancelled}"));
    }
    if is_only_checked {
        reply = reply
            .line("nothing was installed: `quorate policy activate` without --dry-run does that");
    }
    Ok(reply)
}

/// Has the nodes confirm an installed version, unless it is the first one or a loosening. A veto is
/// a tightening.
pub(super) async fn confirm_tightening(
    client: &Client,
    id: RecordId,
    version: u64,
    nodes: &mut Vec<NodePolicy>,
) -> Result<(), Fail> {
    if version <= 1 || Box::pin(change_of(client, id, version)).await == Some(Change::Loosen) {
        return Ok(());
    }
    confirm_document(client, id, nodes).await.map_err(|error| hint_document_bypass(error.into()))
}

/// Classifies an installed version. The coordinator supplies both documents, so this returns `None`
/// unless they have the right hashes.
async fn change_of(client: &Client, id: RecordId, version: u64) -> Option<Change> {
    let fetch = async |version| {
        let bytes = client.policy(version).await.ok()?.document.to_vec();
        Some(PolicyFile { document: Document::parse(&bytes).ok()?, bytes })
    };
    let next = fetch(version).await?;
    let previous = fetch(version.saturating_sub(1)).await?;
    let is_authentic =
        RecordId::of_text(&next.bytes) == id && previous.is_followed_by(&next.document);
    is_authentic.then(|| classify(&previous.document, &next.document).change)
}

/// Returns the cluster's copy of the document, if it was refused only because it is already
/// installed.
async fn installed(client: &Client, file: &PolicyFile, error: &Error) -> Option<PolicyInfo> {
    if !matches!(error, Error::Fix(Fix::Malformed { .. })) {
        return None;
    }
    let info = client.policy(file.document.version()).await.ok()?;
    if info.hash[..] == file.hash().as_bytes()[..] { Some(info) } else { None }
}

/// Adds a hint to a refusal. The coordinator does not keep the statements of an incomplete quorum.
fn refused(error: Error, document: &Path) -> Fail {
    let fail = Fail::from(error);
    let document = document.display();
    match fail.exit {
        Exit::Waiting => fail.hint(format_args!(
            "have them sign with `quorate policy sign {document} --person …`, then activate it with all statements together; or have the coordinator collect them: `quorate proposal open {document}`"
        )),
        Exit::NotAuthorised => fail.hint(format_args!(
            "an approver whose statement is not valid must sign this exact document again: `quorate policy sign {document} --person …`"
        )),
        Exit::Denied => fail.hint(
            "the active policy is unchanged (see `quorate policy show`); correct the document, then have it signed again",
        ),
        _ => fail,
    }
}

/// Fetches the active policy from the coordinator.
async fn active(client: &Client) -> Result<PolicyInfo, Fail> {
    let info = client.policy(ACTIVE_VERSION).await.map_err(|error| {
        let fail = Fail::from(error);
        match fail.exit {
            Exit::Waiting => fail.hint("`quorate proposal open` proposes the first one"),
            _ => fail,
        }
    })?;
    if PolicyHash::of(&info.document).as_bytes()[..] != info.hash[..] {
        return Err(Fail::new(
            Exit::Security,
            "the document that the coordinator sent does not match its reported hash",
        ));
    }
    Ok(info)
}

async fn show(context: &Context) -> Result<Reply, Fail> {
    let client = context.connect("client").await?;
    let info = active(&client).await?;
    let waiting = Waiting::fetch(&client).await?;
    // Standard output is the exact document, which people redirect to a file.
    if waiting.count() > 0 && !context.output.is_json() {
        context.output.note(waiting.lines(MAX_IN_STATUS).trim_end());
    }

    let text = String::from_utf8_lossy(&info.document);
    let mut reply = Reply::new(text.clone(), object(&info)).field("document", text.into());
    for (name, value) in waiting.fields() {
        reply = reply.field(name, value);
    }
    Ok(reply)
}

fn policy_reply(info: &PolicyInfo) -> Reply {
    let active = if info.active {
        "yes".to_owned()
    } else {
        format!("not yet, from {} on", format_utc(info.effective_ms))
    };
    let mut human = format!(
        "version  {}\nhash     {}\nactive   {active}\n",
        info.version,
        hex::encode(&info.hash),
    );
    for reason in &info.waits {
        human.push_str(&format!("         because {reason}\n"));
    }
    human.push_str(&node_lines(&info.nodes));

    let refused = info.nodes.iter().any(|node| node.failure.is_some());
    let exit = if refused { Exit::CheckFailed } else { Exit::Done };
    Reply::new(human, object(info)).exit(exit)
}

/// Formats each node's response to a document.
pub(super) fn node_lines(nodes: &[NodePolicy]) -> String {
    let line = |node: &NodePolicy| match &node.failure {
        Some(failure) => {
            format!("node {}   refused: {}; {}\n", node.index, failure.message, failure.hint)
        }
        None => format!("node {}   accepted\n", node.index),
    };
    nodes.iter().map(line).collect()
}

pub(super) fn node_objects(nodes: &[NodePolicy]) -> Value {
    let object = |node: &NodePolicy| {
        let version = node.state.as_ref().map(|state| state.version);
        let failure = node.failure.as_ref().map(|failure| &failure.message);
        json!({"index": node.index, "version": version, "failure": failure})
    };
    nodes.iter().map(object).collect()
}

fn object(info: &PolicyInfo) -> Value {
    json!({
        "version": info.version, "hash": hex::encode(&info.hash), "active": info.active,
        "effective_ms": info.effective_ms, "change": info.change, "waits": info.waits, "signatures": info.signatures.len(),
        "nodes": node_objects(&info.nodes),
    })
}
