//! Items that other crates of this workspace need. They are not part of the public API and may
//! change in any release.

pub mod batch;
pub mod bounded;
pub mod cause;
pub mod closings;
pub mod compat;
pub mod key_holder;
pub mod link;
pub mod members;
pub mod receipts;
pub mod summary_version;
pub mod waivers;

/// The metadata key in the response to a freeze or a suspension. Its value has the numbers of the
/// nodes that lack the stop, separated by commas.
pub const LACKING_NODES: &str = "quorate-lacking-nodes";
