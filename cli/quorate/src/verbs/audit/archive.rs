//! `quorate audit archive`.

use std::{fs::File, io::ErrorKind, os::unix::fs::MetadataExt as _, path::Path};

use quorate_audit::{Error, Party, Query, Reader, archive};
use quorate_node_cli::clock::now_ms;
use quorate_service::sinks::position::{self, Files, Position};
use serde_json::json;

use super::{
    source::{Source, log_failure, span},
    verify::{trust_for, verify_cosignatures},
};
use crate::{
    args::audit::AuditArchiveArgs,
    context::Context,
    fail::{Exit, Fail},
    output::{Progress, Reply, shell_word},
    service_files::ServiceFiles,
    verbs::request::list::parse_time,
};

/// A reason to keep the entries from an index onwards.
struct Hold {
    from: u64,
    reason: String,
}

/// The stored state of a configured sink.
struct SinkState<'a> {
    name: &'a str,
    position: Position,
    /// The index that a pending `audit sink resume --from` names.
    resume_from: Option<u64>,
}

pub(super) fn run(context: &Context, args: &AuditArchiveArgs) -> Result<Reply, Fail> {
    let service = ServiceFiles::read(&args.config)?;
    let source = Source { dir: service.log(), cluster: Some(service.cluster.clone()) };
    // Read these first: the log keeps growing, and must not end up older than they are.
    let sinks = sinks(&service)?;
    let mut log = source.open()?;
    let cosigned = log.cosigned().map_err(log_failure)?;
    log.refresh().map_err(log_failure)?;
    check_user(&source.dir)?;

    let mut holds = Vec::from_iter(sinks.iter().map(|sink| Hold {
        from: sink.position.next(&log).min(sink.resume_from.unwrap_or(u64::MAX)),
        reason: format!("sink {} has not delivered them; see `quorate audit sink list`", sink.name),
    }));
    // An archive gets no later cosignatures. Nobody cosigns a watcher's log.
    if log.origin().party() != Party::Watcher {
        let cosigners = verify_cosignatures(&log, &cosigned, &trust_for(context, &source)?)?;
        let from = cosigners.iter().map(|cosigner| cosigner.size).max().unwrap_or(0);
        holds.push(Hold { from, reason: "no node has cosigned them".to_owned() });
    }

    let wanted = wanted_end(args, &log)?;
    holds.retain(|hold| hold.from < wanted);
    let end = holds.iter().map(|hold| hold.from).min().unwrap_or(wanted);

    let progress = Progress::spinner(context.output, "archiving");
    let mut files = 0_u64;
    let moved = archive(&source.dir, &args.to, end, &mut || {
        files = files.saturating_add(1);
        progress.message(&format!("archiving: {files} files written or removed"));
    });
    drop(progress);
    let moved = moved.map_err(archive_failure)?;

    let mut lines = vec![if moved.is_empty() {
        "nothing to archive: entries move in whole segments of 256".to_owned()
    } else {
        format!("archived entries {} in {}", span(&moved), args.to.display())
    }];
    lines.push(format!("log       {}\nbegins at entry {}", log.origin(), moved.end));
    lines.extend(
        holds.iter().map(|hold| format!("kept the entries from {}: {}", hold.from, hold.reason)),
    );
    if !moved.is_empty() {
        let config = shell_word(&args.config);
        let to = shell_word(&args.to);
        lines.push(format!(
            "back up the archive, which has the only copy; to verify the whole log, pass each of its archives:\n  quorate audit verify --config {config} --archive {to}"
        ));
    }

    let holds = holds.iter().map(|hold| json!({"from": hold.from, "reason": hold.reason}));
    let json = json!({
        "log": log.origin().to_string(), "archive": args.to.display().to_string(),
        "archived": moved.end.saturating_sub(moved.start), "first": moved.end, "holds": Vec::from_iter(holds),
    });
    Ok(Reply::new(lines.join("\n"), json))
}

/// Returns the index of the first entry that the flags keep.
fn wanted_end(args: &AuditArchiveArgs, log: &Reader) -> Result<u64, Fail> {
    let Some(before) = &args.before else {
        return Ok(log.size().saturating_sub(args.keep.unwrap_or(u64::MAX)));
    };
    let mut query = Query::default();
    query.since_ms = Some(parse_time("--before", before, now_ms()?)?);
    let first = log.search(query).next().transpose().map_err(log_failure)?;
    Ok(first.map_or_else(|| log.size(), |record| record.index))
}

fn sinks(service: &ServiceFiles) -> Result<Vec<SinkState<'_>>, Fail> {
    let folder = position::folder(&service.store);
    let read = |name| {
        let files = Files::new(&folder, name);
        let resume_from = files.pending_resume()?;
        Ok(SinkState { name, position: files.position()?.unwrap_or_default(), resume_from })
    };
    let sinks: std::io::Result<_> = service.audit.sinks.names().map(read).collect();
    let sinks = sinks.map_err(|e| Fail::read(&folder, &e))?;
    // A sink does not sync this folder, so a crash could take its position back to a removed entry.
    match File::open(&folder).and_then(|folder| folder.sync_all()) {
        Err(e) if e.kind() != ErrorKind::NotFound => Err(Fail::write(&folder, &e)),
        _ => Ok(sinks),
    }
}

/// Refuses any user but the service's, which could not read a file that another user writes.
fn check_user(log: &Path) -> Result<(), Fail> {
    let path = log.join("checkpoint");
    let owner = path.metadata().map_err(|e| Fail::read(&path, &e))?.uid();
    if owner == rustix::process::geteuid().as_raw() {
        return Ok(());
    }
    Err(Fail::invalid(format_args!("{} belongs to user {owner}", log.display()))
        .hint(format_args!("run this as that user, for example with `sudo -u '#{owner}'`")))
}

fn archive_failure(error: Error) -> Fail {
    match error {
        Error::Locked(path) => {
            Fail::new(Exit::Conflict, format_args!("another process is using {}", path.display()))
                .hint("wait for the other `quorate audit archive`; --to must not be a service's log")
        }
        Error::Unsuitable { .. } => Fail::invalid(error)
            .hint("pass the log's latest archive with --to, or a new directory to start another"),
        Error::Io { .. } => Fail::invalid(error).hint(
            "no entry was lost; check that the archive's parent directory exists and is writable, and that both disks have free space; then repeat the command",
        ),
        other => log_failure(other),
    }
}
