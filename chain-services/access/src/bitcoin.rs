//! The Bitcoin driver. It needs neither a wallet nor a transaction index in Bitcoin Core.
//!
//! The endpoints agree on the tip. Every block below it is verified by its hash, so the driver finds
//! the transaction that spent a conflict key without trusting any one endpoint.

mod balances;
mod blocks;
pub(super) mod capabilities;
mod coins;
mod fees;
pub mod holdings;
mod node;
mod planner;
mod scan;
mod scan_queue;
mod selection;
mod shared_chain;
mod spends;
#[cfg(any(test, feature = "testing"))]
pub mod test_node;
#[cfg(test)]
mod tests;
mod transaction;

use std::{collections::BTreeMap, time::Duration};

use ::bitcoin::{OutPoint, ScriptBuf, Transaction, TxOut};
use futures_util::future::BoxFuture;
use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset, Chain},
};

pub(crate) use self::balances::BitcoinBalances;
pub use self::{
    blocks::{BitcoinBlock, BitcoinBlocks, WatchedCoin},
    scan::MAX_SCRIPTS,
};
use self::{
    coins::CoinSet,
    node::{BlockId, Node},
    planner::PlannerState,
    shared_chain::SharedChain,
    spends::{KeyState, Spend, SpendFinder},
    transaction::{AttemptTransaction, Keys},
};
use crate::{
    driver::{Account, Driver, DriverFactory, Inclusion, Job, Plan, Problem, Progress, Workload},
    obstacle::saturating_u64,
    rpc::RpcError,
    tracker::HeadSource,
};

pub(crate) const FACTORY: DriverFactory = DriverFactory {
    identify: |endpoint, chain| Box::pin(node::identify(endpoint, chain)),
    broadcast: |endpoint, signed| Box::pin(node::broadcast(endpoint, signed)),
    head: HeadSource {
        height: |endpoints| Box::pin(async move { Node::new(endpoints).height().await }),
        stall_after: Duration::from_secs(2 * 60 * 60),
        has_rare_blocks: true,
    },
    has_expiring_attempts: false,
    create: |account| Ok(Box::new(BitcoinDriver::new(account)?)),
};

const DEFAULT_CONFIRMATIONS: u64 = 6;
/// An observer keeps no state, so one check searches about a month of blocks.
const MAX_OBSERVER_UPDATES: usize = 256;

struct BitcoinDriver {
    account: Account,
    keys: Keys,
    chain: SharedChain,
    coins: CoinSet,
    spends: SpendFinder,
    planner: PlannerState,
}

impl BitcoinDriver {
    fn new(account: Account) -> Result<Self, String> {
        let keys = Keys::of(&account)
            .ok_or_else(|| format!("wallet {} has no active Bitcoin key", account.wallet.id))?;
        Ok(Self {
            chain: SharedChain::of(&account),
            coins: CoinSet::new(keys.sender.script.clone()),
            spends: SpendFinder::default(),
            planner: PlannerState::default(),
            keys,
            account,
        })
    }

    fn final_depth(&self) -> u64 {
        self.account.settings.confirmations.unwrap_or(DEFAULT_CONFIRMATIONS)
    }

    fn is_final(&self, spend: &Spend, tip: BlockId) -> bool {
        tip.confirmations_of(spend.block.height) >= self.final_depth()
    }

    /// Updates the state of the jobs' conflict keys and returns the tip.
    async fn update_spends(&mut self, jobs: &[Job]) -> Result<BlockId, RpcError> {
        let mut keys = BTreeMap::new();
        for job in jobs {
            if let Some(key) = conflict_outpoint(self.account.chain, job) {
                let since_ms = keys.entry(key).or_insert(job.created_ms);
                *since_ms = job.created_ms.min(*since_ms);
            }
        }

        let tip = self.spends.update(&self.chain, &keys).await?;
        let final_height = tip.height.saturating_add(1).saturating_sub(self.final_depth());
        self.account.tracker.publish_final_height(final_height);
        Ok(tip)
    }

    fn key_state(&self, job: &Job) -> Option<&KeyState> {
        self.spends.state(&conflict_outpoint(self.account.chain, job)?)
    }

