//! Decides which batches to start, to replace and to cancel.

mod replacement;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use ::bitcoin::{OutPoint, TxOut};
use quorate_policy::intent::MAX_RAW_TX;

use super::{
    BitcoinDriver,
    coins::{Coin, total},
    conflict_outpoint,
    node::{BlockId, FeeRates},
    payment_output,
    selection::{Selection, Spending},
    transaction::{AttemptTransaction, conflict_key},
};
use crate::{
    chains::{
        driver::{
            AttemptRecord, AttemptState, Digest, Draft, Job, Plan, Problem, Progress, Workload,
        },
        obstacle::{Obstacle, saturating_u64},
        rpc::RpcError,
    },
    time::to_ms,
};

/// The pause before an unusable coin or a refused cancellation is tried again.
const AVOID_MS: u64 = 10 * 60 * 1000;
/// The confirmations that a coin needs, unless fewer are final. If a reorg replaces the transaction
/// that created a conflict key, the round can neither be paid nor be shown to be unpaid.
const COIN_DEPTH: u64 = 3;
/// The longest PSBT, which leaves room for the transfers in the same request.
const MAX_PSBT: usize = MAX_RAW_TX / 4 * 3;

/// The planner's caches.
#[derive(Debug, Default)]
pub(super) struct PlannerState {
    /// The coins that are immature or used by another request, with the time of the next try.
    avoided: BTreeMap<OutPoint, u64>,
    /// The time since which new transfers have waited for a batch.
    waiting_since_ms: Option<u64>,
    /// The transfers whose wait is over and that have no attempt yet.
    overdue: BTreeSet<Digest>,
    /// The height at which each unconfirmed attempt was first seen.
    first_heights: BTreeMap<Digest, u64>,
}

/// The facts of one planning step.
struct Step<'a> {
    work: &'a Workload,
    tip: BlockId,
    rates: FeeRates,
    /// The coins that no attempt uses, largest first.
    free: Vec<Coin>,
    /// The value of recent coins, and of the change that unconfirmed attempts return to the sender.
    incoming: u64,
    plan: Plan,
}

/// The jobs that share a conflict key.
struct Batch<'a> {
    key: OutPoint,
    jobs: Vec<&'a Job>,
    /// Their attempts and cancellations, oldest first.
    attempts: Vec<(&'a AttemptRecord, AttemptTransaction)>,
}

impl Batch<'_> {
    fn is_pending(&self) -> bool {
        self.jobs.iter().all(|job| job.progress == Progress::Pending)
    }
}

impl Step<'_> {
    fn fee_cap(&self, jobs: &[&Job]) -> u64 {
        let sum = jobs.iter().map(|job| saturating_u64(job.fee_cap)).fold(0, u64::saturating_add);
        sum.min(saturating_u64(self.work.max_fee))
    }

    fn block(&mut self, jobs: &[&Job], obstacle: &Obstacle) {
        for job in jobs {
            obstacle.report(job, &mut self.plan);
        }
    }
}

