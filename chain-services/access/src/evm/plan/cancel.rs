//! Fills nonce gaps and ends abandoned rounds with transactions that pay nothing.

use std::collections::{BTreeSet, HashMap};

use alloy_rpc_types_eth::BlockNumberOrTag;
use quorate_policy::{chain::Address, ethereum::decoder::attempt::MIN_COIN_GAS};

use super::{Planner, Step, budget::PriceTerms, gas::coin_gas_limit};
use crate::{
    driver::{AttemptState, Blocked, Job, Problem, Progress},
    evm::{
        nonces::Slot,
        transaction::{Call, UnsignedTransaction, to_u256},
    },
    obstacle::Obstacle,
    rpc::RpcError,
    time::to_ms,
};

/// The nonces without a transaction that hold up higher ones.
struct Gaps {
    /// Those to cancel now.
    due: BTreeSet<u64>,
    /// The lowest one that is due, or that will stay for now.
    first: Option<u64>,
}

impl Planner {
    /// Uses up the nonces of lasting gaps and of abandoned rounds.
    pub(super) async fn cancel(&mut self, step: &mut Step<'_>) -> Result<(), RpcError> {
        let Gaps { due: mut nonces, first } = self.gaps(step).await?;
        for (nonce, slot) in step.slots {
            if self.needs_cancellation(slot, step) {
                nonces.insert(*nonce);
            }
        }

        for nonce in nonces {
            self.cancel_nonce(step, nonce).await?;
        }
        self.report_gap(first, step);
        Ok(())
    }

    /// A gap is due after `cancel_after`, or sooner if no request is expected to fill it.
    async fn gaps(&mut self, step: &Step<'_>) -> Result<Gaps, RpcError> {
        let drafts = step.plan.drafts.iter();
        let drafts = drafts.filter_map(|draft| UnsignedTransaction::decode(&draft.transaction));
        let drafted: BTreeSet<u64> = drafts.map(|transaction| transaction.nonce).collect();
        let now = step.work.monotonic_now;
        let window = step.head.next_nonce..self.window_end(step.head);

        let mut due = BTreeSet::new();
        let mut lasting = BTreeSet::new();
        for (nonce, since) in self.history.gaps(window, now).clone() {
            let slot = step.slots.get(&nonce);
            // A relearnt transfer keeps its nonce, and gets the whole wait once it may continue.
            if slot.is_some_and(Slot::is_on_hold) {
                lasting.insert(nonce);
                self.history.restart_gap(nonce);
                continue;
            }

            let age_ms = now.ms_since(since);
            let is_released = self.history.is_released(step.slots, nonce)
                && age_ms >= to_ms(self.settings.replace_after);
            let has_waited = age_ms >= to_ms(self.settings.cancel_after);
            if (slot.is_some_and(Slot::is_given_up) || is_released || has_waited)
                && !drafted.contains(&nonce)
            {
                due.insert(nonce);
            }
        }

        // The attempt of a stopped transfer may be withheld, so a refused cancellation can leave a gap.
        for (nonce, slot) in step.slots {
            if slot.is_stopped() && !slot.is_cancelled() && slot.cancellations().next().is_some() {
                lasting.insert(*nonce);
            }
        }

        // A nonce that a transaction in the mempool uses is no gap.
        if !due.is_empty() || !lasting.is_empty() {
            let pending = step.reader.nonce(BlockNumberOrTag::Pending).await?;
            due.retain(|nonce| *nonce >= pending);
            lasting.retain(|nonce| *nonce >= pending);
        }
        let first = due.union(&lasting).next().copied();
        Ok(Gaps { due, first })
    }

    /// Returns whether a held nonce should get a cancellation, or a further one.
    fn needs_cancellation(&self, slot: &Slot<'_>, step: &Step<'_>) -> bool {
        if slot.is_cancelled() {
            return true;
        }
        let Some(job) = slot.job else { return false };
        let has_waited = |wait| {
            job.attempts.last().is_some_and(|newest| newest.age_ms(step.work.now_ms) >= to_ms(wait))
        };

        // Non-signing commitments end an unsigned round without a fee, so they get some time.
        let is_due = slot.signed_fees().is_some()
            || (slot.is_given_up() && has_waited(self.settings.replace_after));
        let is_abandoned = job.is_abandoned || self.is_outpriced_sweep(job, step);
        (job.is_stopped && is_due) || (is_abandoned && has_waited(self.settings.cancel_after))
    }