    fn progress(&self, job: &Job, tip: BlockId) -> Progress {
        let spend = match self.key_state(job) {
            Some(KeyState::Spent(spend)) => spend,
            Some(KeyState::Searching(_)) => return Progress::Used,
            Some(KeyState::Unspent | KeyState::Missing(_)) | None => return Progress::Pending,
        };

        let txid = spend.transaction.compute_txid();
        let inclusion = |fee| Inclusion {
            hash: txid.to_string(),
            block: spend.block.height,
            fee: Amount::from_u64(fee),
        };
        // Signatures do not change a txid, so this also finds an attempt that was reported refused.
        let own_fee = job.attempts.iter().find_map(|record| {
            let attempt = AttemptTransaction::parse(&record.transaction)?;
            let index = record.claims.iter().position(|(id, _)| *id == job.id)?;
            (attempt.txid == txid).then(|| fee_share(attempt.fee, record.claims.len(), index))
        });

        match (own_fee, self.is_final(spend, tip)) {
            (Some(fee), true) => Progress::Final(inclusion(fee)),
            (Some(fee), false) => Progress::Included(inclusion(fee)),
            (None, true) if !may_pay(&spend.transaction, job) => {
                // A cancellation returns everything to the wallet, in one output.
                let problem = match spend.transaction.output.as_slice() {
                    [only] if only.script_pubkey == self.keys.sender.script => Problem::Cancelled,
                    _ => Problem::ConflictKeyUsed,
                };
                Progress::Unpaid(problem, inclusion(0))
            }
            (None, _) => Progress::Used,
        }
    }
}

impl Driver for BitcoinDriver {
    fn inspect<'a>(
        &'a mut self,
        jobs: &'a [Job],
    ) -> BoxFuture<'a, Result<Vec<Progress>, RpcError>> {
        Box::pin(async move {
            if jobs.is_empty() {
                return Ok(Vec::new());
            }
            let tip = self.update_spends(jobs).await?;
            Ok(jobs.iter().map(|job| self.progress(job, tip)).collect())
        })
    }

    fn plan<'a>(&'a mut self, work: &'a Workload) -> BoxFuture<'a, Result<Plan, RpcError>> {
        Box::pin(self.plan_attempts(work))
    }

    fn observe<'a>(&'a mut self, job: &'a Job) -> BoxFuture<'a, Result<Option<u64>, RpcError>> {
        Box::pin(async move {
            let jobs = std::slice::from_ref(job);
            let mut tip = self.update_spends(jobs).await?;
            for _ in 1..MAX_OBSERVER_UPDATES {
                if !matches!(self.key_state(job), Some(KeyState::Searching(_))) {
                    break;
                }
                tip = self.update_spends(jobs).await?;
            }

            // The spending transaction decides, because the list of attempts may be incomplete.
            Ok(match self.key_state(job) {
                Some(KeyState::Spent(spend))
                    if self.is_final(spend, tip) && !may_pay(&spend.transaction, job) =>
                {
                    Some(spend.block.height)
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
            let tip = self.chain.tip().await?;
            if *asset != Asset::Native {
                return Ok((Amount::ZERO, tip.height));
            }
            if !self.coins.update(&self.chain, tip).await? {
                return Err(RpcError::Unavailable("the scan for coins has not ended".to_owned()));
            }
            let mature = self.coins.iter().filter(|coin| coin.is_mature(tip));
            Ok((Amount::from_u64(coins::total(mature)), tip.height))
        })
    }
}

/// Returns the input of the job's attempts whose digest is its conflict key.
fn conflict_outpoint(chain: Chain, job: &Job) -> Option<OutPoint> {
    let key = job.conflict_key?;
    let attempts =
        job.attempts.iter().filter_map(|record| AttemptTransaction::parse(&record.transaction));
    let mut inputs = attempts.flat_map(|attempt| attempt.inputs);
    inputs.find(|outpoint| transaction::conflict_key(chain, *outpoint) == key)
}

fn script_of(address: &Address) -> Option<ScriptBuf> {
    match address {
        Address::Bitcoin(address) => Some(address.script().to_script()),
        _ => None,
    }
}

fn payment_output(job: &Job) -> Option<TxOut> {
    Some(TxOut {
        value: ::bitcoin::Amount::from_sat(saturating_u64(job.payment.amount)),
        script_pubkey: script_of(&job.payment.recipient)?,
    })
}

/// Returns whether a transaction has the output that every attempt of the job has.
fn may_pay(transaction: &Transaction, job: &Job) -> bool {
    payment_output(job).is_none_or(|output| transaction.output.contains(&output))
}

/// Divides a fee equally among the payments of a batch, so that the shares add up to it.
fn fee_share(fee: u64, payments: usize, index: usize) -> u64 {
    let payments = u64::try_from(payments).unwrap_or(u64::MAX);
    let index = u64::try_from(index).unwrap_or(u64::MAX);
    let remainder = fee.checked_rem(payments).unwrap_or(0);
    fee.checked_div(payments).unwrap_or(fee).saturating_add(u64::from(index < remainder))
}
