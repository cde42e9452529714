//! Chooses the coins, change and fee of an attempt.

use ::bitcoin::{Amount, Script, TxOut};
use bdk_coin_select::{
    Candidate, ChangePolicy, CoinSelector, DrainWeights, FeeRate, Replace, Target, TargetFee,
    TargetOutputs,
};
use quorate_policy::bitcoin::MAX_RATE;

use super::coins::{Coin, total};
use crate::{
    driver::Problem,
    obstacle::{CoinUnit, Obstacle},
};

/// The most inputs of one attempt. Each takes a threshold signature.
pub(super) const MAX_INPUTS: usize = 200;
/// Bitcoin Core's traditional minimum relay rate and incremental rate. Many peers still apply them.
const MIN_RATE_PER_KVB: u64 = 1_000;

/// The requirements of an attempt. Amounts are in satoshi, and rates are per 1,000 virtual bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Spending<'a> {
    /// The payments. Without any, everything goes to the change output.
    pub(super) payments: &'a [TxOut],
    /// The coins that come first, in this order.
    pub(super) required: &'a [Coin],
    /// The other coins, largest first.
    pub(super) available: &'a [Coin],
    pub(super) witness_weight: u64,
    pub(super) change_script: &'a Script,
    pub(super) rate: u64,
    pub(super) fee_cap: u64,
    pub(super) replaces: Option<Replaced>,
}

/// The transaction that an attempt must outbid (BIP 125).
#[derive(Clone, Copy, Debug)]
pub(super) struct Replaced {
    pub(super) rate: u64,
    /// Its fee and the fees of its descendants.
    pub(super) fees: u64,
    pub(super) incremental_rate: u64,
}

/// The inputs and change of an attempt.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Selection {
    pub(super) coins: Vec<Coin>,
    pub(super) change: Option<u64>,
}

/// Returns the rate of a fee, per 1,000 virtual bytes.
pub(super) fn rate_of(fee: u64, weight: u64) -> u64 {
    fee.saturating_mul(1_000).checked_div(weight.div_ceil(4)).unwrap_or(u64::MAX)
}

fn fee_rate(per_kvb: u64) -> FeeRate {
    FeeRate::from_vb(per_kvb.clamp(MIN_RATE_PER_KVB, MAX_RATE.saturating_mul(900)), 1_000)
}

/// Returns the fee of a transaction with this many inputs and two outputs to `script`.
pub(super) fn estimate_fee(inputs: usize, witness_weight: u64, script: &Script, rate: u64) -> u64 {
    let candidates = vec![Candidate::new(0, witness_weight, true); inputs];
    let mut selector = CoinSelector::new(&candidates);
    selector.select_all();
    let output = TxOut::minimal_non_dust(script.to_owned()).weight().to_wu();
    let weight = selector.weight(TargetOutputs::fund_outputs([(output, 0); 2]), DrainWeights::NONE);
    weight.div_ceil(4).saturating_mul(rate.max(MIN_RATE_PER_KVB)).div_ceil(1_000)
}

