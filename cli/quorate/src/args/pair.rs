//! Arguments of `quorate node pair`.

use clap::{Args, Subcommand};

use super::{OrderArgs, offline::WithState};

/// `quorate node pair`.
#[derive(Debug, Subcommand)]
pub(crate) enum PairCommand {
    /// List the ECDSA pair setups and show which are unusable
    #[command(
        after_help = "Examples:\n  quorate node pair list\n  quorate node pair list --json | jq '.pairs[] | select(.works | not)'"
    )]
    List,
    /// Order a new setup for two nodes whose pair setup is unusable
    #[command(
        after_help = "Examples:\n  quorate node pair renew 1 2 --dry-run\n  quorate node pair renew 1 2 --person alice --credential key --signing-key people/alice.key"
    )]
    Renew(Box<WithState<PairRenewArgs>>),
}

/// `quorate node pair renew`.
#[derive(Debug, Args)]
pub(crate) struct PairRenewArgs {
    /// One of the two nodes, by its index in the cluster file
    pub(crate) one: u16,
    /// The other node
    pub(crate) other: u16,
    /// The key that is refreshed to create the setup [default: the ECDSA key with the fewest
    /// holders that both nodes hold]
    #[arg(long, value_name = "KEY")]
    pub(crate) key: Option<String>,
    /// The signer and submission options.
    #[command(flatten)]
    pub(crate) order: OrderArgs,
}
