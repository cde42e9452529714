//! Anomaly rules: a risk gate that asks for approvals when a payment is unusual for its wallet, and
//! a replay of the same rules over past requests.

mod baseline;
mod finding;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
mod gate;
mod history;
mod payment;
mod replay;
mod requests;
mod rules;
mod settings;
#[cfg(test)]
mod tests;

/// The items that the CLI needs.
pub(crate) mod api {
    pub use super::{
        finding::AnomalyRule,
        gate::{RiskGate, RiskGateError, RiskGateSettings},
        replay::{FlaggedRequest, RiskReplay, RiskReplayQuery},
        settings::RiskRules,
    };
}
