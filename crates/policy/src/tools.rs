//! The highest layer: code for authors, approvers and the coordinator. No node runs it, and the
//! packaged node is built without it.

pub mod compare;
pub mod draft;
pub(crate) mod labels;
pub mod lint;
mod round_key;
pub(crate) mod tally;
pub mod token;
