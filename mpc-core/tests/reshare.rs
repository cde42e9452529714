//! Reshares: new shares, members and thresholds for the same key.

pub(crate) mod batch;
mod chains;
mod forgery;
mod import;
mod known;
mod lineage;
mod misbehaviour;
mod protocol;
pub(crate) mod world;
