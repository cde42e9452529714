//! Arguments of `quorate wallet cancel-nonce`.

use clap::Args;

use super::{InitiatorArgs, endpoints::EndpointArgs};

/// `quorate wallet cancel-nonce`.
#[derive(Debug, Args)]
pub(crate) struct CancelNonceArgs {
    /// The first unused nonce of the address
    pub(crate) nonce: u64,
    /// The wallet, or with ID/7 its deposit address 7
    #[arg(long)]
    pub(crate) wallet: String,
    /// Wait up to this many seconds for the signature; afterwards the exit code is 5
    #[arg(long, default_value_t = 10, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..=86_400))]
    pub(crate) wait: u64,
    #[command(flatten)]
    pub(crate) endpoints: EndpointArgs,
    #[command(flatten)]
    pub(crate) initiator: InitiatorArgs,
}
