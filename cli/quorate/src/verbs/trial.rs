//! `quorate cluster run`, which runs the services of a trial cluster from [`init`].

mod chain_services;
pub(super) mod init;

use std::{path::Path, time::Duration};

use quorate_client::{Client, Options};
use quorate_demo::local::Process;
use quorate_founding::{layout::Layout, trial::TRIAL_NOTICE};
use quorate_policy::cluster::ClusterFile;
use serde_json::json;

use self::chain_services::ChainServices;
use super::services::stop_signal;
use crate::{
    args::trial::ClusterRunArgs,
    bounded,
    fail::{Exit, Fail},
    output::{Output, Reply},
};

/// Time allowed for the nodes to connect.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// Interval between checks of the services.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// `quorate cluster run`: runs every service of the directory until SIGINT or SIGTERM.
pub(crate) async fn run(output: Output, args: &ClusterRunArgs) -> Result<Reply, Fail> {
    let layout = Layout::new(&args.dir);
    let mut services = Vec::new();
    let ended = tokio::select! {
        // First, so that the handlers exist before any child does.
        biased;
        signal = stop_signal() => signal,
        fail = serve(output, &layout, &mut services) => Err(fail),
    };
    // Nodes stop before the coordinators that they are connected to.
    services.into_iter().rev().for_each(Process::stop);
    let signal = ended?;
    Ok(Reply::new(format!("stopped all services after {signal}"), json!({"signal": signal})))
}

/// Starts and watches the services. Returns only on failure.
async fn serve(output: Output, layout: &Layout, services: &mut Vec<Process>) -> Fail {
    let executable = match std::env::current_exe() {
        Ok(executable) => executable,
        Err(error) => return Fail::failed(format_args!("cannot locate this program: {error}")),
    };
    if let Err(fail) = start(output, layout, &executable, services).await {
        return fail;
    }
    let mut chain_services = ChainServices::default();
    // The others keep running when one stops, so that a trial can show the loss of a node.
    while !services.is_empty() {
        tokio::time::sleep(POLL_INTERVAL).await;
        services.extend(chain_services.start_new(output, layout, &executable).await);
        services.retain_mut(|service| {
            service.check().inspect_err(|fail| output.must_see(&fail.to_string())).is_ok()
        });
    }
    Fail::failed("all services have stopped").hint(log_hint(layout))
}

async fn start(
    output: Output,
    layout: &Layout,
    executable: &Path,
    services: &mut Vec<Process>,
) -> Result<(), Fail> {
    let no_trial = "--dir takes a directory that `quorate cluster init` wrote";
    let path = layout.cluster();
    let bytes = bounded::read(&path, bounded::CONFIG_FILE).map_err(|fail| fail.hint(no_trial))?;
    let cluster = ClusterFile::parse(&bytes)
        .map_err(|error| Fail::invalid(format_args!("{}: {error}", path.display())))?;

    let coordinators = layout.coordinators();
    let nodes = cluster.nodes.iter().map(|node| node.index);
    let nodes = Vec::from_iter(nodes.filter(|index| layout.node_config(*index).is_file()));
    if coordinators.is_empty() || nodes.is_empty() {
        let message = format!("{} has no coordinator or no node", layout.root().display());
        return Err(Fail::invalid(message).hint(no_trial));
    }

    let coordinators =
        coordinators.iter().map(|number| ("coordinator", layout.coordinator_config_at(*number)));
    let configs =
        coordinators.chain(nodes.iter().map(|index| ("node", layout.node_config(*index))));
    for (role, config) in configs {
        let log = config.with_file_name("log");
        services.push(Process::start(executable, role, &config, &log, false)?);
        output.say(&format!("started a {role}; its log is {}", log.display()));
    }

    let connected = wait_for_nodes(layout, &nodes, services);
    tokio::time::timeout(START_TIMEOUT, connected).await.map_err(|_| {
        let message = format!("the nodes are not connected after {} s", START_TIMEOUT.as_secs());
        Fail::new(Exit::Unavailable, message).hint(log_hint(layout))
    })??;
    output.say(TRIAL_NOTICE);
    output.say(&format!("ready: {} nodes are connected; Ctrl-C stops all services", nodes.len()));
    Ok(())
}

async fn wait_for_nodes(
    layout: &Layout,
    nodes: &[u16],
    services: &mut [Process],
) -> Result<(), Fail> {
    let options = Options::beside(&layout.cluster(), "operator");
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let info = async { Client::connect(&options).await?.cluster_info().await }.await;
        services.iter_mut().try_for_each(Process::check)?;
        let listed = info.map(|info| info.nodes).unwrap_or_default();
        let is_connected = |index: &u16| {
            listed.iter().any(|node| node.connected && node.index == u32::from(*index))
        };
        if nodes.iter().all(is_connected) {
            return Ok(());
        }
    }
}

fn log_hint(layout: &Layout) -> String {
    format!("read the file `log` in each service's directory under {}", layout.root().display())
}
