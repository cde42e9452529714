//! The rules file.

use std::path::Path;

use quorate_host::settings::{
    self, Problem, Tables,
    value::{DAY, HOUR, integer, millis},
};
use serde::{Deserialize, de::DeserializeOwned};

use super::finding::AnomalyRule;

pub(super) const HOUR_MS: u64 = HOUR;
pub(super) const DAY_MS: u64 = DAY;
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

#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq)]
#[serde(default)]
pub(super) struct FirstPayment {
    /// The percentile of the wallet's amounts up to which a first payment passes; 0 for none.
    #[serde(deserialize_with = "integer::<0, 100, _, _>")]
    pub(super) percentile: u64,
}

#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq)]
#[serde(default)]
pub(super) struct Large {
    #[serde(deserialize_with = "integer::<1, MAX_FACTOR, _, _>")]
    pub(super) factor: u64,
}

#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq)]
#[serde(default)]
pub(super) struct Burst {
    #[serde(rename = "window", deserialize_with = "millis::<1_000, DAY, _, _>")]
    pub(super) window_ms: u64,
    #[serde(deserialize_with = "integer::<1, MAX_COUNT, _, _>")]
    pub(super) min_count: u64,
    #[serde(deserialize_with = "integer::<1, MAX_FACTOR, _, _>")]
    pub(super) factor: u64,
}

#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq)]
#[serde(default)]
pub(super) struct UnusualHour {
    #[serde(deserialize_with = "integer::<25, MAX_COUNT, _, _>")]
    pub(super) one_in: u64,
}

#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq)]
#[serde(default)]
pub(super) struct NearThreshold {
    /// The share of the threshold from which an amount is near it.
    #[serde(deserialize_with = "integer::<1, 100, _, _>")]
    pub(super) percent: u64,
    #[serde(deserialize_with = "integer::<1, MAX_COUNT, _, _>")]
    pub(super) min_count: u64,
    #[serde(deserialize_with = "integer::<1, MAX_FACTOR, _, _>")]
    pub(super) factor: u64,
}

impl Default for Large {
    fn default() -> Self {
        Self { factor: 3 }
    }
}

impl Default for Burst {
    fn default() -> Self {
        Self { window_ms: 600_000, min_count: 10, factor: 3 }
    }
}

impl Default for UnusualHour {
    fn default() -> Self {
        Self { one_in: 200 }
    }
}

impl Default for NearThreshold {
    fn default() -> Self {
        Self { percent: 80, min_count: 3, factor: 3 }
    }
}

/// The keys at the top of the file.
#[derive(Default, Deserialize)]
#[serde(default)]
struct TopKeys {
    #[serde(deserialize_with = "millis::<DAY, MAX_BASELINE_MS, _, _>")]
    baseline: Option<u64>,
    #[serde(deserialize_with = "integer::<1, MAX_COUNT, _, _>")]
    min_payments: Option<u64>,
}

impl RiskRules {
    /// Parses a rules file; an empty text gives the defaults. Returns all problems.
    #[must_use]
    pub fn examine_text(path: &Path, text: &str) -> (Option<Self>, Vec<Problem>) {
        settings::parse(text, path, |tables| {
            let top: TopKeys = tables.read("")?;
            Some(Self {
                baseline_ms: top.baseline.unwrap_or(90 * DAY),
                min_payments: top.min_payments.unwrap_or(30),
                first_payment: read_rule(tables, AnomalyRule::FirstPayment),
                large: read_rule(tables, AnomalyRule::Large),
                burst: read_rule(tables, AnomalyRule::Burst),
                unusual_hour: read_rule(tables, AnomalyRule::UnusualHour),
                near_threshold: read_rule(tables, AnomalyRule::NearThreshold),
            })
        })
    }
}

/// Returns `None` if the rule is disabled or invalid.
fn read_rule<T: DeserializeOwned>(tables: &mut Tables<'_>, rule: AnomalyRule) -> Option<T> {
    let settings = tables.read(rule.as_str());
    let is_enabled = tables.read_key_or(rule.as_str(), "enabled", true)?;
    settings.filter(|_| is_enabled)
}
