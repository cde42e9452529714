//! Anomaly rules: a risk gate that asks for approvals when a payment is unusual for its wallet, and
//! a replay of the same rules over past requests.
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]
#![forbid(unsafe_code)]

mod baseline;
mod finding;
#[cfg(any(test, feature = "fuzzing"))]
mod fuzzing;
mod gate;
mod history;
mod payment;
mod replay;
mod requests;
mod rules;
mod settings;
#[cfg(test)]
mod tests;

#[cfg(any(test, feature = "fuzzing"))]
pub use crate::fuzzing::parse_gate_question;
pub use crate::{
    finding::AnomalyRule,
    gate::{RiskGate, RiskGateError, RiskGateSettings},
    replay::{FlaggedRequest, RiskReplay, RiskReplayQuery},
    settings::RiskRules,
};
