//! Arguments of `quorate cluster drill`.

use clap::{Args, Subcommand, ValueEnum};

/// `quorate cluster drill`.
#[derive(Debug, Subcommand)]
pub enum DrillCommand {
    /// Simulate a loss, recover from it, and report the duration of each step
    #[command(
        after_help = "Examples:\n  quorate cluster drill run node-loss\n  quorate cluster drill run total-loss --json\n  quorate cluster drill run coordinator-loss"
    )]
    Run(DrillRunArgs),
}

/// The loss that a drill simulates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Loss {
    /// One node and its disk
    #[value(name = "node-loss")]
    Node,
    /// All nodes and their disks; only backups and recovery key parts remain
    #[value(name = "total-loss")]
    Total,
    /// The coordinator and its database
    #[value(name = "coordinator-loss")]
    Coordinator,
}

/// `quorate cluster drill run`.
#[derive(Debug, Args)]
pub struct DrillRunArgs {
    /// The loss to simulate
    #[arg(value_enum)]
    pub(crate) loss: Loss,
}
