//! Failover demo: coordinators that share a database are killed in turn during 1,000 payments.
#![expect(clippy::arithmetic_side_effects, reason = "it counts the demo's own payments")]

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use ed25519_dalek::SigningKey;
use quorate_client::{Client, Error, Fix, Order, Released};
use quorate_founding::sample::{self, SampleWallet};

use super::report::{CHAIN, Report};
use crate::{
    DemoError, Result,
    local::{Key, LocalCluster},
    transactions::solana::transfer,
};

const WALLET: &str = "hot";
const PAYMENTS: u64 = 1_000;
const WORKERS: u64 = 8;
/// Destination of all payments.
const SINK: [u8; 32] = [0xee; 32];
/// Timeout of one payment, allowing for a coordinator that is killed meanwhile.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Delay between retries.
const PAUSE: Duration = Duration::from_millis(200);
/// Number of payments whose idempotency key is reused for a second transaction.
const SAMPLES: usize = 20;

/// State of one payment worker.
struct Payer {
    client: Client,
    initiator: SigningKey,
    from: [u8; 32],
    next: Arc<AtomicU64>,
    done: Arc<AtomicU64>,
}

fn name(number: u64) -> String {
    format!("payment-{number}")
}

/// Builds payment `number`. Its amount and blockhash make it unique.
fn payment(from: [u8; 32], number: u64, lamports: u64) -> Result<Vec<u8>> {
    let mut blockhash = [7; 32];
    blockhash[..8].copy_from_slice(&number.to_be_bytes());
    transfer(from, SINK, lamports, blockhash)
}

impl Payer {
    /// Makes payments one at a time until none are left. Returns each with its number.
    async fn work(self) -> Result<Vec<(u64, Released)>> {
        let mut paid = Vec::new();
        loop {
            let number = self.next.fetch_add(1, Ordering::Relaxed);
            if number >= PAYMENTS {
                return Ok(paid);
            }
            let raw = payment(self.from, number, 1)?;
            let order = Order::new(WALLET, raw, name(number), sample::INITIATOR);
            paid.push((number, self.pay(&order).await?));
            self.done.fetch_add(1, Ordering::Relaxed);
        }
    }

    async fn pay(&self, order: &Order) -> Result<Released, Error> {
        let prepared = retry(|| self.client.prepare(order, &self.initiator)).await?;
        retry(|| async {
            self.client.submit(&prepared).await?;
            self.client.wait(prepared.id(), TIMEOUT).await
        })
        .await
    }
}

