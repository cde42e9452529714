//! Data that travels in the gRPC metadata of calls and responses. New data goes into fields.

#[cfg(not(quorate_node_only))]
pub mod key_holder;
pub mod summary_version;

/// The metadata key in a readiness report. Each of its values names a stalled wallet.
#[cfg(not(quorate_node_only))]
pub const STALLED_WALLET: &str = "quorate-stalled-wallet";

/// The metadata key in a readiness report. Each of its values is the number of a node whose latest
/// VM snapshot check timed out.
#[cfg(not(quorate_node_only))]
pub const SNAPSHOT_TIMEOUT: &str = "quorate-snapshot-timeout";
