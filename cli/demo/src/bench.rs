//! `quorate cluster bench`: measures a cluster's signing throughput, latency and time per phase.

mod http;
mod load;
mod refresh;
mod summary;
mod transfers;

use std::{net::SocketAddr, sync::Arc, time::Duration};

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use quorate_founding::sample::{self, SampleWallet};
use quorate_node_cli::output::{Output, Reply};
use quorate_policy::chain::Address;

pub use self::load::Payer;
use self::{http::Http, load::Load};
use crate::{
    DemoError, Result,
    args::BenchArgs,
    local::{LocalCluster, executable, scrape, temporary_dir},
};

/// Time after which a request counts as failed.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Interval between metrics scrapes of a local cluster; shorter than any realistic setting.
const SCRAPE_PAUSE: Duration = Duration::from_secs(1);
/// Destination of transfers in a local cluster.
const SINK: [u8; 32] = [0xbe; 32];

/// Raises the coordinator's per-client limits so that they do not affect the measurement.
pub(crate) const HIGH_LIMITS: &str =
    "[limits]\nrequests_per_second = 100000\nburst = 100000\nlive_requests = 1000000\n";

const NO_LOG: &str = "[audit]\nenabled = false\n";

/// Measures a wallet of a running cluster.
pub async fn run_on(payer: Payer<'_>, args: &BenchArgs, output: Output) -> Result<Reply> {
    measure(output, args, Load::new(payer, args).await?).await
}

/// Measures a temporary cluster.
pub async fn run_local(args: &BenchArgs, output: Output) -> Result<Reply> {
    let dir = temporary_dir("quorate-bench-")?;
    let executable = executable()?;
    if args.transfers {
        return transfers::measure(output, args, &executable, &dir.path().join("cluster")).await;
    }

    let progress = spinner(output, "starting a cluster");
    let mut cluster = LocalCluster::create(&executable, &dir.path().join("cluster"), false)?;
    cluster.configure_coordinator(HIGH_LIMITS)?;
    let ports = configure_observability(&cluster, args)?;

    if args.refresh {
        drop(progress);
        let end = refresh::measure(output, &mut cluster, args).await;
        cluster.check()?;
        return end;
    }

    let http = if args.http { Some(Http::configure(&cluster, args.tokens)?) } else { None };
    let mut load = start(&mut cluster, args).await?;
    if let Some(http) = http {
        http.open(args.concurrency).await?;
        load.http = Some(http);
    }
    drop(progress);

    let end = tokio::select! {
        end = measure(output, args, load) => end,
        fail = keep_scraping(&ports), if !ports.is_empty() => Err(fail),
    };
    cluster.check()?;
    drop(cluster);
    end
}

/// Enables metrics, or disables audit logs with `--bare`. Returns the metrics addresses.
fn configure_observability(cluster: &LocalCluster, args: &BenchArgs) -> Result<Vec<SocketAddr>> {
    if args.bare {
        cluster.configure_coordinator(NO_LOG)?;
        cluster.configure_nodes(NO_LOG)?;
        return Ok(Vec::new());
    }
    let ports = cluster.serve_metrics()?;
    if let Some(file) = &args.targets {
        ports.write_targets(file)?;
    }
    Ok(ports.all().collect())
}

/// Scrapes every service's metrics, as a monitoring system would, until a scrape fails.
async fn keep_scraping(ports: &[SocketAddr]) -> DemoError {
    loop {
        for address in ports {
            if let Err(fail) = scrape(*address).await {
                return fail;
            }
        }
        tokio::time::sleep(SCRAPE_PAUSE).await;
    }
}

/// Starts the cluster with one wallet that has no effective limit.
async fn start(cluster: &mut LocalCluster, args: &BenchArgs) -> Result<Load> {
    cluster.start().await?;
    let key = cluster.create_key_of("bench", &args.scheme).await?;

    let limits = (u64::MAX, u64::MAX / 2);
    let mut wallet = SampleWallet::solana("bench", key.id, ("sink", SINK), limits, "1s");
    let mut to = bs58::encode(SINK).into_string();
    if args.scheme == "ecdsa" {
        to = Address::Ethereum([0xbe; 20]).to_string();
        wallet.chain = "ethereum:31337".to_owned();
        wallet.max_fee = u64::MAX;
        wallet.addresses = vec![("sink".to_owned(), to.clone())];
    }
    let mut sample = cluster.made().sample.clone();
    sample.wallets.push(wallet);
    cluster.install(&sample).await?;

    let client = cluster.client("client").await?;
    let key = cluster.initiator()?;
    Load::new(Payer { client, wallet: "bench", initiator: sample::INITIATOR, key, to: &to }, args)
        .await
}

async fn measure(output: Output, args: &BenchArgs, load: Load) -> Result<Reply> {
    let transport = load.http.as_ref().map_or("grpc", Http::name);
    let (measurements, elapsed) = Arc::new(load).run(output, args).await?;
    Ok(summary::summarize(args, transport, measurements, elapsed))
}

/// Shows a spinner on a terminal until the result is dropped.
fn spinner(output: Output, text: &'static str) -> ProgressBar {
    let spinner =
        if output.is_quiet() { ProgressBar::hidden() } else { ProgressBar::new_spinner() };
    let spinner = spinner.with_message(text).with_finish(ProgressFinish::AndClear);
    spinner.enable_steady_tick(Duration::from_millis(100));
    spinner
}

/// Shows a bar of `length` steps on a terminal until the result and its clones are dropped.
fn progress_bar(output: Output, length: u32, text: &'static str) -> ProgressBar {
    let bar =
        if output.is_quiet() { ProgressBar::hidden() } else { ProgressBar::new(length.into()) };
    if let Ok(style) = ProgressStyle::with_template("{msg} {wide_bar} {pos}/{len} {per_sec}") {
        bar.set_style(style);
    }
    bar.with_message(text).with_finish(ProgressFinish::AndClear)
}
