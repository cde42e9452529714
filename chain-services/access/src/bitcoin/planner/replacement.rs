//! Replaces or cancels the transaction of a batch that has started.

use ::bitcoin::OutPoint;

use super::{AVOID_MS, Batch, Step, consolidation::spent_coin, payments};
use crate::{
    bitcoin::{
        BitcoinDriver,
        fees::TARGET_BLOCKS,
        may_pay,
        selection::{Replaced, Spending, rate_of},
        spends::KeyState,
    },
    driver::{AttemptRecord, AttemptState, Job, Problem, Progress},
    obstacle::{Obstacle, saturating_u64},
    rpc::{ErrorClass, RpcError},
    time::to_ms,
};

impl BitcoinDriver {
    /// Drafts the next attempt of a batch whose conflict key is unspent, if one is due.
    pub(super) async fn continue_batch(
        &mut self,
        batch: &Batch<'_>,
        step: &mut Step<'_>,
    ) -> Result<(), Obstacle> {
        let is_busy = batch.attempts.iter().any(|(it, _)| match it.state {
            AttemptState::Signing => true,
            // The core paces only attempts with claims.
            AttemptState::Refused { .. } => {
                it.claims.is_empty() && it.age_ms(step.work.now_ms) < AVOID_MS
            }
            AttemptState::Signed(_) => false,
        });
        if is_busy {
            return Ok(());
        }

        let Some((_, newest)) = batch.attempts.last() else { return Ok(()) };
        let sent = batch.attempts.iter().rfind(|(record, _)| record.signed().is_some());
        let base = sent.map_or(newest, |(_, attempt)| attempt);

        let is_consolidation = batch.jobs.iter().any(|job| self.is_consolidation(job));
        let coin = |input: &OutPoint| {
            if is_consolidation { spent_coin(base, *input) } else { self.coins.get(input) }
        };
        let Some(key_coin) = coin(&batch.key) else { return Ok(()) };
        let others = base.inputs.iter().filter(|input| **input != batch.key);
        let mut required = vec![key_coin];
        required.extend(others.filter_map(coin));

        let is_cancelled = batch.jobs.iter().all(|job| job.is_abandoned) || is_unpayable(batch);
        let mut rate = step.rates.market;
        let (mut replaces, mut is_pooled) = (None, false);
        // If something else has spent one of its inputs, the sent attempt is invalid.
        if let Some((record, attempt)) = sent.filter(|_| required.len() == base.inputs.len()) {
            let starts_cancellation = is_cancelled && !record.claims.is_empty();
            let paid = rate_of(attempt.fee, attempt.weight(&self.keys.sender));
            let rejection = record.rejection.as_ref().map(RpcError::class);
            let is_underpriced = rejection == Some(ErrorClass::Underpriced);
            if is_underpriced {
                self.account.tracker.note_underpriced(paid.into());
            }

            let is_stopped = starts_cancellation && batch.jobs.iter().any(|job| job.is_stopped);
            let is_outbid = rate > paid || rejection == Some(ErrorClass::ReplacementUnderpriced);
            let is_due = self.is_replacement_due(record, starts_cancellation || is_outbid, step);
            if !(is_due || is_stopped || is_underpriced) {
                return self.check_estimate(record, paid, step);
            }

            let evicted = self.fees_to_outbid(batch).await?;
            let fees = evicted.max(attempt.fee);
            is_pooled = evicted > 0;
            replaces =
                Some(Replaced { rate: paid, fees, incremental_rate: step.rates.incremental });
            rate = rate.max(paid.saturating_add(paid / 4));
        }

        // No coin set follows the deposit addresses, so the endpoints are asked about their coins.
        if is_consolidation && !is_pooled {
            self.remove_spent(&mut required).await?;
            replaces = replaces.filter(|_| required.len() == base.inputs.len());
        }

        let (jobs, fee_cap) = match (is_cancelled, step.work.cancellation_fee_cap) {
            (true, Some(cap)) if sent.is_some() || self.may_cancel_refused(batch, step).await? => {
                (Vec::new(), saturating_u64(cap))
            }
            (true, _) if batch.jobs.iter().all(|job| job.is_abandoned) => return Ok(()),
            (true, _) => {
                let detail = "a transfer of this batch has expired or is cancelled, and a restore has lost its signed transaction; wait until it confirms or the relayer has cancelled its coin, which needs `cancellations`";
                return Err(Obstacle::new(Problem::Expired, detail));
            }
            (false, _) => {
                let Some(jobs) = jobs_to_pay(batch, sent.map(|(record, _)| *record))? else {
                    return Ok(());
                };
                let cap = step.fee_cap(&jobs);
                (jobs, cap)
            }
        };

        let payments = payments(&jobs)?;
        let spending = self.spending(&payments, fee_cap, step);
        let spending = Spending { required: &required, rate, replaces, ..spending };
        if is_consolidation {
            let selection =
                Spending { available: &[], ..spending }.select_above(self.fee_floor())?;
            return self.draft_consolidation(&jobs, &selection, &base.details, step);
        }
        let selection = spending.select_above(self.fee_floor())?;
        self.draft(&jobs, &payments, (&selection, required.len()), step).await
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
        let is_due = batch.attempts.iter().all(|(record, _)| {
            record.state == (AttemptState::Refused { is_conflict: false })
                && record.age_ms(step.work.now_ms) >= wait_ms
        });
        Ok(is_due && !self.chain.node.is_spent(batch.key, true).await?)
    }

