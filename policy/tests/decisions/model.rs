//! Runs seeded policies, policy changes and requests through this crate and through the Lean model;
//! see docs/internals/policy-model.md.

mod budget;
mod case;
mod changes;
mod comparison;
mod driver;
mod fixture;
mod outcome;
mod payload;
mod policy;
pub(super) mod random;
mod request;
mod rule;
mod tally;
mod tightening;
mod time_locks;
mod vaults;
