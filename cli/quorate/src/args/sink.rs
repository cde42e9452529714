//! Arguments of `quorate audit sink`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

/// `quorate audit sink`.
#[derive(Debug, Subcommand)]
pub(crate) enum SinkCommand {
    /// Generate a webhook signing key and print the public key for the receiver
    #[command(after_help = "Examples:\n  quorate audit sink keygen --out siem.key")]
    Keygen {
        /// Output file for the secret; must not exist
        #[arg(long, value_name = "FILE")]
        out: PathBuf,
    },
    /// Show each sink's position and why it is stalled, if it is
    #[command(after_help = "Examples:\n  quorate audit sink list --config coordinator.toml")]
    List {
        /// node.toml or coordinator.toml
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
    },
    /// Make a sink retry now, from its current position or from another entry
    #[command(
        after_help = "Examples:\n  quorate audit sink resume siem --config node.toml\n  quorate audit sink resume siem --config node.toml --from 0\n  quorate audit sink resume siem --config node.toml --from-end"
    )]
    Resume(ResumeArgs),
}

/// `quorate audit sink resume`.
#[derive(Debug, Args)]
pub(crate) struct ResumeArgs {
    /// The NAME of its `[sink.NAME]` table
    #[arg(value_name = "NAME")]
    pub(crate) name: String,
    /// node.toml or coordinator.toml
    #[arg(long, value_name = "FILE")]
    pub(crate) config: PathBuf,
    /// Continue from the entry with this index; 0 is the first
    #[arg(long, value_name = "INDEX")]
    pub(crate) from: Option<u64>,
    /// Skip all entries that are in the log now
    #[arg(long, conflicts_with = "from")]
    pub(crate) from_end: bool,
}
