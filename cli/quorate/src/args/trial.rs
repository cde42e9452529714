//! Arguments for the one-machine trial cluster.

use std::path::PathBuf;

use clap::Args;

/// `quorate cluster run`.
#[derive(Debug, Args)]
pub(crate) struct ClusterRunArgs {
    /// The directory that `cluster init` wrote
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: PathBuf,
}
