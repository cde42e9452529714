//! Decides the first attempts and replacements of one step.

mod budget;
mod cancel;

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use alloy_rpc_types_eth::BlockNumberOrTag;
use futures_util::future::join_all;
use quorate_policy::{
    chain::Asset,
    internal::transfers::{MIN_COIN_GAS, MIN_TOKEN_GAS},
};

use self::budget::{Budget, Obstacle};
use super::{
    chain::{AccountHead, ChainReader, Simulation},
    nonces::{self, NonceHistory, Slot},
    transaction::{Call, Sender, UnsignedTransaction, to_u256},
};
use crate::{
    chains::{
        driver::{Blocked, Digest, Draft, Job, Plan, Problem, Workload},
        rpc::RpcError,
        settings::ChainSettings,
    },
    time::to_ms,
};

/// The wait before a blocked job is tried again, in poll intervals.
const BLOCKED_STEPS: u32 = 5;
/// The time without a new block after which signed jobs are reported as blocked.
const STALL_MS: u64 = 300_000;
/// The gas for a recipient whose token balance falls to zero between estimate and execution.
const NEW_BALANCE_GAS: u64 = 20_000;
/// The highest gas limit of a transaction on chains with EIP-7825.
const MAX_TRANSACTION_GAS: u64 = 1 << 24;
/// The gas limit from which a transaction is compared with the size of a block.
const LARGE_GAS: u64 = 1_000_000;

type Slots<'a> = BTreeMap<u64, Slot<'a>>;

/// The memory between the steps of one account.
#[derive(Debug)]
pub(super) struct Planner {
    sender: Sender,
    settings: Arc<ChainSettings>,
    history: NonceHistory,
    /// The blocked jobs, each with the time of its next try.
    deferred: HashMap<Digest, (u64, Obstacle)>,
    /// The head's height, and the time at which it was first seen.
    head: (u64, u64),
    /// The head's height at which each mined cancellation was first seen.
    mined_cancellations: HashMap<Digest, u64>,
    has_data_fee: bool,
}

/// The inputs and the result of one step.
struct Step<'a> {
    reader: &'a ChainReader,
    head: AccountHead,
    work: &'a Workload,
    slots: Slots<'a>,
    /// Read at first use, because most steps only wait.
    budget: Option<Budget>,
    plan: Plan,
}

impl Planner {
    pub(super) fn new(sender: Sender, settings: Arc<ChainSettings>) -> Self {
        Self {
            sender,
            settings,
            history: NonceHistory::default(),
            deferred: HashMap::new(),
            head: (0, 0),
            mined_cancellations: HashMap::new(),
            has_data_fee: true,
        }
    }

    pub(super) async fn plan(
        &mut self,
        reader: &ChainReader,
        head: AccountHead,
        work: &Workload,
    ) -> Result<Plan, RpcError> {
        if self.head.0 != head.height {
            self.head = (head.height, work.now_ms);
        }
        let slots = nonces::slots(self.sender, work, head.mined);
        let memory_ms = to_ms(self.settings.cancel_after).saturating_mul(2);
        self.history.note_refusals(&slots, work.now_ms, memory_ms);
        self.history.note_signatures(&slots, work.now_ms);
        // A job without a nonce stays blocked until its turn comes to be tried again.
        let deferred = work.jobs.iter().filter_map(|job| {
            let (retry_ms, obstacle) = self.deferred.remove(&job.id)?;
            let is_kept = work.now_ms < retry_ms || job.conflict_key.is_none();
            is_kept.then_some((job.id, (retry_ms, obstacle)))
        });
        self.deferred = deferred.collect();
        let mut step = Step { reader, head, work, slots, budget: None, plan: Plan::default() };
        self.replace(&mut step).await?;
        self.start(&mut step).await?;
        self.cancel(&mut step).await?;
        self.finish_cancellations(&mut step).await?;
        self.report_stall(&mut step);
        for job in &work.jobs {
            if let Some((_, obstacle)) = self.deferred.get(&job.id) {
                let Obstacle { problem, detail, top_up } = obstacle.clone();
                step.plan.blocked.push(Blocked { id: job.id, problem, detail });
                step.plan.top_up = step.plan.top_up.or(top_up);
            }
        }
        Ok(step.plan)
    }

