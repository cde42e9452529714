//! `quorate demo`: runs a local cluster and shows which payments it signs and which it refuses.

pub mod chain;
mod console;
mod coordinators;
mod lifecycle;
mod report;
pub mod rogue;
mod ssh;
mod story;

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    process::Command,
};

use quorate_founding::{
    sample,
    trial::{Coordinators, TRIAL_NOTICE, TrialOptions},
};
use quorate_node_cli::output::{Output, Reply, shell_word};

use self::{
    chain::ChainServices,
    report::{Report, program},
};
use crate::{
    DemoError, Result,
    args::DemoArgs,
    local::{
        LocalCluster, executable, free_address, free_addresses, postgres::Server, temporary_dir,
    },
};

/// Prometheus targets file that `--keep-running` writes to the cluster directory.
const TARGETS: &str = "prometheus-targets.json";
/// The backend's pins, which `--keep-running` writes to the cluster directory.
const PINS: &str = "pins.json";

/// Runs the demo.
pub async fn run(args: &DemoArgs, output: Output) -> Result<Reply> {
    output.say(TRIAL_NOTICE);
    let report = Report::new(output, args.verbose);
    if args.console {
        Box::pin(console::run(args, output, report)).await
    } else if args.chain {
        Box::pin(chain::run(args, report)).await
    } else {
        Box::pin(run_without_chain(args, report)).await
    }
}

async fn run_without_chain(args: &DemoArgs, mut report: Report) -> Result<Reply> {
    let executable = executable()?;
    let place = DemoDir::new(args)?;
    if let Some(count) = args.coordinators {
        return run_with_coordinators(&executable, &place, args, count, report).await;
    }

    report.heading("Starting a local cluster, one process per node and coordinator");
    let mut cluster = if args.lifecycle {
        let init = lifecycle::cluster(place.dir())?;
        LocalCluster::create_as(&executable, &init, args.keep_running)?
    } else {
        LocalCluster::create(&executable, &place.dir(), args.keep_running)?
    };
    if args.keep_running {
        // A wallet that the user adds may need them to have an address.
        cluster.made().turn_on_backups()?;
    }
    report.check(
        "cluster-init",
        true,
        format!(
            "certificates, sealed stores and cluster file written to {}",
            place.dir().display()
        ),
    );

    let mut web = None;
    if args.keep_running {
        web = Some(WebListener::configure(&cluster)?);
        let targets = place.dir().join(TARGETS);
        cluster.serve_metrics()?.write_targets(&targets)?;
    }

    let end = if args.lifecycle {
        lifecycle::run(&mut cluster, &mut report).await
    } else {
        // A cluster that keeps running has only the wallets and people that the guides use.
        let has_budget = !args.keep_running;
        story::run(&mut cluster, &mut report, has_budget).await
    };

    let file = cluster.made().cluster.clone();
    if let (Some(web), Ok(())) = (web, &end) {
        report.set_next_steps(leave_running(cluster, None, place, &web, args)?);
    }
    Ok(report.finish(&file, &end))
}

/// Listen address of the coordinator's HTTP API and console.
#[derive(Clone, Copy, Debug)]
struct WebListener(SocketAddr);

impl WebListener {
    /// Browsers allow passkeys for this host name, but not for an IP address.
    const HOST: &str = "localhost";

    fn configure(cluster: &LocalCluster) -> Result<Self> {
        let address = free_address()?;
        let operator = sample::INITIATOR;
        cluster.configure_coordinator(&format!(
            "[http]\nlisten = \"{address}\"\ntls = \"none\"\noperators = [\"{operator}\"]\n"
        ))?;
        Ok(Self(address))
    }

    fn origin(&self) -> String {
        format!("http://{}:{}", Self::HOST, self.0.port())
    }
}

/// Detaches the cluster from this process and returns instructions to reach and stop it.
fn leave_running(
    cluster: LocalCluster,
    chain: Option<ChainServices>,
    place: DemoDir,
    web: &WebListener,
    args: &DemoArgs,
) -> Result<String> {
    let dir = place.keep();

    let chain_lines = chain.as_ref().map(ChainServices::connection).unwrap_or_default();
    let mut ids = cluster.process_ids();
    ids.extend(chain.iter().flat_map(ChainServices::process_ids));
    let pids = Vec::from_iter(ids.iter().map(ToString::to_string)).join(" ");

    write_pins(&dir)?;
    let connection = connection(&dir, &pids, cluster.id(), web, chain_lines)?;
    std::fs::write(&args.connection, connection)
        .map_err(|error| DemoError::write(&args.connection, &error))?;

    cluster.release();
    chain.into_iter().for_each(ChainServices::release);
    Ok(instructions(&dir, &args.connection, web, &pids))
}