impl Spending<'_> {
    /// Adds the smallest coin that suffices, or else the largest ones, which leaves as many coins as
    /// possible for concurrent batches.
    pub(super) fn select(&self) -> Result<Selection, Obstacle> {
        let amount =
            self.payments.iter().map(|output| output.value.to_sat()).fold(0, u64::saturating_add);
        let required = total(self.required);
        let balance = required.saturating_add(total(self.available));
        // The upper bound keeps the library's arithmetic from overflowing.
        if amount > balance || balance > Amount::MAX_MONEY.to_sat() {
            let balance = CoinUnit::BTC.format_u64(balance);
            let amount = CoinUnit::BTC.format_u64(amount);
            let detail = format!(
                "the sender has {balance} in spendable, confirmed coins, and needs {amount} and the fee; fund it"
            );
            return Err(Obstacle::new(Problem::NoFunds, detail));
        }

        let largest = self.available.get(..MAX_INPUTS).unwrap_or(self.available);
        let fits = |coin: &Coin| self.select_from(std::slice::from_ref(coin)).is_some();
        let smallest = self.available.partition_point(fits).checked_sub(1);
        let single = smallest.and_then(|index| self.available.get(index..=index));
        let selected = self.select_from(single.unwrap_or(largest));
        let (selection, weight) = selected.ok_or_else(|| self.shortfall(amount, balance))?;
        self.limit_fee(selection, amount, weight)
    }

    /// Selects at a rate of at least `floor`, unless the cap or the coins do not allow that.
    pub(super) fn select_above(&self, floor: u64) -> Result<Selection, Obstacle> {
        Self { rate: self.rate.max(floor), ..*self }.select().or_else(|_| self.select())
    }

    /// Selects the required coins and as many others as needed. Also returns the weight.
    fn select_from(&self, others: &[Coin]) -> Option<(Selection, u64)> {
        let coins: Vec<Coin> =
            self.required.iter().chain(others).take(MAX_INPUTS).copied().collect();
        let candidate = |coin: &Coin| Candidate::new(coin.value, self.witness_weight, true);
        let candidates: Vec<Candidate> = coins.iter().map(candidate).collect();
        let mut selector = CoinSelector::new(&candidates);
        for index in 0..self.required.len().min(coins.len()) {
            selector.select(index);
        }

        let outputs =
            self.payments.iter().map(|output| (output.weight().to_wu(), output.value.to_sat()));
        let target = Target {
            fee: TargetFee { rate: fee_rate(self.rate), replace: self.replaces.map(Replace::from) },
            outputs: TargetOutputs::fund_outputs(outputs),
        };

        let change = TxOut::minimal_non_dust(self.change_script.to_owned());
        let weights = DrainWeights {
            output_weight: change.weight().to_wu(),
            spend_weight: Candidate::new(0, self.witness_weight, true).weight,
            n_outputs: 1,
        };
        let policy = ChangePolicy::min_value(weights, change.value.to_sat());

        selector.select_until(|selected| {
            let has_output = !self.payments.is_empty() || selected.drain(target, policy).is_some();
            has_output && selected.is_target_met(target)
        })?;

        let drain = selector.drain(target, policy);
        let selection = Selection {
            coins: selector.apply_selection(&coins).copied().collect(),
            change: drain.is_some().then_some(drain.value),
        };
        Some((selection, selector.weight(target.outputs, drain.weights)))
    }

    fn shortfall(&self, amount: u64, balance: u64) -> Obstacle {
        if self.required.len().saturating_add(self.available.len()) > MAX_INPUTS {
            let detail = format!(
                "the sender's largest {MAX_INPUTS} coins do not cover the payment and its fee; consolidate them, or fund it"
            );
            return Obstacle::new(Problem::NoFunds, detail);
        }
        let rest = CoinUnit::BTC.format_u64(balance.saturating_sub(amount));
        let detail = format!(
            "the sender has only {rest} left for the fee, at {} satoshi per virtual byte; fund it",
            self.rate.div_ceil(1_000)
        );
        Obstacle::new(Problem::NoGas, detail)
    }

    /// Applies the fee cap. A replacement pays the cap if the network accepts that. A first attempt
    /// waits for lower fees, because the transfer can be cancelled until one is signed.
    fn limit_fee(
        &self,
        mut selection: Selection,
        amount: u64,
        weight: u64,
    ) -> Result<Selection, Obstacle> {
        let cap = self.fee_cap;
        let outputs = amount.saturating_add(selection.change.unwrap_or(0));
        let fee = total(&selection.coins).saturating_sub(outputs);
        if fee <= cap {
            return Ok(selection);
        }

        let outbids = |replaced: Replaced| {
            cap >= Replace::from(replaced).min_fee_to_do_replacement(weight)
                && rate_of(cap, weight) > replaced.rate
        };
        match (self.replaces, &mut selection.change) {
            (Some(replaced), Some(change)) if outbids(replaced) => {
                *change = change.saturating_add(fee.saturating_sub(cap));
                Ok(selection)
            }
            (Some(_), _) => {
                let cap = CoinUnit::BTC.format_u64(cap);
                let detail = format!(
                    "a replacement needs a fee above the cap of {cap}; the sent transaction can still confirm, so wait"
                );
                Err(Obstacle::new(Problem::FeeAboveCap, detail))
            }
            (None, _) => {
                let fee = CoinUnit::BTC.format_u64(fee);
                let cap = CoinUnit::BTC.format_u64(cap);
                let detail = format!(
                    "the fee of {fee} is above the cap of {cap}; the relayer continues when fees fall"
                );
                Err(Obstacle::new(Problem::FeeAboveCap, detail))
            }
        }
    }
}

