//! Bounds that several layers share.

/// The maximum size in bytes of a statement: the text that a person signs, such as an approval.
pub const MAX_BODY: usize = 16 * 1024;

/// The most that another party's clock may be ahead of this one, in milliseconds: five minutes.
pub const MAX_SKEW_MS: u64 = 5 * 60 * 1000;
