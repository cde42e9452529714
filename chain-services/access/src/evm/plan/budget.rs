//! The funds that an account has left after its unmined transactions, and the prices it can offer.

use std::collections::BTreeMap;

use alloy_primitives::U256;
use quorate_policy::{amount::Amount, chain::Asset};

use super::{Slots, gas::GasLimits};
use crate::{
    driver::{Job, Problem},
    evm::{
        chain::ChainReader,
        extra_fees::ExtraFees,
        fees::{Fees, Market, raised},
        nonces::Slot,
        shared::SharedChain,
        transaction::{Call, UnsignedTransaction, to_amount, to_u256},
    },
    obstacle::{CoinUnit, Obstacle},
    rpc::RpcError,
};

/// The size of a top-up for a fee that only the chain knows, as a multiple of the gas that the
/// account has. A transfer gets few top-ups, so they must grow quickly.
const BLIND_TOP_UP_FACTOR: u64 = 4;

/// The bounds on the price of an attempt.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct PriceTerms {
    /// The highest total fee.
    pub(super) cap: U256,
    /// The fees of the attempts that it must outbid.
    pub(super) replaced: Option<Fees>,
    /// A tip that is known to be too low.
    pub(super) rejected_tip: Option<u128>,
    /// The cost of the attempts with the same nonce.
    pub(super) reserved: U256,
}

impl PriceTerms {
    pub(super) fn replacing(slot: &Slot<'_>, cap: U256) -> Self {
        Self {
            cap,
            replaced: slot.pooled_fees(),
            rejected_tip: slot.rejected_tip(),
            reserved: slot.max_cost(),
        }
    }
}

/// A transaction that lacks only its nonce.
#[derive(Debug)]
pub(super) struct PricedCall {
    call: Call,
    gas: u64,
    fees: Fees,
}

impl PricedCall {
    pub(super) fn at(self, nonce: u64) -> UnsignedTransaction {
        UnsignedTransaction { nonce, gas: self.gas, fees: self.fees, call: self.call }
    }
}

/// The prices and the unreserved funds of one step.
#[derive(Debug)]
pub(super) struct Budget {
    pub(super) market: Market,
    /// The tip that recent rejections call for.
    floor: u128,
    /// The allowance for the fees that one transaction pays besides gas.
    extra_fees: ExtraFees,
    /// `None` for a contract that is not a token.
    balances: BTreeMap<Asset, Result<Option<U256>, RpcError>>,
    reserved: BTreeMap<Asset, U256>,
    unit: CoinUnit,
}

impl Budget {
    /// Reads the prices and the coin balance at the block at which the slots are unmined.
    pub(super) async fn read(
        reader: &ChainReader,
        chain: &SharedChain,
        height: u64,
        slots: &Slots<'_>,
    ) -> Result<Self, RpcError> {
        let (market, extra_fees) = chain.prices(height).await?;
        let extra_fees = extra_fees.unwrap_or_default();
        let coins = reader.balance(Asset::Native, height).await?;
        let floor = chain.tracker.fee_floor();
        let balances = BTreeMap::from([(Asset::Native, Ok(coins))]);
        let unit = CoinUnit::of_evm(chain.chain);
        let mut budget =
            Self { market, floor, extra_fees, balances, reserved: BTreeMap::new(), unit };

        for slot in slots.values() {
            let gas = slot.attempts.iter().map(|(_, attempt)| attempt.gas).max();
            let extra = extra_fees.total(U256::from(gas.unwrap_or(0)));
            budget.reserve(Asset::Native, slot.max_cost().saturating_add(extra));
            if let Some(job) = slot.job.filter(|job| job.payment.asset != Asset::Native) {
                budget.reserve(job.payment.asset, to_u256(job.payment.amount));
            }
        }
        Ok(budget)
    }

    /// Reads a token's balance once in each step. A failure is kept too, and returned again.
    pub(super) async fn read_token(
        &mut self,
        reader: &ChainReader,
        token: Asset,
        height: u64,
    ) -> Result<(), RpcError> {
        if let std::collections::btree_map::Entry::Vacant(entry) = self.balances.entry(token) {
            entry.insert(reader.balance(token, height).await);
        }
        self.balances.get(&token).cloned().transpose().map(drop)
    }

    fn balance(&self, asset: Asset) -> Option<U256> {
        *self.balances.get(&asset)?.as_ref().ok()?
    }

    fn reserve(&mut self, asset: Asset, amount: U256) {
        let reserved = self.reserved.entry(asset).or_default();
        *reserved = reserved.saturating_add(amount);
    }

    fn available(&self, asset: Asset) -> Option<U256> {
        let reserved = self.reserved.get(&asset).copied().unwrap_or_default();
        Some(self.balance(asset)?.saturating_sub(reserved))
    }

    fn format(&self, wei: U256) -> String {
        self.unit.format(to_amount(wei))
    }

    fn no_gas(&self, missing: U256) -> Obstacle {
        let detail = format!("the sender lacks {} for the fee; fund it", self.format(missing));
        Obstacle { problem: Problem::NoGas, detail, top_up: Some(to_amount(missing)) }
    }

    pub(super) fn check_funds(&self, job: &Job) -> Result<(), Obstacle> {
        let asset = job.payment.asset;
        let amount = to_u256(job.payment.amount);
        match self.available(asset) {
            Some(available) if available >= amount => Ok(()),
            Some(available) => Err(Obstacle::no_funds(job, to_amount(available))),
            None => Err(Obstacle::new(
                Problem::WouldRevert,
                format!("{asset} is not an ERC-20 token on this chain"),
            )),
        }
    }

