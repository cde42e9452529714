//! `quorate audit`. Its subcommands for logs only use files, so they work on a copy and while the service
//! is down.

mod archive;
mod export;
mod show;
pub(super) mod source;
mod verify;

use std::time::Duration;

use quorate_audit::{Error, IndexedEntry, Kind, Query, Reader};
use quorate_node_cli::clock::now_ms;
use serde_json::json;

use self::source::{Source, log_failure};
use super::{
    evidence, report,
    request::{list::parse_time, parse_id},
    reserves, sink,
};
use crate::{
    args::audit::{AuditCommand, AuditProveArgs, FilterArgs, LogCommand},
    context::Context,
    disk,
    fail::Fail,
    output::{Output, Reply},
};

/// The polling interval for `--follow`.
const POLL: Duration = Duration::from_millis(200);

pub(super) async fn run(context: &Context, command: AuditCommand) -> Result<Reply, Fail> {
    match command {
        AuditCommand::Log(command) => run_on_log(context.clone(), *command).await,
        AuditCommand::Sink(command) => sink::run(&command),
        AuditCommand::Evidence(command) => evidence::run(context, &command),
        AuditCommand::Reserves(command) => Box::pin(reserves::run(context, command)).await,
        AuditCommand::Report(command) => Box::pin(report::run(context, command)).await,
    }
}

/// Runs the subcommand on a detached thread, so that a signal need not wait for it: a large log
/// takes minutes.
async fn run_on_log(context: Context, command: LogCommand) -> Result<Reply, Fail> {
    let (sender, receiver) = tokio::sync::oneshot::channel();
    let subcommand = move || {
        let _interrupted = sender.send(match &command {
            LogCommand::Tail(args) => show::tail(args, context.output),
            LogCommand::Search(args) => show::search(args, context.output),
            LogCommand::Export(args) => export::run(args, context.output),
            LogCommand::Verify(args) => verify::run(&context, args),
            LogCommand::Prove(args) => prove(args),
            LogCommand::Archive(args) => archive::run(&context, args),
        });
    };
    let started = std::thread::Builder::new().spawn(subcommand);
    started.map_err(|e| Fail::failed(format_args!("cannot start a thread: {e}")))?;
    receiver.await.map_err(Fail::failed)?
}

fn query(filter: &FilterArgs, output: Output) -> Result<Query, Fail> {
    let now_ms = now_ms()?;
    let time = |name, text: &Option<String>| {
        let time = text.as_ref().map(|text| parse_time(name, text, now_ms));
        time.transpose()
    };
    let request = filter.request.as_deref().map(parse_id).transpose()?;
    let mut query = Query::default();
    query.request = request.map(|id| *id.as_bytes());
    query.since_ms = time("--since", &filter.since)?;
    query.until_ms = time("--until", &filter.until)?;
    query.kinds = filter.kind.iter().map(|word| Kind::new(word)).collect();
    query.actor.clone_from(&filter.actor);
    query.text.clone_from(&filter.text);
    // Not an error: a later version may write this kind.
    if let Some(kind) = query.kinds.iter().find(|kind| !Kind::ALL.contains(kind)) {
        let known: Vec<_> = Kind::ALL.iter().map(Kind::as_str).collect();
        output.note(&format!("unknown entry kind {kind}; this version knows {}", known.join(", ")));
    }
    Ok(query)
}

fn matching_entries<'a>(
    reader: &'a Reader,
    query: &Query,
) -> impl Iterator<Item = Result<IndexedEntry, Fail>> + use<'a> {
    reader.search(query.clone()).map(|record| record.map_err(log_failure))
}

/// Waits until the log has more entries, and sets `query` to the first of them.
fn wait_for_more(reader: &mut Reader, query: &mut Query) -> Result<(), Fail> {
    // An archive's checkpoint covers entries that it lacks, so continuing after it would skip them.
    if reader.range().end < reader.size() {
        return Err(Fail::invalid("an archive cannot be followed; all its entries have been read")
            .hint("continue with --log and the next archive or the log itself"));
    }
    query.from = reader.size();
    while reader.size() == query.from {
        std::thread::sleep(POLL);
        reader.refresh().map_err(|error| match error {
            Error::OtherLog => source::tampered_log(
                "the log was replaced, truncated or rewritten while it was being read",
            ),
            other => log_failure(other),
        })?;
    }
    Ok(())
}

fn prove(args: &AuditProveArgs) -> Result<Reply, Fail> {
    let reader = Source::find(&args.log)?.open()?;
    let proof = reader.prove(args.index).map_err(log_failure)?;
    let text = proof.to_string();
    let size = proof.checkpoint().size();
    let human = match &args.out {
        None => text.clone(),
        Some(path) => {
            disk::write_new(path, text.as_bytes())?;
            format!(
                "{} proves entry {} of {}\ncheckpoint    {size} entries\ncosignatures  {}",
                path.display(),
                args.index,
                reader.origin(),
                proof.cosignatures()
            )
        }
    };
    let json = json!({
        "log": reader.origin().to_string(), "index": args.index, "size": size,
        "cosignatures": proof.cosignatures(), "file": lossy_path(args.out.as_deref()), "proof": text,
    });
    Ok(Reply::new(human, json))
}

/// Converts a path lossily, because JSON cannot represent one that is not UTF-8.
fn lossy_path(path: Option<&std::path::Path>) -> Option<String> {
    path.map(|path| path.display().to_string())
}
