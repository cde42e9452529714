//! Reshares: new shares, members and thresholds for the same key.

pub(crate) mod batch;
mod chains;
mod forgery;
mod import;
mod known;
mod lineage;
mod misbehaviour;
mod possession;
mod protocol;
mod search;
pub(crate) mod world;
