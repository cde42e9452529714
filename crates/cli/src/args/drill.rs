//! Arguments of `quorate drill`.

use clap::{Args, Subcommand, ValueEnum};

/// `quorate drill`.
#[derive(Debug, Subcommand)]
pub enum DrillCommand {
    /// Simulate a loss, recover from it, and report the duration of each step
    #[command(
        after_help = "Examples:\n  quorate drill run node-loss\n  quorate drill run total-loss --json\n  quorate drill run coordinator-loss"
    )]
    Run(DrillRunArgs),
}

/// The loss that a drill simulates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Loss {
    /// One node and its disk
    NodeLoss,
    /// All nodes and their disks; only backups and recovery key parts remain
    TotalLoss,
    /// The coordinator and its database
    CoordinatorLoss,
}

/// `quorate drill run`.
#[derive(Debug, Args)]
pub struct DrillRunArgs {
    /// The loss to simulate
    #[arg(value_enum)]
    pub loss: Loss,
}
