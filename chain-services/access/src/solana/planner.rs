//! Builds the next attempt of each round.

mod amounts;

use std::collections::{BTreeMap, btree_map::Entry};

use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset},
    payload::round_id,
    solana::{
        LAMPORTS_PER_SIGNATURE, TokenProgram, associated_token_account,
        attempt::{MIN_COMPUTE_UNITS, SolanaOptions, SolanaToken, solana_attempt},
        marker::MARKER_LAMPORTS,
    },
};

use super::{
    MIN_BALANCE, SolanaDriver,
    fees::MarketPrice,
    marker_address, marker_of,
    message::{AttemptTerms, fee},
    node::{Mint, Simulation},
    progress::next_number,
};
use crate::{
    driver::{Draft, Job, Plan, Problem, Progress, Workload},
    obstacle::{CoinUnit, Obstacle, saturating_u64},
    rpc::RpcError,
};

/// The most drafts of one step. All must be signed and sent before their blockhash expires.
const MAX_DRAFTS: usize = 32;
/// The compute unit limit of a simulation.
const SIMULATED_UNITS: u32 = 400_000;
/// The longest pause between two plans while an attempt is in flight. Leaders drop transactions,
/// and a blockhash lasts less than a minute.
const IN_FLIGHT_PAUSE_MS: u64 = 8_000;
/// The lamports that a top-up adds, so that the deposit address can pay to reclaim its marker.
const RECLAIM_FEE: u64 = 4 * LAMPORTS_PER_SIGNATURE;

/// The funds that earlier attempts leave for the next one.
#[derive(Default)]
struct Budget {
    lamports: u64,
    /// The mints read in this step, with the sender's balances.
    tokens: BTreeMap<Asset, TokenBalance>,
    /// The tokens that attempts in flight will spend, by mint.
    reserved_tokens: BTreeMap<Asset, u64>,
    /// The lamports that token transfers lack.
    shortfall: u64,
}

/// The sender's balance of a token.
#[derive(Clone, Copy)]
struct TokenBalance {
    mint: Mint,
    amount: u64,
}

/// A job that needs an attempt with this number.
struct DueJob<'a> {
    job: &'a Job,
    number: u8,
}

/// A job whose newest attempt can still land, for this fee.
struct InFlight<'a> {
    job: &'a Job,
    fee: u64,
}

/// An attempt that lacks only its blockhash.
struct PricedAttempt<'a> {
    job: &'a Job,
    number: u8,
    token: Option<SolanaToken>,
    unit_limit: u32,
    unit_price: u64,
}

/// Returns the most rent that a new token account needs.
const fn token_account_rent(program: TokenProgram) -> u64 {
    match program {
        // 165 bytes.
        TokenProgram::Token => 2_039_280,
        // 256 bytes, which covers the extensions that a mint can require.
        TokenProgram::Token2022 => 2_672_640,
    }
}

impl Budget {
    fn reserve(&mut self, job: &Job, lamports: u64) {
        let amount = saturating_u64(job.payment.amount);
        self.lamports = self.lamports.saturating_sub(lamports);
        if job.payment.asset == Asset::Native {
            self.lamports = self.lamports.saturating_sub(amount);
        } else {
            let reserved = self.reserved_tokens.entry(job.payment.asset).or_default();
            *reserved = reserved.saturating_add(amount);
        }
    }

    /// Checks that the sender can pay a job and `costs` in lamports, and is then empty or has its
    /// minimum balance. Adds what a token transfer lacks to the shortfall.
    fn check(&mut self, job: &Job, costs: u64) -> Result<(), Obstacle> {
        let balance = self.lamports;
        let is_native = job.payment.asset == Asset::Native;
        let amount = if is_native { saturating_u64(job.payment.amount) } else { 0 };
        let spent = amount.saturating_add(costs);
        let needed = spent.saturating_add(MIN_BALANCE);
        if balance == spent || balance >= needed {
            return Ok(());
        }

        if !is_native {
            self.shortfall = self.shortfall.saturating_add(needed.saturating_sub(balance));
        }
        let problem = if amount > balance { Problem::NoFunds } else { Problem::NoGas };
        let balance = CoinUnit::SOL.format_u64(balance);
        let needed = CoinUnit::SOL.format_u64(needed);
        let detail = format!(
            "the sender has {balance} and needs {needed}, including the marker, fee, rent and its own minimum balance; fund it"
        );
        Err(Obstacle::new(problem, detail))
    }
}

