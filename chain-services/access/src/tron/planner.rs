//! Builds the transaction of each round. It cannot be replaced, so everything is checked first.
//! Amounts of TRX are in sun, its base unit.

mod amounts;

use std::collections::{BTreeMap, btree_map::Entry};

use quorate_policy::{amount::Amount, chain::Asset};

use super::{
    TronDriver,
    node::{Prices, Resources, Simulation},
    transaction::{Envelope, RoundTransaction, TronAddress, encode, id_of, transfer_call},
};
use crate::{
    driver::{Draft, Job, Plan, Problem, Progress, Workload},
    obstacle::{CoinUnit, Obstacle, saturating_u64},
    rpc::RpcError,
};

/// The life of a transaction. It outlasts most outages, and a lost one delays a retry this long.
const LIFETIME_MS: u64 = 6 * 60 * 60 * 1000;
/// The shortest life that is worth a round.
const MIN_LIFETIME_MS: u64 = 10_000;
/// The highest age of the reference block. Blocks solidify after about a minute.
const MAX_BLOCK_AGE_MS: u64 = 10 * 60 * 1000;
/// The bytes that the chain charges beyond `Transaction.raw`: its field header, the signature with
/// its header, and the result.
const OVERHEAD_BYTES: u64 = 3 + (2 + 65) + 64;
/// The number of token transfers without gas after which a step simulates no further ones.
const MAX_UNFUNDED: usize = 3;

/// The most that a transaction costs.
struct Cost {
    /// The TRX that it burns, in sun.
    fee: u64,
    /// The resources that the sender has after it.
    left: Resources,
}

/// The pending jobs of a step.
#[derive(Default)]
struct PendingJobs<'a> {
    /// Those that need their transaction.
    new: Vec<&'a Job>,
    /// Those whose transaction has not expired.
    in_flight: Vec<(&'a Job, RoundTransaction<'a>)>,
}

/// The funds that earlier transactions leave for the next one.
struct Budget {
    sun: u64,
    resources: Resources,
    /// The token balances read in this step.
    tokens: BTreeMap<TronAddress, Amount>,
    /// The tokens that transactions in flight will spend.
    reserved_tokens: BTreeMap<Asset, Amount>,
    /// The sun that token transfers lack.
    shortfall: u64,
    /// The number of those transfers.
    unfunded: usize,
    prices: Prices,
}

impl Budget {
    fn cost(&self, job: &Job, raw: &[u8], fee_limit: u64) -> Cost {
        let Self { prices, resources, .. } = self;
        let size = u64::try_from(raw.len()).unwrap_or(u64::MAX).saturating_add(OVERHEAD_BYTES);
        let bandwidth = resources.bandwidth.checked_sub(size);
        let energy = fee_limit.checked_div(prices.energy).unwrap_or(0);
        let burned = [
            if bandwidth.is_some() { 0 } else { size.saturating_mul(prices.byte) },
            if job.payment.memo.is_empty() { 0 } else { prices.memo },
            energy.saturating_sub(resources.energy).saturating_mul(prices.energy),
        ];
        let left = Resources {
            energy: resources.energy.saturating_sub(energy),
            bandwidth: bandwidth.unwrap_or(resources.bandwidth),
        };
        Cost { fee: burned.into_iter().fold(0, u64::saturating_add), left }
    }

    /// Checks that the sender can pay a job and its fee. Notes what a token transfer lacks.
    fn check(&mut self, job: &Job, fee: u64) -> Result<(), Obstacle> {
        let balance = self.sun;
        let needed = sun_of(job).saturating_add(fee);
        if needed <= balance {
            return Ok(());
        }

        if job.payment.asset != Asset::Native {
            self.unfunded = self.unfunded.saturating_add(1);
            self.shortfall = self.shortfall.saturating_add(needed.saturating_sub(balance));
        }
        let problem = if sun_of(job) > balance { Problem::NoFunds } else { Problem::NoGas };
        let balance = CoinUnit::TRX.format_u64(balance);
        let needed = CoinUnit::TRX.format_u64(needed);
        let fee = CoinUnit::TRX.format_u64(fee);
        let detail = format!(
            "the sender has {balance} and needs {needed}, including fees of up to {fee}; fund it"
        );
        Err(Obstacle::new(problem, detail))
    }

    fn reserve(&mut self, job: &Job, Cost { fee, left }: Cost) {
        self.resources = left;
        self.sun = self.sun.saturating_sub(fee).saturating_sub(sun_of(job));
        let reserved = self.reserved_tokens.entry(job.payment.asset).or_insert(Amount::ZERO);
        *reserved = reserved.saturating_add(job.payment.amount);
    }
}

/// Returns the TRX that a job pays.
fn sun_of(job: &Job) -> u64 {
    if job.payment.asset == Asset::Native { saturating_u64(job.payment.amount) } else { 0 }
}

fn draft(job: &Job, transaction: Vec<u8>) -> Draft {
    Draft { claims: vec![(job.id, id_of(&transaction))], transaction, number: 0 }
}