/// Runs `quorate wallet pins` for the example backends.
fn write_pins(dir: &Path) -> Result<()> {
    let output = Command::new(executable()?)
        .args(["wallet", "pins", "--profile", "none", "--out"])
        .arg(dir.join(PINS))
        .arg("--cluster")
        .arg(dir.join("cluster.toml"))
        .env_clear()
        .output()
        .map_err(|error| {
            DemoError::failed(format_args!("cannot run `quorate wallet pins`: {error}"))
        })?;
    if output.status.success() {
        return Ok(());
    }
    let cause = String::from_utf8_lossy(&output.stderr);
    Err(DemoError::failed(format_args!("`quorate wallet pins` failed: {}", cause.trim())))
}

fn instructions(dir: &Path, connection: &Path, web: &WebListener, pids: &str) -> String {
    let has_metrics = dir.join(TARGETS).exists();
    let dir = shell_word(dir);

    let mut lines = vec![
        "The cluster keeps running:".to_owned(),
        format!("  HTTP API            {}/v1/openapi.json", web.origin()),
        format!("  Logs                {dir}/*/log"),
        format!("  Connection file     {}", connection.display()),
    ];
    if has_metrics {
        lines.push(format!("  Prometheus targets  {dir}/{TARGETS}"));
    }
    lines.extend([
        "\nNext, check its status, run an example backend, or stop it:".to_owned(),
        format!("  {} status --cluster {dir}/cluster.toml", program()),
        format!(
            "  cargo run -p quorate-client --all-features --example ethereum_withdrawal {}",
            shell_word(connection)
        ),
        format!("  kill {pids}"),
    ]);
    lines.join("\n")
}

/// Runs the demo with several coordinators that share a database.
async fn run_with_coordinators(
    executable: &Path,
    place: &DemoDir,
    args: &DemoArgs,
    count: u16,
    mut report: Report,
) -> Result<Reply> {
    report.heading("Several coordinators and one database");
    let server = match args.postgres {
        Some(_) => None,
        None => Some(Server::start()?),
    };

    let url = server.as_ref().map(|server| server.url().to_owned());
    let coordinators = Coordinators { count, postgres: args.postgres.clone().or(url) };
    let init =
        TrialOptions { coordinators, ..TrialOptions::local(place.dir(), free_addresses(count)?) };

    let mut cluster = LocalCluster::create_as(executable, &init, false)?;
    let end = coordinators::run(&mut cluster, &mut report).await;
    Ok(report.finish(&cluster.made().cluster, &end))
}

/// Renders the connection file for a wallet backend. It has paths and names, but no secrets.
fn connection(
    dir: &Path,
    pids: &str,
    cluster_id: &str,
    web: &WebListener,
    chain_lines: Vec<(&str, String)>,
) -> Result<String> {
    let dir = std::path::absolute(dir)
        .map_err(|error| DemoError::failed(format_args!("{}: {error}", dir.display())))?;
    let path = |below: &str| dir.join(below).display().to_string();

    let mut lines = vec![
        ("pids", pids.to_owned()),
        ("cluster", path("cluster.toml")),
        ("cluster_id", cluster_id.to_owned()),
        ("pins", path(PINS)),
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
    lines.extend(chain_lines);

    let mut text =
        String::from("# Connection details of a running demo cluster, read by the examples.\n");
    for (key, value) in lines {
        text.push_str(&format!("{key} = {}\n", toml::Value::from(value)));
    }
    Ok(text)
}

/// The demo's directory: either given with `--dir`, or temporary and removed on drop.
#[derive(Debug)]
enum DemoDir {
    Given(PathBuf),
    Temporary(tempfile::TempDir),
}

impl DemoDir {
    fn new(args: &DemoArgs) -> Result<Self> {
        if let Some(dir) = &args.dir {
            return Ok(Self::Given(dir.clone()));
        }
        temporary_dir("quorate-demo-").map(Self::Temporary)
    }

    fn dir(&self) -> PathBuf {
        match self {
            Self::Given(dir) => dir.clone(),
            Self::Temporary(dir) => dir.path().join("cluster"),
        }
    }

    /// Keeps the directory after this process exits.
    fn keep(self) -> PathBuf {
        match self {
            Self::Given(dir) => dir,
            Self::Temporary(dir) => dir.keep().join("cluster"),
        }
    }
}
