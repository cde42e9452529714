//! Arguments for signing a text message.

use std::path::PathBuf;

use clap::Args;

/// A text message to sign instead of a transaction. Typed data goes through `--tx`.
#[derive(Debug, Default, Args)]
pub(crate) struct MessageArgs {
    /// Sign this text message instead, for example to prove ownership of the wallet's address
    #[arg(long, value_name = "TEXT", group = "what")]
    pub(crate) message: Option<String>,
    /// Like --message, with the text of a file without its final line break; an opaque wallet signs
    /// the file's exact bytes
    #[arg(long, value_name = "FILE", group = "what")]
    pub(crate) message_file: Option<PathBuf>,
}