    async fn budget<'s>(&mut self, step: &'s mut Step<'_>) -> Result<&'s mut Budget, RpcError> {
        let budget = match step.budget.take() {
            Some(budget) => budget,
            None => {
                let (min_tip, height) = (self.settings.min_fee_rate.into(), step.head.height);
                let reading =
                    Budget::read(step.reader, height, min_tip, self.has_data_fee, &step.slots);
                reading.await?
            }
        };
        self.has_data_fee = budget.has_data_fee();
        Ok(step.budget.insert(budget))
    }

    fn defer(&mut self, job: &Job, now_ms: u64, obstacle: Obstacle) {
        let pause_ms = to_ms(self.settings.poll_interval.saturating_mul(BLOCKED_STEPS));
        self.deferred.insert(job.id, (now_ms.saturating_add(pause_ms), obstacle));
    }

    fn draft(&self, job: Option<&Job>, transaction: &UnsignedTransaction) -> Draft {
        let key = self.sender.conflict_key(transaction.nonce);
        Draft {
            transaction: transaction.encode(self.sender.chain_id),
            number: 0,
            claims: Vec::from_iter(job.map(|job| (job.id, key))),
        }
    }

    fn window_end(&self, head: AccountHead) -> u64 {
        head.mined.saturating_add(u64::try_from(self.settings.max_in_flight).unwrap_or(u64::MAX))
    }

    /// Returns whether a nonce's signed attempts have waited long enough, with blocks passing them.
    fn is_overdue(&self, nonce: u64, now_ms: u64) -> bool {
        self.history.signed_ms(nonce).is_none_or(|signed_ms| {
            now_ms.saturating_sub(signed_ms) >= to_ms(self.settings.replace_after)
                && self.head.1 > signed_ms
        })
    }

    /// Lists the signed jobs as blocked while the endpoints show no new block.
    fn report_stall(&self, step: &mut Step<'_>) {
        let (height, seen_ms) = self.head;
        for (nonce, slot) in &step.slots {
            let Some((job, signed_ms)) = slot.job.zip(self.history.signed_ms(*nonce)) else {
                continue;
            };
            if step.work.now_ms.saturating_sub(signed_ms.max(seen_ms)) >= STALL_MS {
                let detail = format!(
                    "no block after {height}; the endpoints are behind, or the chain has halted"
                );
                step.plan.blocked.push(Blocked {
                    id: job.id,
                    problem: Problem::RpcUnavailable,
                    detail,
                });
            }
        }
    }

    /// Repeats refused attempts, and raises the fees of those that wait.
    async fn replace(&mut self, step: &mut Step<'_>) -> Result<(), RpcError> {
        let now_ms = step.work.now_ms;
        let mut due = Vec::new();
        for (nonce, slot) in &step.slots {
            let job = slot.job.filter(|it| it.may_attempt && !self.deferred.contains_key(&it.id));
            let newest = slot.attempts.iter().rfind(|(record, _)| !record.claims.is_empty());
            if let Some((job, (_, newest))) = job.zip(newest)
                && !slot.is_cancelled()
                && self.is_overdue(*nonce, now_ms)
            {
                due.push((job, *nonce, newest.clone(), slot.signed_fees(), slot.max_cost()));
            }
        }
        for (job, nonce, newest, signed, reserved) in due {
            let is_first = nonce == step.head.mined;
            let budget = self.budget(step).await?;
            // A well-priced attempt that only waits for a lower nonce gains nothing from a higher fee.
            let is_underpriced = signed.is_none_or(|fees| budget.market.is_underpriced(fees));
            if !is_underpriced && !is_first {
                continue;
            }
            if is_first && let Err(obstacle) = budget.check_gas(reserved) {
                self.defer(job, now_ms, obstacle);
                continue;
            }
            let cap = to_u256(job.fee_cap);
            match budget.price(newest.call, newest.gas, cap, signed, reserved) {
                Ok(fees) => step.plan.drafts.push(self.draft(Some(job), &fees.at(nonce))),
                Err(obstacle) if is_underpriced => self.defer(job, now_ms, obstacle),
                Err(_) => {}
            }
        }
        Ok(())
    }

