//! Both services as subcommands.

mod lasting;

use std::{io, path::Path, time::Duration};

use quorate_coordinator::store::Sqlite;
use quorate_proto::settings::sync_folder_of;
use quorate_service::systemd::{self, Supervision};
use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};
use tracing_subscriber::{
    filter::{LevelFilter, Targets},
    layer::SubscriberExt as _,
    util::SubscriberInitExt as _,
};

use crate::{
    args::{CoordinatorCopyArgs, ServiceCommand, ServiceRunArgs},
    fail::Fail,
    output::Reply,
    service_config::ConfigFile,
};

/// How long a service may take to close its store and its connections.
const CLOSING: Duration = Duration::from_secs(60);

/// `quorate node run`.
///
/// # Errors
/// The configuration is wrong, or the service stopped for another reason than being asked to.
pub async fn node(args: &ServiceRunArgs) -> Result<Reply, Fail> {
    let config = ConfigFile::trusted(&args.config)?.node()?;
    log(&config.log)?;
    let stop = stop(args.stop_on_eof, CLOSING)?;
    let supervision = Supervision::begin();
    let ended = quorate_signer_node::run(config, stop).await;
    ended.map_err(|error| stopped_by(&error, supervision.is_some() && lasting::of_node(&error)))?;
    Ok(stopped())
}

/// `quorate coordinator`.
///
/// # Errors
/// The configuration is wrong, the service stopped for another reason than being asked to, or a file cannot be written.
pub async fn coordinator(command: ServiceCommand) -> Result<Reply, Fail> {
    let args = match command {
        ServiceCommand::Run(args) => args,
        ServiceCommand::Copy(args) => return copy(&args),
    };
    let config = ConfigFile::trusted(&args.config)?.coordinator()?;
    log(&config.log)?;
    let stop = stop(args.stop_on_eof, CLOSING.saturating_add(config.limits.drain))?;
    let supervision = Supervision::begin();
    let ended = quorate_coordinator::run(config, stop).await;
    ended.map_err(|error| {
        stopped_by(&error, supervision.is_some() && lasting::of_coordinator(&error))
    })?;
    Ok(stopped())
}

/// `quorate coordinator copy`: the whole store at one moment, or no file of this name.
fn copy(args: &CoordinatorCopyArgs) -> Result<Reply, Fail> {
    // Only the place of the store matters here: whoever copies may have no access to the keys.
    let config = ConfigFile::trusted(&args.config)?.coordinator_settings()?;
    if !config.postgres.is_empty() {
        return Err(Fail::invalid("this coordinator keeps everything in a PostgreSQL database")
            .hint("copy that with pg_dump"));
    }
    let unwritten = |error: io::Error| Fail::write(&args.out, &error);
    if args.out.exists() {
        return Err(unwritten(io::ErrorKind::AlreadyExists.into()));
    }
    let folder = args.out.parent().filter(|path| !path.as_os_str().is_empty());
    let folder = folder.unwrap_or_else(|| Path::new("."));
    let file = tempfile::Builder::new().suffix(".part").tempfile_in(folder);
    let file = file.map_err(unwritten)?;
    Sqlite::copy(&config.store, file.path()).map_err(Fail::failed)?;
    let bytes = file.path().metadata().map_err(unwritten)?.len();
    let kept = file.persist_noclobber(&args.out);
    kept.map_err(|error| unwritten(error.error))?;
    sync_folder_of(&args.out).map_err(unwritten)?;
    let (store, out) = (config.store.display(), args.out.display());
    Ok(Reply::new(
        format!("copied {store} to {out}, {bytes} bytes"),
        json!({"store": config.store, "file": args.out, "bytes": bytes}),
    ))
}

/// The units start a service again after every exit code but those of a wrong command line and a wrong file.
fn stopped_by(error: &dyn std::error::Error, stays_stopped: bool) -> Fail {
    let fail = if stays_stopped { Fail::invalid(chain(error)) } else { Fail::failed(chain(error)) };
    fail.hint("`quorate check-config FILE` looks through the configuration and the files it names")
}

fn stopped() -> Reply {
    Reply::new("", json!({"stopped": true}))
}

/// An error with everything that caused it, on one line.
fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(inner) = cause {
        text.push_str(": ");
        text.push_str(&inner.to_string());
        cause = inner.source();
    }
    text
}

/// Reads the filter of a log.
///
/// # Errors
/// It is none, or a single word that is no level: such a filter would let nothing of the services through.
pub fn log_filter(text: &str) -> Result<Targets, Fail> {
    let wrong = |why: &str| {
        Fail::invalid(format_args!(
            "log = \"{text}\": {why}; write error, warn, info, debug or trace"
        ))
    };
    let filter: Targets = text.parse().map_err(|e| wrong(&format!("{e}")))?;
    let is_word = text.bytes().all(|byte| byte.is_ascii_alphabetic());
    if is_word && text.parse::<LevelFilter>().is_err() && text != "coordinator" {
        return Err(wrong("this is no level, and nothing would be logged"));
    }
    Ok(filter)
}

/// Structured lines on standard error.
fn log(filter: &str) -> Result<(), Fail> {
    let filter = log_filter(filter)?;
    let lines = tracing_subscriber::fmt::layer().json();
    tracing_subscriber::registry()
        .with(filter)
        .with(lines.with_writer(io::stderr))
        .try_init()
        .map_err(|e| Fail::failed(format_args!("cannot start the log: {e}")))
}

/// Waits for SIGINT or SIGTERM and says which it was.
///
/// # Errors
/// The handlers cannot be installed.
pub async fn stop_signal() -> Result<&'static str, Fail> {
    let refused = |e| Fail::failed(format_args!("cannot wait for signals: {e}"));
    let mut interrupt = signal(SignalKind::interrupt()).map_err(refused)?;
    let mut terminate = signal(SignalKind::terminate()).map_err(refused)?;
    Ok(tokio::select! {
        _ = interrupt.recv() => "SIGINT",
        _ = terminate.recv() => "SIGTERM",
    })
}

/// What ends a service: a signal or, if asked for, the end of standard input. It may then take as long as `patience`.
fn stop(
    stop_on_eof: bool,
    patience: Duration,
) -> Result<impl Future<Output = ()> + Send + 'static, Fail> {
    let refused = |e| Fail::failed(format_args!("cannot wait for signals: {e}"));
    let mut interrupt = signal(SignalKind::interrupt()).map_err(refused)?;
    let mut terminate = signal(SignalKind::terminate()).map_err(refused)?;
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            () = end_of_input(), if stop_on_eof => {}
        }
        systemd::stopping(patience);
    })
}

/// Returns when standard input has ended. Read on a thread of its own: a blocked read must not hold up the exit.
async fn end_of_input() {
    let (ended, end) = tokio::sync::oneshot::channel();
    std::thread::spawn(move || {
        let _count = io::copy(&mut io::stdin().lock(), &mut io::sink());
        // The receiver is gone only when the service is stopping anyway.
        let _stopping = ended.send(());
    });
    let _dropped = end.await;
}
