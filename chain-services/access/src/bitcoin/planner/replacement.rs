//! Replaces or cancels the transaction of a batch that has started.

use ::bitcoin::OutPoint;

use super::{AVOID_MS, Attempt, Batch, Step, consolidation::spent_coin, payments};
use crate::{
    bitcoin::{
        BitcoinDriver,
        coins::Coin,
        fees::TARGET_BLOCKS,
        may_pay,
        node::Spends,
        selection::{Replaced, Spending, rate_of},
        spends::KeyState,
        transaction::AttemptTransaction,
    },
    driver::{AttemptRecord, AttemptState, Job, Problem, Progress},
    obstacle::{Obstacle, saturating_u64},
    rpc::{ErrorClass, RpcError},
    time::to_ms,
};

/// The terms on which an attempt replaces a sent one.
struct Replacement {
    replaced: Replaced,
    /// Whether an attempt of the batch is in the mempool.
    is_pooled: bool,
}

impl BitcoinDriver {
    /// Drafts the next attempt of a batch whose conflict key is unspent, if one is due.
    pub(super) async fn continue_batch(
        &mut self,
        batch: &Batch<'_>,
        step: &mut Step<'_>,
    ) -> Result<(), Obstacle> {
        if is_busy(batch, step.work.now_ms) {
            return Ok(());
        }
        let sent = batch.attempts.iter().rfind(|attempt| attempt.record.signed().is_some());
        let Some(previous) = sent.or_else(|| batch.attempts.last()) else { return Ok(()) };
        let previous = &previous.transaction;
        let Some(mut required) = self.reused_coins(batch, previous) else { return Ok(()) };
        let is_consolidation = self.has_consolidation(batch);

        let mut rate = step.rates.market;
        let mut replaces = None;
        let mut is_pooled = false;
        // If something else has spent one of its inputs, the sent attempt is invalid.
        if let Some(sent) = sent
            && required.len() == previous.inputs.len()
        {
            let Some(replacement) = self.replacement_of(sent, batch, step).await? else {
                return Ok(());
            };
            let paid = replacement.replaced.rate;
            rate = rate.max(paid.saturating_add(paid / 4));
            replaces = Some(replacement.replaced);
            is_pooled = replacement.is_pooled;
        }

        // No coin set follows the deposit addresses, so the endpoints are asked about their coins.
        if is_consolidation && !is_pooled {
            self.remove_spent(&mut required).await?;
            if required.len() != previous.inputs.len() {
                replaces = None;
            }
        }

        // A cancellation pays no job.
        let (jobs, fee_cap) = if must_cancel(batch) {
            let Some(fee_cap) = self.cancellation_fee_cap(batch, step).await? else {
                return Ok(());
            };
            (Vec::new(), fee_cap)
        } else {
            let Some(jobs) = jobs_to_pay(batch, sent.map(|attempt| attempt.record))? else {
                return Ok(());
            };
            let fee_cap = step.fee_cap(&jobs);
            (jobs, fee_cap)
        };

        let payments = payments(&jobs)?;
        let spending = self.spending(&payments, fee_cap, step);
        let spending = Spending { required: &required, rate, replaces, ..spending };
        if is_consolidation {
            let selection =
                Spending { available: &[], ..spending }.select_above(self.fee_floor())?;
            return self.draft_consolidation(&jobs, &selection, &previous.details, step);
        }
        let selection = spending.select_above(self.fee_floor())?;
        self.draft(&jobs, &payments, &selection, required.len(), step).await
    }

    /// Returns an attempt's coins, with the conflict key first, except those known to be spent.
    /// Returns `None` if the conflict key is among those.
    fn reused_coins(&self, batch: &Batch<'_>, attempt: &AttemptTransaction) -> Option<Vec<Coin>> {
        let is_consolidation = self.has_consolidation(batch);
        let coin = |input: &OutPoint| {
            if is_consolidation { spent_coin(attempt, *input) } else { self.coins.get(input) }
        };
        let mut coins = vec![coin(&batch.key)?];
        coins.extend(attempt.inputs.iter().filter(|input| **input != batch.key).filter_map(coin));
        Some(coins)
    }

    fn has_consolidation(&self, batch: &Batch<'_>) -> bool {
        batch.jobs.iter().any(|job| self.is_consolidation(job))
    }

