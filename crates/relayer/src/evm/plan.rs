//! Decides the first attempts, replacements and cancellations of one step.

mod budget;

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use alloy_primitives::U256;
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
    cluster::to_ms,
    driver::{AttemptState, Blocked, Digest, Draft, Job, Plan, Problem, Workload},
    rpc::RpcError,
    settings::ChainSettings,
};

/// The wait before a blocked job is tried again, in poll intervals.
const BLOCKED_STEPS: u32 = 5;
/// The gas for a recipient whose token balance falls to zero between estimate and execution.
const NEW_BALANCE_GAS: u64 = 20_000;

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
        self.deferred.retain(|_, (retry_ms, _)| work.now_ms < *retry_ms);
        let mut step = Step { reader, head, work, slots, budget: None, plan: Plan::default() };
        self.replace(&mut step).await?;
        let taken = self.start(&mut step).await?;
        self.cancel(&mut step, &taken).await?;
        self.finish_cancellations(&mut step).await?;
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

    /// Returns whether a slot's signed attempts have waited long enough, with blocks passing them.
    fn is_overdue(&self, slot: &Slot<'_>, now_ms: u64) -> bool {
        slot.signed_ms().is_none_or(|signed_ms| {
            now_ms.saturating_sub(signed_ms) >= to_ms(self.settings.replace_after)
                && self.head.1 > signed_ms
        })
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
                && self.is_overdue(slot, now_ms)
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
            let cap = to_u256(job.fee_cap);
            match budget.price(newest.call, newest.gas, cap, signed, reserved) {
                Ok(fees) => step.plan.drafts.push(self.draft(Some(job), &fees.at(nonce))),
                Err(obstacle) if is_underpriced => self.defer(job, now_ms, obstacle),
                Err(_) => {}
            }
        }
        Ok(())
    }

    /// Gives the lowest free nonces to the oldest transfers that would succeed, and returns them.
    async fn start(&mut self, step: &mut Step<'_>) -> Result<Vec<u64>, RpcError> {
        let (reader, head, work) = (step.reader, step.head, step.work);
        let is_new = |job: &&Job| {
            job.may_attempt && job.conflict_key.is_none() && !self.deferred.contains_key(&job.id)
        };
        let mut jobs: Vec<&Job> = work.jobs.iter().filter(is_new).collect();
        let end = self.window_end(head);
        if jobs.is_empty() || self.history.free(&step.slots, head.mined..end).is_empty() {
            return Ok(Vec::new());
        }
        // The nonces below the pending count belong to transactions in the mempool.
        let pending = reader.nonce(BlockNumberOrTag::Pending).await?;
        let free = self.history.free(&step.slots, head.mined.max(pending)..end);
        jobs.truncate(free.len());
        let mut simulations = Vec::new();
        for job in jobs {
            let Some(call) = Call::paying(&job.payment) else { continue };
            if let Asset::Erc20(_) = job.payment.asset {
                self.budget(step).await?.read_token(reader, job.payment.asset, head.height).await?;
            }
            match self.budget(step).await?.check_funds(&job.payment) {
                Ok(()) => simulations
                    .push(async move { (job, reader.simulate(&call, head.height).await, call) }),
                Err(obstacle) => self.defer(job, work.now_ms, obstacle),
            }
        }
        let (mut free, mut taken) = (free.into_iter(), Vec::new());
        for (job, simulation, call) in join_all(simulations).await {
            let budget = self.budget(step).await?;
            let priced = match simulation? {
                Simulation::Uses(gas) => {
                    let gas = gas_limit(gas, !call.input.is_empty());
                    budget.start(&job.payment, call, gas, to_u256(job.fee_cap))
                }
                Simulation::Fails(reason) => Err(Obstacle::new(
                    Problem::WouldRevert,
                    format!("the simulation fails: {reason}"),
                )),
            };
            match priced {
                Ok(priced) => {
                    let Some(nonce) = free.next() else { break };
                    step.plan.drafts.push(self.draft(Some(job), &priced.at(nonce)));
                    taken.push(nonce);
                }
                Err(obstacle) => self.defer(job, work.now_ms, obstacle),
            }
        }
        Ok(taken)
    }

    /// Uses up the nonces of lasting gaps and of abandoned rounds with transactions to oneself.
    async fn cancel(&mut self, step: &mut Step<'_>, taken: &[u64]) -> Result<(), RpcError> {
        let (now_ms, wait_ms) = (step.work.now_ms, to_ms(self.settings.cancel_after));
        let has_waited = |since_ms: u64| now_ms.saturating_sub(since_ms) >= wait_ms;
        let range = step.head.mined..self.window_end(step.head);
        let gaps = self.history.gaps(&step.slots, range, now_ms).iter();
        let gaps = gaps.filter(|(nonce, since)| has_waited(**since) && !taken.contains(nonce));
        let mut nonces: Vec<u64> = gaps.map(|(nonce, _)| *nonce).collect();
        if !nonces.is_empty() {
            let pending = step.reader.nonce(BlockNumberOrTag::Pending).await?;
            nonces.retain(|nonce| *nonce >= pending);
        }
        let first_gap = nonces.first().copied();
        for (nonce, slot) in &step.slots {
            let newest_ms = slot.job.and_then(|job| job.attempts.last()).map(|it| it.created_ms);
            let is_abandoned = slot.job.is_some_and(|job| job.is_abandoned);
            if slot.is_cancelled() || (is_abandoned && newest_ms.is_some_and(has_waited)) {
                nonces.push(*nonce);
            }
        }
        nonces.sort_unstable();
        nonces.dedup();
        for nonce in nonces {
            self.cancel_nonce(step, nonce).await?;
        }
        if let Some(gap) = first_gap {
            let detail =
                format!("nonce {gap} is unused and blocks this one; it must be sent or cancelled");
            for job in step.slots.range(gap..).filter_map(|(_, slot)| slot.job) {
                let (problem, detail) = (Problem::ConflictKeyUsed, detail.clone());
                step.plan.blocked.push(Blocked { id: job.id, problem, detail });
            }
        }
        Ok(())
    }

    async fn cancel_nonce(&mut self, step: &mut Step<'_>, nonce: u64) -> Result<(), RpcError> {
        let Some(cap) = step.work.cancellation_fee_cap else { return Ok(()) };
        let (slot, now_ms) = (step.slots.get(&nonce), step.work.now_ms);
        // A refused cancellation is tried again once `finish_cancellations` has dropped it.
        if slot.is_some_and(|slot| {
            slot.cancellations().any(|it| it.signed().is_none())
                || (slot.is_cancelled() && !self.is_overdue(slot, now_ms))
        }) {
            return Ok(());
        }
        let (signed, is_cancelled) =
            (slot.and_then(Slot::signed_fees), slot.is_some_and(Slot::is_cancelled));
        let reserved = slot.map_or(U256::ZERO, Slot::max_cost);
        let call = Call::cancelling(self.sender.address);
        let gas = match step.reader.simulate(&call, step.head.height).await? {
            Simulation::Uses(gas) => gas_limit(gas, false),
            Simulation::Fails(_) => MIN_COIN_GAS,
        };
        let is_first = nonce == step.head.mined;
        let budget = self.budget(step).await?;
        if is_cancelled && !is_first && signed.is_some_and(|it| !budget.market.is_underpriced(it)) {
            return Ok(());
        }
        match budget.price(call, gas, to_u256(cap), signed, reserved) {
            Ok(priced) => step.plan.drafts.push(self.draft(None, &priced.at(nonce))),
            Err(Obstacle { detail, .. }) => tracing::debug!(nonce, detail, "cannot cancel a nonce"),
        }
        Ok(())
    }

    /// Lists the cancellations that are final, or that were refused a while ago.
    async fn finish_cancellations(&mut self, step: &mut Step<'_>) -> Result<(), RpcError> {
        let mut mined = HashMap::new();
        for record in &step.work.cancellations {
            let nonce = UnsignedTransaction::decode(&record.transaction).map(|it| it.nonce);
            let age_ms = step.work.now_ms.saturating_sub(record.created_ms);
            if nonce.is_none_or(|nonce| nonce < step.head.mined) {
                let seen_at = self.mined_cancellations.get(&record.id).copied();
                mined.insert(record.id, seen_at.unwrap_or(step.head.height));
            } else if matches!(record.state, AttemptState::Refused { .. })
                && age_ms >= to_ms(self.settings.replace_after)
            {
                step.plan.finished_cancellations.push(record.id);
            }
        }
        self.mined_cancellations = mined;
        if !self.mined_cancellations.is_empty() {
            let height = step.reader.finality().await?.height;
            let finished = self.mined_cancellations.iter().filter(|(_, at)| **at <= height);
            step.plan.finished_cancellations.extend(finished.map(|(id, _)| *id));
        }
        Ok(())
    }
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
