//! The highest layer: code for authors, approvers and the coordinator. No node runs it, and the
//! packaged node is built without it.

pub mod compare;
pub mod draft;
pub(crate) mod labels;
pub(crate) mod lifetime;
pub mod lint;
pub(crate) mod prepare;
pub(crate) mod recipients;
pub(crate) mod report;
mod round_key;
pub(crate) mod rule_keys;
#[cfg(feature = "ethereum")]
pub(crate) mod spending;
pub(crate) mod tally;
pub mod token;
pub mod transaction_hash;
#[cfg(feature = "passkey")]
pub(crate) mod trial;
