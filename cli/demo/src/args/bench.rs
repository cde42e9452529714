//! Arguments of `quorate cluster bench`.

use std::path::PathBuf;

use clap::Args;

/// The flags that select a running cluster's wallet. They are required unless the cluster is
/// temporary.
const REMOTE: [&str; 4] = ["wallet", "initiator", "initiator_key", "to"];

/// The flags that start a temporary cluster.
const TEMPORARY: [&str; 3] = ["local", "http", "transfers"];

/// `quorate cluster bench`.
#[derive(Debug, Args)]
pub struct BenchArgs {
    /// Start a temporary three-node cluster for the benchmark
    #[arg(long, conflicts_with_all = REMOTE)]
    pub(crate) local: bool,
    /// The scheme on a temporary cluster: ed25519 (Solana transfers) or ecdsa (Ethereum transfers)
    #[arg(long, default_value = "ed25519", value_parser = ["ed25519", "ecdsa"])]
    pub(crate) scheme: String,
    /// Measure the refresh of many keys instead of signing
    #[arg(long, requires = "local")]
    pub(crate) refresh: bool,
    /// Number of keys, with --refresh
    #[arg(long, default_value_t = 100, requires = "refresh", value_parser = clap::value_parser!(u32).range(1..=2000))]
    pub(crate) keys: u32,
    /// Total number of requests
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub(crate) requests: u32,
    /// Number of concurrent requests
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u32).range(1..=1024))]
    pub(crate) concurrency: u32,
    /// Stop after this many seconds even if requests remain
    #[arg(long, default_value_t = 60)]
    pub(crate) seconds: u64,
    /// The wallet to sign with, on a running cluster
    #[arg(long, required_unless_present_any = TEMPORARY)]
    pub wallet: Option<String>,
    /// The initiator's id in the policy
    #[arg(long, required_unless_present_any = TEMPORARY)]
    pub initiator: Option<String>,
    /// The initiator's Ed25519 seed file
    #[arg(long, value_name = "FILE", required_unless_present_any = TEMPORARY)]
    pub initiator_key: Option<PathBuf>,
    /// The destination of the transfers, each of one base unit
    #[arg(long, value_name = "ADDRESS", required_unless_present_any = TEMPORARY)]
    pub to: Option<String>,
    /// Submit over the HTTP API, with TLS and a client certificate, instead of gRPC; implies
    /// --local
    #[arg(long, conflicts_with_all = REMOTE, conflicts_with = "refresh")]
    pub(crate) http: bool,
    /// With --http: authenticate each call with a signed token instead of the certificate
    #[arg(long, requires = "http", conflicts_with_all = REMOTE, conflicts_with = "refresh")]
    pub(crate) tokens: bool,
    /// With --refresh: sign each key's messages and certificate separately instead of in batches
    #[arg(long, requires = "refresh")]
    pub(crate) no_batches: bool,
    /// Write the temporary cluster's metrics endpoints to this file, in Prometheus file_sd_configs
    /// format
    #[arg(long, value_name = "FILE", conflicts_with_all = REMOTE)]
    pub(crate) targets: Option<PathBuf>,
    /// Run the temporary cluster without audit logs and metrics, to measure their cost
    #[arg(long, conflicts_with_all = REMOTE, conflicts_with = "targets")]
    pub(crate) bare: bool,
    /// Pay --requests transfers from one wallet through a relayer on a local chain, and compare
    /// with raw requests; needs anvil and implies --local
    #[arg(long, conflicts_with_all = REMOTE, conflicts_with_all = ["refresh", "http", "targets", "bare", "scheme"])]
    pub(crate) transfers: bool,
}

impl BenchArgs {
    /// Returns whether the benchmark starts a temporary cluster.
    #[must_use]
    pub const fn is_local(&self) -> bool {
        self.local || self.http || self.transfers
    }
}
