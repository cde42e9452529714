//! The implementation of `quorate-node`, which the `quorate` CLI shares.
//!
//! This library is internal to Quorate and may change in any release. It must not depend on the
//! coordinator or the client.
//!
//! # Where to find a rule
//! | rule | in `src/` |
//! |---|---|
//! | backup files and recovery keys | `backup/` |
//! | never overwriting a file | `disk.rs` |
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]
#![forbid(unsafe_code)]

#[doc(hidden)]
pub mod args;
#[doc(hidden)]
pub mod backup;
#[doc(hidden)]
pub mod clock;
#[doc(hidden)]
pub mod commands;
#[doc(hidden)]
pub mod config;
#[doc(hidden)]
pub mod disk;
#[doc(hidden)]
pub mod fail;
#[doc(hidden)]
pub mod help;
#[doc(hidden)]
pub mod inbox;
#[doc(hidden)]
pub mod interrupt;
#[doc(hidden)]
pub mod output;
#[doc(hidden)]
pub mod process;
#[doc(hidden)]
pub mod seed;
#[doc(hidden)]
pub mod service;
#[doc(hidden)]
pub mod signals;
#[doc(hidden)]
pub mod store;
#[doc(hidden)]
pub mod terminal;
#[doc(hidden)]
pub mod user;

use std::{future, pin::Pin, process::ExitCode};

use clap::FromArgMatches as _;

use crate::{
    args::{Command, CommandLine, StoreCommand},
    fail::{Exit, Fail},
    output::{Output, Reply},
    process::SignalHandling,
};

/// The result of a subcommand.
#[doc(hidden)]
pub type Outcome = Result<Reply, Fail>;

/// A subcommand that starts when it is first polled. It is boxed so that its body is compiled once,
/// here, and not again in each calling crate.
#[doc(hidden)]
pub type Running = Pin<Box<dyn Future<Output = Outcome> + Send>>;

/// Runs the command line of this process.
#[doc(hidden)]
pub fn main() -> ExitCode {
    let matches = args::command().try_get_matches();
    let line = match matches.and_then(|matches| CommandLine::from_arg_matches(&matches)) {
        Ok(line) => line,
        Err(error) => {
            let error = help::for_terminal(error, |width| help::fit(args::command(), width));
            return process::report_parse_error(&error);
        }
    };

    let output = Output::new(line.json, line.quiet);
    let signals = match line.command {
        Command::Run(_) => SignalHandling::BySubcommand,
        Command::Store(StoreCommand::Init(_)) => SignalHandling::CancelAtAwait,
        _ => SignalHandling::Cancel,
    };

    let running: Running = match line.command {
        Command::Run(args) => commands::run(args),
        Command::CheckConfig(args) => Box::pin(async move { commands::check::run(&args, None) }),
        Command::Store(command) => commands::store(output, line.cluster, command),
        // The closure is a spinner that shows nothing: this program links no terminal library.
        Command::Clock(args) => commands::clock(output, args, Box::new(|_| Box::new(()))),
        Command::Backup(command) => {
            let offline =
                Fail::new(Exit::Usage, "quorate-node cannot fetch keys from a coordinator")
                    .hint("pass --package FILE or --offline, or use `quorate backup`");
            commands::backup(output, line.cluster, command, Box::pin(future::ready(Err(offline))))
        }
    };
    process::execute(output, signals, running)
}
