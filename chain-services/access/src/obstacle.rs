//! The reason that a driver cannot build an attempt.

use quorate_policy::{
    amount::Amount,
    chain::{Asset, Chain, implementation},
    document::units::format::in_unit,
};

use crate::{
    driver::{Blocked, Job, Plan, Problem},
    rpc::RpcError,
};

/// A [`Problem`] with its details. Reporting it for a job adds a [`Blocked`] entry to the plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Obstacle {
    pub(crate) problem: Problem,
    /// The cause and the next step.
    pub(crate) detail: String,
    /// The amount of the coin that would remove it. Only the EVM driver states one.
    pub(crate) top_up: Option<Amount>,
}

impl Obstacle {
    /// Returns the obstacle of a job that must wait for one that is on hold.
    pub(crate) fn behind_relearnt(held: &Job) -> Self {
        let id = hex::encode(held.id);
        let detail =
            format!("it waits for transfer {id}; follow that one's next step, or cancel it");
        Self::new(Problem::BehindRelearnt, detail)
    }

    /// Returns the obstacle of a job whose sender has only this much of its asset left.
    pub(crate) fn no_funds(job: &Job, left: Amount) -> Self {
        let unit = job.unit.as_ref().map(|(name, decimals)| (name.as_str(), *decimals));
        let left = in_unit(unit, job.payment.asset, left);
        let needed = in_unit(unit, job.payment.asset, job.payment.amount);
        Self::new(
            Problem::NoFunds,
            format!("the sender has {left} left and needs {needed}; fund it"),
        )
    }

    pub(crate) fn new(problem: Problem, detail: impl Into<String>) -> Self {
        Self { problem, detail: detail.into(), top_up: None }
    }

    /// Lists the job as blocked.
    pub(crate) fn report(&self, job: &Job, plan: &mut Plan) {
        let detail = self.detail.clone();
        plan.blocked.push(Blocked { id: job.id, problem: self.problem, detail });
        if let Some(top_up) = self.top_up {
            plan.top_up.get_or_insert(top_up);
            plan.unfunded.push(job.id);
        }
    }

    pub(crate) fn report_all<'a>(&self, jobs: impl IntoIterator<Item = &'a Job>, plan: &mut Plan) {
        for job in jobs {
            self.report(job, plan);
        }
    }

    /// Lists the job as blocked, on a chain where only token transfers get a top-up.
    pub(crate) fn report_for_token_top_up(&self, job: &Job, plan: &mut Plan) {
        self.report(job, plan);
        if self.problem == Problem::NoGas && job.payment.asset != Asset::Native {
            plan.unfunded.push(job.id);
        }
    }
}

impl From<RpcError> for Obstacle {
    fn from(error: RpcError) -> Self {
        let problem = Problem::of_rpc_error(&error);
        Self::new(problem, format!("check the relayer's RPC endpoints: {error}"))
    }
}

/// The symbol and the decimals of a chain's coin, for the amounts in details.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CoinUnit {
    symbol: &'static str,
    decimals: u8,
}

impl CoinUnit {
    pub(crate) const BTC: Self = Self { symbol: "BTC", decimals: 8 };
    pub(crate) const SOL: Self = Self { symbol: "SOL", decimals: 9 };
    pub(crate) const TRX: Self = Self { symbol: "TRX", decimals: 6 };

    pub(crate) fn of_evm(chain: Chain) -> Self {
        Self { symbol: implementation(chain.family()).coin_symbol(chain), decimals: 18 }
    }

    pub(crate) fn format(self, amount: Amount) -> String {
        in_unit(Some((self.symbol, self.decimals)), Asset::Native, amount)
    }

    pub(crate) fn format_u64(self, amount: u64) -> String {
        self.format(Amount::from_u64(amount))
    }
}

/// Converts an amount for a chain with 64-bit balances. No account can afford a larger one.
pub(crate) fn saturating_u64(amount: Amount) -> u64 {
    amount.to_u64().unwrap_or(u64::MAX)
}
