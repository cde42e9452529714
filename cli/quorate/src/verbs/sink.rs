//! `quorate audit sink`.

use std::{io::ErrorKind, ops::Range, path::Path};

use quorate_audit::Reader;
use quorate_service::sinks::{
    position::{self, Files},
    webhook::Key,
};
use serde_json::{Value, json};

use super::audit::source::log_failure;
use crate::{
    args::sink::{ResumeArgs, SinkCommand},
    fail::Fail,
    output::Reply,
    people,
    service_files::ServiceFiles,
};

pub(super) fn run(command: &SinkCommand) -> Result<Reply, Fail> {
    match command {
        SinkCommand::Keygen { out } => keygen(out),
        SinkCommand::List { config } => list(config),
        SinkCommand::Resume(args) => resume(args),
    }
}

fn keygen(out: &Path) -> Result<Reply, Fail> {
    let key = Key::from_seed(people::generate_key()?.as_bytes());
    people::write_secret(out, key.dangerous_to_text().as_bytes())?;
    let file = out.display();
    let public = key.public();
    Ok(Reply::new(
        format!(
            "wrote {file}; it is secret; set the sink's `key` to it\nthe receiver verifies with {public}\nfor the Standard Webhooks libraries, also set the sink's `endpoint_id` and give it to the receiver"
        ),
        json!({"file": out.to_string_lossy(), "public_key": public}),
    ))
}

fn list(config: &Path) -> Result<Reply, Fail> {
    let service = ServiceFiles::read(config)?;
    let log = Reader::open(&service.log()).map_err(log_failure)?;
    let folder = position::folder(&service.store);

    let mut lines = vec![format!("{} has {} entries", log.origin(), log.size())];
    let mut sinks: Vec<Value> = Vec::new();
    for name in service.audit.sinks.names() {
        let position = Files::new(&folder, name).position();
        let position = position.map_err(|e| Fail::read(&folder, &e))?.unwrap_or_default();
        let next = position.next(&log);
        let lag = log.size().saturating_sub(next);
        let how = match (&position.failure, position.paused) {
            (None, _) => String::new(),
            (Some(why), false) => format!("; retrying: {why}"),
            (Some(why), true) => format!("; paused until `quorate audit sink resume`: {why}"),
        };
        lines.push(format!("{name}: next is entry {next}, {lag} behind{how}"));
        sinks.push(json!({
            "name": name, "next": next, "lag": lag, "paused": position.paused, "failure": position.failure,
        }));
    }

    if sinks.is_empty() {
        lines.push("the configuration has no table [sink.NAME]".to_owned());
    }
    let json = json!({"log": log.origin().to_string(), "size": log.size(), "sinks": sinks});
    Ok(Reply::new(lines.join("\n"), json))
}

fn resume(args: &ResumeArgs) -> Result<Reply, Fail> {
    let service = ServiceFiles::read(&args.config)?;
    let name = &args.name;
    if !service.audit.sinks.names().any(|known| known == name) {
        let config = args.config.display();
        return Err(Fail::invalid(format_args!("{config} has no table [sink.{name}]"))
            .hint("`quorate audit sink list` shows the configured sinks"));
    }

    let Range { start: first, end: size } =
        Reader::open(&service.log()).map_err(log_failure)?.range();
    let from = if args.from_end { args.from.or(Some(size)) } else { args.from };
    if from.is_some_and(|from| from > size) {
        return Err(Fail::invalid(format_args!("the log has {size} entries"))
            .hint("--from-end skips all of them"));
    }
    if from.is_some_and(|from| from < first) {
        return Err(Fail::invalid(format_args!("the entries before {first} have been archived"))
            .hint(format_args!(
                "read them with `quorate audit export --log ARCHIVE`, and resume with --from {first}"
            )));
    }

    let folder = position::folder(&service.store);
    Files::new(&folder, name).resume(from).map_err(|error| match error.kind() {
        ErrorKind::NotFound => Fail::invalid("no sink of this service has run yet")
            .hint("start the service with this configuration first"),
        _ => Fail::write(&folder, &error),
    })?;

    let place = from.map_or_else(
        || "from its current position".to_owned(),
        |from| format!("from entry {from}"),
    );
    Ok(Reply::new(
        format!(
            "{name} resumes {place}: now if the service is running, otherwise at its next start"
        ),
        json!({"name": name, "from": from}),
    ))
}