    /// Returns the terms for replacing a sent attempt, or `None` while it should stay.
    async fn replacement_of(
        &mut self,
        sent: &Attempt<'_>,
        batch: &Batch<'_>,
        step: &Step<'_>,
    ) -> Result<Option<Replacement>, Obstacle> {
        let Attempt { record, transaction } = sent;
        let paid = rate_of(transaction.fee, transaction.weight(&self.keys.sender));
        let rejection = record.rejection.as_ref().map(RpcError::class);
        let is_underpriced = rejection == Some(ErrorClass::Underpriced);
        if is_underpriced {
            self.account.tracker.note_underpriced(paid.into());
        }

        let starts_cancellation = must_cancel(batch) && !record.is_cancellation();
        let is_stopped = starts_cancellation && batch.jobs.iter().any(|job| job.is_stopped);
        let is_outbid =
            step.rates.market > paid || rejection == Some(ErrorClass::ReplacementUnderpriced);
        let is_due = self.is_replacement_due(record, starts_cancellation || is_outbid, step);
        if !(is_due || is_stopped || is_underpriced) {
            self.check_estimate(record, paid, step)?;
            return Ok(None);
        }

        let evicted = self.fees_to_outbid(batch).await?;
        let fees = evicted.max(transaction.fee);
        let replaced = Replaced { rate: paid, fees, incremental_rate: step.rates.incremental };
        Ok(Some(Replacement { replaced, is_pooled: evicted > 0 }))
    }

    /// Returns the fee cap of a batch's cancellation, or `None` if it gets none now.
    async fn cancellation_fee_cap(
        &self,
        batch: &Batch<'_>,
        step: &Step<'_>,
    ) -> Result<Option<u64>, Obstacle> {
        let is_sent = batch.attempts.iter().any(|attempt| attempt.record.signed().is_some());
        if let Some(cap) = step.work.cancellation_fee_cap
            && (is_sent || self.may_cancel_refused(batch, step).await?)
        {
            return Ok(Some(saturating_u64(cap)));
        }
        if batch.is_abandoned() {
            return Ok(None);
        }
        let detail = "a transfer of this batch has expired or is cancelled, and a restore has lost its signed transaction; wait until it confirms or the relayer has cancelled its coin, which needs `cancellations`";
        Err(Obstacle::new(Problem::Expired, detail))
    }

    /// Returns whether to cancel a batch whose attempts were all reported refused. If no
    /// non-signing commitments have ended its round, a signature may exist, and only spending the
    /// conflict key ends it. A coin that another request uses is left alone.
    async fn may_cancel_refused(
        &self,
        batch: &Batch<'_>,
        step: &Step<'_>,
    ) -> Result<bool, Obstacle> {
        let wait_ms = to_ms(self.account.settings.cancel_after);
        let is_due = batch.attempts.iter().all(|Attempt { record, .. }| {
            record.state == (AttemptState::Refused { is_conflict: false })
                && record.age_ms(step.work.now_ms) >= wait_ms
        });
        Ok(is_due && !self.chain.node.is_spent(batch.key, Spends::WithMempool).await?)
    }

    /// Returns whether the conflict key is unspent, or the reason that an operator must look at it.
    pub(super) fn is_unspent(&self, batch: &Batch<'_>) -> Result<bool, Obstacle> {
        let pays_unexplained = |transaction| {
            batch.jobs.iter().any(|job| job.progress == Progress::Used && may_pay(transaction, job))
        };
        let detail = match self.spends.state(&batch.key) {
            Some(KeyState::Unspent) => return Ok(true),
            Some(KeyState::Missing(_)) => format!(
                "coin {} is in no block after a reorg; the transfer continues if it confirms again",
                batch.key
            ),
            Some(KeyState::Spent(spend)) if pays_unexplained(&spend.transaction) => {
                format!(
                    "transaction {} spent the coin and pays this amount to the recipient, but is no known attempt; check it, and do not pay again",
                    spend.transaction.compute_txid()
                )
            }
            _ => return Ok(false),
        };
        Err(Obstacle::new(Problem::ConflictKeyUsed, detail))
    }

