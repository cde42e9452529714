//! The `quorate` command: demo, operators' and approvers' verbs, and both services as subcommands.
//!
//! | module | holds |
//! |---|---|
//! | [`args`] | the argument tree |
//! | [`output`] | replies, notes, progress |
//! | [`fail`] | failures and exit codes |
//! | [`layout`], [`init`] | a cluster's files, and how they are made |
//! | [`local`] | a cluster as child processes of this binary |
//! | [`sample`] | the policy documents that this program writes |
//! | [`people`] | key files, statements, `ssh-keygen` |
//! | [`mod@backup`] | backup files, recovery keys and their printed parts |
//! | [`demo`] | the demonstration |
//! | [`drill`] | losses, rehearsed |
//! | [`mod@bench`] | the load generator |
//! | [`verbs`] | everything else |
#![forbid(unsafe_code)]

pub mod args;
pub mod backup;
pub mod bench;
mod bounded;
mod ccss;
mod clock;
mod committee;
mod configuration;
mod context;
pub mod demo;
mod device_key;
mod disk;
pub mod drill;
pub mod fail;
mod incident;
pub mod init;
mod interrupt;
pub mod layout;
pub mod local;
mod node_inbox;
mod offline;
pub mod output;
pub mod people;
mod receipt;
pub mod sample;
mod service_files;
mod terminal;
pub mod transactions;
pub mod verbs;

use std::process::ExitCode;

use quorate_node_cli::process;

use crate::{args::tree::CommandLine, output::Output};

/// Runs the command line of this process.
#[must_use]
pub fn main() -> ExitCode {
    let line = match CommandLine::from_process() {
        Ok(line) => line,
        Err(error) => return process::report_parse_error(&error),
    };
    let output = Output::new(line.common.json, line.common.quiet);
    let signals = line.command.signal_handling();
    let running = async move { output::into_shared(verbs::start(line, output).await) };
    process::execute(output.shared(), signals, Box::pin(running))
}
