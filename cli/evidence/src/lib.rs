//! The evidence that a cluster gives to third parties: signing receipts, incident bundles and the
//! CCSS report. Nothing here prints or parses a command line.
//!
//! # Where to find a rule
//!
//! | rule | in `src/` |
//! |---|---|
//! | verifying a receipt, with the shared `tests/vectors/receipts` | `receipt/verify.rs` |
//! | which nodes count | `receipt/roster.rs` |
//! | building a receipt from untrusted sources | `receipt/gather.rs` |
//! | the contents of an incident bundle | `incident/bundle.rs` |
//! | verifying a bundle | `incident/verify.rs`, `incident/manifest.rs` |
//! | the evidence for each CCSS requirement | `ccss/facts.rs`, `ccss/requirements.txt` |
//! | showing a configuration without its secrets | `configuration.rs` |
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]

pub mod ccss;
mod configuration;
mod error;
mod files;
pub mod incident;
pub mod payload;
pub mod receipt;

pub use self::{
    error::{Error, ErrorKind},
    files::open_log,
};

/// The version number that asks the coordinator for the policy in force.
const ACTIVE_POLICY: u64 = 0;