impl From<Replaced> for Replace {
    fn from(replaced: Replaced) -> Self {
        Self {
            fee: replaced.fees.min(Amount::MAX_MONEY.to_sat()),
            incremental_relay_feerate: fee_rate(replaced.incremental_rate),
        }
    }
}

#[cfg(test)]
mod tests {
    use ::bitcoin::{OutPoint, ScriptBuf};

    use super::*;

    /// The virtual size of a P2WPKH transaction with one input and two outputs.
    const VBYTES: u64 = 141;

    fn coins(values: &[u64]) -> Vec<Coin> {
        let coin = |(vout, value): (u32, &u64)| Coin {
            outpoint: OutPoint { vout, ..OutPoint::null() },
            value: *value,
            height: 1,
            is_coinbase: false,
        };
        (0..).zip(values).map(coin).collect()
    }

    /// Pays 10,000 satoshi at 10 per virtual byte, and returns the input values and the change.
    fn select(
        (required, available): (&[u64], &[u64]),
        fee_cap: u64,
        replaced_fee: Option<u64>,
    ) -> Result<(Vec<u64>, Option<u64>), Problem> {
        let script = ScriptBuf::from_bytes([&[0, 20][..], &[7; 20]].concat());
        let replaced =
            |fees| Replaced { rate: rate_of(fees, 4 * VBYTES), fees, incremental_rate: 0 };
        let spending = Spending {
            payments: &[TxOut { value: Amount::from_sat(10_000), script_pubkey: script.clone() }],
            required: &coins(required),
            available: &coins(available),
            witness_weight: 108,
            change_script: &script,
            rate: 10_000,
            fee_cap,
            replaces: replaced_fee.map(replaced),
        };
        let selection = spending.select().map_err(|it| it.problem)?;
        Ok((selection.coins.iter().map(|it| it.value).collect(), selection.change))
    }

    #[test]
    fn selects_the_smallest_sufficient_coin_and_never_creates_dust() {
        let first = |available: &[u64]| select((&[], available), 5_000, None);
        assert_eq!(
            first(&[90_000, 20_000, 10_500]),
            Ok((vec![20_000], Some(10_000 - 10 * VBYTES)))
        );
        assert_eq!(first(&[11_500]), Ok((vec![11_500], None)));
        assert_eq!(first(&[9_000, 8_000, 7_000]).unwrap().0, [9_000, 8_000]);
        assert_eq!(first(&[9_000]), Err(Problem::NoFunds));
        assert_eq!(first(&[10_100]), Err(Problem::NoGas));
        assert_eq!(first(&[u64::MAX, u64::MAX]), Err(Problem::NoFunds));
        assert_eq!(select((&[], &[20_000]), 1_000, None), Err(Problem::FeeAboveCap));
    }

    #[test]
    fn an_estimate_counts_each_input() {
        let script = ScriptBuf::from_bytes([&[0, 20][..], &[7; 20]].concat());
        let fee = |inputs| estimate_fee(inputs, 108, &script, 10_000);
        assert_eq!([fee(1), fee(3)], [10 * VBYTES, 10 * (VBYTES + 2 * 68)]);
    }

    #[test]
    fn a_replacement_keeps_its_inputs_and_pays_for_its_own_relay() {
        let bump = |cap, fee| select((&[20_000], &[90_000]), cap, Some(fee));
        assert_eq!(bump(5_000, 1_400), Ok((vec![20_000], Some(10_000 - 1_400 - VBYTES))));
        assert_eq!(bump(1_000, 500), Ok((vec![20_000], Some(9_000))));
        assert_eq!(bump(1_000, 900), Err(Problem::FeeAboveCap));
        assert_eq!(select((&[10_200], &[90_000]), 5_000, Some(200)).unwrap().0, [10_200, 90_000]);
    }
}