/// Retries a call after transient errors such as a dead coordinator or rate limiting, as a backend
/// would.
async fn retry<T, F: Future<Output = Result<T, Error>>>(call: impl Fn() -> F) -> Result<T, Error> {
    let begun = Instant::now();
    loop {
        match call().await {
            Err(Error::Retry(_)) if begun.elapsed() < TIMEOUT => {}
            end => return end,
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Runs every step.
pub(super) async fn run(cluster: &mut LocalCluster, report: &mut Report) -> Result<()> {
    let coordinators = cluster.coordinators();
    cluster.start().await?;
    report.check_and_show(
        "cluster-up",
        true,
        format!(
            "{coordinators} coordinators share a database, and every node is connected to each"
        ),
    );

    let key = cluster.create_key(WALLET).await?;
    let mut sample = cluster.made().sample.clone();
    let limits = (u64::MAX, u64::MAX / 2);
    let wallet = SampleWallet::solana(WALLET, key.id, ("sink", SINK), limits, "1s");
    sample.wallets.push(wallet);
    cluster.install(&sample).await?;
    report.wallet(&cluster.client("client").await?.wallet(WALLET).await?);
    report.check_and_show(
        "policy-installed",
        true,
        "policy installed through one coordinator and active on all",
    );

    report.heading("1,000 payments while coordinators are killed and restarted");
    let paid = pay_all(cluster, report, &key).await?;
    report.check_and_show(
        "all-paid",
        paid.len() == usize::try_from(PAYMENTS).unwrap_or(usize::MAX),
        format!("{} of {PAYMENTS} payments were signed", paid.len()),
    );
    for (number, released) in paid.iter().take(SAMPLES) {
        let raw = payment(key.solana()?, *number, 1)?;
        report.released(&name(*number), CHAIN, &raw, released, Instant::now());
    }
    compare(cluster, report, &paid).await?;
    refuse_second(cluster, report, &key).await
}

async fn pay_all(
    cluster: &mut LocalCluster,
    report: &mut Report,
    key: &Key,
) -> Result<BTreeMap<u64, Released>> {
    let next = Arc::new(AtomicU64::new(0));
    let done = Arc::new(AtomicU64::new(0));
    let mut workers = Vec::new();
    for _ in 0..WORKERS {
        let payer = Payer {
            client: cluster.client("client").await?,
            initiator: cluster.initiator()?,
            from: key.solana()?,
            next: Arc::clone(&next),
            done: Arc::clone(&done),
        };
        workers.push(tokio::spawn(payer.work()));
    }

    let reached = |count: u64| {
        let done = &done;
        async move {
            while done.load(Ordering::Relaxed) < count {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        }
    };
    let between_kills = PAYMENTS / (u64::from(cluster.coordinators()) + 1);
    let nodes = cluster.made().cluster.nodes.len();
    for number in 1..=cluster.coordinators() {
        let count = between_kills * u64::from(number);
        if tokio::time::timeout(TIMEOUT * 5, reached(count)).await.is_err() {
            break;
        }
        cluster.crash_coordinator_at(number)?;
        tokio::time::sleep(Duration::from_secs(1)).await;
        cluster.start_coordinator_at(number)?;
        cluster.connected(nodes).await?;
        report.check_and_show(
            format!("coordinator-{number}-killed"),
            true,
            format!("coordinator {number} was killed after {count} payments and restarted"),
        );
    }

    let mut paid = BTreeMap::new();
    for worker in workers {
        let stopped = |error| DemoError::failed(format_args!("a worker stopped: {error}"));
        let payments = worker.await.map_err(stopped)?;
        paid.extend(payments?);
    }
    Ok(paid)
}

/// Checks that every coordinator returns the same signed transaction for each payment.
async fn compare(
    cluster: &LocalCluster,
    report: &mut Report,
    paid: &BTreeMap<u64, Released>,
) -> Result<()> {
    let mut same = true;
    for number in 1..=cluster.coordinators() {
        let client = cluster.client_at(number, "client").await?;
        for released in paid.values() {
            let there = retry(|| client.fetch(released.status().id)).await?;
            same &= there.signed_tx() == released.signed_tx();
        }
    }
    report.check_and_show(
        "same-everywhere",
        same,
        "every coordinator has the same signed transactions",
    );
    Ok(())
}

/// Checks that every coordinator refuses a second transaction under a used idempotency key.
async fn refuse_second(cluster: &LocalCluster, report: &mut Report, key: &Key) -> Result<()> {
    let initiator = cluster.initiator()?;
    let mut refused = 0_usize;
    for number in 1..=cluster.coordinators() {
        let client = cluster.client_at(number, "client").await?;
        for payment_number in (0..PAYMENTS).take(SAMPLES) {
            let raw = payment(key.solana()?, payment_number, 2)?;
            let order = Order::new(WALLET, raw, name(payment_number), sample::INITIATOR);
            let prepared = retry(|| client.prepare(&order, &initiator)).await?;
            let answer = retry(|| client.submit(&prepared)).await;
            if matches!(answer, Err(Error::Fix(Fix::Conflict { .. }))) {
                refused += 1;
            }
        }
    }

    let asked = SAMPLES * usize::from(cluster.coordinators());
    report.check_and_show(
        "one-transaction-a-name",
        refused == asked,
        format!("{refused} of {asked} second payments under a used idempotency key were refused"),
    );
    Ok(())
}
