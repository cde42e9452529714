//! The policy document: a TOML file, signed byte for byte, that defines who may move which funds.
//!
//! # Semantics
//! * Nothing is allowed unless a rule allows it. A matching `deny` rule always wins.
//! * Every transfer of a transaction needs a matching `allow` rule. The limits, approvals, delays
//!   and expiries of *all* matching rules apply together, so the strictest of each kind decides.
//! * Limits count all outgoing funds, whichever rule allowed them, including the maximum fee.
//! * Windows slide in 60 steps; the step that contains the window's start counts in full (see
//!   [`crate::ledger`]).
//! * Amounts are strings: an integer in base units, or a number and a symbol such as `"50 SOL"`.
//!   Durations carry a unit. Timestamps are RFC 3339.
//!
//! # Strictness
//! An unknown key, a duplicate name, an undefined reference or a public key with two holders
//! invalidates the whole document. All problems are reported at once, each with its line and path.
//!
//! # Hash
//! A document's hash covers its exact bytes; there is no second encoding. Each version contains the
//! hash of its predecessor.

pub use crate::base::problem::{DocumentError, MAX_PROBLEMS, Problem};
pub use crate::base::record_id::PolicyHash;
pub use crate::chains::context::entries::AssetEntry;
pub use crate::rules::document::{
    AddressEntry, Allowed, Authority, CallKey, Clause, Destinations, Document, Effect, Gate,
    GroupOptions, Guardian, Limit, MAX_DOCUMENT, MAX_GUARDIANS, MAX_RULES, Machine, Match, Person,
    Requirement, Rule, Scope, Voter, Wallet, restriction,
};
#[cfg(not(quorate_node_only))]
pub use crate::tools::{compare, draft};
