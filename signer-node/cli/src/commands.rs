//! The subcommands of `quorate-node`. `quorate` calls the same functions.

pub mod backup;
pub mod check;
mod clock;
pub mod init;
mod recover;
mod run;
mod seal;
mod share;

use std::path::PathBuf;

use self::backup::ClusterKeys;
use crate::{
    Running,
    args::{ClockArgs, RunArgs, StoreCommand, backup::BackupCommand},
    inbox::Spinner,
    output::Output,
};

/// Runs the node until it is asked to stop.
pub fn run(args: RunArgs) -> Running {
    Box::pin(async move { run::run(&args).await })
}

/// Runs `init`, `seal`, `share` or `recover`. `cluster` is the path of the cluster file.
pub fn store(output: Output, cluster: PathBuf, command: StoreCommand) -> Running {
    Box::pin(async move {
        match command {
            StoreCommand::Init(args) => init::run(&cluster, &args),
            StoreCommand::Seal(command) => seal::run(output, &command),
            StoreCommand::Share(command) => share::run(output, &command).await,
            StoreCommand::Recover(args) => recover::run(output, &args).await,
        }
    })
}

/// Runs `clock`, with `spinner` shown while the node is waited for.
pub fn clock(output: Output, args: ClockArgs, spinner: Spinner) -> Running {
    Box::pin(async move { clock::run(output, &args, spinner).await })
}

/// Runs `backup`. `cluster` is the path of the cluster file.
pub fn backup(
    output: Output,
    cluster: PathBuf,
    command: BackupCommand,
    keys: ClusterKeys,
) -> Running {
    Box::pin(async move {
        match command {
            BackupCommand::Create(args) => backup::create(output, &args),
            BackupCommand::Verify(args) => backup::verify(output, &cluster, &args, keys).await,
            BackupCommand::Restore(args) => backup::restore(output, &args, keys).await,
        }
    })
}
