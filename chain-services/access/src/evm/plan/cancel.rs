//! Fills nonce gaps and ends abandoned rounds with transactions that pay nothing.

use std::collections::{BTreeSet, HashMap};

use alloy_rpc_types_eth::BlockNumberOrTag;
use quorate_policy::{chain::Address, ethereum::decoder::attempt::MIN_COIN_GAS};

use super::{
    Planner, Step,
    budget::{Obstacle, PriceTerms},
    gas::coin_gas_limit,
};
use crate::{
    driver::{AttemptState, Blocked, Job, Problem, Progress},
    evm::{
        nonces::Slot,
        transaction::{Call, UnsignedTransaction, to_u256},
    },
    obstacle,
    rpc::RpcError,
    time::to_ms,
};

const LOG_TARGET: &str = "quorate_relayer::evm::plan::cancel";

impl Planner {
    /// Uses up the nonces of lasting gaps and of abandoned rounds.
    pub(super) async fn cancel(&mut self, step: &mut Step<'_>) -> Result<(), RpcError> {
        let drafts = step.plan.drafts.iter();
        let drafts = drafts.filter_map(|draft| UnsignedTransaction::decode(&draft.transaction));
        let taken: BTreeSet<u64> = drafts.map(|transaction| transaction.nonce).collect();
        let now = step.work.monotonic_now;
        let has_waited = |age_ms: u64| age_ms >= to_ms(self.settings.cancel_after);

        let range = step.head.mined..self.window_end(step.head);
        let window_end = range.end;
        let mut gaps = self.history.gaps(range, now).clone();

        // A relearnt transfer keeps its nonce, and gets the whole wait once it may continue.
        let is_kept = |nonce: &u64| step.slots.get(nonce).is_some_and(Slot::is_on_hold);
        let mut uncancelled: Vec<u64> = gaps.keys().copied().filter(is_kept).collect();
        for nonce in &uncancelled {
            gaps.remove(nonce);
            self.history.restart_gap(*nonce);
        }

        let gaps = gaps.into_iter().filter(|(nonce, since)| {
            let age_ms = now.ms_since(*since);
            let is_released = self.history.is_released(step.slots, *nonce)
                && age_ms >= to_ms(self.settings.replace_after);
            let is_dead = step.slots.get(nonce).is_some_and(Slot::is_dead);
            (is_dead || is_released || has_waited(age_ms)) && !taken.contains(nonce)
        });
        let mut nonces: Vec<u64> = gaps.map(|(nonce, _)| nonce).collect();

        // The attempt of a stopped transfer may be withheld, so a refused cancellation can leave a gap.
        let refused = step.slots.iter().filter(|(_, slot)| {
            slot.is_stopped() && !slot.is_cancelled() && slot.cancellations().next().is_some()
        });
        uncancelled.extend(refused.map(|(nonce, _)| *nonce));
        if !nonces.is_empty() || !uncancelled.is_empty() {
            let pending = step.reader.nonce(BlockNumberOrTag::Pending).await?;
            nonces.retain(|nonce| *nonce >= pending);
            uncancelled.retain(|nonce| *nonce >= pending);
        }
        let first_gap = nonces.iter().copied().chain(uncancelled).min();

        for (nonce, slot) in step.slots {
            let newest = slot.job.and_then(|job| job.attempts.last());
            let age_ms = newest.map(|attempt| attempt.age_ms(step.work.now_ms));
            let is_abandoned =
                slot.job.is_some_and(|job| job.is_abandoned || self.is_outpriced_sweep(job, step));
            // Non-signing commitments end an unsigned round without a fee, so they get some time.
            let is_old = |age_ms: u64| age_ms >= to_ms(self.settings.replace_after);
            let is_due =
                slot.signed_fees().is_some() || (slot.is_dead() && age_ms.is_some_and(is_old));
            if slot.is_cancelled()
                || (slot.is_stopped() && is_due)
                || (is_abandoned && age_ms.is_some_and(has_waited))
            {
                nonces.push(*nonce);
            }
        }

        nonces.sort_unstable();
        nonces.dedup();
        for nonce in nonces {
            self.cancel_nonce(step, nonce).await?;
        }

        // A nonce beyond the window comes from an earlier or hostile instance.
        let gap = first_gap.unwrap_or(window_end);
        let holder = step.slots.get(&gap).and_then(|slot| slot.job);
        let relearnt = holder.filter(|job| job.is_on_hold);
        for (nonce, slot) in step.slots.range(gap..) {
            let Some(job) = slot.job else { continue };
            if let Some(relearnt) = relearnt {
                if !job.is_on_hold {
                    obstacle::Obstacle::behind_relearnt(relearnt).report(job, &mut step.plan);
                }
                continue;
            }

            let detail = match first_gap {
                Some(gap) => format!("nonce {gap} is unused; it must be sent or cancelled"),
                None => {
                    format!("its nonce is {nonce}, and the account's next is {}", step.head.mined)
                }
            };
            step.plan.blocked.push(Blocked { id: job.id, problem: Problem::NonceGap, detail });
        }
        Ok(())
    }