impl BitcoinDriver {
    pub(super) async fn plan_attempts(&mut self, work: &Workload) -> Result<Plan, RpcError> {
        let batches = self.batches(work);
        let open: BTreeSet<Digest> =
            batches.iter().flat_map(|it| &it.attempts).map(|(record, _)| record.id).collect();
        self.planner.first_heights.retain(|id, _| open.contains(id));
        let finished = work.cancellations.iter().map(|it| it.id).filter(|id| !open.contains(id));
        let plan = Plan { finished_cancellations: finished.collect(), ..Plan::default() };
        let ready = self.ready_jobs(work);
        if batches.is_empty() && ready.is_empty() {
            return Ok(plan);
        }

        let tip = self.node.tip().await?;
        self.coins.update(&self.account, &self.node, tip).await?;
        let mut rates = self.node.fee_rates().await?;
        rates.market = rates.market.max(self.account.settings.min_fee_rate.saturating_mul(1_000));
        let coins = self.free_coins(&batches, work.now_ms).into_iter();
        let (free, recent): (Vec<Coin>, Vec<Coin>) =
            coins.partition(|coin| tip.confirmations_of(coin.height) >= self.coin_depth());
        let pending = || batches.iter().filter(|batch| batch.is_pending());
        let change = pending().map(|batch| self.change_of(batch));
        let incoming = change.fold(total(&recent), u64::saturating_add);
        let mut step = Step { work, tip, rates, free, incoming, plan };
        for batch in &batches {
            if let Err(obstacle) = self.continue_batch(batch, &mut step).await {
                step.block(&batch.jobs, &obstacle);
            }
        }
        let capacity = self.account.settings.max_in_flight.saturating_sub(pending().count());
        self.start_batches(&ready, capacity, &mut step).await;
        Ok(step.plan)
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
        let parse = |it: &'a Arc<AttemptRecord>| {
            Some((it.as_ref(), AttemptTransaction::parse(&it.transaction)?))
        };
        let batch = |jobs: Vec<&'a Job>| {
            let key = conflict_outpoint(self.account.chain, jobs.first()?)?;
            let records = jobs.iter().flat_map(|job| &job.attempts).map(|it| (it.id, it));
            let records: BTreeMap<_, _> = records.collect();
            let cancellations = work.cancellations.iter().filter_map(parse);
            let mut attempts: Vec<_> = (records.into_values().filter_map(parse))
                .chain(cancellations.filter(|(_, it)| it.inputs.contains(&key)))
                .collect();
            attempts.sort_by_key(|(record, _)| record.created_ms);
            Some(Batch { key, jobs, attempts })
        };
        by_key.into_values().filter_map(batch).collect()
    }

    /// Returns the jobs without an attempt, once they fill a batch or have waited long enough.
    fn ready_jobs<'a>(&mut self, work: &'a Workload) -> Vec<&'a Job> {
        let jobs = work.jobs.iter().filter(|job| job.conflict_key.is_none() && job.may_attempt);
        let mut jobs: Vec<&Job> = jobs.collect();
        let (state, settings) = (&mut self.planner, &self.account.settings);
        let new = jobs.iter().filter(|job| !state.overdue.contains(&job.id)).count();
        let since_ms = state.waiting_since_ms.take().unwrap_or(work.now_ms);
        let has_waited = work.now_ms.saturating_sub(since_ms) >= to_ms(settings.batch_wait);
        if new > 0 && new < settings.max_batch && !has_waited {
            state.waiting_since_ms = Some(since_ms);
            jobs.retain(|job| state.overdue.contains(&job.id));
        }
        state.overdue = jobs.iter().map(|job| job.id).collect();
        jobs
    }

    fn free_coins(&mut self, batches: &[Batch<'_>], now_ms: u64) -> Vec<Coin> {
        let avoided = &mut self.planner.avoided;
        avoided.retain(|_, until_ms| *until_ms > now_ms);
        let mut reserved = BTreeSet::new();
        for batch in batches {
            for (record, attempt) in &batch.attempts {
                if record.state == (AttemptState::Refused { is_conflict: true }) {
                    let until_ms = now_ms.saturating_add(AVOID_MS);
                    avoided.extend(attempt.inputs.iter().map(|input| (*input, until_ms)));
                }
                // Inputs stay reserved until the batch is final, because a reorg revives it.
                reserved.extend(attempt.inputs.iter().copied());
            }
        }
        let is_free =
            |it: &&Coin| !reserved.contains(&it.outpoint) && !avoided.contains_key(&it.outpoint);
        let mut free: Vec<Coin> = self.coins.iter().filter(is_free).copied().collect();
        free.retain(|coin| coin.value > 0);
        free.sort_by_key(|coin| std::cmp::Reverse(coin.value));
        free
    }

    fn change_of(&self, batch: &Batch<'_>) -> u64 {
        let change = batch.attempts.last().and_then(|(it, tx)| tx.outputs.get(it.claims.len()));
        let change = change.filter(|output| output.script_pubkey == self.keys.sender.script);
        change.map_or(0, |output| output.value.to_sat())
    }

    /// Batches the jobs, and halves a batch that cannot be paid until the cause is isolated.
    async fn start_batches(&mut self, jobs: &[&Job], capacity: usize, step: &mut Step<'_>) {
        // Nodes refuse a batch as a whole, for example if its sum exceeds a limit. Its transfers
        // return in a later round, and then form smaller batches.
        let max_batch = if step.work.may_batch { self.account.settings.max_batch } else { 1 };
        let size = |round: u8| {
            let shift = u32::from(round).saturating_mul(3);
            max_batch.checked_shr(shift).unwrap_or(0).max(1)
        };
        let mut by_round: BTreeMap<u8, Vec<&Job>> = BTreeMap::new();
        for job in jobs {
            match payments(&[job]) {
                Ok(_) => by_round.entry(job.round).or_default().push(job),
                Err(obstacle) => obstacle.report(job, &mut step.plan),
            }
        }
        let chunks = by_round.iter().flat_map(|(round, jobs)| jobs.chunks(size(*round)).rev());
        let mut stack: Vec<&[&Job]> = chunks.collect();
        let limit = step.plan.drafts.len().saturating_add(capacity);
        while let Some(batch) = stack.pop().filter(|_| step.plan.drafts.len() < limit) {
            let Err(obstacle) = self.start_batch(batch, step).await else { continue };
            let is_rpc = matches!(obstacle.problem, Problem::RpcUnavailable | Problem::RpcDisagree);
            match batch.split_at_checked(batch.len() / 2) {
                Some((older @ [_, ..], newer)) if !is_rpc => stack.extend([newer, older]),
                _ => step.block(batch, &obstacle),
            }
        }
    }

    async fn start_batch(&mut self, jobs: &[&Job], step: &mut Step<'_>) -> Result<(), Obstacle> {
        let payments = payments(jobs)?;
        let amount = payments.iter().fold(0, |sum, it| it.value.to_sat().saturating_add(sum));
        match self.spending(&payments, step.fee_cap(jobs), step).select() {
            Ok(selection) => self.draft(jobs, &payments, (&selection, 0), step).await,
            // The next blocks bring the funds, so nobody has to act.
            Err(Obstacle { problem: Problem::NoFunds | Problem::NoGas, .. })
                if step.incoming > 0
                    && total(&step.free).saturating_add(step.incoming) > amount =>
            {
                Ok(())
            }
            Err(obstacle) => Err(obstacle),
        }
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

    /// Drafts an attempt whose first `reused` coins are reserved already. If another coin proves
    /// unusable, the next step selects again.
    async fn draft(
        &mut self,
        jobs: &[&Job],
        payments: &[TxOut],
        (selection, reused): (&Selection, usize),
        step: &mut Step<'_>,
    ) -> Result<(), Obstacle> {
        let mut is_spendable = true;
        for coin in selection.coins.iter().skip(reused) {
            if !self.node.is_spendable(*coin, self.coin_depth()).await? {
                self.planner
                    .avoided
                    .insert(coin.outpoint, step.work.now_ms.saturating_add(AVOID_MS));
                step.free.retain(|it| it != coin);
                is_spendable = false;
            }
        }
        let Some(first) = selection.coins.first().filter(|_| is_spendable) else { return Ok(()) };
        let transaction = self.keys.psbt(&self.node, payments, selection).await?;
        if transaction.len() > MAX_PSBT {
            let detail = "the transactions that created the sender's coins are too large for one request; consolidate the coins";
            return Err(Obstacle::new(Problem::NoFunds, detail));
        }
        let key = conflict_key(self.account.chain, first.outpoint);
        let claims = jobs.iter().map(|job| (job.id, key)).collect();
        step.plan.drafts.push(Draft { transaction, number: 0, claims });
        step.free.retain(|coin| !selection.coins.contains(coin));
        if reused == 0 && self.keys.change.script == self.keys.sender.script {
            step.incoming = step.incoming.saturating_add(selection.change.unwrap_or(0));
        }
        Ok(())
    }
}

fn payments(jobs: &[&Job]) -> Result<Vec<TxOut>, Obstacle> {
    let payment = |job: &&Job| {
        let output =
            payment_output(job).filter(|it| it.value >= it.script_pubkey.minimal_non_dust());
        let detail =
            "the amount is below the dust limit of the recipient's address; cancel the transfer";
        output.ok_or_else(|| Obstacle::new(Problem::WouldRevert, detail))
    };
    jobs.iter().map(payment).collect()
}
