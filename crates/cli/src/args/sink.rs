//! Arguments of `quorate sink`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

/// `quorate sink`.
#[derive(Debug, Subcommand)]
pub(crate) enum SinkCommand {
    /// Make a key that signs webhooks, and print what their receiver verifies with
    #[command(after_help = "Examples:\n  quorate sink keygen --out siem.key")]
    Keygen {
        /// Where to write the secret; must be new
        #[arg(long, value_name = "FILE")]
        out: PathBuf,
    },
    /// Show how far each sink has come, and why it does not go on
    #[command(after_help = "Examples:\n  quorate sink list --config coordinator.toml")]
    List {
        /// node.toml or coordinator.toml
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
    },
    /// Have a sink try again at once, where it stands or from another entry
    #[command(
        after_help = "Examples:\n  quorate sink resume siem --config node.toml\n  quorate sink resume siem --config node.toml --from 0\n  quorate sink resume siem --config node.toml --from-end"
    )]
    Resume(ResumeArgs),
}

/// `quorate sink resume`.
#[derive(Debug, Args)]
pub(crate) struct ResumeArgs {
    /// The NAME of its table `[sink.NAME]`
    #[arg(value_name = "NAME")]
    pub(crate) name: String,
    /// node.toml or coordinator.toml
    #[arg(long, value_name = "FILE")]
    pub(crate) config: PathBuf,
    /// Go on with the entry of this index; 0 is the first
    #[arg(long, value_name = "INDEX")]
    pub(crate) from: Option<u64>,
    /// Leave out all that is in the log now
    #[arg(long, conflicts_with = "from")]
    pub(crate) from_end: bool,
}
