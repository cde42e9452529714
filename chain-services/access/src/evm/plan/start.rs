//! Gives the lowest free nonces to the oldest transfers that would succeed.

use alloy_rpc_types_eth::BlockNumberOrTag;
use futures_util::future::join_all;

use super::{
    Planner, Step,
    gas::{self, GasLimits},
};
use crate::{
    driver::{Job, Problem},
    evm::transaction::Call,
    obstacle::Obstacle,
    rpc::RpcError,
    time::{MonotonicTime, to_ms},
};

/// The time for which a gas limit can show that a job is still blocked, in longest pauses.
const ESTIMATE_PAUSES: u64 = 5;

/// The last simulation of a job that has no nonce.
#[derive(Debug)]
pub(super) struct LastSimulation {
    gas: Result<GasLimits, Obstacle>,
    /// The time of the job's first simulation.
    first_at: MonotonicTime,
    expires_at: MonotonicTime,
}

impl Planner {
    pub(super) async fn start(&mut self, step: &mut Step<'_>) -> Result<(), RpcError> {
        let Step { reader, head, work, .. } = *step;
        let is_new = |job: &&Job| job.may_attempt && job.conflict_key.is_none();
        let mut jobs: Vec<&Job> = work.jobs.iter().filter(is_new).collect();
        let kept = jobs.iter().filter_map(|job| self.simulations.remove_entry(&job.id));
        self.simulations = kept.collect();
        // Blocked jobs come after the others, so that many of them hold up none.
        jobs.sort_by_key(|job| self.simulations.get(&job.id).map(|last| last.expires_at));

        let chain_id = self.sender.chain_id;
        let end = self.window_end(head);
        let free = self.history.free(step.slots, head.next_nonce..end).len();
        let mut simulations = Vec::new();
        let mut has_untried = false;
        for job in jobs {
            let Some(call) = Call::paying(&job.payment) else { continue };
            // A step simulates at most one job for each free nonce.
            let may_simulate = simulations.len() < free;
            let is_tried = self.simulations.contains_key(&job.id);
            if !may_simulate && !is_tried {
                has_untried = true;
            } else if let Some(obstacle) =
                self.known_obstacle(step, job, &call, may_simulate).await?
            {
                obstacle.report(job, &mut step.plan);
            } else if may_simulate {
                simulations.push(async move {
                    (job, gas::simulate(reader, chain_id, &call, head.height).await, call)
                });
            }
        }

        let mut ready = Vec::new();
        for (job, gas, call) in join_all(simulations).await {
            self.note_simulation(job, gas.clone(), work.monotonic_now);
            let budget = step.budget().await?;
            let terms = budget.first_terms(job);
            match gas.and_then(|gas| budget.start(job, call, gas, terms)) {
                Ok(priced) => ready.push((job, priced)),
                Err(obstacle) => obstacle.report(job, &mut step.plan),
            }
        }
        if has_untried && ready.len() < free {
            step.plan.next_plan_at = Some(work.monotonic_now);
        }

        if !ready.is_empty() {
            // The nonces below the pending count belong to transactions in the mempool.
            let pending = reader.nonce(BlockNumberOrTag::Pending).await?;
            let nonces = self.history.free(step.slots, head.next_nonce.max(pending)..end);
            for ((job, priced), nonce) in ready.into_iter().zip(nonces) {
                self.simulations.remove(&job.id);
                step.plan.drafts.push(self.draft(Some(job), &priced.at(nonce)));
            }
        }
        Ok(())
    }

    /// Finds the obstacles that need no new simulation, with calls that all jobs of a step share.
    async fn known_obstacle(
        &self,
        step: &mut Step<'_>,
        job: &Job,
        call: &Call,
        may_simulate: bool,
    ) -> Result<Option<Obstacle>, RpcError> {
        let Step { reader, head, work, .. } = *step;
        let asset = job.payment.asset;
        let last = self.simulations.get(&job.id);
        let last = last.filter(|last| !may_simulate || work.monotonic_now < last.expires_at);
        let gas = match last.map(|last| last.gas.clone()).transpose() {
            Ok(gas) => gas,
            Err(obstacle) => return Ok(Some(obstacle)),
        };

        let budget = step.budget().await?;
        match budget.read_token(reader, asset, head.height).await {
            // The token's code may cause the error, so it must not block other assets.
            Err(error @ RpcError::Rejected { .. })
                if work.jobs.iter().any(|other| other.payment.asset != asset) =>
            {
                let detail = format!("failed to read the balance of {asset}; retrying: {error}");
                return Ok(Some(Obstacle::new(Problem::of_rpc_error(&error), detail)));
            }
            result => result?,
        }

        if let Err(obstacle) = budget.check_funds(job) {
            return Ok(Some(obstacle));
        }
        let Some(gas) = gas else { return Ok(None) };
        Ok(budget.quote(call, gas.least, budget.first_terms(job)).err())
    }

    /// Keeps a result. A failure is kept longer as it lasts.
    fn note_simulation(&mut self, job: &Job, gas: Result<GasLimits, Obstacle>, now: MonotonicTime) {
        let first_at = self.simulations.get(&job.id).map_or(now, |last| last.first_at);
        let longest_ms = to_ms(self.longest_pause).saturating_mul(ESTIMATE_PAUSES);
        let lifetime_ms = match gas {
            Ok(_) => longest_ms,
            Err(_) => (now.ms_since(first_at) / 2).min(longest_ms),
        };
        let expires_at = now.plus_ms(lifetime_ms);
        self.simulations.insert(job.id, LastSimulation { gas, first_at, expires_at });
    }
}
