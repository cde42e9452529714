//! The `quorate` CLI: subcommands for operators and approvers, the services, and the demo.
//!
//! | module | contents |
//! |---|---|
//! | [`args`] | the command tree |
//! | [`fail`] | failures and exit codes |
//! | [`people`] | key files, statements and `ssh-keygen` |
//!
//! The library is public only for the binary, the tests and the fuzz targets, and may change in any
//! release. The code that runs a node and opens its store is in `quorate-node-cli`, which also
//! builds the `quorate-node` binary. The crates beside this one have what is not arguments, dispatch
//! or output: `quorate-founding`, `quorate-evidence`, `quorate-recover` and `quorate-demo`.
//!
//! # Where to find a rule
//!
//! | rule | in `src/` |
//! |---|---|
//! | adding a subcommand or flag | `args/`; the `run` function of its group in `verbs/` |
//! | the headings in the help | `args/headings.rs` |
//! | completing a command line from a profile | `profile/apply.rs` |
//! | everyday policy changes; rules from an ABI | `verbs/policy/change/`; the edits are in `quorate-policy-editors` |
//! | showing a change before it is signed | `verbs/policy/review.rs` |
//! | size limits of files | `bounded.rs` |
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]
#![forbid(unsafe_code)]

pub mod args;
mod bounded;
mod certificate_metrics;
mod committee;
mod context;
mod device_key;
mod disk;
mod endpoints;
pub mod fail;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub mod fuzzing;
mod library_errors;
mod lifetime;
mod node_inbox;
mod offline;
mod output;
mod payouts;
pub mod people;
mod profile;
mod recipient;
mod recipient_warnings;
mod service_files;
mod sshsig;
mod terminal;
mod verbs;

use std::process::ExitCode;

use quorate_node_cli::{help, process};

use crate::{output::Output, profile::apply::ParseError};

/// Runs the command line of this process.
pub fn main() -> ExitCode {
    let (line, profile_signer) = match profile::apply::parse(std::env::args_os().collect()) {
        Ok(parsed) => parsed,
        Err(ParseError::Usage(error)) => {
            let error = help::for_terminal(error, args::tree::fitted_command);
            return process::report_parse_error(&error);
        }
        Err(ParseError::Profile(fail, output)) => {
            return ExitCode::from(output.finish(Err(fail.into())));
        }
    };
    let output = Output::new(line.common.json, line.common.quiet);
    let signals = line.command.signal_handling();
    let running = async move { Ok(verbs::start(line, profile_signer, output).await?) };
    process::execute(output, signals, Box::pin(running))
}
