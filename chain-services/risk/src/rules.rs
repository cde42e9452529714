//! The five anomaly rules.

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
        let mut findings = Vec::from_iter(self.first_payment());
        if self.baseline.payments >= self.rules.min_payments {
            findings.extend(self.large());
            findings.extend(self.burst());
            findings.extend(self.unusual_hour());
            findings.extend(thresholds.iter().find_map(|it| self.near_threshold(it.0, it.1)));
        }
        findings
    }

    fn amount_at(&self, asset: Asset, percentile: u64) -> Option<Amount> {
        self.baseline.amount_at(asset, percentile, self.rules.min_payments)
    }

    fn first_payment(&self) -> Option<Finding> {
        let percentile = self.rules.first_payment?.percentile;
        // The whole request's total counts, so that splitting a payment does not exempt it.
        let is_small = |(asset, total): &(Asset, Amount)| {
            percentile > 0 && self.amount_at(*asset, percentile).is_some_and(|it| *total <= it)
        };
        let small: BTreeSet<Asset> =
            self.payment.totals().into_iter().filter(is_small).map(|(asset, _)| asset).collect();
        // A call without an amount has an unknown effect, so it is never small.
        let mut recipients: BTreeSet<_> = (self.payment.transfers.iter())
            .filter(|it| it.amount.is_zero() || !small.contains(&it.asset))
            .map(|it| it.recipient)
            .filter(|recipient| !self.history.was_paid_before(self.payment, *recipient))
            .collect();
        let recipient = recipients.pop_first()?;
        Some(Finding::FirstPayment { recipient, others: recipients.len() })
    }

    fn large(&self) -> Option<Finding> {
        let factor = self.rules.large?.factor;
        self.payment.totals().into_iter().find_map(|(asset, amount)| {
            let usual = self.amount_at(asset, 99)?;
            let limit = (0..factor).fold(Amount::ZERO, |sum, _| sum.saturating_add(usual));
            (amount > limit).then_some(Finding::Large { asset, amount, factor, usual })
        })
    }

    fn burst(&self) -> Option<Finding> {
        let (rule, usual) = (self.rules.burst?, self.baseline.usual_peak);
        let count = to_u64(self.history.requests_up_to(self.payment, rule.window_ms).count());
        let limit = rule.min_count.max(usual.saturating_mul(rule.factor));
        (count > limit).then_some(Finding::Burst { count, window_ms: rule.window_ms, usual })
    }

    fn unusual_hour(&self) -> Option<Finding> {
        let (one_in, total) = (self.rules.unusual_hour?.one_in, self.baseline.payments);
        let hour = hour_of(self.payment.at_ms);
        let count = self.baseline.payments_in_hour(hour);
        let has_enough = total >= one_in && self.baseline.span_ms >= MIN_SPAN_FOR_HOURS_MS;
        let is_rare = count.saturating_mul(one_in) < total;
        (has_enough && is_rare).then_some(Finding::UnusualHour { hour, count, total })
    }

    fn near_threshold(&self, asset: Asset, threshold: Amount) -> Option<Finding> {
        let rule = self.rules.near_threshold?;
        let low = threshold.scaled_floor(rule.percent, 100)?.max(Amount::from_u64(1));
        let is_near = |payment: &&Payment| (low..=threshold).contains(&payment.total(asset));
        if !is_near(&self.payment) {
            return None;
        }
        let recent = self.history.requests_up_to(self.payment, DAY_MS);
        let count = to_u64(recent.filter(is_near).count());
        let past = self.baseline.payments_between(asset, low, threshold);
        let limit = past.saturating_mul(rule.factor).div_ceil(self.baseline.active_days.max(1));
        let finding = Finding::NearThreshold { count, asset, threshold };
        (count >= rule.min_count.max(limit)).then_some(finding)
    }
}
