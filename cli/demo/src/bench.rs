//! `quorate cluster bench`: measures a cluster's signing throughput, latency and time per phase.

mod http;
mod refresh;
mod transfers;

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use ed25519_dalek::SigningKey;
use quorate_client::{Client, Error, Order};
use quorate_policy::chain::{Address as ChainAddress, Chain};
use serde_json::json;

use self::http::Http;
use crate::{
    args::bench::BenchArgs,
    context::Context,
    fail::{Exit, Fail},
    local::{LocalCluster, scrape},
    output::{Progress, Reply},
    people,
    recipient::read_recipient,
    sample::{self, SampleWallet},
    transactions::{TRANSFER_GAS, ethereum, solana::transfer},
};

/// Time after which a request counts as failed.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Timing phase that is present only if quota holders other than the signers reserved the payment.
const RESERVATION_PROOFS: &str = "vouchers";
/// The timing phases in display order, each with its description.
const PHASES: [(&str, &str); 10] = [
    ("reserve", "from arrival until the coordinator has stored the debit"),
    (RESERVATION_PROOFS, "collecting reservation proofs from quota holders"),
    ("commitments", "FROST round 1: nonce commitments"),
    ("shares", "FROST round 2: signature shares"),
    ("aggregate", "combining the signature shares"),
    ("entry", "obtaining a preprocessed ECDSA nonce"),
    ("open", "ECDSA round 1: openings"),
    ("respond", "ECDSA round 2: responses"),
    ("total", "from arrival at the coordinator until the signature is complete"),
    (OVERHEAD, "latency at the client in addition to the total"),
];
/// Timing phase that the client computes: its own latency minus the coordinator's total.
const OVERHEAD: &str = "transport and queues";
/// Interval between metrics scrapes of a local cluster; shorter than any realistic setting.
const SCRAPE_PAUSE: Duration = Duration::from_secs(1);
/// Destination of transfers in a local cluster.
const SINK: [u8; 32] = [0xbe; 32];

/// Raises the coordinator's per-client limits so that they do not affect the measurement.
pub(crate) const HIGH_LIMITS: &str =
    "[limits]\nrequests_per_second = 100000\nburst = 100000\nlive_requests = 1000000\n";

const NO_LOG: &str = "[audit]\nenabled = false\n";

/// The workload shared by all workers.
#[derive(Debug)]
struct Load {
    client: Client,
    /// The HTTP transport, or `None` for gRPC.
    http: Option<Http>,
    wallet: String,
    initiator: String,
    key: SigningKey,
    transfer: TransferKind,
    run: [u8; 16],
    next: AtomicU64,
    count: u64,
    until: Instant,
}

/// The transfer that every request makes, of one base unit.
#[derive(Clone, Copy, Debug)]
enum TransferKind {
    Ethereum { chain_id: u64, to: [u8; 20] },
    Solana { from: [u8; 32], to: [u8; 32] },
}

/// Measurements of one worker.
#[derive(Debug, Default)]
struct Measurements {
    latencies: Vec<Duration>,
    parts_us: BTreeMap<String, (u64, u64)>,
    errors: BTreeMap<String, u64>,
}

/// Runs the subcommand.
///
/// # Errors
/// There is no cluster to measure, or every request failed.
pub(crate) async fn run(context: &Context, args: &BenchArgs) -> Result<Reply, Fail> {
    if !args.is_local() {
        let client = context.connect("client").await?;
        let load = remote(context, client, args).await?;
        return measure(context, args, load).await;
    }

    let dir = tempfile::Builder::new()
        .prefix("quorate-bench-")
        .tempdir()
        .map_err(|e| Fail::failed(format_args!("cannot create a temporary directory: {e}")))?;
    let executable = std::env::current_exe()
        .map_err(|e| Fail::failed(format_args!("cannot locate the current executable: {e}")))?;

    if args.transfers {
        return transfers::measure(context, args, &executable, &dir.path().join("cluster")).await;
    }

    let progress = Progress::spinner(context.output, "starting a cluster");
    let mut cluster = LocalCluster::create(&executable, &dir.path().join("cluster"), false)?;
    cluster.configure_coordinator(HIGH_LIMITS)?;
    let ports = configure_observability(&cluster, args)?;

    if args.refresh {
        drop(progress);
        let end = refresh::measure(context, &mut cluster, args).await;
        cluster.check()?;
        return end;
    }

    let http = args.http.then(|| Http::configure(&cluster, args.tokens));
    let http = http.transpose()?;
    let mut load = local(&mut cluster, args).await?;
    if let Some(http) = http {
        http.open(args.concurrency).await?;
        load.http = Some(http);
    }
    drop(progress);

    let end = tokio::select! {
        end = measure(context, args, load) => end,
        fail = keep_scraping(&ports), if !ports.is_empty() => Err(fail),
    };
    cluster.check()?;
    drop(cluster);
    end
}

