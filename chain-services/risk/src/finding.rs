//! The findings of the rules, and their wording.

use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset},
    gate::MAX_REASON,
    time::Period,
};

/// An anomaly rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AnomalyRule {
    /// The recipient has never been paid on this chain.
    FirstPayment,
    /// The amount is far above the wallet's history.
    Large,
    /// The wallet has unusually many requests in a short time.
    Burst,
    /// The wallet rarely pays at this hour.
    UnusualHour,
    /// The wallet has unusually many requests just under an approval threshold.
    NearThreshold,
}

impl AnomalyRule {
    /// Every rule.
    pub const ALL: [Self; 5] =
        [Self::FirstPayment, Self::Large, Self::Burst, Self::UnusualHour, Self::NearThreshold];

    /// Returns the name of its table in the rules file.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::FirstPayment => "first_payment",
            Self::Large => "large",
            Self::Burst => "burst",
            Self::UnusualHour => "unusual_hour",
            Self::NearThreshold => "near_threshold",
        }
    }
}

/// A rule's match, with the numbers that explain it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Finding {
    FirstPayment { recipient: Address, others: usize },
    Large { asset: Asset, amount: Amount, factor: u64, usual: Amount },
    Burst { count: u64, window_ms: u64, usual: u64 },
    UnusualHour { hour: u64, count: u64, total: u64 },
    NearThreshold { count: u64, asset: Asset, threshold: Amount },
}

impl Finding {
    pub(super) const fn rule(&self) -> AnomalyRule {
        match self {
            Self::FirstPayment { .. } => AnomalyRule::FirstPayment,
            Self::Large { .. } => AnomalyRule::Large,
            Self::Burst { .. } => AnomalyRule::Burst,
            Self::UnusualHour { .. } => AnomalyRule::UnusualHour,
            Self::NearThreshold { .. } => AnomalyRule::NearThreshold,
        }
    }

    /// Explains the finding in one sentence. `format` writes an amount with its unit.
    pub(super) fn sentence(&self, format: impl Fn(Asset, Amount) -> String) -> String {
        match *self {
            Self::FirstPayment { recipient, others: 0 } => format!("First payment to {recipient}."),
            Self::FirstPayment { recipient, others } => {
                format!("First payment to {recipient} and {others} more.")
            }
            Self::Large { asset, amount, factor, usual } => format!(
                "{} is more than {factor} times the wallet's 99th percentile of {}.",
                format(asset, amount),
                format(asset, usual)
            ),
            Self::Burst { count, window_ms, usual } => format!(
                "{count} requests within {}, against a usual peak of {usual}.",
                Period::from_ms(window_ms)
            ),
            Self::UnusualHour { hour, count, total } => format!(
                "The wallet made {count} of its last {total} payments between {hour:02}:00 and {hour:02}:59 UTC."
            ),
            Self::NearThreshold { count, asset, threshold } => format!(
                "{count} requests within 24h are just under the approval threshold of {}.",
                format(asset, threshold)
            ),
        }
    }
}

/// Joins the sentences that fit whole into a gate's reason. If none fits, names the first rule.
pub(super) fn join_reasons(reasons: &[(AnomalyRule, String)]) -> String {
    let mut joined = String::new();
    for (_, sentence) in reasons {
        let longer = format!("{joined} {sentence}").trim_start().to_owned();
        if longer.len() <= MAX_REASON {
            joined = longer;
        }
    }

    match reasons.first() {
        Some((rule, _)) if joined.is_empty() => format!("Flagged by rule {}.", rule.as_str()),
        _ => joined,
    }
}