    /// Blocks the jobs from the first gap on. Without a gap, it blocks those beyond the window, whose
    /// nonces come from an earlier or hostile instance.
    fn report_gap(&self, first_gap: Option<u64>, step: &mut Step<'_>) {
        let start = first_gap.unwrap_or_else(|| self.window_end(step.head));
        let holder = step.slots.get(&start).and_then(|slot| slot.job);
        let relearnt = holder.filter(|job| job.is_on_hold);

        for (nonce, slot) in step.slots.range(start..) {
            let Some(job) = slot.job else { continue };
            if let Some(relearnt) = relearnt {
                if !job.is_on_hold {
                    Obstacle::behind_relearnt(relearnt).report(job, &mut step.plan);
                }
                continue;
            }

            let detail = match first_gap {
                Some(gap) => format!("nonce {gap} is unused; it must be sent or cancelled"),
                None => {
                    let next = step.head.next_nonce;
                    format!("its nonce is {nonce}, and the account's next is {next}")
                }
            };
            Obstacle::new(Problem::NonceGap, detail).report(job, &mut step.plan);
        }
    }

    /// Returns whether a job is a sweep whose own fee cap holds up another transfer. Such a cap
    /// follows the fees of the moment, which may not return before the sweep expires.
    fn is_outpriced_sweep(&self, job: &Job, step: &Step<'_>) -> bool {
        let is_outpriced =
            |blocked: &Blocked| blocked.id == job.id && blocked.problem == Problem::FeeAboveCap;
        let is_waiting = |other: &Job| other.id != job.id && other.progress == Progress::Pending;
        self.main.is_some_and(|main| job.payment.recipient == Address::Ethereum(main.into_array()))
            && job.payment.fee_cap.is_some()
            && step.plan.blocked.iter().any(is_outpriced)
            && step.work.jobs.iter().any(is_waiting)
    }

    async fn cancel_nonce(&self, step: &mut Step<'_>, nonce: u64) -> Result<(), RpcError> {
        let Some(cap) = step.work.cancellation_fee_cap else { return Ok(()) };
        let gap = Slot::default();
        let slot = step.slots.get(&nonce).unwrap_or(&gap);
        let is_rejected = slot.rejected_tip().is_some();
        let is_cancelled = slot.is_cancelled();

        // A cancellation would displace an attempt that is only slow to be signed. A refused one is
        // tried again once `finish_cancellations` has dropped it.
        if slot.is_signing()
            || slot.cancellations().any(|record| record.signed().is_none())
            || (is_cancelled && !is_rejected && !self.is_overdue(nonce, step.work.monotonic_now))
        {
            return Ok(());
        }

        let terms = PriceTerms::replacing(slot, to_u256(cap));
        let may_be_withheld = slot.is_stopped() && !is_cancelled;
        let call = Call::cancelling(self.sender.address);

        let Step { reader, head, .. } = *step;
        let budget = step.budget().await?;
        let is_priced = !is_rejected
            && slot.signed_fees().is_some_and(|fees| !budget.market.is_underpriced(fees));
        if is_cancelled && is_priced && nonce != head.next_nonce {
            return Ok(());
        }

        let gas = match reader.estimate_gas(&call, head.height).await {
            Ok(gas) => coin_gas_limit(self.sender.chain_id, gas),
            Err(RpcError::Rejected { .. }) => MIN_COIN_GAS,
            Err(error) => return Err(error),
        };
        let mut priced = budget.price(call.clone(), gas, terms);
        if priced.is_err() && may_be_withheld {
            // The attempt cannot be outbid. This takes its place if the mempools drop it.
            priced = budget.price(call, gas, PriceTerms { replaced: None, ..terms });
        }

        match priced {
            Ok(priced) => step.plan.drafts.push(self.draft(None, &priced.at(nonce))),
            // A deposit address has only the gas for its payment, at the price of that time.
            Err(obstacle @ Obstacle { top_up: Some(_), .. }) if self.main.is_some() => {
                if let Some(job) = slot.job {
                    obstacle.report(job, &mut step.plan);
                }
            }
            Err(Obstacle { detail, .. }) => tracing::debug!(nonce, detail, "cannot cancel a nonce"),
        }
        Ok(())
    }

    /// Lists the cancellations that are final, or that were refused a while ago.
    pub(super) async fn finish_cancellations(
        &mut self,
        step: &mut Step<'_>,
    ) -> Result<(), RpcError> {
        let mut mined = HashMap::new();
        for record in &step.work.cancellations {
            let nonce = UnsignedTransaction::decode(&record.transaction).map(|tx| tx.nonce);
            let age_ms = record.age_ms(step.work.now_ms);
            if nonce.is_none_or(|nonce| nonce < step.head.next_nonce) {
                let seen_at = self.mined_cancellations.get(&record.id).copied();
                mined.insert(record.id, seen_at.unwrap_or(step.head.height));
            } else if matches!(record.state, AttemptState::Refused { .. })
                && age_ms >= to_ms(self.settings.replace_after)
            {
                step.plan.finished_cancellations.push(record.id);
            }
        }

        step.plan.skipped_broadcasts.extend(mined.keys());
        self.mined_cancellations = mined;
        if !self.mined_cancellations.is_empty() {
            let height = step.chain.finality().await?.height;
            let finished = self.mined_cancellations.iter().filter(|(_, at)| **at <= height);
            step.plan.finished_cancellations.extend(finished.map(|(id, _)| *id));
        }
        Ok(())
    }
}
