//! Arguments of `quorate-node seal`, which `quorate node seal` shares.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::NodeConfig;

/// `quorate node seal`.
#[derive(Debug, Subcommand)]
pub enum SealCommand {
    /// Wrap the store's key under a table [seal.NAME] of the configuration, or under printed parts; stop the node first
    #[command(
        after_help = "Examples:\n  quorate node seal add hsm --config node.toml\n  quorate node seal add paper --config node.toml --parts 5 --needed 3 --out parts\n  quorate node seal add new-hsm --config node.toml --part part-1.txt --part part-4.txt --part part-5.txt"
    )]
    Add(SealAddArgs),
    /// Erase a seal from the store, once another one has opened it; stop the node first
    #[command(after_help = "Examples:\n  quorate node seal remove unlock --config node.toml")]
    Remove(SealRemoveArgs),
    /// The seals of the store and of the configuration; asks no device
    #[command(after_help = "Examples:\n  quorate node seal list --config node.toml")]
    List(NodeConfig),
    /// Open the store with every seal, also while the node runs; leaves with `check-failed` if one fails
    #[command(
        after_help = "Examples:\n  quorate node seal test --config node.toml\n  quorate node seal test hsm --config node.toml --retry-pin\n  quorate node seal test --config node.toml --part part-1.txt --part part-2.txt"
    )]
    Test(SealTestArgs),
}

#[derive(Debug, Args)]
pub struct SealAddArgs {
    /// The NAME of its table, `unlock` for [unlock], or a new name for printed parts
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) node: NodeConfig,
    /// Make so many parts to print
    #[arg(long, value_name = "N", requires_all = ["needed", "out"])]
    pub(crate) parts: Option<u16>,
    /// How many of them open the store
    #[arg(long, value_name = "K", requires = "parts")]
    pub(crate) needed: Option<u16>,
    /// The folder for them; must be empty
    #[arg(long, value_name = "DIR", requires = "parts")]
    pub(crate) out: Option<PathBuf>,
    /// Open the store with printed parts instead of another seal; repeat
    #[arg(long, value_name = "FILE")]
    pub(crate) part: Vec<PathBuf>,
}

#[derive(Debug, Args)]
pub struct SealRemoveArgs {
    /// Its name, as `quorate node seal list` shows it
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) node: NodeConfig,
    /// Do not ask
    #[arg(long)]
    pub(crate) yes: bool,
}

#[derive(Debug, Args)]
pub struct SealTestArgs {
    /// Only this seal of the configuration
    pub(crate) name: Option<String>,
    #[command(flatten)]
    pub(crate) node: NodeConfig,
    /// Test printed parts instead; repeat
    #[arg(long, value_name = "FILE", conflicts_with = "name")]
    pub(crate) part: Vec<PathBuf>,
    /// Try that seal's PIN once more, though it was refused or the token locks at the next wrong one
    #[arg(long, requires = "name")]
    pub(crate) retry_pin: bool,
}