impl SolanaDriver {
    pub(super) async fn plan_attempts(&self, work: &Workload) -> Result<Plan, RpcError> {
        let mut plan = Plan::default();
        let (mut due, in_flight) = self.due_jobs(work, &mut plan).await?;
        if !in_flight.is_empty() {
            plan.next_plan_at = Some(work.monotonic_now.plus_ms(IN_FLIGHT_PAUSE_MS));
        }

        let capacity = self.account.settings.max_in_flight.saturating_sub(in_flight.len());
        let queued =
            Obstacle::new(Problem::Queued, "earlier transfers of the sender are being sent; wait");
        if due.is_empty() || capacity == 0 {
            queued.report_all(due.iter().map(|due| due.job), &mut plan);
            return Ok(plan);
        }

        let lamports = self.node.lamports(self.sender).await?.amount;
        let mut budget = Budget { lamports, ..Budget::default() };
        for InFlight { job, fee } in &in_flight {
            budget.reserve(job, fee.saturating_add(MARKER_LAMPORTS));
        }

        let price = self.market_price().await?;
        // Rounds that have started come first.
        due.sort_by_key(|due| due.number == 0);
        let mut priced = Vec::new();
        for DueJob { job, number } in due {
            if priced.len() >= capacity.min(MAX_DRAFTS) {
                queued.report(job, &mut plan);
                continue;
            }
            match self.price_attempt(job, number, price, &mut budget).await {
                Ok(attempt) => priced.push(attempt),
                Err(obstacle) => obstacle.report_for_token_top_up(job, &mut plan),
            }
        }
        if budget.shortfall > 0 {
            plan.top_up = Some(Amount::from_u64(budget.shortfall.saturating_add(RECLAIM_FEE)));
        }

        if priced.is_empty() {
            return Ok(plan);
        }

        let blockhash = self.node.blockhash().await?;
        for PricedAttempt { job, number, token, unit_limit, unit_price } in priced {
            match self.message(job, token, SolanaOptions { blockhash, unit_limit, unit_price }) {
                Ok(transaction) => {
                    let marker = marker_of(job);
                    let key = round_id(&job.id, job.round);
                    plan.cleanups.push((marker.reclaimable_from_ms(), marker.seed().into()));
                    plan.drafts.push(Draft { transaction, number, claims: vec![(job.id, key)] });
                }
                Err(obstacle) => obstacle.report(job, &mut plan),
            }
        }
        Ok(plan)
    }