    /// Returns whether a job is a sweep whose own fee cap holds up another transfer. Such a cap
    /// follows the fees of the moment, which may not return before the sweep expires.
    fn is_outpriced_sweep(&self, job: &Job, step: &Step<'_>) -> bool {
        let is_outpriced = |it: &Blocked| it.id == job.id && it.problem == Problem::FeeAboveCap;
        self.main.is_some_and(|main| job.payment.recipient == Address::Ethereum(main.into_array()))
            && job.payment.fee_cap.is_some()
            && step.plan.blocked.iter().any(is_outpriced)
            && step.work.jobs.iter().any(|it| it.id != job.id && it.progress == Progress::Pending)
    }

    async fn cancel_nonce(&self, step: &mut Step<'_>, nonce: u64) -> Result<(), RpcError> {
        let Some(cap) = step.work.cancellation_fee_cap else { return Ok(()) };
        let (slot, now) = (step.slots.get(&nonce), step.work.monotonic_now);
        let is_rejected = slot.and_then(Slot::rejected_tip).is_some();
        // A cancellation would displace an attempt that is only slow to be signed. A refused one is
        // tried again once `finish_cancellations` has dropped it.
        if slot.is_some_and(|slot| {
            slot.is_signing()
                || slot.cancellations().any(|it| it.signed().is_none())
                || (slot.is_cancelled() && !is_rejected && !self.is_overdue(nonce, now))
        }) {
            return Ok(());
        }

        let (signed, is_cancelled) =
            (slot.and_then(Slot::signed_fees), slot.is_some_and(Slot::is_cancelled));
        let gap = Slot::default();
        let terms = PriceTerms::replacing(slot.unwrap_or(&gap), to_u256(cap));
        let is_withheld = slot.is_some_and(Slot::is_stopped) && !is_cancelled;
        let call = Call::cancelling(self.sender.address);

        let (reader, head) = (step.reader, step.head);
        let budget = step.budget().await?;
        let is_priced = !is_rejected && signed.is_some_and(|it| !budget.market.is_underpriced(it));
        if is_cancelled && is_priced && nonce != head.mined {
            return Ok(());
        }

        let gas = match reader.estimate_gas(&call, head.height).await {
            Ok(gas) => coin_gas_limit(self.sender.chain_id, gas),
            Err(RpcError::Rejected { .. }) => MIN_COIN_GAS,
            Err(error) => return Err(error),
        };
        let mut priced = budget.price(call.clone(), gas, terms);
        if priced.is_err() && is_withheld {
            // The attempt cannot be outbid. This takes its place if the mempools drop it.
            priced = budget.price(call, gas, PriceTerms { replaced: None, ..terms });
        }

        match priced {
            Ok(priced) => step.plan.drafts.push(self.draft(None, &priced.at(nonce))),
            // A deposit address has only the gas for its payment, at the price of that time.
            Err(obstacle @ Obstacle { top_up: Some(_), .. }) if self.main.is_some() => {
                if let Some(job) = slot.and_then(|slot| slot.job) {
                    obstacle.report(job, &mut step.plan);
                }
            }
            Err(Obstacle { detail, .. }) => tracing::debug!(
                target: LOG_TARGET,
                nonce,
                detail,
                "cannot cancel a nonce"
            ),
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
            let nonce = UnsignedTransaction::decode(&record.transaction).map(|it| it.nonce);
            let age_ms = record.age_ms(step.work.now_ms);
            if nonce.is_none_or(|nonce| nonce < step.head.mined) {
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
