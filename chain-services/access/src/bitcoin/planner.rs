//! Decides which batches to start, to replace and to cancel. A *batch* is the transfers that one
//! transaction pays. Its conflict key is the first coin that it spends.

mod amounts;
mod consolidation;
mod drafting;
mod replacement;

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use ::bitcoin::{OutPoint, TxOut};

use self::consolidation::DepositScan;
use super::{
    BitcoinDriver,
    coins::{COINBASE_MATURITY, Coin, total},
    conflict_outpoint,
    fees::FeeRates,
    node::BlockId,
    payment_output,
    selection::Spending,
    spends::KeyState,
    transaction::AttemptTransaction,
};
use crate::{
    driver::{AttemptRecord, AttemptState, Digest, Job, Plan, Problem, Progress, Workload},
    obstacle::{CoinUnit, Obstacle, saturating_u64},
    rpc::RpcError,
    time::{MonotonicTime, to_ms},
};

/// The pause before an unusable coin or a refused cancellation is tried again.
const AVOID_MS: u64 = 10 * 60 * 1000;
/// The confirmations that a coin needs, unless fewer are final. If a reorg replaces the transaction
/// that created a conflict key, the round can neither be paid nor be shown to be unpaid.
const COIN_DEPTH: u64 = 3;

/// The planner's caches.
#[derive(Debug, Default)]
pub(super) struct PlannerState {
    /// The coins that a quorum lacks or another request uses, with the time of the next try.
    avoided: BTreeMap<OutPoint, MonotonicTime>,
    /// The time since which new transfers have waited for a batch.
    waiting_since: Option<MonotonicTime>,
    /// The transfers whose wait is over and that have no attempt yet.
    done_waiting: BTreeSet<Digest>,
    /// The height at which each unconfirmed attempt was first seen.
    first_heights: BTreeMap<Digest, u64>,
    /// The sizes of the transactions that created coins, so that no step downloads them in vain.
    funding_sizes: BTreeMap<OutPoint, usize>,
    deposit_scan: Option<DepositScan>,
}

/// The facts of one planning step.
struct Step<'a> {
    work: &'a Workload,
    tip: BlockId,
    rates: FeeRates,
    /// The coins that can be spent now, largest first.
    free: Vec<Coin>,
    /// The coins that can be spent later: recent, immature and avoided ones, and unconfirmed change.
    awaited: Vec<Coin>,
    plan: Plan,
}

/// The jobs that share a conflict key.
struct Batch<'a> {
    key: OutPoint,
    jobs: Vec<&'a Job>,
    /// Their attempts and cancellations, oldest first.
    attempts: Vec<Attempt<'a>>,
}

/// An attempt with its decoded transaction.
struct Attempt<'a> {
    record: &'a AttemptRecord,
    transaction: AttemptTransaction,
}

impl<'a> Attempt<'a> {
    fn parse(record: &'a AttemptRecord) -> Option<Self> {
        Some(Self { record, transaction: AttemptTransaction::parse(&record.transaction)? })
    }
}

impl Batch<'_> {
    fn job_on_hold(&self) -> Option<&Job> {
        self.jobs.iter().copied().find(|job| job.is_on_hold)
    }

    fn is_abandoned(&self) -> bool {
        self.jobs.iter().all(|job| job.is_abandoned)
    }

    fn is_pending(&self) -> bool {
        self.jobs.iter().all(|job| job.progress == Progress::Pending)
    }
}

impl Step<'_> {
    fn fee_cap(&self, jobs: &[&Job]) -> u64 {
        let sum = jobs.iter().map(|job| saturating_u64(job.fee_cap)).fold(0, u64::saturating_add);
        sum.min(saturating_u64(self.work.max_fee))
    }

    /// Counts on change that is in no block yet. Only its value is used.
    fn await_change(&mut self, value: Option<u64>) {
        if let Some(value) = value {
            let outpoint = OutPoint::null();
            self.awaited.push(Coin { outpoint, value, height: u64::MAX, is_coinbase: false });
        }
    }

    /// Corrects the advice to wait for change. That of a batch on hold may never reach a block.
    fn blame_missing_coins_on(&mut self, held: &Job) {
        let obstacle = Obstacle::behind_relearnt(held);
        for blocked in &mut self.plan.blocked {
            if blocked.problem == Problem::AwaitingConfirmations {
                blocked.problem = obstacle.problem;
                blocked.detail.clone_from(&obstacle.detail);
            }
        }
    }

    fn block(&mut self, jobs: &[&Job], obstacle: &Obstacle) {
        obstacle.report_all(jobs.iter().copied(), &mut self.plan);
    }
}

