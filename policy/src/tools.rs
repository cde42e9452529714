//! The highest layer: code for authors, approvers and the coordinator. No node runs it, and the
//! packaged node is built without it.

pub mod compare;
pub mod draft;
pub mod labels;
pub mod lifetime;
pub mod lint;
pub mod prepare;
pub mod recipients;
pub mod report;
mod round_key;
pub mod rule_keys;
#[cfg(feature = "ethereum")]
pub mod spending;
pub mod tally;
pub mod token;
pub mod transaction_hash;
#[cfg(all(feature = "ethereum", feature = "passkey"))]
pub mod trial;
