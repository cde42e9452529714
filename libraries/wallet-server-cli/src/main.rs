//! The `quorate-wallet-server` binary: a wallet server that needs only a configuration file.
//!
//! # Where to find a rule
//! | rule | in `src/` |
//! |---|---|
//! | the checks of a token, and the names of its wallets | `token.rs` |
//! | one provider per namespace | `config/login.rs` |
//! | bounding fetches from the provider | `issuer.rs` |
//! | answering a veto without the provider | `routes.rs` |
//! | the order of the review and the hook | `backend.rs` |
//! | the format of sealed keys | `keys.rs` |
//! | the backups that a main network needs | `durability.rs` |
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]

mod args;
mod backend;
mod commands;
mod config;
mod durability;
mod events;
mod failure;
mod hook;
mod http;
mod issuer;
mod keys;
mod login;
mod metrics;
mod monitoring;
mod output;
mod rate;
mod routes;
mod storage;
mod tls;
mod token;
mod webhook;

use std::process::ExitCode;

use clap::Parser as _;
use rustix::process::{Resource, Rlimit, setrlimit};
use tokio::runtime::Runtime;

use self::args::Args;
use self::failure::{Failure, Result};

fn main() -> ExitCode {
    let args = Args::parse();
    match execute(&args) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            output::print_failure(&failure, args.json);
            failure.exit_code()
        }
    }
}

fn execute(args: &Args) -> Result<()> {
    forbid_memory_dumps().map_err(Failure::system("disable core dumps"))?;
    let runtime = Runtime::new().map_err(Failure::system("start the runtime"))?;
    let result = runtime.block_on(commands::execute(args));

    // A DNS lookup that hangs must not delay the exit.
    runtime.shutdown_background();
    result
}

/// Keeps keys and shares out of core dumps, and away from other processes of the same user.
fn forbid_memory_dumps() -> std::io::Result<()> {
    #[cfg(target_os = "linux")]
    rustix::process::set_dumpable_behavior(rustix::process::DumpableBehavior::NotDumpable)?;
    Ok(setrlimit(Resource::Core, Rlimit { current: Some(0), maximum: Some(0) })?)
}
