//! Arguments of `quorate-node seal`, which `quorate node seal` shares.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::NodeConfig;

/// `quorate-node seal`: adds, removes, lists and tests the seals of a node's store.
#[derive(Debug, Subcommand)]
pub enum SealCommand {
    /// Add a seal: wrap the store's key with the configured `[seal.NAME]` or with printed parts;
    /// stop the node first
    #[command(
        after_help = "Examples:\n  quorate node seal add hsm --config node.toml\n  quorate node seal add paper --config node.toml --parts 5 --needed 3 --out parts\n  quorate node seal add new-hsm --config node.toml --part part-1.txt --part part-4.txt --part part-5.txt"
    )]
    Add(SealAddArgs),
    /// Remove a seal from the store, provided that another one opens it; stop the node first
    #[command(after_help = "Examples:\n  quorate node seal remove unlock --config node.toml")]
    Remove(SealRemoveArgs),
    /// List the seals in the store and in the configuration; contacts no device
    #[command(after_help = "Examples:\n  quorate node seal list --config node.toml")]
    List(NodeConfig),
    /// Test that every seal opens the store; exits with `check-failed` if one fails. The node may
    /// keep running
    #[command(
        after_help = "Examples:\n  quorate node seal test --config node.toml\n  quorate node seal test hsm --config node.toml --retry-pin\n  quorate node seal test --config node.toml --part part-1.txt --part part-2.txt"
    )]
    Test(SealTestArgs),
}

#[derive(Debug, Args)]
pub struct SealAddArgs {
    /// The NAME of its table, `unlock` for the `[unlock]` table, or a new name for printed parts
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) node: NodeConfig,
    /// Create this many printable parts
    #[arg(long, value_name = "N", requires_all = ["needed", "out"])]
    pub(crate) parts: Option<u16>,
    /// Number of parts needed to open the store
    #[arg(long, value_name = "K", requires = "parts")]
    pub(crate) needed: Option<u16>,
    /// Output directory for the parts; must be empty
    #[arg(long, value_name = "DIR", requires = "parts")]
    pub(crate) out: Option<PathBuf>,
    /// Open the store with printed parts instead of another seal; repeatable
    #[arg(long, value_name = "FILE")]
    pub(crate) part: Vec<PathBuf>,
}

#[derive(Debug, Args)]
pub struct SealRemoveArgs {
    /// The seal's name, as shown by `quorate node seal list`
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) node: NodeConfig,
    /// Do not ask for confirmation
    #[arg(long)]
    pub(crate) yes: bool,
}

#[derive(Debug, Args)]
pub struct SealTestArgs {
    /// Only this configured seal
    pub(crate) name: Option<String>,
    #[command(flatten)]
    pub(crate) node: NodeConfig,
    /// Test printed parts instead; repeatable
    #[arg(long, value_name = "FILE", conflicts_with = "name")]
    pub(crate) part: Vec<PathBuf>,
    /// Retry that seal's PIN even if it was rejected or one more wrong PIN locks the token
    #[arg(long, requires = "name")]
    pub(crate) retry_pin: bool,
}
