//! The rules file.

use std::path::Path;

use quorate_host::settings::{Problem, Reader};

use super::finding::AnomalyRule;

pub(super) const HOUR_MS: u64 = 3_600_000;
pub(super) const DAY_MS: u64 = 86_400_000;
const MAX_BASELINE_MS: u64 = 3660 * DAY_MS;
const MAX_COUNT: u64 = 1_000_000;
const MAX_FACTOR: u64 = 1000;

/// The settings of the anomaly rules. A disabled rule is `None`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RiskRules {
    /// The period from which a wallet's statistics are computed.
    pub(super) baseline_ms: u64,
    /// The number of payments in that period below which the statistical rules are silent.
    pub(super) min_payments: u64,
    pub(super) first_payment: Option<FirstPayment>,
    pub(super) large: Option<Large>,
    pub(super) burst: Option<Burst>,
    pub(super) unusual_hour: Option<UnusualHour>,
    pub(super) near_threshold: Option<NearThreshold>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FirstPayment {
    /// The percentile of the wallet's amounts up to which a first payment passes; 0 for none.
    pub(super) percentile: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Large {
    pub(super) factor: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Burst {
    pub(super) window_ms: u64,
    pub(super) min_count: u64,
    pub(super) factor: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct UnusualHour {
    pub(super) one_in: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct NearThreshold {
    /// The share of the threshold from which an amount is near it.
    pub(super) percent: u64,
    pub(super) min_count: u64,
    pub(super) factor: u64,
}

impl RiskRules {
    /// Parses a rules file; an empty text gives the defaults. Returns all problems.
    #[must_use]
    pub fn examine_text(_: &Path, text: &str) -> (Option<Self>, Vec<Problem>) {
        let mut reader = Reader::new(text);
        (Self::read(&mut reader), reader.finish())
    }

    fn read(reader: &mut Reader<'_>) -> Option<Self> {
        let [first_payment, large, burst, unusual_hour, near_threshold] =
            AnomalyRule::ALL.map(|rule| reader.flag(rule.as_str(), "enabled", true));
        let baseline_ms = reader.duration("", "baseline", 90 * DAY_MS, DAY_MS, MAX_BASELINE_MS);
        let window_ms = reader.duration("burst", "window", 600_000, 1000, DAY_MS);

        let mut integer =
            |table, key, default, min, max| reader.integer(table, key, Some(default), min, max);
        let min_payments = integer("", "min_payments", 30, 1, MAX_COUNT);
        let percentile = integer("first_payment", "percentile", 0, 0, 100);
        let large_factor = integer("large", "factor", 3, 1, MAX_FACTOR);
        let burst_count = integer("burst", "min_count", 10, 1, MAX_COUNT);
        let burst_factor = integer("burst", "factor", 3, 1, MAX_FACTOR);
        let one_in = integer("unusual_hour", "one_in", 200, 25, MAX_COUNT);
        let percent = integer("near_threshold", "percent", 80, 1, 100);
        let near_count = integer("near_threshold", "min_count", 3, 1, MAX_COUNT);
        let near_factor = integer("near_threshold", "factor", 3, 1, MAX_FACTOR);

        Some(Self {
            baseline_ms: baseline_ms?,
            min_payments: min_payments?,
            first_payment: first_payment?.then_some(FirstPayment { percentile: percentile? }),
            large: large?.then_some(Large { factor: large_factor? }),
            burst: burst?.then_some(Burst {
                window_ms: window_ms?,
                min_count: burst_count?,
                factor: burst_factor?,
            }),
            unusual_hour: unusual_hour?.then_some(UnusualHour { one_in: one_in? }),
            near_threshold: near_threshold?.then_some(NearThreshold {
                percent: percent?,
                min_count: near_count?,
                factor: near_factor?,
            }),
        })
    }
}
