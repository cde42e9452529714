//! `quorate demo`: a whole cluster on this machine, what it signs, and what it refuses.

pub(crate) mod console;
mod coordinators;
mod lifecycle;
pub mod report;
pub mod rogue;
mod ssh;
mod story;

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
};

use self::report::Report;
use crate::{
    args::{ClusterInitArgs, CoordinatorsArgs, DemoArgs},
    fail::Fail,
    local::{LocalCluster, free_address, free_addresses, postgres::Server},
    output::{Output, Reply},
    sample,
};

/// Where a cluster that keeps running serves its metrics, in its folder.
const TARGETS: &str = "prometheus-targets.json";

/// Runs the demonstration.
///
/// # Errors
/// The cluster cannot even be set up. Everything after that is reported as a check.
pub async fn run(args: &DemoArgs, output: Output) -> Result<Reply, Fail> {
    let executable = executable()?;
    let place = Place::new(args)?;
    let mut report = Report::new(output);
    if let Some(count) = args.coordinators {
        return several(&executable, &place, args, count, report).await;
    }
    report.title("A cluster of nodes and a coordinator, each its own process");
    let mut cluster = if args.lifecycle {
        let init = lifecycle::cluster(place.dir())?;
        LocalCluster::create_as(&executable, &init, args.keep_running)?
    } else {
        LocalCluster::create(&executable, &place.dir(), args.keep_running)?
    };
    report.check(
        "cluster-init",
        true,
        format!("certificates, sealed stores, roster written to {}", place.dir().display()),
    );
    let web = args.keep_running.then(|| Web::configure(&cluster)).transpose()?;
    if args.keep_running {
        let targets = place.dir().join(TARGETS);
        cluster.serve_metrics()?.write_targets(&targets)?;
    }
    let end = if args.lifecycle {
        lifecycle::tell(&mut cluster, &mut report).await
    } else {
        story::tell(&mut cluster, &mut report).await
    };
    let (nodes, threshold) = (cluster.made().cluster.nodes.len(), cluster.made().cluster.threshold);
    if let (Some(web), Ok(())) = (web, &end) {
        leave_running(cluster, place, &web, args, &report)?;
    }
    Ok(report.finish(nodes, threshold, &end))
}

fn executable() -> Result<PathBuf, Fail> {
    std::env::current_exe()
        .map_err(|e| Fail::failed(format_args!("cannot find this program's own file: {e}")))
}

/// Where the coordinator serves the HTTP API and the console.
#[derive(Clone, Copy, Debug)]
struct Web(SocketAddr);

impl Web {
    /// Browsers have passkeys for this name, and none for an address.
    const HOST: &str = "localhost";

    fn configure(cluster: &LocalCluster) -> Result<Self, Fail> {
        let (address, operator) = (free_address()?, sample::INITIATOR);
        cluster.configure_coordinator(&format!(
            "[http]\nlisten = \"{address}\"\ntls = \"none\"\noperators = [\"{operator}\"]\n"
        ))?;
        Ok(Self(address))
    }

    fn origin(&self) -> String {
        format!("http://{}:{}", Self::HOST, self.0.port())
    }
}

/// Lets the cluster outlive this process, and says how to reach and to stop it.
fn leave_running(
    cluster: LocalCluster,
    place: Place,
    web: &Web,
    args: &DemoArgs,
    report: &Report,
) -> Result<(), Fail> {
    let dir = place.keep();
    report.title("The cluster keeps running:");
    report.say(&format!("quorate cluster status --cluster {}/cluster.toml", dir.display()));
    report.say(&format!("logs: {}/node-*/log {}/coordinator/log", dir.display(), dir.display()));
    report.say(&format!("HTTP API: {}/v1/openapi.json", web.origin()));
    let targets = dir.join(TARGETS);
    report.say(&format!("metrics, for Prometheus: {}", targets.display()));
    let ids: Vec<String> = cluster.process_ids().iter().map(ToString::to_string).collect();
    report.say(&format!("stop it: kill {}", ids.join(" ")));
    let connection = connection(&dir, &ids.join(" "), cluster.id(), web)?;
    std::fs::write(&args.connection, connection).map_err(|e| Fail::write(&args.connection, &e))?;
    report.say(&format!(
            "the examples read {}: cargo run -p quorate-client --all-features --example ethereum_withdrawal",
            args.connection.display()
        ));
    cluster.release();
    Ok(())
}

