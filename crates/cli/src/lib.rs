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
mod service_config;
mod service_files;
mod terminal;
pub mod transactions;
pub mod verbs;

use std::process::ExitCode;

use clap::error::ErrorKind;

use crate::{
    args::{Line, Verb},
    fail::{Exit, Fail},
    output::{Output, Reply},
};

/// Runs the command line of this process.
#[must_use]
pub fn main() -> ExitCode {
    let line = match Line::parse() {
        Ok(line) => line,
        Err(error) => return unparsed(&error),
    };
    let output = Output::new(line.common.json, line.common.quiet);
    let end = runtime().and_then(|runtime| runtime.block_on(until_interrupted(line, output)));
    ExitCode::from(output.finish(end))
}

/// Answers a command line that is wrong, or asks for help only.
fn unparsed(error: &clap::Error) -> ExitCode {
    // The option itself may be behind what could not be read.
    let wants_json = std::env::args_os().any(|argument| argument == "--json");
    if error.use_stderr() && wants_json {
        let text = error.to_string();
        let message = match error.kind() {
            // Its text is the whole help.
            ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => "a verb is missing",
            _ => text.trim_start_matches("error: ").split("\n\n").next().unwrap_or(&text),
        };
        let fail =
            Fail::new(Exit::Usage, message).hint("`quorate help VERB` shows the options of a verb");
        return ExitCode::from(Output::new(true, false).finish(Err(fail)));
    }
    // A reader that went away has nobody left to tell.
    let _closed = error.print();
    ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(Exit::Usage.code()))
}

fn runtime() -> Result<tokio::runtime::Runtime, Fail> {
    tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|e| Fail::failed(format_args!("cannot start the runtime: {e}")))
}

/// Runs the subcommand until it ends or a signal stops it; see [`interrupt`].
async fn until_interrupted(line: Line, output: Output) -> Result<Reply, Fail> {
    if matches!(&line.verb, Verb::Plain(command) if command.handles_signals()) {
        return verbs::start(line, output).await;
    }
    // The handlers are in place before the subcommand makes anything that has to be removed.
    let mut signal = interrupt::watch(output)?;
    let _whole = line.verb.defers_signals().then(interrupt::defer).transpose()?;
    let mut running = verbs::start(line, output);
    let end = tokio::select! {
        biased;
        Ok(fail) = &mut signal => Err(fail),
        end = &mut running => end,
    };
    interrupt::finish();
    drop(running);
    end
}
