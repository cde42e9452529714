//! Size limits of EIP-712 typed data, which bound the work of decoding an untrusted request.

/// The longest JSON, in bytes, without the calldata of a Safe transaction or a user operation.
pub const MAX_JSON: usize = 64 * 1024;
/// The most types.
pub const MAX_TYPES: usize = 32;
/// The maximum nesting depth of values.
pub const MAX_DEPTH: usize = 16;

/// The most values. An approval could not show this many anyway.
pub const MAX_VALUES: usize = 1_000;
