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

/// The metadata key in the response to a freeze or a suspension. Its value has the numbers of the
/// nodes that do not have it yet, separated by commas.
pub const LACKING_NODES: &str = "quorate-lacking-nodes";
