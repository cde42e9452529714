//! The subcommands, one module per top-level subcommand.

mod address;
mod allowance;
mod audit;
pub mod backup;
mod books;
mod budgets;
pub mod cert;
pub mod check;
pub mod cluster;
pub mod decide;
mod device;
mod dispatch;
pub mod evidence;
pub mod freeze;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
pub mod help;
mod incident;
mod install;
pub mod key;
mod login;
pub mod node;
pub mod nonce_account;
mod offline;
mod older_hosts;
pub mod order;
pub mod pair;
mod person;
pub mod policy;
mod proposal;
mod qr;
mod receipt;
mod relayer;
mod report;
pub mod request;
mod reserves;
mod risk;
mod rpc;
pub mod services;
mod setup;
mod sink;
pub mod suspend;
mod transfer;
mod trial;
mod waiting;

use std::pin::Pin;

pub(crate) use self::dispatch::start;
use crate::{
    args::{Cli, Command},
    bench, demo, drill,
    fail::Fail,
    output::{Output, Reply},
};
pub use crate::{
    clock::now_ms,
    context::Context,
    disk::{read, write_new},
};

/// A running subcommand. Boxed, so that the futures of all subcommands are not compiled into one.
type Running = Pin<Box<dyn Future<Output = Result<Reply, Fail>> + Send>>;

/// Runs a subcommand to completion.
///
/// # Errors
/// See the subcommand's module.
pub async fn run(cli: Cli, output: Output) -> Result<Reply, Fail> {
    let context = Context { common: cli.common, output };
    let running: Running = match cli.command {
        Command::Demo(args) => Box::pin(async move { demo::run(&args, output).await }),
        Command::Cluster(command) => Box::pin(async move { cluster::run(&context, command).await }),
        Command::Node(command) => Box::pin(async move { node::run(&context, command).await }),
        Command::Order(command) => Box::pin(async move { order::run(&context, command).await }),
        Command::Pair(command) => Box::pin(async move { pair::run(&context, command).await }),
        Command::Coordinator(command) => Box::pin(services::coordinator(command)),
        Command::Key(command) => Box::pin(async move { key::run(&context, command).await }),
        Command::Backup(command) => Box::pin(async move { backup::run(&context, command).await }),
        Command::Policy(command) => Box::pin(async move { policy::run(&context, command).await }),
        Command::Request(command) => Box::pin(async move { request::run(&context, command).await }),
        Command::NonceAccount(command) => {
            Box::pin(async move { nonce_account::run(&context, command).await })
        }
        Command::Approve(args) => Box::pin(async move { decide::approve(&context, &args).await }),
        Command::Reject(args) => Box::pin(async move { decide::reject(&context, &args).await }),
        Command::Freeze(args) => Box::pin(async move { freeze::freeze(&context, &args).await }),
        Command::Unfreeze(args) => Box::pin(async move { freeze::unfreeze(&context, &args).await }),
        Command::Suspend(args) => Box::pin(async move { suspend::run(&context, &args).await }),
        Command::Bench(args) => Box::pin(async move { bench::run(&context, &args).await }),
        Command::Drill(command) => Box::pin(async move { drill::run(&command, output).await }),
        Command::Cert(command) => return cert::run(&context, &command),
        Command::Evidence(command) => return evidence::run(&context, &command),
        Command::CheckConfig(args) => return check::run(&args),
        Command::Completion(args) => return Ok(help::completion(args.shell)),
        Command::Help(args) => return help::run(&args),
    };
    running.await
}
