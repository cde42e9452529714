//! The driver for Ethereum and other EVM chains. The conflict key is the account's nonce.

mod allowances;
mod balances;
mod blocks;
pub(super) mod capabilities;
mod chain;
mod extra_fees;
mod fees;
mod fields;
pub mod holdings;
mod logs;
mod methods;
pub mod nonce_use;
mod nonces;
mod plan;
mod raw_account;
mod receipt_fee;
mod shared;
#[cfg(test)]
mod test_node;
#[cfg(test)]
mod tests;
mod traces;
mod track;
mod transaction;

use std::time::{Duration, Instant};

use alloy_primitives::Address;
use alloy_sol_types::SolCall as _;
use futures_util::future::BoxFuture;
use quorate_policy::{
    amount::Amount,
    chain::{Address as ChainAddress, Asset, Chain},
};

pub use self::{
    allowances::{Allowance, AllowanceList, Allowances, SavedScans, Standard},
    balances::MAX_BALANCES,
    blocks::EvmBlocks,
    raw_account::RawAccount,
};
pub(crate) use self::{balances::EvmBalances, traces::TraceReader};
use self::{
    chain::{AccountHead, ChainReader},
    methods::EthClient,
    plan::Planner,
    shared::SharedChain,
    track::RoundReceipts,
    transaction::{Sender, decimalsCall},
};
use crate::{
    driver::{Account, Driver, DriverFactory, Job, Plan, Progress, Workload},
    rpc::{Endpoint, Endpoints, ErrorClass, RpcError},
    tracker::HeadSource,
};

/// The entry points of the EVM chains.
pub const FACTORY: DriverFactory = DriverFactory {
    identify,
    broadcast,
    head: HeadSource {
        height: |endpoints| Box::pin(async move { chain::height(&endpoints).await }),
        stall_after: Duration::from_secs(45),
        has_rare_blocks: false,
    },
    has_expiring_attempts: false,
    create,
};

struct EvmDriver {
    reader: ChainReader,
    chain: SharedChain,
    receipts: RoundReceipts,
    planner: Planner,
    /// The state that the last inspection read, for the plan of the same step.
    inspected: Option<AccountHead>,
    last_head: Option<(AccountHead, Instant)>,
    /// The time for which a nonce is reused at the same height, where only a reorg changes it.
    nonce_lifetime: Duration,
    /// All nonces below this one are known to be used in final blocks.
    final_nonces: u64,
    sender: Sender,
}

impl EvmDriver {
    async fn head(&mut self) -> Result<AccountHead, RpcError> {
        let height = self.chain.tracker.height().await?;
        let head = match self.last_head {
            Some((head, at)) if head.height == height && at.elapsed() < self.nonce_lifetime => head,
            _ => {
                let head =
                    AccountHead { height, next_nonce: self.reader.nonce(height.into()).await? };
                self.last_head = Some((head, Instant::now()));
                head
            }
        };
        if head.next_nonce < self.final_nonces {
            let message = "the RPC endpoints are behind a block that was final".to_owned();
            return Err(RpcError::Unavailable(message));
        }
        Ok(head)
    }

    async fn read_progress(&mut self, jobs: &[Job]) -> Result<Vec<Progress>, RpcError> {
        if self.receipts.check_blocks(&self.chain).await? {
            self.last_head = None;
        }
        if let Some(all) = jobs.iter().map(|job| self.receipts.progress(job)).collect() {
            return Ok(all);
        }

        let head = self.head().await?;
        self.inspected = Some(head);
        self.receipts.fetch(&self.reader, &self.chain, head, jobs).await;
        self.receipts.check_blocks(&self.chain).await?;

        let progress = |job| match (self.receipts.progress(job), self.sender.nonce_of(job)) {
            (Some(progress), _) => progress,
            (None, Some(nonce)) if nonce < head.next_nonce => Progress::Used,
            (None, _) => Progress::Pending,
        };
        Ok(jobs.iter().map(progress).collect())
    }
}

fn identify(endpoint: Endpoint, chain: Chain) -> BoxFuture<'static, Result<bool, RpcError>> {
    Box::pin(
        async move { Ok(Chain::Ethereum(EthClient::new(&endpoint).chain_id().await?) == chain) },
    )
}

