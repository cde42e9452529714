//! Arguments of `quorate wallet rpc`.

use std::{net::SocketAddr, path::PathBuf};

use clap::{Args, Subcommand};

use super::InitiatorArgs;

/// `quorate wallet rpc`.
#[derive(Debug, Subcommand)]
pub(crate) enum RpcCommand {
    /// Serve Ethereum's JSON-RPC on this machine, and sign through the cluster
    #[command(
        after_help = "Examples:\n  quorate wallet rpc serve --wallet eth-hot --upstream http://127.0.0.1:8546 --token-file rpc.token\nThen give your tool the URL http://127.0.0.1:8545/TOKEN, with the token from that file."
    )]
    Serve(RpcServeArgs),
}

/// `quorate wallet rpc serve`.
#[derive(Debug, Args)]
pub(crate) struct RpcServeArgs {
    /// A wallet to offer as an account; repeat it for more on the same chain
    #[arg(long = "wallet", value_name = "WALLET", required = true)]
    pub(crate) wallets: Vec<String>,
    /// The URL of a node of that chain; repeat it for failover. Put a URL with an API key into the
    /// environment variable
    #[arg(
        long = "upstream",
        value_name = "URL",
        required = true,
        env = "QUORATE_RPC_UPSTREAM",
        hide_env_values = true
    )]
    pub(crate) upstreams: Vec<String>,
    /// The file with the token that callers must send; created if it does not exist
    #[arg(long, value_name = "FILE")]
    pub(crate) token_file: PathBuf,
    /// Serve the expiry of the certificate and revocation list to Prometheus at this address
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) metrics: Option<SocketAddr>,
    /// The directory for the journals, which keep a repeated call from paying twice. Default: that of
    /// the token file, or ~/.local/state/quorate if that is not writable
    #[arg(long, value_name = "DIR")]
    pub(crate) journal_dir: Option<PathBuf>,
    /// The loopback address to listen on
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:8545")]
    pub(crate) listen: SocketAddr,
    /// Time for which a call waits for its signature, in seconds
    #[arg(long, default_value_t = 240, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..=86_400))]
    pub(crate) wait: u64,
    /// Time in which a request must be approved and signed, in seconds; `auto` is an hour plus the
    /// policy's delay when the endpoint starts
    #[arg(long, default_value = crate::lifetime::AUTO, value_name = "SECONDS", value_parser = crate::lifetime::parse)]
    pub(crate) valid_for: u64,
    #[command(flatten)]
    pub(crate) initiator: InitiatorArgs,
}