impl BitcoinDriver {
    pub(super) async fn plan_attempts(&mut self, work: &Workload) -> Result<Plan, RpcError> {
        let batches = self.batches(work);
        let mut plan = Plan::default();
        self.forget_finished(&batches, work, &mut plan);

        let ready = self.ready_jobs(work);
        let batch_wait_ms = to_ms(self.account.settings.batch_wait);
        plan.next_plan_at = self.planner.waiting_since.map(|since| since.plus_ms(batch_wait_ms));
        let unspent = self.unspent_batches(&batches, work.monotonic_now, &mut plan);
        if unspent.is_empty() && ready.is_empty() {
            return Ok(plan);
        }

        let tip = self.chain.tip().await?;
        if !self.coins.update(&self.chain, tip).await? {
            let detail =
                "an endpoint is scanning for the sender's coins, which takes minutes; wait";
            Obstacle::new(Problem::Queued, detail).report_all(ready, &mut plan);
            return Ok(Plan { next_plan_at: Some(work.monotonic_now), ..plan });
        }
        let mut step = self.begin_step(work, &batches, tip, plan).await?;

        for batch in &unspent {
            if let Some(held) = batch.job_on_hold() {
                let others = batch.jobs.iter().copied().filter(|job| !job.is_on_hold);
                Obstacle::behind_relearnt(held).report_all(others, &mut step.plan);
            } else if let Err(obstacle) = self.continue_batch(batch, &mut step).await {
                step.block(&batch.jobs, &obstacle);
            }
        }

        let pending = batches.iter().filter(|batch| batch.is_pending()).count();
        let capacity = self.account.settings.max_in_flight.saturating_sub(pending);
        let (consolidations, payments): (Vec<&Job>, Vec<&Job>) =
            ready.into_iter().partition(|job| self.is_consolidation(job));
        self.start_batches(&payments, capacity, &mut step).await;
        for job in consolidations {
            if let Err(obstacle) = self.start_consolidation(job, &batches, &mut step).await {
                step.block(&[job], &obstacle);
            }
        }

        if let Some(held) = unspent.iter().find_map(|batch| batch.job_on_hold()) {
            step.blame_missing_coins_on(held);
        }
        Ok(step.plan)
    }

    /// Forgets the attempts of batches that have ended, and lists their cancellations as finished.
    fn forget_finished(&mut self, batches: &[Batch<'_>], work: &Workload, plan: &mut Plan) {
        let attempts = batches.iter().flat_map(|batch| &batch.attempts);
        let open: BTreeSet<Digest> = attempts.map(|attempt| attempt.record.id).collect();
        self.planner.first_heights.retain(|id, _| open.contains(id));

        let cancellations = work.cancellations.iter().map(|record| record.id);
        plan.finished_cancellations.extend(cancellations.filter(|id| !open.contains(id)));
    }

    /// Reads the fee rates, and sorts the coins by whether they can be spent now.
    async fn begin_step<'a>(
        &mut self,
        work: &'a Workload,
        batches: &[Batch<'_>],
        tip: BlockId,
        plan: Plan,
    ) -> Result<Step<'a>, RpcError> {
        self.planner.funding_sizes.retain(|coin, _| self.coins.get(coin).is_some());
        let rates = self.fee_rates(tip).await?;
        let coins = self.unreserved_coins(batches, work.monotonic_now);
        let (free, awaited) = coins.into_iter().partition(|coin| self.is_usable(coin, tip));

        let mut step = Step { work, tip, rates, free, awaited, plan };
        for batch in batches.iter().filter(|batch| self.coins.get(&batch.key).is_some()) {
            step.await_change(self.change_of(batch));
        }
        Ok(step)
    }

    /// Returns whether a coin is deep enough and mature, and no earlier try has failed with it.
    fn is_usable(&self, coin: &Coin, tip: BlockId) -> bool {
        tip.confirmations_of(coin.height) >= self.coin_depth()
            && coin.is_mature(tip)
            && !self.planner.avoided.contains_key(&coin.outpoint)
    }

    async fn fee_rates(&self, tip: BlockId) -> Result<FeeRates, RpcError> {
        let mut rates = self.chain.fee_rates(tip).await?;
        rates.market = rates.market.max(self.account.settings.min_fee_rate.saturating_mul(1_000));
        Ok(rates)
    }

