//! Arguments of the subcommands that read a chain.

use std::path::PathBuf;

use clap::Args;

/// The RPC endpoints of a subcommand.
#[derive(Debug, Args)]
pub(crate) struct EndpointArgs {
    /// An RPC endpoint, after its chain as in `ethereum:1=URL`; the chain may be omitted if only one
    /// is read. With several for one chain, most must agree
    #[arg(long = "rpc", value_name = "[CHAIN=]URL")]
    pub(crate) urls: Vec<String>,
    /// A file with `[chain.NAME]` and `[endpoint.NAME]` tables, such as the relayer's configuration; use
    /// it for endpoints with credentials
    #[arg(long, value_name = "FILE", conflicts_with = "urls")]
    pub(crate) endpoints: Option<PathBuf>,
}

impl EndpointArgs {
    pub(crate) const fn is_empty(&self) -> bool {
        self.urls.is_empty() && self.endpoints.is_none()
    }
}