    /// Returns whether the conflict key is unspent, or the reason that an operator must look at it.
    pub(super) fn is_unspent(&self, batch: &Batch<'_>) -> Result<bool, Obstacle> {
        let is_unexplained = |job: &Job| job.progress == Progress::Used;
        let detail = match self.spends.state(&batch.key) {
            Some(KeyState::Unspent) => return Ok(true),
            Some(KeyState::Missing(_)) => format!(
                "coin {} is in no block after a reorg; the transfer continues if it confirms again",
                batch.key
            ),
            Some(KeyState::Spent(spend))
                if batch
                    .jobs
                    .iter()
                    .any(|it| is_unexplained(it) && may_pay(&spend.transaction, it)) =>
            {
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
            && first_height.is_some_and(|it| *it < step.tip.height)
        {
            let detail = format!(
                "the endpoints have no fee estimate, and a block has left out the transaction at {} satoshi per virtual byte; wait for its replacement, or set min_fee_rate",
                rate / 1_000
            );
            return Err(Obstacle::new(Problem::NoFeeEstimate, detail));
        }
        Ok(())
    }

    /// Returns the fees that a replacement evicts. Another party's transaction is never replaced.
    async fn fees_to_outbid(&self, batch: &Batch<'_>) -> Result<u64, Obstacle> {
        for (_, attempt) in batch.attempts.iter().rev() {
            if let Some(fees) = self.chain.node.evicted_fees(attempt.txid).await? {
                return Ok(fees);
            }
        }
        if self.chain.node.is_spent(batch.key, true).await?
            && !self.chain.node.is_spent(batch.key, false).await?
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

/// Returns whether a batch has lost its signature and can get no new one. The nodes sign its coins
/// only for the same set of transfers, so the others can be retried only once a coin is spent.
fn is_unpayable(batch: &Batch<'_>) -> bool {
    let mut payments = batch.attempts.iter().filter(|(record, _)| !record.claims.is_empty());
    payments.all(|(record, _)| record.signed().is_none())
        && batch.jobs.iter().any(|job| job.has_lost_signature && job.is_abandoned)
}

/// Returns the jobs of a batch's next attempt, or `None` if one of them allows no attempt now.
fn jobs_to_pay<'a>(
    batch: &Batch<'a>,
    sent: Option<&AttemptRecord>,
) -> Result<Option<Vec<&'a Job>>, Obstacle> {
    let open = || batch.jobs.iter().copied().filter(|job| !job.is_abandoned);
    let jobs: Option<Vec<&Job>> = match sent.filter(|sent| !sent.claims.is_empty()) {
        Some(sent) => sent.claims.iter().map(|(id, _)| open().find(|it| it.id == *id)).collect(),
        None => Some(open().collect()),
    };
    let detail = "a transfer of this batch has expired or is cancelled, so its fee cannot be raised; the sent transaction can still confirm, so wait";
    let jobs = jobs.ok_or_else(|| Obstacle::new(Problem::Expired, detail))?;
    Ok(jobs.iter().all(|job| job.may_attempt).then_some(jobs))
}