/// Enables metrics, or disables audit logs with `--bare`. Returns the metrics addresses.
fn configure_observability(
    cluster: &LocalCluster,
    args: &BenchArgs,
) -> Result<Vec<SocketAddr>, Fail> {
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
async fn keep_scraping(ports: &[SocketAddr]) -> Fail {
    loop {
        for address in ports {
            if let Err(fail) = scrape(*address).await {
                return fail;
            }
        }
        tokio::time::sleep(SCRAPE_PAUSE).await;
    }
}

async fn local(cluster: &mut LocalCluster, args: &BenchArgs) -> Result<Load, Fail> {
    cluster.start().await?;
    let key = cluster.create_key_of("bench", &args.scheme).await?;
    let mut sample = cluster.made().sample.clone();
    let limits = (u64::MAX, u64::MAX / 2);
    let mut wallet = SampleWallet::solana("bench", key.id, ("sink", SINK), limits, "1s");
    let mut to = bs58::encode(SINK).into_string();
    if args.scheme == "ecdsa" {
        to = ChainAddress::Ethereum([0xbe; 20]).to_string();
        wallet.chain = "ethereum:31337".to_owned();
        wallet.max_fee = u64::MAX;
        wallet.addresses = vec![("sink".to_owned(), to.clone())];
    }
    sample.wallets.push(wallet);
    cluster.install(&sample).await?;
    let client = cluster.client("client").await?;
    let initiator = people::read_key(&cluster.layout().initiator_key())?;
    Load::new(client, "bench", sample::INITIATOR, initiator, &to, args).await
}

async fn remote(context: &Context, client: Client, args: &BenchArgs) -> Result<Load, Fail> {
    let missing = |what: &str| Fail::new(Exit::Usage, format_args!("{what} is missing"));
    let wallet = args.wallet.as_deref().ok_or_else(|| missing("--wallet"))?;
    let initiator = args.initiator.as_deref().ok_or_else(|| missing("--initiator"))?;
    let key = args.initiator_key.as_deref().ok_or_else(|| missing("--initiator-key"))?;
    let to = args.to.as_deref().ok_or_else(|| missing("--to"))?;
    context.announce_signer();
    let key = people::read_key(key)?;
    Load::new(client, wallet, initiator, key, to, args).await
}

impl Load {
    async fn new(
        client: Client,
        wallet: &str,
        initiator: &str,
        key: SigningKey,
        to: &str,
        args: &BenchArgs,
    ) -> Result<Self, Fail> {
        let own = client.reported_wallet(wallet).await?;
        let chain = Chain::parse(&own.chain).map_err(Fail::invalid)?;
        let to = read_recipient(to, chain, None)?;

        let kind = match (chain, to, own.ed25519()) {
            (Chain::Ethereum(chain_id), ChainAddress::Ethereum(to), _) => {
                TransferKind::Ethereum { chain_id, to }
            }
            (_, ChainAddress::Solana(to), Some(from)) => TransferKind::Solana { from, to },
            _ => {
                return Err(Fail::invalid(format_args!(
                    "cannot benchmark transfers from wallet {wallet} on {chain} to {to}; use a solana or ethereum wallet and an address on its chain"
                )));
            }
        };

        let mut run = [0_u8; 16];
        getrandom::fill(&mut run)
            .map_err(|e| Fail::failed(format_args!("system randomness unavailable: {e}")))?;
        let until = Instant::now()
            .checked_add(Duration::from_secs(args.seconds))
            .ok_or_else(|| Fail::new(Exit::Usage, "--seconds is out of range"))?;

        Ok(Self {
            client,
            http: None,
            wallet: wallet.to_owned(),
            initiator: initiator.to_owned(),
            key,
            transfer: kind,
            run,
            next: AtomicU64::new(0),
            count: u64::from(args.requests),
            until,
        })
    }

    /// Sends requests one at a time until the request count or the time limit is reached.
    async fn work(&self, mut done: impl FnMut()) -> Measurements {
        let mut seen = Measurements::default();
        while Instant::now() < self.until {
            let number = self.next.fetch_add(1, Ordering::Relaxed);
            if number >= self.count {
                break;
            }
            let started = Instant::now();
            match self.one(number).await {
                Ok(parts) => {
                    seen.latencies.push(started.elapsed());
                    for (part, us) in parts {
                        let (sum, count) = seen.parts_us.entry(part).or_default();
                        *sum = sum.saturating_add(us);
                        *count = count.saturating_add(1);
                    }
                }
                Err(fail) => {
                    let count = seen.errors.entry(fail.message).or_default();
                    *count = count.saturating_add(1);
                }
            }
            done();
        }
        seen
    }

    async fn one(&self, number: u64) -> Result<BTreeMap<String, u64>, Fail> {
        let mut blockhash = [0_u8; 32];
        for (place, byte) in blockhash.iter_mut().zip(self.run.iter().chain(&number.to_be_bytes()))
        {
            *place = *byte;
        }

        let raw = match self.transfer {
            TransferKind::Ethereum { chain_id, to } => {
                // Derive the start nonce from the run ID, so that two runs on one cluster do not
                // collide.
                let start = u64::from_be_bytes(self.run.first_chunk().copied().unwrap_or_default());
                let nonce = (start >> 1).saturating_add(number);
                ethereum(chain_id, nonce, TRANSFER_GAS, to, 1, Vec::new())
            }
            TransferKind::Solana { from, to } => transfer(from, to, 1, blockhash)?,
        };

        let name = format!("bench-{}-{number}", hex::encode(self.run));
        let order = Order::new(&self.wallet, raw, name, &self.initiator);
        let prepared = self.client.prepare(&order, &self.key).await?;

        let started = Instant::now();
        let status = match &self.http {
            Some(http) => http.pay(&prepared, &self.key).await?,
            None => self.client.submit(&prepared).await?,
        };
        let end = match status.obstacle() {
            None => self.client.accept(status).await?,
            Some(Error::Retry(_)) => self.client.wait(prepared.id(), REQUEST_TIMEOUT).await?,
            Some(other) => return Err(other.into()),
        };

        let mut parts = end.status().timings_us.clone();
        let whole = u64::try_from(started.elapsed().as_micros()).unwrap_or(u64::MAX);
        let served = parts.get("total").copied().unwrap_or_default();
        parts.insert(OVERHEAD.to_owned(), whole.saturating_sub(served));
        Ok(parts)
    }
}

async fn measure(context: &Context, args: &BenchArgs, load: Load) -> Result<Reply, Fail> {
    let load = Arc::new(load);
    let (all, elapsed) = run_workers(context, args, &load).await?;
    let transport = load.http.as_ref().map_or("grpc", Http::name);
    Ok(summarize(args, transport, all, elapsed))
}

async fn run_workers(
    context: &Context,
    args: &BenchArgs,
    load: &Arc<Load>,
) -> Result<(Measurements, Duration), Fail> {
    let bar = Arc::new(Progress::bar(context.output, u64::from(args.requests), "signing"));
    let started = Instant::now();

    let workers: Vec<_> = (0..args.concurrency)
        .map(|_| {
            let (load, bar) = (load.clone(), bar.clone());
            tokio::spawn(async move { load.work(|| bar.step()).await })
        })
        .collect();

    let mut all = Measurements::default();
    for worker in workers {
        let seen = worker.await.map_err(|e| Fail::failed(format_args!("a worker stopped: {e}")))?;
        all.latencies.extend(seen.latencies);
        for (part, (sum, count)) in seen.parts_us {
            let total = all.parts_us.entry(part).or_default();
            *total = (total.0.saturating_add(sum), total.1.saturating_add(count));
        }
        for (error, count) in seen.errors {
            let total = all.errors.entry(error).or_default();
            *total = total.saturating_add(count);
        }
    }

    Ok((all, started.elapsed()))
}

fn summarize(args: &BenchArgs, transport: &str, mut all: Measurements, elapsed: Duration) -> Reply {
    all.latencies.sort_unstable();
    let signed = all.latencies.len();
    let failed: u64 = all.errors.values().sum();
    let per_second = rate(signed, elapsed);
    let at = |percent: usize| milliseconds(percentile(&all.latencies, percent));
    let (p50, p90, p99, max) = (at(50), at(90), at(99), at(100));

    let mut human = format!(
        "signed       {signed} of {} requests, {} in flight over {transport}, in {:.2} s\nthroughput   {per_second:.1} signatures/s\n\
         latency      p50 {p50:.1} ms, p90 {p90:.1} ms, p99 {p99:.1} ms, max {max:.1} ms\n",
        args.requests,
        args.concurrency,
        elapsed.as_secs_f64(),
    );
    let sent = u64::try_from(signed).unwrap_or(u64::MAX).saturating_add(failed);
    if sent < u64::from(args.requests) {
        human.push_str(&format!(
            "stopped      at the time limit of {} s; raise it with --seconds\n",
            args.seconds
        ));
    }

    let with_proofs = all.parts_us.get(RESERVATION_PROOFS).map_or(0, |(_, count)| *count);
    let with_proofs = share(with_proofs, signed);
    if signed > 0 {
        human.push_str(&format!(
            "limits       {:.1} % of payments needed an extra round trip for reservation proofs\n",
            with_proofs * 100.0
        ));
    }

    if !all.parts_us.is_empty() {
        human.push_str("mean time per phase, over the requests that had it:\n");
    }
    let mut parts = serde_json::Map::new();
    let mut phases: Vec<_> = all.parts_us.iter().collect();
    phases.sort_by_key(|(part, _)| PHASES.iter().position(|(name, _)| *name == part.as_str()));
    for (part, (sum, count)) in phases {
        let known = PHASES.iter().find(|(name, _)| *name == part.as_str());
        let description = known.map_or("", |(_, description)| *description);
        let mean = milliseconds(Duration::from_micros(sum.checked_div(*count).unwrap_or_default()));
        human.push_str(&format!("  {part:<22} {mean:>9.2} ms  {description}\n"));
        parts.insert(part.clone(), json!(mean));
    }

    for (error, count) in &all.errors {
        human.push_str(&format!("failed       {count} of the requests: {error}\n"));
    }

    let json = json!({
        "scheme": args.scheme, "requests": args.requests, "concurrency": args.concurrency,
        "signed": signed, "failed": failed, "seconds": elapsed.as_secs_f64(), "per_second": per_second,
        "latency_ms": {"p50": p50, "p90": p90, "p99": p99, "max": max}, "voucher_share": with_proofs,
        "transport": transport, "mean_ms": parts, "errors": all.errors,
    });
    let exit = if signed == 0 || failed > 0 { Exit::CheckFailed } else { Exit::Done };
    Reply::new(human, json).exit(exit)
}

/// Returns the given percentile of the latencies (nearest rank).
fn percentile(sorted: &[Duration], percent: usize) -> Duration {
    let rank = sorted.len().saturating_mul(percent).div_ceil(100);
    sorted.get(rank.saturating_sub(1)).copied().unwrap_or_default()
}

fn milliseconds(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1000.0
}

#[expect(clippy::cast_precision_loss, reason = "a count of requests is far below 2^52")]
fn rate(count: usize, elapsed: Duration) -> f64 {
    count as f64 / elapsed.as_secs_f64().max(f64::MIN_POSITIVE)
}

/// Returns `some / all`, from 0 to 1.
#[expect(clippy::cast_precision_loss, reason = "a count of requests is far below 2^52")]
fn share(some: u64, all: usize) -> f64 {
    some as f64 / (all as f64).max(1.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_nearest_rank() {
        let ms: Vec<Duration> = (1..=100).map(Duration::from_millis).collect();
        assert_eq!(percentile(&ms, 50), Duration::from_millis(50));
        assert_eq!(percentile(&ms, 99), Duration::from_millis(99));
        assert_eq!(percentile(&ms, 100), Duration::from_millis(100));
        assert_eq!(percentile(&ms[..1], 50), Duration::from_millis(1));
        assert_eq!(percentile(&[], 50), Duration::ZERO);
    }
}
