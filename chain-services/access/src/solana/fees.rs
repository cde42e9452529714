//! Chooses the price of a compute unit, in micro-lamports. It never exceeds a transfer's fee cap.

use quorate_policy::solana::LAMPORTS_PER_SIGNATURE;

use super::message::{fee, max_unit_price};
use crate::{
    driver::Problem,
    obstacle::{CoinUnit, Obstacle},
    rpc::reached_by,
};

/// The lowest price that Helius recommends (helius-labs/atlas-priority-fee-estimator,
/// `src/rpc_server.rs`).
const MIN_OFFER: u64 = 10_000;

/// The current prices of a cluster.
#[derive(Clone, Copy, Debug)]
pub(super) struct MarketPrice {
    /// The price below which a transaction is not worth one of a round's few attempts.
    required: u64,
    /// The price of a first attempt whose cap allows it.
    pub(super) offer: u64,
}

impl MarketPrice {
    /// Evaluates the lowest prices of recent blocks (anza-xyz/agave,
    /// `runtime/src/prioritization_fee_cache.rs`). One free transaction makes a block's zero, so
    /// their median is too low an offer.
    pub(super) fn of(mut samples: Vec<u64>, min_fee_rate: u64) -> Self {
        samples.sort_unstable();
        let percentile = |percent: usize| {
            let sample = samples.get(samples.len().saturating_mul(percent) / 100);
            sample.copied().unwrap_or(0).max(min_fee_rate)
        };
        Self { required: percentile(50), offer: percentile(90).max(MIN_OFFER) }
    }

    /// Returns the highest prices that a quorum reaches. Each is ranked by itself, so that an
    /// endpoint cannot pair a plausible one with an extreme one.
    pub(super) fn ranked(views: &[Self], quorum: usize) -> Option<Self> {
        Some(Self {
            required: reached_by(quorum, views.iter().map(|view| view.required))?,
            offer: reached_by(quorum, views.iter().map(|view| view.offer))?,
        })
    }

    /// Returns the offer, doubled for each earlier attempt, as far as the cap allows.
    pub(super) fn unit_price(
        self,
        unit_limit: u32,
        number: u8,
        fee_cap: u64,
    ) -> Result<u64, Obstacle> {
        if let Some(max) = max_unit_price(unit_limit, fee_cap)
            && max >= self.required
        {
            return Ok(self.offer.saturating_mul(2_u64.saturating_pow(number.into())).min(max));
        }

        let next_step = if fee_cap < LAMPORTS_PER_SIGNATURE {
            "cancel the transfer, and choose a higher cap"
        } else {
            "the relayer continues when fees fall"
        };
        let fee = CoinUnit::SOL.format_u64(fee(unit_limit, self.required));
        let fee_cap = CoinUnit::SOL.format_u64(fee_cap);
        let detail = format!("the fee of {fee} is above the cap of {fee_cap}; {next_step}");
        Err(Obstacle::new(Problem::FeeAboveCap, detail))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn market(price: u64) -> MarketPrice {
        MarketPrice::of(vec![price], 0)
    }

    #[test]
    fn the_fee_rises_with_each_attempt_and_stays_within_the_cap() {
        let price = |number| market(10_000).unit_price(60_001, number, 9_000).unwrap();
        assert_eq!(
            Vec::from_iter((0..8).map(|number| fee(60_001, price(number)))),
            [5_601, 6_201, 7_401, 9_000, 9_000, 9_000, 9_000, 9_000]
        );
        for (price, cap) in [(10_000, 5_600), (0, 4_999), (u64::MAX, 9_000)] {
            let obstacle = market(price).unit_price(60_001, 0, cap).unwrap_err();
            assert_eq!(obstacle.problem, Problem::FeeAboveCap);
        }
    }

    #[test]
    fn a_first_attempt_has_a_priority_fee_if_its_cap_allows_one() {
        let busy = MarketPrice::of([vec![50_000; 30], vec![0; 120]].concat(), 0);
        for (market, cap, price) in
            [(market(0), 9_000, 10_000), (busy, 9_000, 50_000), (busy, 5_000, 0)]
        {
            assert_eq!(market.unit_price(60_000, 0, cap), Ok(price));
        }
    }

    #[test]
    fn one_endpoint_cannot_raise_the_offer() {
        let lie = MarketPrice { required: 1, offer: u64::MAX };
        assert_eq!(MarketPrice::ranked(&[market(0), lie, market(2)], 2).unwrap().offer, 10_000);
    }
}
