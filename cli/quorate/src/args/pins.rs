//! Arguments of `quorate wallet pins`.

use std::path::PathBuf;

use clap::Args;

/// `quorate wallet pins`.
#[derive(Debug, Args)]
pub(crate) struct WalletPinsArgs {
    /// The file to write; it is replaced if it exists
    #[arg(long, value_name = "FILE")]
    pub(crate) out: PathBuf,
    /// The guardian that keeps the books, if the policy has several; can be repeated
    #[arg(long = "watcher", value_name = "NAME")]
    pub(crate) watchers: Vec<String>,
}
