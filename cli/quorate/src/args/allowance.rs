//! Arguments of `quorate wallet allowance`.

use clap::{Args, Subcommand};

use super::{InitiatorArgs, endpoints::EndpointArgs};

#[derive(Debug, Subcommand)]
pub(crate) enum AllowanceCommand {
    /// List the ERC-20, Permit2 and NFT operator allowances that wallets have granted
    #[command(
        after_help = "Examples:\n  quorate wallet allowance list --endpoints relayer.toml\n  quorate wallet allowance list --wallet eth-hot --rpc http://127.0.0.1:8545"
    )]
    List(AllowanceListArgs),
    /// Set allowances to zero, with requests under the policy, and broadcast the transactions
    #[command(
        after_help = "Examples:\n  quorate wallet allowance revoke --wallet eth-hot --spender 0x5aAe… --endpoints relayer.toml\n  quorate wallet allowance revoke --wallet eth-hot --all --endpoints relayer.toml\nIf a request waits for approvals, run the same command again once it has them."
    )]
    Revoke(AllowanceRevokeArgs),
}

/// The source of the allowances.
#[derive(Debug, Args)]
pub(crate) struct AllowanceSearchArgs {
    #[command(flatten)]
    pub(crate) endpoints: EndpointArgs,
    /// Search the events from this block on; earlier grants are missed [default: the chain's
    /// `allowances_from_block`, or 0]
    #[arg(long, value_name = "NUMBER")]
    pub(crate) from_block: Option<u64>,
}

/// `quorate wallet allowance list`.
#[derive(Debug, Args)]
pub(crate) struct AllowanceListArgs {
    /// Only this wallet, or with ID/7 its deposit address 7; repeatable [default: every EVM wallet]
    #[arg(long = "wallet", value_name = "WALLET")]
    pub(crate) wallets: Vec<String>,
    #[command(flatten)]
    pub(crate) search: AllowanceSearchArgs,
}

/// `quorate wallet allowance revoke`.
#[derive(Debug, Args)]
pub(crate) struct AllowanceRevokeArgs {
    /// The wallet, or with ID/7 its deposit address 7
    #[arg(long)]
    pub(crate) wallet: String,
    /// Revoke this spender's allowances
    #[arg(long, value_name = "ADDRESS", required_unless_present_any = ["all", "token"])]
    pub(crate) spender: Option<String>,
    /// Revoke the allowances of this token or collection; required for one that the policy does not
    /// know
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) token: Option<String>,
    /// Revoke all allowances of the tokens that the policy knows
    #[arg(long, conflicts_with_all = ["spender", "token"])]
    pub(crate) all: bool,
    /// Wait up to this many seconds for each signature; afterwards the exit code is 5
    #[arg(long, default_value_t = 60, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..=86_400))]
    pub(crate) wait: u64,
    #[command(flatten)]
    pub(crate) search: AllowanceSearchArgs,
    #[command(flatten)]
    pub(crate) initiator: InitiatorArgs,
}