fn broadcast(endpoint: Endpoint, signed: Vec<u8>) -> BoxFuture<'static, Result<(), RpcError>> {
    Box::pin(async move {
        match EthClient::new(&endpoint).send_raw_transaction(&signed).await {
            // A transaction whose nonce is used needs no further broadcast either.
            Err(error) if matches!(error.class(), ErrorClass::Duplicate | ErrorClass::Conflict) => {
                Ok(())
            }
            sent => sent.map(drop),
        }
    })
}

/// Returns the result of a contract's `decimals()`, if it has that function.
pub(crate) async fn decimals(
    endpoints: &Endpoints,
    token: ChainAddress,
) -> Result<Option<u8>, RpcError> {
    let ChainAddress::Ethereum(token) = token else { return Ok(None) };
    let height = chain::height(endpoints).await?;
    let read = |endpoint: Endpoint| async move {
        let call = decimalsCall {}.abi_encode();
        let number = chain::read_number(&endpoint, token.into(), call, height).await?;
        Ok(number.and_then(|number| u8::try_from(number).ok()))
    };
    endpoints.agreed(read).await
}

fn create(account: Account) -> Result<Box<dyn Driver>, String> {
    let wallet = &account.wallet;
    let (Chain::Ethereum(chain_id), Ok(address)) =
        (account.chain, wallet.address.parse::<Address>())
    else {
        return Err(format!("wallet {} has no active ECDSA key", wallet.id));
    };

    let sender = Sender { chain_id, address };
    let confirmations = account.settings.confirmations;
    Ok(Box::new(EvmDriver {
        chain: SharedChain::of(&account),
        planner: Planner::new(sender, &account),
        receipts: RoundReceipts::new(sender),
        nonce_lifetime: account.longest_pause(),
        reader: ChainReader { endpoints: account.endpoints, address, confirmations },
        last_head: None,
        inspected: None,
        final_nonces: 0,
        sender,
    }))
}

impl Driver for EvmDriver {
    fn inspect<'a>(
        &'a mut self,
        jobs: &'a [Job],
    ) -> BoxFuture<'a, Result<Vec<Progress>, RpcError>> {
        Box::pin(async move {
            self.inspected = None;
            if jobs.is_empty() {
                return Ok(Vec::new());
            }
            let progress = self.read_progress(jobs).await?;
            for (job, progress) in jobs.iter().zip(&progress) {
                if matches!(progress, Progress::Final(_) | Progress::Unpaid(..))
                    && let Some(nonce) = self.sender.nonce_of(job)
                    && let Some(next) = nonce.checked_add(1)
                {
                    self.final_nonces = self.final_nonces.max(next);
                }
            }
            Ok(progress)
        })
    }

    fn plan<'a>(&'a mut self, work: &'a Workload) -> BoxFuture<'a, Result<Plan, RpcError>> {
        Box::pin(async move {
            self.receipts.note_work(work);
            let is_mined = work.jobs.iter().all(|job| self.receipts.progress(job).is_some());
            let head = match self.inspected.take() {
                Some(head) => head,
                None if is_mined && work.cancellations.is_empty() => return Ok(Plan::default()),
                None => self.head().await?,
            };
            let mut plan = self.planner.plan(&self.reader, &self.chain, head, work).await?;
            plan.blocked.extend(self.receipts.unresolved().cloned());
            Ok(plan)
        })
    }

    fn observe<'a>(&'a mut self, job: &'a Job) -> BoxFuture<'a, Result<Option<u64>, RpcError>> {
        Box::pin(self.receipts.observe(&self.reader, job))
    }

    fn balance<'a>(
        &'a mut self,
        asset: &'a Asset,
    ) -> BoxFuture<'a, Result<(Amount, u64), RpcError>> {
        Box::pin(async move {
            let height = self.chain.tracker.height().await?;
            let balance = self.reader.balance(*asset, height).await?;
            let balance =
                balance.ok_or_else(|| RpcError::Invalid(format!("{asset} is no token")))?;
            Ok((transaction::to_amount(balance), height))
        })
    }
}