fn would_revert(cause: &str) -> Obstacle {
    Obstacle::new(Problem::WouldRevert, format!("{cause}; cancel the transfer"))
}

/// Blocks the jobs whose transaction is in an old block without a usable receipt.
fn report_unexplained(work: &Workload, plan: &mut Plan) {
    for job in work.jobs.iter().filter(|job| job.progress == Progress::Used) {
        let sent =
            job.attempts.iter().find(|sent| job.has_lost_signature || sent.signed().is_some());
        // A failed transaction is also `Used` until its block has solidified.
        if let Some(sent) = sent
            && work.now_ms.saturating_sub(sent.created_ms) > MAX_BLOCK_AGE_MS
        {
            let detail = "the transaction is in a block, and its receipt proves neither a payment nor a failure; look it up, and do not pay again";
            Obstacle::new(Problem::ConflictKeyUsed, detail).report(job, plan);
        }
    }
}

impl TronDriver {
    pub(super) async fn plan_attempts(&mut self, work: &Workload) -> Result<Plan, RpcError> {
        // Only a plan gets all open jobs; an inspection may get the mined ones alone.
        self.reads
            .expiry_failures
            .retain(|round, _| work.jobs.iter().any(|job| job.round_key() == *round));

        let mut plan = Plan::default();
        report_unexplained(work, &mut plan);
        let PendingJobs { new, in_flight } = self.pending_jobs(work, &mut plan);

        let capacity = self.account.settings.max_in_flight.saturating_sub(in_flight.len());
        let detail = "the sender has max_in_flight unmined transactions; wait";
        let queued = Obstacle::new(Problem::Queued, detail);
        if new.is_empty() || capacity == 0 {
            queued.report_all(new, &mut plan);
            return Ok(plan);
        }

        let (solid, prices) = self.terms().await?;
        if work.now_ms.saturating_sub(solid.timestamp_ms) > MAX_BLOCK_AGE_MS {
            let detail = "the latest solidified block is more than 10 minutes old; check that the endpoints are synchronised";
            Obstacle::new(Problem::ChainStalled, detail).report_all(new, &mut plan);
            return Ok(plan);
        }

        let mut budget = Budget {
            sun: self.node.account(self.sender).await?.unwrap_or_default().sun,
            resources: self.node.resources(self.sender).await?,
            tokens: BTreeMap::new(),
            reserved_tokens: BTreeMap::new(),
            shortfall: 0,
            unfunded: 0,
            prices,
        };
        for (job, transaction) in &in_flight {
            budget.reserve(job, budget.cost(job, transaction.bytes, transaction.fee_limit));
        }

        let draft_limit = plan.drafts.len().saturating_add(capacity);
        for job in new {
            if plan.drafts.len() >= draft_limit {
                queued.report(job, &mut plan);
                continue;
            }

            self.last_timestamp_ms = work.now_ms.max(self.last_timestamp_ms.saturating_add(1));
            let envelope = Envelope {
                reference_block: solid.id,
                timestamp_ms: self.last_timestamp_ms,
                expiration_ms: job.expires_ms.min(work.now_ms.saturating_add(LIFETIME_MS)),
                fee_limit: 0,
            };
            match self.build(job, envelope, &mut budget).await {
                Ok(transaction) => plan.drafts.push(draft(job, transaction)),
                Err(obstacle) => obstacle.report_for_token_top_up(job, &mut plan),
            }
        }

        if budget.shortfall > 0 {
            plan.top_up = Some(Amount::from_u64(budget.shortfall));
        }
        Ok(plan)
    }