    /// Returns the batches whose conflict key is unspent, and reports those that need an operator.
    fn unspent_batches<'a>(
        &self,
        batches: &'a [Batch<'a>],
        now: MonotonicTime,
        plan: &mut Plan,
    ) -> Vec<&'a Batch<'a>> {
        let mut unspent = Vec::new();
        for batch in batches {
            if matches!(self.spends.state(&batch.key), Some(KeyState::Searching(_))) {
                plan.next_plan_at = Some(now);
            }
            match self.is_unspent(batch) {
                Ok(true) => unspent.push(batch),
                Ok(false) => {}
                Err(obstacle) => obstacle.report_all(batch.jobs.iter().copied(), plan),
            }
        }
        unspent
    }

    fn fee_floor(&self) -> u64 {
        u64::try_from(self.account.tracker.fee_floor()).unwrap_or(u64::MAX)
    }

    fn coin_depth(&self) -> u64 {
        COIN_DEPTH.min(self.final_depth())
    }

    fn batches<'a>(&self, work: &'a Workload) -> Vec<Batch<'a>> {
        let mut by_key: BTreeMap<Digest, Vec<&Job>> = BTreeMap::new();
        for job in &work.jobs {
            if let Some(key) = job.conflict_key {
                by_key.entry(key).or_default().push(job);
            }
        }

        let batch = |jobs: Vec<&'a Job>| {
            let key = conflict_outpoint(self.account.chain, jobs.first()?)?;
            // The jobs of a batch share their attempts.
            let records = jobs.iter().flat_map(|job| &job.attempts);
            let records = BTreeMap::from_iter(records.map(|record| (record.id, record.as_ref())));
            let mut attempts: Vec<_> = records.into_values().filter_map(Attempt::parse).collect();

            let cancellations =
                work.cancellations.iter().filter_map(|record| Attempt::parse(record));
            attempts
                .extend(cancellations.filter(|attempt| attempt.transaction.inputs.contains(&key)));
            attempts.sort_by_key(|attempt| attempt.record.created_ms);
            Some(Batch { key, jobs, attempts })
        };
        by_key.into_values().filter_map(batch).collect()
    }

    /// Returns the jobs without an attempt, once they fill a batch or have waited long enough.
    fn ready_jobs<'a>(&mut self, work: &'a Workload) -> Vec<&'a Job> {
        let jobs = work.jobs.iter().filter(|job| job.conflict_key.is_none() && job.may_attempt);
        let mut jobs: Vec<&Job> = jobs.collect();

        let state = &mut self.planner;
        let settings = &self.account.settings;
        let new = jobs.iter().filter(|job| !state.done_waiting.contains(&job.id)).count();
        let since = state.waiting_since.take().unwrap_or(work.monotonic_now);
        let has_waited = work.monotonic_now.ms_since(since) >= to_ms(settings.batch_wait);
        if new > 0 && new < settings.max_batch && !has_waited {
            state.waiting_since = Some(since);
            jobs.retain(|job| state.done_waiting.contains(&job.id));
        }
        state.done_waiting = jobs.iter().map(|job| job.id).collect();
        jobs
    }

    /// Returns the coins that no attempt uses, largest first.
    fn unreserved_coins(&mut self, batches: &[Batch<'_>], now: MonotonicTime) -> Vec<Coin> {
        let avoided = &mut self.planner.avoided;
        avoided.retain(|_, until| *until > now);

        let mut reserved = BTreeSet::new();
        for batch in batches {
            for Attempt { record, transaction } in &batch.attempts {
                if record.state == (AttemptState::Refused { is_conflict: true }) {
                    let until = now.plus_ms(AVOID_MS);
                    avoided.extend(transaction.inputs.iter().map(|input| (*input, until)));
                }
                // Inputs stay reserved until the batch is final, because a reorg revives it.
                reserved.extend(transaction.inputs.iter().copied());
            }
        }

        let mut coins: Vec<Coin> = self.coins.iter().copied().collect();
        coins.retain(|coin| coin.value > 0 && !reserved.contains(&coin.outpoint));
        coins.sort_by_key(|coin| Reverse(coin.value));
        coins
    }

    /// Returns the sender's change in a batch's newest attempt. It follows the payments.
    fn change_of(&self, batch: &Batch<'_>) -> Option<u64> {
        let Attempt { record, transaction } = batch.attempts.last()?;
        let change = transaction.outputs.get(record.claims.len())?;
        (change.script_pubkey == self.keys.sender.script).then(|| change.value.to_sat())
    }

    /// Batches the jobs, and halves a batch that cannot be paid until the cause is isolated.
    async fn start_batches(&mut self, jobs: &[&Job], capacity: usize, step: &mut Step<'_>) {
        // Nodes refuse a batch as a whole, for example if its sum exceeds a limit. Its transfers
        // return in a later round, and then form batches of an eighth of the size.
        let max_batch = if step.work.may_batch { self.account.settings.max_batch } else { 1 };
        let size = |round: u8| {
            let shift = u32::from(round).saturating_mul(3);
            max_batch.checked_shr(shift).unwrap_or(0).max(1)
        };

        let mut by_round: BTreeMap<u8, Vec<&Job>> = BTreeMap::new();
        for job in jobs {
            match payment(job) {
                Ok(_) => by_round.entry(job.round).or_default().push(job),
                Err(obstacle) => obstacle.report(job, &mut step.plan),
            }
        }

        let chunks = by_round.iter().flat_map(|(round, jobs)| jobs.chunks(size(*round)).rev());
        let mut stack: Vec<&[&Job]> = chunks.collect();
        let limit = step.plan.drafts.len().saturating_add(capacity);
        while let Some(batch) = stack.pop() {
            if step.plan.drafts.len() >= limit {
                let detail = "the sender has max_in_flight unconfirmed transactions; wait until one confirms";
                step.block(batch, &Obstacle::new(Problem::Queued, detail));
                continue;
            }

            let Err(obstacle) = self.start_batch(batch, step).await else { continue };
            let is_rpc = matches!(
                obstacle.problem,
                Problem::RpcUnavailable | Problem::RpcDisagree | Problem::RateLimited
            );
            match batch.split_at_checked(batch.len() / 2) {
                Some((older @ [_, ..], newer)) if !is_rpc => stack.extend([newer, older]),
                _ => step.block(batch, &obstacle),
            }
        }
    }

    async fn start_batch(&mut self, jobs: &[&Job], step: &mut Step<'_>) -> Result<(), Obstacle> {
        let payments = payments(jobs)?;
        let spending = self.spending(&payments, step.fee_cap(jobs), step);
        match spending.select_above(self.fee_floor()) {
            Ok(selection) => self.draft(jobs, &payments, &selection, 0, step).await,
            Err(obstacle) if obstacle.problem == Problem::FeeAboveCap => Err(obstacle),
            Err(obstacle) => Err(self.awaited_funds(&spending, step).unwrap_or(obstacle)),
        }
    }

    /// Describes the wait for coins, if they would cover a payment. Nobody has to act then.
    fn awaited_funds(&self, spending: &Spending<'_>, step: &Step<'_>) -> Option<Obstacle> {
        let mut all = [step.free.as_slice(), &step.awaited].concat();
        all.sort_by_key(|coin| Reverse(coin.value));
        Spending { available: &all, fee_cap: u64::MAX, ..*spending }.select().ok()?;

        let mut recent = Vec::new();
        let mut immature = Vec::new();
        let mut avoided = Vec::new();
        for coin in &step.awaited {
            if self.planner.avoided.contains_key(&coin.outpoint) {
                avoided.push(coin);
            } else if coin.is_mature(step.tip) {
                recent.push(coin);
            } else {
                immature.push(coin);
            }
        }

        let mut causes = Vec::new();
        let mut add_cause = |coins: Vec<&Coin>, cause: &str| {
            let value = total(coins);
            if value > 0 {
                causes.push(format!("{} {cause}", CoinUnit::BTC.format_u64(value)));
            }
        };
        let depth = self.coin_depth();
        add_cause(recent, &format!("of change or new coins need {depth} confirmations"));
        let cause = format!("of immature coinbase outputs need {COINBASE_MATURITY} confirmations");
        add_cause(immature, &cause);
        add_cause(avoided, "are used by another request or an unconfirmed transaction");

        let detail = format!("{}; wait", causes.join(", and "));
        Some(Obstacle::new(Problem::AwaitingConfirmations, detail))
    }

    fn spending<'a>(
        &'a self,
        payments: &'a [TxOut],
        fee_cap: u64,
        step: &'a Step<'_>,
    ) -> Spending<'a> {
        Spending {
            payments,
            required: &[],
            available: &step.free,
            witness_weight: self.keys.sender.witness_weight(),
            change_script: &self.keys.change.script,
            rate: step.rates.market,
            fee_cap,
            replaces: None,
        }
    }
}

fn payment(job: &Job) -> Result<TxOut, Obstacle> {
    let is_above_dust = |output: &TxOut| output.value >= output.script_pubkey.minimal_non_dust();
    let detail =
        "the amount is below the dust limit of the recipient's address; cancel the transfer";
    let output = payment_output(job).filter(is_above_dust);
    output.ok_or_else(|| Obstacle::new(Problem::WouldRevert, detail))
}

fn payments(jobs: &[&Job]) -> Result<Vec<TxOut>, Obstacle> {
    jobs.iter().copied().map(payment).collect()
}
