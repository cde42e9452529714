//! Arguments of a text that is signed as a message.

use std::path::PathBuf;

use clap::Args;

/// A text in the place of a transaction. Typed data is no text: it comes with `--tx`.
#[derive(Debug, Default, Args)]
pub struct MessageArgs {
    /// Sign this text as a message instead, for example as the proof that the wallet's address is yours
    #[arg(long, value_name = "TEXT", group = "what")]
    pub message: Option<String>,
    /// The same with the text of a file, without the line break at its end
    #[arg(long, value_name = "FILE", group = "what")]
    pub message_file: Option<PathBuf>,
}
