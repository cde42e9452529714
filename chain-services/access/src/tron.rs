//! The Tron driver.
//!
//! Tron has no nonce, so a round has exactly one transaction, which is sent until it is in a block
//! or has expired. It is built here; nothing that an endpoint builds is ever signed. Tron calls
//! a final block *solidified*.

mod balances;
mod blocks;
pub(super) mod capabilities;
mod node;
mod planner;
mod polling;
mod progress;
mod receipt;
#[cfg(test)]
mod tests;
mod transaction;

use std::{sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset},
};

pub(crate) use self::balances::{MAX_BALANCES, TronBalances};
pub use self::blocks::TronBlocks;
use self::{
    node::{Block, LATEST, Node, Prices},
    polling::ReceiptReads,
    transaction::{RoundTransaction, TronAddress, decimals_call},
};
use crate::{
    driver::{Account, Driver, DriverFactory, Job, Plan, Problem, Progress, Workload},
    rpc::{Endpoint, Endpoints, RpcError},
    tracker::{HeadSource, PolledValue},
};

pub(crate) const FACTORY: DriverFactory = DriverFactory {
    identify: |endpoint, chain| Box::pin(node::identify(endpoint, chain)),
    broadcast: |endpoint, signed| Box::pin(node::broadcast(endpoint, signed)),
    head: HeadSource {
        height: |endpoints| Box::pin(async move { Node::new(endpoints).height().await }),
        stall_after: Duration::from_secs(45),
        has_rare_blocks: false,
    },
    has_expiring_attempts: true,
    create: |account| Ok(Box::new(TronDriver::new(account)?)),
};

/// Returns the result of a contract's `decimals()`, if it has that function.
pub(crate) async fn decimals(
    endpoints: &Endpoints,
    token: Address,
) -> Result<Option<u8>, RpcError> {
    let Some(token) = TronAddress::of(token) else { return Ok(None) };
    let read = |endpoint: Endpoint| async move {
        // A simulation needs a sender, and the token is an account that exists.
        let simulation = node::simulate(&endpoint, LATEST, token, token, &decimals_call()).await?;
        let number = simulation.amount().and_then(Amount::to_u64);
        Ok(number.and_then(|number| u8::try_from(number).ok()))
    };
    endpoints.agreed(read).await
}

/// The values that all accounts of a network share.
#[derive(Default)]
struct NetworkState {
    solid_head: PolledValue<Block>,
    /// The reference block and the prices for new transactions.
    terms: PolledValue<(Block, Prices)>,
}

struct TronDriver {
    account: Account,
    sender: TronAddress,
    node: Node,
    network: Arc<NetworkState>,
    reads: ReceiptReads,
    /// The `timestamp` of the last transaction. Equal transfers must not get equal bytes, because
    /// the chain would pay only one of them.
    last_timestamp_ms: u64,
}

impl TronDriver {
    fn new(account: Account) -> Result<Self, String> {
        let sender = Address::parse(&account.wallet.address).ok().and_then(TronAddress::of);
        let sender =
            sender.ok_or_else(|| format!("wallet {} has no active Tron key", account.wallet.id))?;
        Ok(Self {
            sender,
            node: Node::new(account.endpoints.clone()),
            network: account.tracker.shared(),
            reads: ReceiptReads::default(),
            last_timestamp_ms: 0,
            account,
        })
    }

    async fn solid_head(&self) -> Result<Block, RpcError> {
        let max_age = self.account.settings.poll_interval;
        let solid = self.network.solid_head.get(max_age, self.node.solid_head()).await?;
        self.account.tracker.publish_final_height(solid.number);
        Ok(solid)
    }

    async fn terms(&self) -> Result<(Block, Prices), RpcError> {
        let read = async {
            let reference = self.node.solid_block(self.solid_head().await?.number).await?;
            let prices = self.node.prices().await?;
            self.account.tracker.publish_fee_rate(prices.energy);
            Ok((reference, prices))
        };
        self.network.terms.get(self.account.settings.poll_interval, read).await
    }
}

impl Driver for TronDriver {
    fn inspect<'a>(
        &'a mut self,
        jobs: &'a [Job],
    ) -> BoxFuture<'a, Result<Vec<Progress>, RpcError>> {
        Box::pin(self.poll(jobs))
    }

    fn plan<'a>(&'a mut self, work: &'a Workload) -> BoxFuture<'a, Result<Plan, RpcError>> {
        Box::pin(self.plan_attempts(work))
    }

    /// The conflict key is the transaction's hash, so no other attempt can be hidden. A successful
    /// call without a `Transfer` event proves nothing: the token may have moved anyway.
    fn observe<'a>(&'a mut self, job: &'a Job) -> BoxFuture<'a, Result<Option<u64>, RpcError>> {
        Box::pin(async move {
            let Some(transaction) = RoundTransaction::of(job) else { return Ok(None) };
            let solid = self.solid_head().await?;
            Ok(match self.read_progress(solid, job, transaction).await? {
                Progress::Unpaid(Problem::Expired | Problem::Reverted | Problem::NoGas, at) => {
                    Some(at.block)
                }
                _ => None,
            })
        })
    }

    fn balance<'a>(
        &'a mut self,
        asset: &'a Asset,
    ) -> BoxFuture<'a, Result<(Amount, u64), RpcError>> {
        Box::pin(async move {
            let amount = match TronAddress::of_token(*asset) {
                Some(token) => self.node.token_balance(token, self.sender).await?,
                None => {
                    Amount::from_u64(self.node.account(self.sender).await?.unwrap_or_default().sun)
                }
            };
            Ok((amount, self.account.tracker.height().await?))
        })
    }
}