    /// An attempt is replaced if it is outbid or blocks have passed it over. The second rule also
    /// works without a fee estimate.
    fn is_replacement_due(
        &mut self,
        sent: &AttemptRecord,
        is_outbid: bool,
        step: &Step<'_>,
    ) -> bool {
        let first_height = *self.planner.first_heights.entry(sent.id).or_insert(step.tip.height);
        let is_passed_over = step.tip.height.saturating_sub(first_height) >= TARGET_BLOCKS;
        let age_ms = sent.age_ms(step.work.now_ms);
        age_ms >= to_ms(self.account.settings.replace_after) && (is_outbid || is_passed_over)
    }

    /// Reports the missing estimate once a block has left out an attempt whose rate is a guess.
    fn check_estimate(
        &self,
        sent: &AttemptRecord,
        rate: u64,
        step: &Step<'_>,
    ) -> Result<(), Obstacle> {
        let is_guess = !step.rates.has_estimate && self.account.settings.min_fee_rate == 0;
        let first_height = self.planner.first_heights.get(&sent.id);
        if is_guess
            && sent.rejection.is_none()
            && first_height.is_some_and(|first| *first < step.tip.height)
        {
            let detail = format!(
                "the endpoints have no fee estimate, and a block has left out the transaction at {} satoshi per virtual byte; wait for its replacement, or set min_fee_rate",
                rate / 1_000
            );
            return Err(Obstacle::new(Problem::NoFeeEstimate, detail));
        }
        Ok(())
    }

    /// Returns the fees that a replacement evicts; zero if no attempt is in the mempool. Another
    /// party's transaction is never replaced.
    async fn fees_to_outbid(&self, batch: &Batch<'_>) -> Result<u64, Obstacle> {
        for attempt in batch.attempts.iter().rev() {
            if let Some(fees) = self.chain.node.evicted_fees(attempt.transaction.txid).await? {
                return Ok(fees);
            }
        }
        if self.chain.node.is_spent(batch.key, Spends::WithMempool).await?
            && !self.chain.node.is_spent(batch.key, Spends::Confirmed).await?
        {
            let detail = format!(
                "an unconfirmed transaction that is no attempt spends coin {}; wait until one of them confirms",
                batch.key
            );
            return Err(Obstacle::new(Problem::ConflictKeyUsed, detail));
        }
        Ok(0)
    }
}

/// Returns whether an attempt is being signed, or a cancellation was refused a moment ago.
fn is_busy(batch: &Batch<'_>, now_ms: u64) -> bool {
    batch.attempts.iter().any(|Attempt { record, .. }| match record.state {
        AttemptState::Signing => true,
        // The core paces only attempts with claims.
        AttemptState::Refused { .. } => {
            record.is_cancellation() && record.age_ms(now_ms) < AVOID_MS
        }
        AttemptState::Signed(_) => false,
    })
}

/// Returns whether the batch's next attempt must be a cancellation.
fn must_cancel(batch: &Batch<'_>) -> bool {
    batch.is_abandoned() || is_unpayable(batch)
}

/// Returns whether a batch has lost its signature and can get no new one. The nodes sign its coins
/// only for the same set of transfers, so the others can be retried only once a coin is spent.
fn is_unpayable(batch: &Batch<'_>) -> bool {
    let mut payments = batch.attempts.iter().filter(|attempt| !attempt.record.is_cancellation());
    payments.all(|attempt| attempt.record.signed().is_none())
        && batch.jobs.iter().any(|job| job.has_lost_signature && job.is_abandoned)
}

/// Returns the jobs of a batch's next attempt, or `None` if one of them allows no attempt now.
fn jobs_to_pay<'a>(
    batch: &Batch<'a>,
    sent: Option<&AttemptRecord>,
) -> Result<Option<Vec<&'a Job>>, Obstacle> {
    let open = || batch.jobs.iter().copied().filter(|job| !job.is_abandoned);
    let jobs: Option<Vec<&Job>> = match sent.filter(|sent| !sent.is_cancellation()) {
        Some(sent) => sent.claims.iter().map(|(id, _)| open().find(|job| job.id == *id)).collect(),
        None => Some(open().collect()),
    };
    let detail = "a transfer of this batch has expired or is cancelled, so its fee cannot be raised; the sent transaction can still confirm, so wait";
    let jobs = jobs.ok_or_else(|| Obstacle::new(Problem::Expired, detail))?;
    Ok(jobs.iter().all(|job| job.may_attempt).then_some(jobs))
}
