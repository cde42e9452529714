//! `quorate coordinator`.

use std::io;

use quorate_coordinator::{
    Config, RunError,
    store::{Store, StoreError},
};
use quorate_file_guard::disk::{folder_of, sync_folder_of};
use quorate_node_cli::{Outcome, args::RunArgs, config::ConfigFile, service, signals::StopSignals};
use quorate_service::systemd::Supervision;
use serde_json::json;

use crate::{
    args::{CoordinatorCopyArgs, ServiceCommand},
    fail::Fail,
    output::Reply,
};

/// `quorate coordinator`.
pub(crate) async fn coordinator(command: ServiceCommand) -> Result<Reply, Fail> {
    match command {
        ServiceCommand::Run(args) => Ok(run_coordinator(&args).await?),
        ServiceCommand::Copy(args) => copy(&args),
    }
}

async fn run_coordinator(args: &RunArgs) -> Outcome {
    let config = ConfigFile::trusted(&args.config)?.strict(Config::examine_text)?;
    service::start_logging(&config.log)?;
    let timeout = service::SHUTDOWN_TIMEOUT.saturating_add(config.limits.drain);
    let stop = service::shutdown_signal(args.stop_on_eof, timeout)?;
    let supervision = Supervision::begin();
    let ended = quorate_coordinator::run(config, stop).await;
    ended.map_err(|error| {
        service::stopped_by(&error, supervision.is_some() && is_permanent(&error))
    })?;
    Ok(service::stopped())
}

/// Returns whether a restart would fail in the same way. Errors not listed here may be transient:
/// an unreachable database, an address that is not configured yet, a full disk.
fn is_permanent(error: &RunError) -> bool {
    match error {
        RunError::Clock(fault) => service::is_permanent_clock_fault(fault),
        RunError::Record(error) => service::is_permanent_log_error(error),
        RunError::Listen { source, .. } => source.kind() == io::ErrorKind::PermissionDenied,
        RunError::Cluster { .. }
        | RunError::Mismatch(_)
        | RunError::Tls(_)
        | RunError::Store(StoreError::Damaged(_) | StoreError::Newer { .. }) => true,
        _ => false,
    }
}

/// `quorate coordinator copy`: writes a consistent snapshot of the store, or no file at all.
fn copy(args: &CoordinatorCopyArgs) -> Result<Reply, Fail> {
    // Only the store's path is needed, and the user may have no access to the keys.
    let config = ConfigFile::trusted(&args.config)?.lenient(Config::examine_text)?;
    if !config.postgres.is_empty() {
        return Err(Fail::invalid("this coordinator uses a PostgreSQL database")
            .hint("copy it with pg_dump"));
    }

    let unwritten = |error: io::Error| Fail::write(&args.out, &error);
    if args.out.exists() {
        return Err(unwritten(io::ErrorKind::AlreadyExists.into()));
    }

    let file = tempfile::Builder::new().suffix(".part").tempfile_in(folder_of(&args.out));
    let file = file.map_err(unwritten)?;
    Store::copy_sqlite(&config.store, file.path()).map_err(Fail::failed)?;
    let bytes = file.path().metadata().map_err(unwritten)?.len();
    let kept = file.persist_noclobber(&args.out);
    kept.map_err(|error| unwritten(error.error))?;
    sync_folder_of(&args.out).map_err(unwritten)?;

    let store = config.store.display();
    let out = args.out.display();
    Ok(Reply::new(
        format!("copied {store} to {out}, {bytes} bytes"),
        json!({"store": config.store, "file": args.out, "bytes": bytes}),
    ))
}

/// Waits for SIGINT, SIGTERM or SIGHUP and returns the signal's name.
pub(crate) async fn stop_signal() -> Result<&'static str, Fail> {
    Ok(StopSignals::for_command()?.wait().await)
}