    /// Returns the jobs that need an attempt, and those in flight.
    async fn due_jobs<'a>(
        &self,
        work: &'a Workload,
        plan: &mut Plan,
    ) -> Result<(Vec<DueJob<'a>>, Vec<InFlight<'a>>), RpcError> {
        let mut due = Vec::new();
        let mut in_flight = Vec::new();
        let mut validity = BTreeMap::new();
        for job in &work.jobs {
            if job.progress == Progress::Used {
                self.report_used_marker(job, plan);
            }
            if job.progress != Progress::Pending {
                continue;
            }

            if let Some(newest) = job.attempts.last()
                && (newest.signed().is_some() || !job.may_attempt)
                && let Some(terms) = AttemptTerms::parse(&newest.transaction)
            {
                let is_valid = match validity.entry(terms.blockhash) {
                    Entry::Occupied(known) => *known.get(),
                    Entry::Vacant(new) => *new.insert(self.node.is_valid(terms.blockhash).await?),
                };
                if is_valid {
                    in_flight.push(InFlight { job, fee: terms.fee });
                    continue;
                }
            }

            if job.may_attempt
                && let Some(number) = next_number(job)
            {
                due.push(DueJob { job, number });
            }
        }
        Ok((due, in_flight))
    }

    /// Blocks a job whose marker exists, although no attempt is known to have created it.
    fn report_used_marker(&self, job: &Job, plan: &mut Plan) {
        let marker = marker_address(job, self.sender);
        let detail = if job.has_lost_signature || job.has_signed_attempt() {
            format!(
                "the transfer may be paid, but the endpoints do not show which transaction created marker {marker}; use endpoints with full history, and do not pay again"
            )
        } else if job.attempts.is_empty() {
            format!(
                "marker {marker} exists, so no further attempt can pay; look up the transaction that created it, which may have paid the transfer"
            )
        } else {
            return;
        };
        Obstacle::new(Problem::ConflictKeyUsed, detail).report(job, plan);
    }

    /// Checks the recipient, the funds and the fee of an attempt, and reserves the funds.
    async fn price_attempt<'a>(
        &self,
        job: &'a Job,
        number: u8,
        market: MarketPrice,
        budget: &mut Budget,
    ) -> Result<PricedAttempt<'a>, Obstacle> {
        let (token, rent) = match job.payment.asset {
            Asset::SplMint(mint) => {
                let (mint, rent) = self.check_token(job, Address::from_bytes(mint), budget).await?;
                (Some(SolanaToken { program: mint.program, decimals: mint.decimals }), rent)
            }
            _ => (None, 0),
        };

        let deposits = rent.saturating_add(MARKER_LAMPORTS);
        let price = |unit_limit| market.unit_price(unit_limit, number, saturating_u64(job.fee_cap));
        // A failed simulation would not say which funds are missing.
        let lowest_fee = fee(MIN_COMPUTE_UNITS, price(MIN_COMPUTE_UNITS)?);
        budget.check(job, deposits.saturating_add(lowest_fee))?;

        if self.node.is_owned_by_token_program(job.payment.recipient).await? {
            let detail = "the recipient is a token account or a mint, and funds sent to it would be lost; cancel the transfer and pay the owner's address";
            return Err(Obstacle::new(Problem::WouldRevert, detail));
        }

        // The endpoint replaces the blockhash.
        let options =
            SolanaOptions { blockhash: [1; 32], unit_limit: SIMULATED_UNITS, unit_price: 0 };
        let units = match self.node.simulate(&self.message(job, token, options)?).await? {
            Simulation::Succeeded { units } => units,
            Simulation::Failed(error) => {
                let minimum = CoinUnit::SOL.format_u64(MIN_BALANCE);
                let detail = format!(
                    "the simulation failed; check for a frozen token account, a transfer hook, or a new recipient that gets less than the rent-exempt minimum of at most {minimum}: {error}"
                );
                return Err(Obstacle::new(Problem::WouldRevert, detail));
            }
        };

        let unit_limit = units.saturating_add(units / 4).clamp(MIN_COMPUTE_UNITS, SIMULATED_UNITS);
        let unit_price = price(unit_limit)?;
        let costs = deposits.saturating_add(fee(unit_limit, unit_price));
        budget.check(job, costs)?;
        budget.reserve(job, costs);
        Ok(PricedAttempt { job, number, token, unit_limit, unit_price })
    }

    /// Checks the token balance. Returns the mint, and the rent if the recipient has no account.
    async fn check_token(
        &self,
        job: &Job,
        address: Address,
        budget: &mut Budget,
    ) -> Result<(Mint, u64), Obstacle> {
        let TokenBalance { mint, amount: balance } = match budget.tokens.entry(job.payment.asset) {
            Entry::Occupied(known) => *known.get(),
            Entry::Vacant(entry) => {
                let mint = self.node.mint(address).await?.ok_or_else(|| {
                    let detail = format!("{address} is not a mint on this cluster; cancel the transfer and check the policy's asset");
                    Obstacle::new(Problem::WouldRevert, detail)
                })?;
                let amount = self.node.tokens(self.sender, mint).await?.amount;
                *entry.insert(TokenBalance { mint, amount })
            }
        };

        let reserved = budget.reserved_tokens.get(&job.payment.asset).copied().unwrap_or(0);
        let balance = balance.saturating_sub(reserved);
        let amount = job.payment.amount;
        if Amount::from_u64(balance) < amount {
            return Err(Obstacle::no_funds(job, Amount::from_u64(balance)));
        }

        let has_account =
            match associated_token_account(&job.payment.recipient, &address, mint.program) {
                Some(account) => self.node.lamports(account).await?.amount > 0,
                None => false,
            };
        Ok((mint, if has_account { 0 } else { token_account_rent(mint.program) }))
    }

    fn message(
        &self,
        job: &Job,
        token: Option<SolanaToken>,
        options: SolanaOptions,
    ) -> Result<Vec<u8>, Obstacle> {
        let detail = "no Solana transaction can pay this amount of this asset; cancel the transfer";
        solana_attempt(self.sender, &marker_of(job), &job.payment, token, options)
            .ok_or_else(|| Obstacle::new(Problem::WouldRevert, detail))
    }
}