    /// Gives the lowest free nonces to the oldest transfers that would succeed.
    async fn start(&mut self, step: &mut Step<'_>) -> Result<(), RpcError> {
        let (reader, head, work) = (step.reader, step.head, step.work);
        let retry_ms = |job: &Job| self.deferred.get(&job.id).map_or(0, |(retry_ms, _)| *retry_ms);
        let is_new = |job: &&Job| {
            job.may_attempt && job.conflict_key.is_none() && retry_ms(job) <= work.now_ms
        };
        let mut jobs: Vec<&Job> = work.jobs.iter().filter(is_new).collect();
        // Blocked jobs take turns after the others, so that many of them hold up none.
        jobs.sort_by_key(|job| retry_ms(job));
        let end = self.window_end(head);
        if jobs.is_empty() || self.history.free(&step.slots, head.mined..end).is_empty() {
            return Ok(());
        }
        // The nonces below the pending count belong to transactions in the mempool.
        let pending = reader.nonce(BlockNumberOrTag::Pending).await?;
        let free = self.history.free(&step.slots, head.mined.max(pending)..end);
        jobs.truncate(free.len());
        let mut simulations = Vec::new();
        for job in jobs {
            self.deferred.remove(&job.id);
            let Some(call) = Call::paying(&job.payment) else { continue };
            if let Asset::Erc20(_) = job.payment.asset {
                self.budget(step).await?.read_token(reader, job.payment.asset, head.height).await?;
            }
            match self.budget(step).await?.check_funds(&job.payment) {
                Ok(()) => simulations.push(async move {
                    (job, estimate_gas(reader, &call, head.height).await, call)
                }),
                Err(obstacle) => self.defer(job, work.now_ms, obstacle),
            }
        }
        let mut free = free.into_iter();
        for (job, simulation, call) in join_all(simulations).await {
            let budget = self.budget(step).await?;
            let cap = to_u256(job.fee_cap);
            let priced = simulation?.and_then(|gas| budget.start(&job.payment, call, gas, cap));
            match priced {
                Ok(priced) => {
                    let Some(nonce) = free.next() else { break };
                    step.plan.drafts.push(self.draft(Some(job), &priced.at(nonce)));
                }
                Err(obstacle) => self.defer(job, work.now_ms, obstacle),
            }
        }
        Ok(())
    }
}

/// Simulates a payment and returns its gas limit. A recipient's code must not be able to make a
/// transaction that no block takes, because its nonce would block all later ones.
async fn estimate_gas(
    reader: &ChainReader,
    call: &Call,
    height: u64,
) -> Result<Result<u64, Obstacle>, RpcError> {
    let reason = match reader.simulate(call, height).await? {
        Simulation::Uses(estimate) => {
            let most = if estimate <= MAX_TRANSACTION_GAS { MAX_TRANSACTION_GAS } else { u64::MAX };
            let gas = gas_limit(estimate, !call.input.is_empty()).min(most);
            if gas < LARGE_GAS || gas <= reader.block_gas_limit(height).await? / 2 {
                return Ok(Ok(gas));
            }
            format!("it needs {gas} gas, which is more than half a block")
        }
        Simulation::Fails(reason) => format!("the simulation fails: {reason}"),
    };
    Ok(Err(Obstacle::new(Problem::WouldRevert, reason)))
}

/// Returns the gas limit for an estimate. A payment to an account without code needs no margin.
fn gas_limit(estimate: u64, is_token: bool) -> u64 {
    let padded = estimate.saturating_add(estimate / 5);
    if is_token {
        padded.saturating_add(NEW_BALANCE_GAS).max(MIN_TOKEN_GAS)
    } else if estimate <= MIN_COIN_GAS {
        MIN_COIN_GAS
    } else {
        padded
    }
}