    /// Sorts the pending jobs, and drafts again each transaction that lacks its signature.
    fn pending_jobs<'a>(&self, work: &'a Workload, plan: &mut Plan) -> PendingJobs<'a> {
        let is_alive = |until_ms: u64| until_ms >= work.now_ms.saturating_add(MIN_LIFETIME_MS);
        let mut pending = PendingJobs::default();
        for job in work.jobs.iter().filter(|job| job.progress == Progress::Pending) {
            if let Some(failure) = self.reads.expiry_failures.get(&job.round_key()) {
                Obstacle::from(failure.error.clone()).report(job, plan);
            }

            match RoundTransaction::of(job) {
                Some(transaction) if transaction.expiration_ms > work.now_ms => {
                    if !job.has_signed_attempt()
                        && job.may_attempt
                        && is_alive(transaction.expiration_ms)
                    {
                        plan.drafts.push(draft(job, transaction.bytes.to_vec()));
                    }
                    pending.in_flight.push((job, transaction));
                }
                None if job.may_attempt && is_alive(job.expires_ms) => pending.new.push(job),
                _ => {}
            }
        }
        pending
    }

    /// Builds a job's transaction, and reserves its funds.
    async fn build(
        &self,
        job: &Job,
        envelope: Envelope,
        budget: &mut Budget,
    ) -> Result<Vec<u8>, Obstacle> {
        let recipient = TronAddress::of(job.payment.recipient);
        let recipient = recipient.ok_or_else(|| would_revert("the recipient is not on Tron"))?;
        let mut energy_fee = 0;
        let mut activation_fee = 0;
        if let Some(token) = TronAddress::of_token(job.payment.asset) {
            let energy = self.estimate_energy(job, token, recipient, budget).await?;
            energy_fee = energy.saturating_mul(budget.prices.energy);
        } else if sun_of(job) <= budget.sun {
            // An unfunded transfer is refused below. A long queue of them must not cost a call each.
            activation_fee = self.activation_fee(recipient, budget.prices).await?;
        }

        let fee_limit = self.fee_limit(job, envelope, energy_fee)?;
        let transaction = self.encode(job, Envelope { fee_limit, ..envelope })?;

        let mut cost = budget.cost(job, &transaction, fee_limit);
        cost.fee = cost.fee.saturating_add(activation_fee);
        budget.check(job, cost.fee)?;
        budget.reserve(job, cost);
        Ok(transaction)
    }

    fn encode(&self, job: &Job, envelope: Envelope) -> Result<Vec<u8>, Obstacle> {
        let encoded = encode(self.sender, &job.payment, envelope);
        encoded.ok_or_else(|| would_revert("no Tron transaction can pay this amount"))
    }

    /// Returns the most that the transaction may spend on energy: the estimate with a margin, as far
    /// as the cap leaves room beside the other fees.
    fn fee_limit(&self, job: &Job, envelope: Envelope, estimate: u64) -> Result<u64, Obstacle> {
        let cap = saturating_u64(job.fee_cap);
        let wanted = self.with_margin(job, estimate).min(cap).min(i64::MAX.unsigned_abs());
        let other_fees = self.other_fees(job, Envelope { fee_limit: wanted, ..envelope })?;
        let needed = estimate.saturating_add(other_fees);
        if needed > cap {
            let needed = CoinUnit::TRX.format_u64(needed);
            let cap = CoinUnit::TRX.format_u64(cap);
            let detail = format!(
                "the fee of up to {needed} is above the cap of {cap}; cancel the transfer, and choose a higher cap"
            );
            return Err(Obstacle::new(Problem::FeeAboveCap, detail));
        }
        Ok(wanted.min(cap.saturating_sub(other_fees)))
    }

    /// Doubles an energy fee, because a token transfer costs about that much if the recipient's
    /// balance has become zero by then. A sweep gets only a fifth more, because the unused part of
    /// its top-up stays behind.
    fn with_margin(&self, job: &Job, estimate: u64) -> u64 {
        let is_sweep = job.payment.recipient.to_string() == self.account.main.address;
        estimate.saturating_add(if is_sweep { estimate / 5 } else { estimate })
    }

    /// Returns the fees that nodes count besides energy: for bandwidth, a memo and a new account.
    fn other_fees(&self, job: &Job, envelope: Envelope) -> Result<u64, Obstacle> {
        let decoded = self.account.wallet.decode(&self.encode(job, envelope)?);
        let decoded = decoded.map_err(|error| would_revert(&error.to_string()))?;
        Ok(saturating_u64(decoded.fee_max).saturating_sub(envelope.fee_limit))
    }

    /// Checks the recipient of TRX, and returns the fee for creating its account.
    async fn activation_fee(
        &self,
        recipient: TronAddress,
        prices: Prices,
    ) -> Result<u64, Obstacle> {
        if recipient == self.sender {
            return Err(would_revert("Tron refuses a transfer of TRX to its sender"));
        }
        match self.node.account(recipient).await? {
            Some(account) if account.is_contract => Err(would_revert(
                "the recipient is a contract, which a plain transfer of TRX would not call",
            )),
            Some(_) => Ok(0),
            None => Ok(prices.new_account),
        }
    }

    /// Checks the token balance and simulates the transfer.
    async fn estimate_energy(
        &self,
        job: &Job,
        token: TronAddress,
        recipient: TronAddress,
        budget: &mut Budget,
    ) -> Result<u64, Obstacle> {
        let amount = job.payment.amount;
        let reserved =
            budget.reserved_tokens.get(&job.payment.asset).copied().unwrap_or(Amount::ZERO);
        let balance = match budget.tokens.entry(token) {
            Entry::Occupied(known) => *known.get(),
            Entry::Vacant(new) => *new.insert(self.node.token_balance(token, self.sender).await?),
        };
        let balance = balance.saturating_sub(reserved);
        if balance < amount {
            return Err(Obstacle::no_funds(job, balance));
        }

        if budget.unfunded >= MAX_UNFUNDED {
            let detail =
                "the sender lacks the TRX for the fees of earlier token transfers; fund it";
            return Err(Obstacle::new(Problem::NoGas, detail));
        }

        match self.node.simulate(self.sender, token, &transfer_call(recipient, amount)).await? {
            Simulation::Succeeded { energy: 0, .. } => {
                Err(RpcError::Invalid("the simulation reports no energy".to_owned()).into())
            }
            Simulation::Succeeded { energy, .. } => Ok(energy),
            Simulation::Failed(cause) => {
                let detail = format!(
                    "the simulation failed; check whether the token is paused or blocks an address: {cause}"
                );
                Err(Obstacle::new(Problem::WouldRevert, detail))
            }
        }
    }
}
