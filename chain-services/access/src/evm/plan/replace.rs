//! Replaces attempts that were refused, are rejected or have waited too long. A replacement keeps
//! its nonce, so it is safe whatever the endpoints say.

use alloy_rpc_types_eth::BlockNumberOrTag;
use quorate_policy::ethereum::decoder::attempt::MIN_TOKEN_GAS;

use super::{
    Planner, Step,
    budget::PriceTerms,
    gas::{GasLimits, checked_gas_limits},
};
use crate::{
    driver::Job,
    evm::{
        nonces::Slot,
        transaction::{UnsignedTransaction, to_u256},
    },
    obstacle::Obstacle,
    rpc::{ErrorClass, RpcError},
    time::to_ms,
};

/// The age, in poll intervals, from which an accepted attempt is looked for in the mempool.
const MEMPOOL_CHECK_STEPS: u32 = 4;

/// The successor of an attempt.
enum Replacement {
    Draft(UnsignedTransaction),
    /// It would do no better than the attempt.
    NoBetter,
    Blocked(Obstacle),
}

impl Planner {
    /// Passes on the rejections that concern all accounts of the chain.
    pub(super) fn note_rejections(step: &Step<'_>) {
        for (class, transaction) in step.slots.values().filter_map(Slot::rejection) {
            match class {
                ErrorClass::Underpriced => {
                    step.chain.tracker.note_underpriced(transaction.fees.priority());
                }
                ErrorClass::Unsupported => step.chain.note_legacy_only(),
                _ => {}
            }
        }
    }

    pub(super) async fn replace(&mut self, step: &mut Step<'_>) -> Result<(), RpcError> {
        // Only the lowest rejected nonce searches for terms that the endpoints accept. The others
        // cannot be mined before it, and then need one replacement each.
        let searching = step.slots.iter().find(|(_, slot)| slot.has_invalid_attempt());
        let searching = searching.filter(|(_, slot)| !slot.is_accepted());

        let slots = step.slots;
        for (nonce, slot) in slots.range(..=searching.map_or(u64::MAX, |(nonce, _)| *nonce)) {
            let Some(job) = slot.job else { continue };
            let newest = slot.attempts.iter().rfind(|(record, _)| !record.is_cancellation());
            let Some((_, newest)) = newest else { continue };
            let is_due =
                self.is_overdue(*nonce, step.work.monotonic_now) || slot.rejection().is_some();
            if !job.may_attempt || slot.is_cancelled() || !is_due {
                continue;
            }

            match self.replacement(step, job, slot, newest).await? {
                Replacement::Draft(transaction) => {
                    step.plan.drafts.push(self.draft(Some(job), &transaction));
                    step.plan.skipped_broadcasts.extend(slot.signed().map(|(record, _)| record.id));
                }
                Replacement::NoBetter => {}
                Replacement::Blocked(obstacle) => obstacle.report(job, &mut step.plan),
            }
        }

        let signed_at = self.history.signed_at(step.head.next_nonce);
        let due_at = signed_at.map(|at| at.plus_ms(to_ms(self.settings.replace_after)));
        step.plan.next_plan_at = due_at.filter(|at| *at > step.work.monotonic_now);
        Ok(())
    }

