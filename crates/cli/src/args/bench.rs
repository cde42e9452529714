//! Flags that are grafted onto `quorate bench`.

use std::path::PathBuf;

use clap::Args;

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

impl BenchFlags {
    pub(super) fn graft(verb: clap::Command) -> clap::Command {
        REMOTE.iter().fold(Self::augment_args(verb), |verb, name| {
            verb.mut_arg(name, |flag| flag.required_unless_present("http"))
        })
    }
}
