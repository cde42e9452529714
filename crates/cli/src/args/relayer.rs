//! Arguments of `quorate relayer`.

use std::path::PathBuf;

use clap::Subcommand;

use super::ServiceRunArgs;

#[derive(Debug, Subcommand)]
pub(crate) enum RelayerCommand {
    /// Build, broadcast and track the transactions of approved transfers, until SIGINT or SIGTERM
    #[command(after_help = "Examples:\n  quorate relayer run --config relayer.toml")]
    Run(ServiceRunArgs),
    /// Run an observer, which confirms from its own RPC endpoints that a transfer is unpaid
    #[command(after_help = "Examples:\n  quorate relayer observe --config observer.toml")]
    Observe(ServiceRunArgs),
    /// Run the watcher, which reports deposits, and alerts or freezes on an outflow that the cluster
    /// did not sign
    #[command(after_help = "Examples:\n  quorate relayer watch --config watcher.toml")]
    Watch(ServiceRunArgs),
    /// Check the configuration, endpoints, key and wallets of any of these; changes nothing
    #[command(after_help = "Examples:\n  quorate relayer check --config relayer.toml")]
    Check {
        /// The configuration file
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
    },
}
