//! Sends the benchmark's requests from several workers, and times each.
#![expect(clippy::arithmetic_side_effects, reason = "it counts at most a million requests")]

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use ed25519_dalek::SigningKey;
use indicatif::ProgressBar;
use quorate_client::{Client, Error, Order};
use quorate_node_cli::{
    fail::{Exit, Fail},
    output::Output,
};
use quorate_policy::{
    chain::{Address, Chain},
    pasted::PastedAddress,
};

use super::{REQUEST_TIMEOUT, http::Http, progress_bar, summary::OVERHEAD};
use crate::{
    DemoError, Result,
    args::BenchArgs,
    transactions::{TRANSFER_GAS, ethereum, solana::transfer},
};

/// The sender and recipient of a benchmark's payments.
#[expect(missing_debug_implementations, reason = "it holds a secret")]
pub struct Payer<'a> {
    /// A backend's connection.
    pub client: Client,
    /// The wallet that pays.
    pub wallet: &'a str,
    /// The initiator's id in the policy.
    pub initiator: &'a str,
    /// Its key.
    pub key: SigningKey,
    /// The recipient, as `--to` gives it.
    pub to: &'a str,
}

/// The workload shared by all workers.
pub(super) struct Load {
    client: Client,
    /// The HTTP transport, or `None` for gRPC.
    pub(super) http: Option<Http>,
    wallet: String,
    initiator: String,
    key: SigningKey,
    transfer: TransferKind,
    /// Keeps the requests of two runs on one cluster apart.
    run_id: [u8; 16],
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

/// The measurements of one worker, or of all.
#[derive(Debug, Default)]
pub(super) struct Measurements {
    pub(super) latencies: Vec<Duration>,
    pub(super) phases: BTreeMap<String, PhaseTotal>,
    /// The count of each error.
    pub(super) errors: BTreeMap<String, u64>,
}

/// The time that some requests spent in one phase.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct PhaseTotal {
    pub(super) microseconds: u64,
    pub(super) requests: u64,
}

impl Measurements {
    fn add_phase(&mut self, phase: String, added: PhaseTotal) {
        let total = self.phases.entry(phase).or_default();
        // The coordinator reports these times.
        total.microseconds = total.microseconds.saturating_add(added.microseconds);
        total.requests += added.requests;
    }

    fn merge(&mut self, other: Self) {
        self.latencies.extend(other.latencies);
        for (phase, total) in other.phases {
            self.add_phase(phase, total);
        }
        for (error, count) in other.errors {
            *self.errors.entry(error).or_default() += count;
        }
    }
}

impl Load {
    pub(super) async fn new(payer: Payer<'_>, args: &BenchArgs) -> Result<Self> {
        let Payer { client, wallet, initiator, key, to } = payer;
        let own = client.reported_wallet(wallet).await?;
        let chain = Chain::parse(&own.chain).map_err(DemoError::invalid)?;
        let to = PastedAddress::parse(to)
            .and_then(|pasted| pasted.recipient(chain, None))
            .map_err(|cause| DemoError::invalid(format_args!("--to {cause}")))?;

        let kind = match (chain, to, own.ed25519()) {
            (Chain::Ethereum(chain_id), Address::Ethereum(to), _) => {
                TransferKind::Ethereum { chain_id, to }
            }
            (_, Address::Solana(to), Some(from)) => TransferKind::Solana { from, to },
            _ => {
                return Err(DemoError::invalid(format_args!(
                    "cannot benchmark transfers from wallet {wallet} on {chain} to {to}; use a solana or ethereum wallet and an address on its chain"
                )));
            }
        };

        let mut run_id = [0_u8; 16];
        getrandom::fill(&mut run_id).map_err(|error| {
            DemoError::failed(format_args!("system randomness unavailable: {error}"))
        })?;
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
            run_id,
            next: AtomicU64::new(0),
            count: u64::from(args.requests),
            until,
        })
    }

    /// Sends all requests, and returns the measurements and the time that they took.
    pub(super) async fn run(
        self: Arc<Self>,
        output: Output,
        args: &BenchArgs,
    ) -> Result<(Measurements, Duration)> {
        let bar = progress_bar(output, args.requests, "signing");
        let started = Instant::now();
        let workers: Vec<_> = (0..args.concurrency)
            .map(|_| tokio::spawn(Arc::clone(&self).work(bar.clone())))
            .collect();

        let mut all = Measurements::default();
        for worker in workers {
            let stopped = |error| DemoError::failed(format_args!("a worker stopped: {error}"));
            all.merge(worker.await.map_err(stopped)?);
        }
        Ok((all, started.elapsed()))
    }

    /// Sends requests one at a time until the request count or the time limit is reached.
    async fn work(self: Arc<Self>, bar: ProgressBar) -> Measurements {
        let mut measured = Measurements::default();
        while Instant::now() < self.until {
            let number = self.next.fetch_add(1, Ordering::Relaxed);
            if number >= self.count {
                break;
            }

            let started = Instant::now();
            match self.pay(number).await {
                Ok(phases) => {
                    measured.latencies.push(started.elapsed());
                    for (phase, microseconds) in phases {
                        measured.add_phase(phase, PhaseTotal { microseconds, requests: 1 });
                    }
                }
                Err(error) => *measured.errors.entry(error.to_string()).or_default() += 1,
            }
            bar.inc(1);
        }
        measured
    }

    /// Builds a transaction that no other request of any run has.
    fn transaction(&self, number: u64) -> Result<Vec<u8>> {
        match self.transfer {
            TransferKind::Ethereum { chain_id, to } => {
                // Each run starts at a random nonce, halved so that the sum cannot overflow.
                let start =
                    u64::from_be_bytes(self.run_id.first_chunk().copied().unwrap_or_default());
                Ok(ethereum(chain_id, start / 2 + number, TRANSFER_GAS, to, 1, Vec::new()))
            }
            TransferKind::Solana { from, to } => {
                let mut blockhash = [0; 32];
                blockhash[..16].copy_from_slice(&self.run_id);
                blockhash[16..24].copy_from_slice(&number.to_be_bytes());
                transfer(from, to, 1, blockhash)
            }
        }
    }

    /// Makes one payment, and returns the microseconds of each phase.
    async fn pay(&self, number: u64) -> Result<BTreeMap<String, u64>> {
        let name = format!("bench-{}-{number}", hex::encode(self.run_id));
        let order = Order::new(&self.wallet, self.transaction(number)?, name, &self.initiator);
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

        let mut phases = end.status().timings_us.clone();
        let whole = u64::try_from(started.elapsed().as_micros()).unwrap_or(u64::MAX);
        let served = phases.get("total").copied().unwrap_or_default();
        phases.insert(OVERHEAD.to_owned(), whole.saturating_sub(served));
        Ok(phases)
    }
}
