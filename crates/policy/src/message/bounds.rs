//! How large typed data may be.

/// The longest JSON, in bytes.
pub const MAX_JSON: usize = 64 * 1024;
/// The most types.
pub const MAX_TYPES: usize = 32;
/// How deep a value may lie in others.
pub const MAX_DEPTH: usize = 16;

/// The most values: more than an approval has lines for.
pub const MAX_VALUES: usize = 1_000;
