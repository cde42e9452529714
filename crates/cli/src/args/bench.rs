//! Arguments of `quorate bench`.

use std::path::PathBuf;

use clap::{Arg, Args};

use super::BenchArgs;

/// What names a running cluster's wallet, and is required unless the cluster is a throw-away one.
const REMOTE: [&str; 4] = ["wallet", "initiator", "initiator_key", "to"];

/// The way that payments take, and what runs beside them.
#[derive(Debug, Default, Args)]
pub(crate) struct BenchFlags {
    /// Pay over the HTTP API, with TLS and a client certificate, in the place of gRPC; implies --local
    #[arg(long, conflicts_with_all = REMOTE, conflicts_with = "refresh")]
    pub(crate) http: bool,
    /// With --http: sign a token for each call in the place of the certificate
    #[arg(long, requires = "http", conflicts_with_all = REMOTE, conflicts_with = "refresh")]
    pub(crate) tokens: bool,
    /// With --refresh: the nodes sign the messages and the certificate of each key by themselves
    #[arg(long, requires = "refresh")]
    pub(crate) no_batches: bool,
    /// Write the metrics ports of the throw-away cluster into this file, as Prometheus's file_sd_configs reads them
    #[arg(long, value_name = "FILE", conflicts_with_all = REMOTE)]
    pub(crate) targets: Option<PathBuf>,
    /// Run the throw-away cluster without audit logs and metrics, to see what they cost
    #[arg(long, conflicts_with_all = REMOTE, conflicts_with = "targets")]
    pub(crate) bare: bool,
}

/// `quorate bench`.
#[derive(Debug, Args)]
#[command(mut_args = optional_with_http)]
pub(crate) struct FullBenchArgs {
    #[command(flatten)]
    pub(crate) args: BenchArgs,
    #[command(flatten)]
    pub(crate) flags: BenchFlags,
}

/// `--http` starts a temporary cluster, so it needs no wallet on a running one.
fn optional_with_http(arg: Arg) -> Arg {
    if REMOTE.contains(&arg.get_id().as_str()) { arg.required_unless_present("http") } else { arg }
}
