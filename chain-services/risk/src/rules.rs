//! The five anomaly rules. A wallet's *baseline* is the statistics of its past payments, and a
//! *threshold* is an amount above which the policy requires approvals.

use std::collections::BTreeSet;

use quorate_policy::{amount::Amount, chain::Asset};

use super::{
    baseline::{Baseline, hour_of, to_u64},
    finding::Finding,
    history::History,
    payment::Payment,
    settings::{DAY_MS, RiskRules},
};

/// The time that a baseline must span before its hours are meaningful.
const MIN_SPAN_FOR_HOURS_MS: u64 = 7 * DAY_MS;

/// A payment and the data that the rules compare it with.
pub(super) struct Assessment<'a> {
    pub(super) rules: &'a RiskRules,
    /// The history, which includes the payment.
    pub(super) history: &'a History,
    pub(super) baseline: &'a Baseline,
    pub(super) payment: &'a Payment,
}

impl Assessment<'_> {
    /// Returns at most one finding for each rule.
    pub(super) fn findings(&self, thresholds: &[(Asset, Amount)]) -> Vec<Finding> {
        // The other rules need statistics.
        if self.baseline.payments < self.rules.min_payments {
            return Vec::from_iter(self.first_payment());
        }

        let near_threshold =
            thresholds.iter().find_map(|&(asset, threshold)| self.near_threshold(asset, threshold));
        let findings =
            [self.first_payment(), self.large(), self.burst(), self.unusual_hour(), near_threshold];
        findings.into_iter().flatten().collect()
    }

    fn amount_at(&self, asset: Asset, percentile: u64) -> Option<Amount> {
        self.baseline.amount_at(asset, percentile, self.rules.min_payments)
    }

    fn first_payment(&self) -> Option<Finding> {
        let percentile = self.rules.first_payment?.percentile;

        // The whole request's total counts, so that splitting a payment does not exempt it.
        let mut small_assets = BTreeSet::new();
        for (asset, total) in self.payment.totals() {
            if percentile > 0
                && self.amount_at(asset, percentile).is_some_and(|limit| total <= limit)
            {
                small_assets.insert(asset);
            }
        }

        let mut recipients = BTreeSet::new();
        for transfer in &self.payment.transfers {
            // A call without an amount has an unknown effect, so it is never small.
            let is_small = !transfer.amount.is_zero() && small_assets.contains(&transfer.asset);
            if !is_small && !self.history.was_paid_before(self.payment, transfer.recipient) {
                recipients.insert(transfer.recipient);
            }
        }
        let recipient = recipients.pop_first()?;
        Some(Finding::FirstPayment { recipient, others: recipients.len() })
    }

    fn large(&self) -> Option<Finding> {
        let factor = self.rules.large?.factor;
        for (asset, amount) in self.payment.totals() {
            let Some(usual) = self.amount_at(asset, 99) else { continue };
            // Amounts have no multiplication.
            let limit = (0..factor).fold(Amount::ZERO, |sum, _| sum.saturating_add(usual));
            if amount > limit {
                return Some(Finding::Large { asset, amount, factor, usual });
            }
        }
        None
    }

    fn burst(&self) -> Option<Finding> {
        let rule = self.rules.burst?;
        let usual = self.baseline.usual_peak;
        let count = to_u64(self.history.requests_up_to(self.payment, rule.window_ms).count());
        if count <= rule.min_count.max(usual.saturating_mul(rule.factor)) {
            return None;
        }
        Some(Finding::Burst { count, window_ms: rule.window_ms, usual })
    }

    fn unusual_hour(&self) -> Option<Finding> {
        let one_in = self.rules.unusual_hour?.one_in;
        let total = self.baseline.payments;
        if total < one_in || self.baseline.span_ms < MIN_SPAN_FOR_HOURS_MS {
            return None;
        }

        let hour = hour_of(self.payment.at_ms);
        let count = self.baseline.payments_in_hour(hour);
        let is_rare = count.saturating_mul(one_in) < total;
        if is_rare { Some(Finding::UnusualHour { hour, count, total }) } else { None }
    }

    fn near_threshold(&self, asset: Asset, threshold: Amount) -> Option<Finding> {
        let rule = self.rules.near_threshold?;
        let low = threshold.scaled_floor(rule.percent, 100)?.max(Amount::from_u64(1));
        let is_near = |payment: &Payment| (low..=threshold).contains(&payment.total(asset));
        if !is_near(self.payment) {
            return None;
        }

        let last_day = self.history.requests_up_to(self.payment, DAY_MS);
        let count = to_u64(last_day.filter(|payment| is_near(payment)).count());

        // The limit is a multiple of the wallet's average on a day with payments.
        let past = self.baseline.payments_between(asset, low, threshold);
        let limit = past.saturating_mul(rule.factor).div_ceil(self.baseline.active_days.max(1));
        if count < rule.min_count.max(limit) {
            return None;
        }
        Some(Finding::NearThreshold { count, asset, threshold })
    }
}
