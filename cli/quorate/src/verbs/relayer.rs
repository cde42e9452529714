//! `quorate relayer` and `watcher`: set up, run or check a relayer, an observer, a watcher or a sweeper.

mod endpoints;
pub(super) mod init;
pub(super) mod sweeper;

use std::path::Path;

use quorate_chain_access::capabilities::Capability;
use quorate_chain_common::{
    check::{self, Check},
    initiator::Initiator,
    service::RunError,
    settings::Config,
};
use quorate_evidence::incident::Incident;
use quorate_node_cli::{args::RunArgs, clock::now_ms, config::ConfigFile, service};
use quorate_policy::initiator::InitiatorKey;
use quorate_service::systemd::Supervision;
use serde_json::json;

use self::sweeper::SweeperConfig;
use super::policy;
use crate::{
    args::relayer::{RelayerCommand, WatcherCommand},
    context::Context,
    device_key,
    fail::{Exit, Fail},
    output::{self, Reply},
};

const CHECK_HINT: &str = "`quorate relayer check --config FILE` checks the configuration";
/// The period before a watcher's incident from which evidence is collected: a week.
const EVIDENCE_MS: u64 = 7 * 86_400_000;

/// A configuration with its keys opened.
struct LoadedService {
    config: Config,
    key: Box<dyn InitiatorKey>,
    top_up_key: Option<Box<dyn InitiatorKey>>,
}

/// A service that reads a relayer's configuration.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Service {
    Relayer,
    Observer,
    Watcher,
}

/// `quorate relayer`.
pub(super) async fn run(context: &Context, command: RelayerCommand) -> Result<Reply, Fail> {
    match command {
        RelayerCommand::Init(args) => init::run(&args),
        RelayerCommand::Add(args) => policy::change::service::add(context, &args).await,
        RelayerCommand::Run(args) => serve(Service::Relayer, &args).await,
        RelayerCommand::Observe(args) => serve(Service::Observer, &args).await,
        RelayerCommand::Sweep(args) => sweeper::run(context, &args).await,
        RelayerCommand::Check { config } => check_any(context, &config).await,
    }
}

/// `quorate watcher`.
pub(super) async fn run_watcher(context: &Context, command: WatcherCommand) -> Result<Reply, Fail> {
    match command {
        WatcherCommand::Init(args) => init::run(&args),
        WatcherCommand::Run(args) => serve(Service::Watcher, &args).await,
        WatcherCommand::Check { config } => check_any(context, &config).await,
    }
}

/// Checks the service whose configuration is at `path`, of whichever kind.
async fn check_any(context: &Context, path: &Path) -> Result<Reply, Fail> {
    if SweeperConfig::is_at(path) { sweeper::check(context, path).await } else { check(path).await }
}

async fn serve(kind: Service, args: &RunArgs) -> Result<Reply, Fail> {
    let LoadedService { config, key, top_up_key } = load(&args.config)?;
    if config.watch.is_some() && kind != Service::Watcher {
        let fail = Fail::invalid("the configuration has a [watch] table, so it is a watcher's");
        return Err(fail.hint("run `quorate watcher run`, or remove the table"));
    }
    let revoker = revoker(&config)?;

    service::start_logging(&config.log)?;
    let stop = service::shutdown_signal(args.stop_on_eof, service::SHUTDOWN_TIMEOUT);
    let stop = Box::pin(stop?);
    let _supervision = Supervision::begin();

    let ended = match kind {
        Service::Observer => quorate_relayer::observe(config, key, stop).await,
        Service::Watcher => quorate_watcher::watch(config, key, revoker, open_incident, stop).await,
        Service::Relayer => quorate_relayer::run(config, key, top_up_key, stop).await,
    };
    ended.map_err(|error| failure(&error))?;
    Ok(service::stopped())
}

/// Opens the key with which a watcher revokes allowances, if it has one.
fn revoker(config: &Config) -> Result<Option<Initiator>, Fail> {
    let Some((id, key)) = config.watch.as_ref().and_then(|watch| watch.revoker.as_ref()) else {
        return Ok(None);
    };
    Ok(Some(Initiator { id: id.clone(), key: device_key::initiator(key)? }))
}

fn open_incident(dir: &Path, by: &str, reason: String) -> Result<(), String> {
    let now_ms = now_ms().map_err(|fail| fail.message)?;
    let since_ms = now_ms.saturating_sub(EVIDENCE_MS);
    let incident = Incident::new(by.to_owned(), reason, Vec::new(), since_ms, now_ms);
    incident.write(dir).map_err(|error| error.message)
}

fn load(path: &Path) -> Result<LoadedService, Fail> {
    device_key::forbid_core_files()?;
    let config = ConfigFile::trusted(path).and_then(|file| file.strict(Config::examine_text));
    let config = config.map_err(|fail| Fail::from(fail).hint("correct the file"))?;
    service::log_filter(&config.log)?;
    let key = device_key::initiator(&config.key)?;
    let top_up_key = config.top_up.as_ref().map(|(_, key)| device_key::initiator(key));
    let top_up_key = top_up_key.transpose()?;
    Ok(LoadedService { config, key, top_up_key })
}

/// The systemd unit restarts the service after every exit code except `usage` and `invalid`.
fn failure(error: &RunError) -> Fail {
    let fail = if error.is_permanent() { Fail::invalid(error) } else { Fail::failed(error) };
    fail.hint(CHECK_HINT)
}

async fn check(path: &Path) -> Result<Reply, Fail> {
    let LoadedService { config, key, top_up_key } = load(path)?;
    // The revoker's key must open too.
    revoker(&config)?;
    let top_up_key = top_up_key.map(|key| key.public_key());
    let checks = check::check(&config, key.public_key(), top_up_key).await;
    let checks = checks.map_err(Fail::invalid)?;
    let lines = checks.iter().flat_map(check_lines).map(|line| output::printable(&line));
    let human = lines.collect::<Vec<_>>().join("\n");
    let exit = if checks.iter().all(|check| check.ok) { Exit::Done } else { Exit::CheckFailed };
    Ok(Reply::new(human, json!({"checks": checks})).exit(exit))
}

fn check_lines(check: &Check) -> Vec<String> {
    let word = if check.ok { "ok    " } else { "FAILED" };
    let mut lines = vec![format!("{word}  {}: {}", check.name, check.detail)];
    for Capability { name, supported, detail, .. } in &check.capabilities {
        lines.push(match supported {
            Some(true) => format!("        yes      {name}"),
            Some(false) => format!("        no       {name}: {detail}"),
            None => format!("        unknown  {name}: {detail}"),
        });
    }
    lines
}
