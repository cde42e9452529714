//! Arguments of `quorate audit reserves`.

use std::path::PathBuf;

use clap::{ArgGroup, Args, Subcommand};
use quorate_watcher::check_challenge;

use super::{InitiatorArgs, endpoints::EndpointArgs};

#[derive(Debug, Subcommand)]
pub(crate) enum ReservesCommand {
    /// Sign an ownership message for each funded address, under the policy, and record the balances
    #[command(
        after_help = "Examples:\n  quorate audit reserves prove --challenge audit-7f3a9c --out reserves.json --endpoints relayer.toml\n  quorate audit reserves prove --challenge audit-7f3a9c --out reserves.json --wallet eth-hot --rpc http://127.0.0.1:8545\nIf requests wait for approvals, run the same command again once they have them."
    )]
    Prove(ReservesProveArgs),
    /// Verify a proof's signatures, and its balances against your own RPC endpoints; needs no cluster
    #[command(
        after_help = "Examples:\n  quorate audit reserves verify reserves.json --challenge audit-7f3a9c --rpc ethereum:1=http://127.0.0.1:8545\n  quorate audit reserves verify reserves.json --challenge audit-7f3a9c --signatures-only"
    )]
    Verify(ReservesVerifyArgs),
}

/// `quorate audit reserves prove`.
#[derive(Debug, Args)]
pub(crate) struct ReservesProveArgs {
    /// The verifier's challenge, which every message contains: 1 to 200 printable ASCII characters
    #[arg(long, value_name = "TEXT", value_parser = challenge)]
    pub(crate) challenge: String,
    /// The file to create
    #[arg(long, value_name = "FILE")]
    pub(crate) out: PathBuf,
    /// Only this wallet, or with ID/7 only its deposit address 7; repeatable [default: every wallet]
    #[arg(long = "wallet", value_name = "WALLET")]
    pub(crate) wallets: Vec<String>,
    /// Read the first N deposit addresses of each wallet
    #[arg(long, default_value_t = 1_000, value_name = "N", value_parser = clap::value_parser!(u32).range(..=1_000_000))]
    pub(crate) deposit_addresses: u32,
    /// Wait up to this many seconds for the signatures; afterwards the exit code is 5
    #[arg(long, default_value_t = 60, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(..=86_400))]
    pub(crate) wait: u64,
    #[command(flatten)]
    pub(crate) endpoints: EndpointArgs,
    #[command(flatten)]
    pub(crate) initiator: InitiatorArgs,
}

/// `quorate audit reserves verify`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("balances").required(true).args(["urls", "endpoints", "signatures_only"])))]
pub(crate) struct ReservesVerifyArgs {
    /// The proof
    #[arg(value_name = "FILE")]
    pub(crate) file: PathBuf,
    /// The challenge that you gave the prover; a proof for any other fails
    #[arg(long, value_name = "TEXT", value_parser = challenge)]
    pub(crate) challenge: String,
    #[command(flatten)]
    pub(crate) endpoints: EndpointArgs,
    /// Verify only the signatures, without a network; the balances stay unverified
    #[arg(long)]
    pub(crate) signatures_only: bool,
    /// Your own copy of the cluster's policy, for the names and decimals of assets
    #[arg(long, value_name = "FILE")]
    pub(crate) policy: Option<PathBuf>,
}

fn challenge(text: &str) -> Result<String, String> {
    check_challenge(text).map(|()| text.to_owned())
}
