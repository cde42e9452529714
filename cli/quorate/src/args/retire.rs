//! Arguments of `quorate node retire`.

use clap::Args;

use super::change::ChangeArgs;

/// `quorate node retire`.
#[derive(Debug, Args)]
pub(crate) struct NodeRetireArgs {
    /// The node's index in the cluster file
    #[arg(value_name = "NODE")]
    pub(crate) index: u16,
    #[command(flatten)]
    pub(crate) change: ChangeArgs,
}