    pub(super) fn coins(&self) -> U256 {
        self.balance(Asset::Native).unwrap_or_default()
    }

    /// Checks that the account can still pay for the next transaction, which costs up to `cost`.
    pub(super) fn check_gas(&self, cost: U256) -> Result<(), Obstacle> {
        let balance = self.coins();
        if balance < cost { Err(self.no_gas(cost.saturating_sub(balance))) } else { Ok(()) }
    }

    /// Returns the obstacle of a call that the chain rejects for its funds, although they cover
    /// every known fee. Returns `None` once the account has `max_fee` to spare.
    pub(super) fn unknown_fee(&self, call: &Call, max_fee: Amount) -> Option<Obstacle> {
        let spare = self.coins().saturating_sub(call.value);
        let wanted = spare.saturating_mul(U256::from(BLIND_TOP_UP_FACTOR));
        let top_up = wanted.min(to_u256(max_fee).saturating_sub(spare));
        if top_up.is_zero() {
            return None;
        }

        let spare = self.format(spare);
        let detail = format!("the chain asks for more than {spare} in fees; fund the account");
        Some(Obstacle { problem: Problem::NoGas, detail, top_up: Some(to_amount(top_up)) })
    }

    /// Returns the padded gas limit if the cap and the account's coins pay for it at the full price.
    /// Padding must neither stop a payment, nor lower its price, nor enlarge a top-up.
    pub(super) fn choose_gas(&self, call: &Call, limits: GasLimits, terms: PriceTerms) -> u64 {
        let full = self.market.with_floor(self.floor, u128::MAX).offer(terms.replaced, u128::MAX);
        match self.quote(call, limits.padded, terms) {
            Ok((fees, _)) if Some(fees) == full => limits.padded,
            _ => limits.least,
        }
    }

    /// Returns the terms of a first attempt. A transfer whose own cap cannot beat the last rejected
    /// tip takes no nonce, because it would block those with the wallet's cap.
    ///
    /// The terms and the price use one floor, because other accounts raise the chain's during a step.
    pub(super) fn first_terms(&self, job: &Job) -> PriceTerms {
        // The floor is twice the rejected tip.
        let rejected_tip =
            (self.floor > 0 && job.payment.fee_cap.is_some()).then_some(self.floor / 2);
        PriceTerms { cap: to_u256(job.fee_cap), rejected_tip, ..PriceTerms::default() }
    }

    /// Prices the first attempt of a payment, and reserves its funds.
    pub(super) fn start(
        &mut self,
        job: &Job,
        call: Call,
        limits: GasLimits,
        terms: PriceTerms,
    ) -> Result<PricedCall, Obstacle> {
        let payment = &job.payment;
        self.check_funds(job)?;
        let gas = self.choose_gas(&call, limits, terms);
        let priced = self.price(call, gas, terms)?;
        if payment.asset != Asset::Native {
            self.reserve(payment.asset, to_u256(payment.amount));
        }
        Ok(priced)
    }

    /// Prices a call, and reserves its cost.
    pub(super) fn price(
        &mut self,
        call: Call,
        gas: u64,
        terms: PriceTerms,
    ) -> Result<PricedCall, Obstacle> {
        let (fees, cost) = self.quote(&call, gas, terms)?;
        self.reserve(Asset::Native, cost.saturating_sub(terms.reserved));
        Ok(PricedCall { call, gas, fees })
    }

    /// Returns the fees and the cost of a call, within its terms and the account's coins.
    pub(super) fn quote(
        &self,
        call: &Call,
        gas: u64,
        terms: PriceTerms,
    ) -> Result<(Fees, U256), Obstacle> {
        let PriceTerms { cap, replaced, rejected_tip, reserved } = terms;
        let extra = self.extra_fees.total(U256::from(gas));
        let per_gas = |total: U256| {
            total.checked_div(U256::from(gas)).map_or(0, |price| price.saturating_to::<u128>())
        };
        let total = |price: u128| U256::from(price).saturating_mul(U256::from(gas));

        let cap_per_gas = per_gas(cap.saturating_sub(extra));
        let market = self.market.with_floor(self.floor, cap_per_gas);
        let Some(wanted) = market.offer(replaced, cap_per_gas) else {
            let fee = self.format(total(market.price()).saturating_add(extra));
            let cap = self.format(cap);
            let detail =
                format!("the fee is now about {fee} and the cap is {cap}; waiting for lower fees");
            return Err(Obstacle::new(Problem::FeeAboveCap, detail));
        };

        if let Some(tip) = rejected_tip
            && wanted.priority() < raised(tip)
        {
            let tip = self.format(total(tip));
            let cap = self.format(cap);
            let detail =
                format!("a tip of {tip} is rejected and the cap is {cap}; waiting for lower fees");
            return Err(Obstacle::new(Problem::FeeAboveCap, detail));
        }

        // The extra fees of a replacement are reserved already.
        let fixed = if reserved.is_zero() { call.value.saturating_add(extra) } else { call.value };
        let funds = self.available(Asset::Native).unwrap_or_default().saturating_add(reserved);
        let affordable = per_gas(funds.saturating_sub(fixed)).min(cap_per_gas);
        if funds >= fixed
            && let Some(fees) = market.offer(replaced, affordable)
        {
            return Ok((fees, total(fees.max).saturating_add(fixed)));
        }
        Err(self.no_gas(total(wanted.max).saturating_add(fixed).saturating_sub(funds)))
    }
}
