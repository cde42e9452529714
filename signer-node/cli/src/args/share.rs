//! Arguments of `quorate-node share`, which `quorate node share` shares.

use clap::{Args, Subcommand};

use super::NodeConfig;

/// `quorate-node share`: lists, reactivates and erases the sharings in a node's store.
#[derive(Debug, Subcommand)]
pub enum ShareCommand {
    /// List the active sharing and the retained shares of every key; the node may keep running
    #[command(after_help = "Examples:\n  quorate node share list --config node.toml")]
    List(NodeConfig),
    /// Reactivate a sharing and discard all later certificates; stop the node first
    #[command(
        after_help = "Examples:\n  quorate node share resume 5c1e09ab --config node.toml\n\nCompare the sharing with the other nodes first: docs/runbooks/key-fork.md."
    )]
    Resume(ShareArgs),
    /// Permanently erase a retained share; stop the node first
    #[command(after_help = "Examples:\n  quorate node share erase 5c1e09ab --config node.toml")]
    Erase(ShareArgs),
}

#[derive(Debug, Args)]
pub struct ShareArgs {
    /// The sharing's id from `quorate node share list`, or at least its first 8 digits
    pub(crate) sharing: String,
    #[command(flatten)]
    pub(crate) node: NodeConfig,
    /// Do not ask for confirmation
    #[arg(long)]
    pub(crate) yes: bool,
}
