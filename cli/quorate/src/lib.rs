//! The `quorate` CLI: subcommands for operators and approvers, both services, and the demo.
//!
//! | module | contents |
//! |---|---|
//! | [`args`] | the command tree |
//! | [`fail`] | failures and exit codes |
//! | [`layout`], [`init`] | a cluster's files and their creation |
//! | [`local`] | a cluster of child processes |
//! | [`sample`] | sample policy documents |
//! | [`people`] | key files, statements and `ssh-keygen` |
//! | [`demo`] | the demo |
//!
//! The library is public only for the binary, the tests and the fuzz targets, and may change in any
//! release. The code that runs a node and opens its store is in `quorate-node-cli`, which also
//! builds the `quorate-node` binary. Receipts and incident bundles are in `quorate-evidence`; key
//! recovery and other wallets' key formats are in `quorate-recover`.
//!
//! # Where to find a rule
//!
//! | rule | in `src/` |
//! |---|---|
//! | adding a subcommand or flag | `args/`; the `run` function of its group in `verbs/` |
//! | the headings in the help | `args/headings.rs` |
//! | completing a command line from a profile | `profile/apply.rs` |
//! | founding: request files; signing a request | `enrollment/`; `verbs/cert/sign.rs` |
//! | founding: checks before a party accepts | `verbs/setup/accept.rs` |
//! | everyday policy changes | `verbs/policy/change/` |
//! | showing a change before it is signed | `verbs/policy/review.rs` |
//! | drafting rules from an ABI | `verbs/policy/change/import_abi/` |
//! | reading block list files; payout files; price files | `verbs/policy/blocklist/`; `payouts.rs`; `prices.rs` |
//! | size limits of files | `bounded.rs` |
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]
#![forbid(unsafe_code)]

pub mod args;
mod bench;
mod bounded;
mod certificate_metrics;
mod committee;
mod context;
pub mod demo;
mod device_key;
mod disk;
mod drill;
mod endpoints;
mod enrollment;
pub mod fail;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub mod fuzzing;
mod host_port;
pub mod init;
pub mod layout;
mod library_errors;
mod lifetime;
pub mod local;
mod node_inbox;
mod offline;
mod output;
mod payouts;
pub mod people;
mod prices;
mod profile;
mod recipient;
mod recipient_warnings;
pub mod sample;
mod service_files;
mod ssh_key;
mod sshsig;
mod terminal;
pub mod transactions;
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