/// The demonstration of coordinators that share a database.
async fn several(
    executable: &Path,
    place: &Place,
    args: &DemoArgs,
    count: u16,
    mut report: Report,
) -> Result<Reply, Fail> {
    report.title("Several coordinators and one database");
    let server = match args.postgres {
        Some(_) => None,
        None => Some(Server::start()?),
    };
    let url = server.as_ref().map(|server| server.url().to_owned());
    let coordinators = CoordinatorsArgs { count, postgres: args.postgres.clone().or(url) };
    let init = ClusterInitArgs {
        dir: place.dir(),
        nodes: 3,
        threshold: 2,
        minority_threshold: false,
        listen: free_addresses(count)?,
        people: Vec::new(),
        genesis_min: 2,
        days: 7,
    };
    let mut cluster = LocalCluster::create_with(executable, &init, &coordinators, false)?;
    let end = coordinators::tell(&mut cluster, &mut report).await;
    let made = &cluster.made().cluster;
    let (nodes, threshold) = (made.nodes.len(), made.threshold);
    drop(cluster);
    Ok(report.finish(nodes, threshold, &end))
}

/// What a wallet backend needs to use the cluster: paths and names, no secrets.
fn connection(dir: &Path, pids: &str, cluster_id: &str, web: &Web) -> Result<String, Fail> {
    let dir = std::path::absolute(dir)
        .map_err(|e| Fail::failed(format_args!("{}: {e}", dir.display())))?;
    let path = |below: &str| dir.join(below).display().to_string();
    let mut lines = vec![
        ("pids", pids.to_owned()),
        ("cluster", path("cluster.toml")),
        ("cluster_id", cluster_id.to_owned()),
        ("http", web.origin()),
        ("metrics_targets", path(TARGETS)),
        ("initiator", sample::INITIATOR.to_owned()),
        ("initiator_key", path("client/initiator.key")),
        ("solana_wallet", story::WALLET.to_owned()),
        ("ethereum_wallet", story::chains::ETHEREUM.to_owned()),
        ("bitcoin_wallet", story::chains::BITCOIN.to_owned()),
        ("settlement_wallet", story::settlement::WALLET.to_owned()),
    ];
    lines.extend(story::chains::destinations());
    lines.extend(story::settlement::destinations());
    let mut text = String::from("# A running demonstration, for the examples.\n");
    for (key, value) in lines {
        text.push_str(&format!("{key} = {}\n", toml::Value::from(value)));
    }
    Ok(text)
}

/// Where the demonstration's files are: a directory that was asked for, or one that goes away with it.
#[derive(Debug)]
enum Place {
    Asked(PathBuf),
    Temporary(tempfile::TempDir),
}

impl Place {
    fn new(args: &DemoArgs) -> Result<Self, Fail> {
        if let Some(dir) = &args.dir {
            return Ok(Self::Asked(dir.clone()));
        }
        tempfile::Builder::new()
            .prefix("quorate-demo-")
            .tempdir()
            .map(Self::Temporary)
            .map_err(|e| Fail::failed(format_args!("no temporary directory: {e}")))
    }

    fn dir(&self) -> PathBuf {
        match self {
            Self::Asked(dir) => dir.clone(),
            Self::Temporary(dir) => dir.path().join("cluster"),
        }
    }

    /// Leaves the directory behind.
    fn keep(self) -> PathBuf {
        match self {
            Self::Asked(dir) => dir,
            Self::Temporary(dir) => dir.keep().join("cluster"),
        }
    }
}
