//! The Solana driver.
//!
//! A transfer's *marker* is an account whose address follows from the sender and the transfer. Every
//! attempt first creates it, so at most one succeeds. A new attempt is therefore safe at any time,
//! and the driver waits for expiry only to save fees.

mod balances;
mod blocks;
pub(super) mod capabilities;
mod fees;
mod history;
pub mod holdings;
mod message;
mod node;
mod planner;
mod progress;
mod reclaim;
#[cfg(test)]
mod tests;

use std::{sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset},
    solana::marker::{MARKER_LAMPORTS, Marker},
};

pub use self::blocks::SolanaBlocks;
pub(crate) use self::{balances::SolanaBalances, node::MAX_ACCOUNTS};
use self::{
    fees::MarketPrice,
    node::{Balance, CONFIRMED, FINALIZED, Node},
};
use crate::{
    agreement::agreed_progress,
    driver::{Account, Driver, DriverFactory, Job, Plan, Progress, Workload},
    rpc::{Endpoint, Endpoints, RpcError},
    time::MonotonicTime,
    tracker::{HeadSource, PolledValue},
};

pub(crate) const FACTORY: DriverFactory = DriverFactory {
    identify: |endpoint, chain| Box::pin(node::identify(endpoint, chain)),
    broadcast: |endpoint, signed| Box::pin(node::broadcast(endpoint, signed)),
    head: HeadSource {
        height: |endpoints| Box::pin(async move { Node::new(endpoints).slot(CONFIRMED).await }),
        stall_after: Duration::from_secs(45),
        has_rare_blocks: false,
    },
    has_expiring_attempts: true,
    create: |account| Ok(Box::new(SolanaDriver::new(account)?)),
};

/// Returns the decimals of a mint, if there is one at this address.
pub(crate) async fn decimals(endpoints: &Endpoints, mint: Address) -> Result<Option<u8>, RpcError> {
    let mint = Node::new(endpoints.clone()).mint(mint).await?;
    Ok(mint.map(|mint| mint.decimals))
}

/// An account without data may have to keep this balance, or none. Clusters may require less.
const MIN_BALANCE: u64 = MARKER_LAMPORTS;

/// The values that all accounts of a cluster share.
#[derive(Default)]
struct NetworkState {
    final_slot: PolledValue<u64>,
    price: PolledValue<MarketPrice>,
}

struct SolanaDriver {
    account: Account,
    sender: Address,
    node: Node,
    network: Arc<NetworkState>,
    /// The time of the next check for markers to reclaim.
    next_reclaim_at: MonotonicTime,
}

impl SolanaDriver {
    fn new(account: Account) -> Result<Self, String> {
        let key = account.wallet.ed25519();
        let key =
            key.ok_or_else(|| format!("wallet {} has no active Solana key", account.wallet.id))?;
        Ok(Self {
            sender: Address::from_bytes(key),
            node: Node::new(account.endpoints.clone()),
            network: account.tracker.shared(),
            next_reclaim_at: MonotonicTime::START,
            account,
        })
    }

    async fn market_price(&self) -> Result<MarketPrice, RpcError> {
        let settings = &self.account.settings;
        let read = self.node.market_price(settings.min_fee_rate);
        let price = self.network.price.get(settings.poll_interval, read).await?;
        self.account.tracker.publish_fee_rate(price.offer);
        Ok(price)
    }

    async fn final_slot(&self) -> Result<u64, RpcError> {
        let max_age = self.account.settings.poll_interval;
        let slot = self.network.final_slot.get(max_age, self.node.slot(FINALIZED)).await?;
        self.account.tracker.publish_final_height(slot);
        Ok(slot)
    }

    /// Reads an included job again only when its slot is finalized.
    async fn poll(&self, jobs: &[Job]) -> Result<Vec<Progress>, RpcError> {
        let has_included = jobs.iter().any(|job| matches!(job.progress, Progress::Included(_)));
        let final_slot = if has_included { self.final_slot().await? } else { 0 };
        let is_due = |job: &Job| match &job.progress {
            Progress::Included(inclusion) => inclusion.block <= final_slot,
            _ => true,
        };

        let due = &Vec::from_iter(jobs.iter().filter(|job| is_due(job)).cloned());
        let view =
            |endpoint: Endpoint| async move { progress::read(&endpoint, self.sender, due).await };
        let mut read = agreed_progress(&self.account.endpoints, due.len(), view).await?.into_iter();

        let mut all = Vec::new();
        for job in jobs {
            let new = if is_due(job) { read.next() } else { None };
            all.push(new.unwrap_or_else(|| job.progress.clone()));
        }
        Ok(all)
    }
}

impl Driver for SolanaDriver {
    fn inspect<'a>(
        &'a mut self,
        jobs: &'a [Job],
    ) -> BoxFuture<'a, Result<Vec<Progress>, RpcError>> {
        Box::pin(self.poll(jobs))
    }

    fn plan<'a>(&'a mut self, work: &'a Workload) -> BoxFuture<'a, Result<Plan, RpcError>> {
        Box::pin(async move {
            let mut plan = self.plan_attempts(work).await?;
            if let Err(error) = self.plan_reclaim(work, &mut plan).await {
                tracing::warn!(
                    wallet = self.account.wallet.id,
                    %error,
                    "failed to reclaim markers"
                );
            }
            Ok(plan)
        })
    }

    /// The chain proves nothing that an observer could sign. Without a marker, a later or hidden
    /// attempt can still pay. With one, only the transaction history tells a payment from a third
    /// party's deposit, and nodes prune it.
    fn observe<'a>(&'a mut self, _: &'a Job) -> BoxFuture<'a, Result<Option<u64>, RpcError>> {
        Box::pin(async { Ok(None) })
    }

    fn balance<'a>(
        &'a mut self,
        asset: &'a Asset,
    ) -> BoxFuture<'a, Result<(Amount, u64), RpcError>> {
        Box::pin(async move {
            let Balance { amount, slot } = match asset {
                Asset::SplMint(mint) => match self.node.mint(Address::from_bytes(*mint)).await? {
                    Some(mint) => self.node.tokens(self.sender, mint).await?,
                    None => Balance { amount: 0, slot: self.account.tracker.height().await? },
                },
                _ => self.node.lamports(self.sender).await?,
            };
            Ok((Amount::from_u64(amount), slot))
        })
    }
}

fn marker_of(job: &Job) -> Marker {
    legacy_marker(job).unwrap_or_else(|| Marker::of(&job.transfer))
}

/// Only a sender of another family has no marker address, so a driver never gets the fallback.
fn marker_address(job: &Job, sender: Address) -> Address {
    marker_of(job).address(sender).unwrap_or(sender)
}

/// Returns the marker of a later round that an older build has started. Such a round is only
/// tracked, because a new attempt would not exclude its others.
fn legacy_marker(job: &Job) -> Option<Marker> {
    if job.round == 0 {
        return None;
    }
    let marker = Marker::legacy(&job.transfer, job.round);
    let seed = marker.seed().as_bytes();
    let has_seed = |message: &[u8]| message.windows(seed.len()).any(|part| part == seed);
    job.attempts.iter().any(|attempt| has_seed(&attempt.transaction)).then_some(marker)
}
