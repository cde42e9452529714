//! The entries of a policy's address lists, as evaluation looks them up. The governance layer
//! decides which additions and removals are accepted.

pub mod entry;
pub mod index;
pub mod labels;
pub mod record;
mod text;

/// The maximum number of entries in an addition, and of targets in a removal.
pub const MAX_RECORD_ENTRIES: usize = 10_000;

/// The maximum size of an addition or removal, in bytes. It must fit in one message between nodes,
/// together with their attestations.
pub const MAX_RECORD_BYTES: usize = 704 << 10;