    /// Prices the successor of a job's newest attempt. It gets one if it is rejected for terms that
    /// can be mended, or if it is overdue and either underpriced or the next to be mined.
    async fn replacement(
        &mut self,
        step: &mut Step<'_>,
        job: &Job,
        slot: &Slot<'_>,
        newest: &UnsignedTransaction,
    ) -> Result<Replacement, RpcError> {
        let Step { reader, head, .. } = *step;
        let call = &newest.call;
        let is_next = newest.nonce == head.next_nonce;
        let is_overdue = self.is_overdue(newest.nonce, step.work.monotonic_now);
        let rejection = slot.rejection().map(|(class, _)| class);

        let max_fee = step.work.max_fee;
        let budget = step.budget().await?;
        if is_next && let Err(obstacle) = budget.check_gas(slot.max_cost()) {
            return Ok(Replacement::Blocked(obstacle));
        }

        if is_next && rejection == Some(ErrorClass::InsufficientFunds) {
            // The rejection may be older than a top-up. It counts once a rebroadcast, which follows
            // each step, has met the same balance.
            let coins = budget.coins();
            let is_confirmed = self.rejected_balance.replace(coins) == Some(coins);
            if is_confirmed && let Some(obstacle) = budget.unknown_fee(call, max_fee) {
                return Ok(Replacement::Blocked(obstacle));
            }
        }

        let is_underpriced =
            slot.signed_fees().is_none_or(|fees| budget.market.is_underpriced(fees));
        let lacks_gas = rejection == Some(ErrorClass::GasTooLow);
        let is_needed = match rejection {
            Some(ErrorClass::Underpriced | ErrorClass::GasTooLow) => true,
            Some(ErrorClass::Unsupported) if newest.fees.tip.is_some() => true,
            Some(ErrorClass::BelowBaseFee) => is_underpriced,
            _ => is_underpriced && is_overdue,
        };
        // A well-priced attempt that only waits for a lower nonce gains nothing from a higher fee.
        if !(is_needed || (is_next && is_overdue)) {
            return Ok(Replacement::NoBetter);
        }

        let terms = PriceTerms::replacing(slot, to_u256(job.fee_cap));
        // The newest limit of a token transfer may include padding that its successor omits.
        let lowest_gas = if call.input.is_empty() { newest.gas } else { MIN_TOKEN_GAS };
        if !is_next && let Err(obstacle) = budget.quote(call, lowest_gas, terms) {
            return Ok(Replacement::Blocked(obstacle));
        }

        let chain_id = self.sender.chain_id;
        let limits = match reader.estimate_gas(call, head.height).await {
            Ok(used) => checked_gas_limits(reader, chain_id, call, used, head.height).await?.ok(),
            Err(RpcError::Rejected { .. }) => None,
            Err(error) => return Err(error),
        };
        // The nonce must be used even if the call now fails, so the old limit then stays.
        let limits = limits.unwrap_or_else(|| GasLimits::exactly(newest.gas));
        let mut gas = budget.choose_gas(call, limits, terms);
        if lacks_gas && gas <= newest.gas {
            // Either the need has fallen again and a rebroadcast succeeds, or the estimate is wrong.
            let needed = newest.gas.saturating_add(1);
            match checked_gas_limits(reader, chain_id, call, needed, head.height).await? {
                Ok(raised) if is_overdue => gas = raised.least,
                _ => return Ok(Replacement::NoBetter),
            }
        }

        Ok(match budget.price(call.clone(), gas, terms) {
            Ok(priced) => Replacement::Draft(priced.at(newest.nonce)),
            Err(obstacle) if is_needed => Replacement::Blocked(obstacle),
            Err(_) => Replacement::NoBetter,
        })
    }

    /// Lists the attempts whose rebroadcast would change nothing, so that the calls of a stuck
    /// account do not grow with its transfers.
    pub(super) async fn skip_broadcasts(&self, step: &mut Step<'_>) -> Result<(), RpcError> {
        let wait_ms = to_ms(self.settings.poll_interval.saturating_mul(MEMPOOL_CHECK_STEPS));
        let is_old = |at| step.work.monotonic_now.ms_since(at) >= wait_ms;

        let mut accepted = Vec::new();
        let mut is_behind_rejection = false;
        for (nonce, slot) in step.slots {
            let mut signed = slot.signed().map(|(record, _)| record);
            let Some(newest) = signed.next_back() else { continue };
            if newest.is_accepted {
                step.plan.skipped_broadcasts.extend(signed.map(|outbid| outbid.id));
            }

            if is_behind_rejection && (newest.is_accepted || newest.rejection.is_some()) {
                step.plan.skipped_broadcasts.push(newest.id);
            } else if newest.is_accepted
                && *nonce > step.head.next_nonce
                && self.history.signed_at(*nonce).is_some_and(is_old)
            {
                accepted.push((*nonce, newest.id));
            }
            is_behind_rejection |= newest.rejection.is_some();
        }

        if accepted.len() > 1 {
            let pending = step.reader.nonce(BlockNumberOrTag::Pending).await?;
            let pooled = accepted.into_iter().filter(|(nonce, _)| *nonce < pending);
            step.plan.skipped_broadcasts.extend(pooled.map(|(_, id)| id));
        }
        Ok(())
    }
}
