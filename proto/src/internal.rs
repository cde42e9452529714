//! Items that other crates of this workspace need. They are not part of the public API and may
//! change in any release.

pub mod batch;
pub mod bounded;
pub mod receipts;
pub mod summary_version;
pub mod waivers;
