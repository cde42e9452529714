//! `quorate policy`.

use std::path::Path;

use quorate_client::{Client, Error, Fix};
use quorate_policy::{
    document::{Document, DocumentError, PolicyHash, incomplete::Draft},
    statement::SignedStatement,
    time::format_utc,
};
use quorate_proto::v1::{NodePolicy, PolicyInfo};
use serde_json::{Value, json};

use self::review::Baseline;
use super::waiting::{MAX_IN_STATUS, Waiting};
use crate::{
    args::{PolicyActivateArgs, PolicyCommand},
    bounded,
    context::Context,
    fail::{Exit, Fail},
    output::Reply,
    people,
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

/// Runs the subcommand.
///
/// # Errors
/// The document is invalid, a signature is refused, or the coordinator is unreachable.
pub(crate) async fn run(context: &Context, command: PolicyCommand) -> Result<Reply, Fail> {
    match command {
        PolicyCommand::Edit(args) => Box::pin(edit::run(context, &args)).await,
        PolicyCommand::Upgrade(args) => Box::pin(change::upgrade::run(context, &args)).await,
        PolicyCommand::Acknowledgements(args) => {
            Box::pin(change::acknowledgements::run(context, &args)).await
        }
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

/// Reads and parses a document.
fn read(path: &Path) -> Result<(Vec<u8>, Document), Fail> {
    let bytes = bounded::read(path, bounded::POLICY_FILE)?;
    let document = Document::parse(&bytes).map_err(|e| document_errors(path, &e))?;
    Ok((bytes, document))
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
    let lines: Vec<String> = error
        .problems
        .iter()
        .map(|p| {
            let text = format!("{} {}", p.path, p.message);
            format!("{}:{}:{}: {}", path.display(), p.line, p.column, text.trim_start())
        })
        .collect();
    Fail::new(Exit::CheckFailed, lines.join("\n"))
        .hint("all problems are listed above; fix them and check again")
}

async fn activate(context: &Context, args: &PolicyActivateArgs) -> Result<Reply, Fail> {
    let statements = args
        .statements
        .iter()
        .map(|path| people::read_statement(path))
        .collect::<Result<Vec<SignedStatement>, Fail>>()?;

    if let Some(text) = restriction::RestrictionDocument::read(&args.document)? {
        if args.dry_run {
            let message = "a restriction has no dry run; submit it with `quorate policy activate`, without --dry-run";
            return Err(Fail::new(Exit::Usage, message));
        }
        let (client, mut taken) =
            (context.connect("client").await?, restriction::Submissions::default());
        taken.add(&client, &text, &statements).await?;
        return Ok(taken.reply());
    }

    let (bytes, document) = read(&args.document)?;
    let client = context.connect("operator").await?;
    // Failing to list what the version cancels must not keep a veto from being installed.
    let cancels = Baseline::fetch(&client).await.ok();
    let cancels = cancels.map(|it| it.cancelled_by(&document, &PolicyHash::of(&bytes)));
    let with_cancels = |reply: Reply| {
        let lines = cancels.iter().flatten().map(|line| format!("cancels  {line}"));
        lines.fold(reply, |reply, line| reply.line(&line)).field("cancels", json!(cancels))
    };

    let answer = if args.dry_run {
        client.propose_policy(&bytes, &statements).await
    } else {
        client.install_policy(&bytes, &statements).await
    };
    match answer {
        Ok(info) if !args.dry_run => Ok(with_cancels(policy_reply(&info))),
        Ok(info) => Ok(with_cancels(policy_reply(&info))
            .line("nothing was installed: `quorate policy activate` without --dry-run does that")),
        Err(error) => match installed(&client, &document, &bytes, &error).await {
            Some(info) => Ok(with_cancels(policy_reply(&info))),
            None => Err(refused(error, &args.document)),
        },
    }
}

/// Returns the cluster's copy of the document, if it was refused only because it is already
/// installed.
async fn installed(
    client: &Client,
    document: &Document,
    bytes: &[u8],
    error: &Error,
) -> Option<PolicyInfo> {
    if !matches!(error, Error::Fix(Fix::Malformed { .. })) {
        return None;
    }
    let info = client.policy(document.version()).await.ok()?;
    (info.hash[..] == PolicyHash::of(bytes).as_bytes()[..]).then_some(info)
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
    let info = client.policy(0).await.map_err(|error| {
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
    let (info, waiting) = (active(&client).await?, Waiting::fetch(&client).await?);
    // Standard output is the exact document, which people redirect to a file.
    if waiting.count() > 0 && !context.output.is_json() {
        context.output.note(waiting.lines(MAX_IN_STATUS).trim_end());
    }
    let text = String::from_utf8_lossy(&info.document).into_owned();
    let mut json = object(&info);
    if let Value::Object(fields) = &mut json {
        fields.insert("document".to_owned(), text.clone().into());
        fields.extend(waiting.fields().map(|(name, value)| (name.to_owned(), value)));
    }
    Ok(Reply::new(text, json))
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
    human.push_str(&answers(&info.nodes).0);
    let refused = info.nodes.iter().any(|node| node.failure.is_some());
    let exit = if refused { Exit::CheckFailed } else { Exit::Done };
    Reply::new(human, object(info)).exit(exit)
}

/// Formats each node's response to a document, as text and JSON.
pub(super) fn answers(nodes: &[NodePolicy]) -> (String, Vec<Value>) {
    let one = |n: &NodePolicy| {
        let line = match &n.failure {
            Some(failure) => {
                format!("node {}   refused: {}; {}\n", n.index, failure.message, failure.hint)
            }
            None => format!("node {}   accepted\n", n.index),
        };
        let version = n.state.as_ref().map(|s| s.version);
        let json = json!({"index": n.index, "version": version, "failure": n.failure.as_ref().map(|f| &f.message)});
        (line, json)
    };
    nodes.iter().map(one).unzip()
}

fn object(info: &PolicyInfo) -> Value {
    let (_, nodes) = answers(&info.nodes);
    json!({
        "version": info.version, "hash": hex::encode(&info.hash), "active": info.active,
        "effective_ms": info.effective_ms, "change": info.change, "waits": info.waits, "signatures": info.signatures.len(), "nodes": nodes,
    })
}
