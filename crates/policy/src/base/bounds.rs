//! Bounds that several layers share.

/// The maximum size of a statement's text, in bytes.
pub const MAX_BODY: usize = 16 * 1024;

/// The most that another party's clock may be ahead of this one, in milliseconds: five minutes.
pub const MAX_SKEW_MS: u64 = 5 * 60 * 1000;
