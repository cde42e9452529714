//! The verbs, one module per noun.

mod audit;
pub mod backup;
pub mod cert;
pub mod check;
pub mod cluster;
pub mod decide;
mod device;
pub mod evidence;
pub mod freeze;
pub mod help;
mod incident;
mod install;
pub mod key;
pub mod node;
pub mod nonce_account;
mod offline;
pub mod order;
pub mod pair;
mod person;
pub mod policy;
mod receipt;
mod report;
pub mod request;
pub mod services;
mod sink;
pub mod suspend;

use std::pin::Pin;

use crate::{
    args::{Cli, Command, Line, Verb},
    bench, demo, drill,
    fail::Fail,
    output::{self, Output, Reply},
};
pub use crate::{
    clock::now_ms,
    context::Context,
    disk::{read, write_new},
};

/// A verb under way. Boxed, so that the futures of all verbs are not compiled into one.
type Running = Pin<Box<dyn Future<Output = Result<Reply, Fail>> + Send>>;

/// Runs a command line of the whole tree, grafts included.
pub(crate) fn start(line: Line, output: Output) -> Running {
    let context = Context { common: line.common, output };
    let running: Running = match line.verb {
        Verb::Plain(command) => {
            let (common, command) = (context.common, *command);
            Box::pin(run(Cli { common, command }, output))
        }
        Verb::Audit(command) => Box::pin(audit::run(context, command)),
        Verb::Bench(args, flags) => {
            Box::pin(async move { bench::run_with(&context, &args, &flags).await })
        }
        Verb::CertIssue(args) => Box::pin(async move { cert::holders::issue(&context, &args) }),
        Verb::ClusterNagios => Box::pin(async move { Ok(cluster::nagios::check(&context).await) }),
        Verb::Defence(verb) => Box::pin(async move { policy::tighten::run(&context, &verb).await }),
        Verb::DemoConsole(args) => {
            Box::pin(async move { demo::console::run(&args, context.output).await })
        }
        Verb::Incident(command) => Box::pin(async move { incident::run(&context, command).await }),
        Verb::Install(args) => Box::pin(async move { install::run(&args) }),
        Verb::Manual(args) => Box::pin(async move { help::manual::run(&args) }),
        Verb::NodeEnroll(args, flags) => {
            Box::pin(async move { node::enroll(&context, &args, &flags) })
        }
        Verb::OrderDespiteSuspension(args) => {
            Box::pin(async move { node::order_despite_suspension(&context, &args).await })
        }
        Verb::NodeStore(command) => {
            let running =
                quorate_node_cli::commands::store(output.shared(), context.common.cluster, command);
            Box::pin(async move { output::from_shared(running.await) })
        }
        Verb::Device(verb) => Box::pin(async move { device::run(&verb) }),
        Verb::PersonCode(args) => Box::pin(async move { person::code(&args) }),
        Verb::PersonKeygen(args) => Box::pin(async move { person::keygen(&args) }),
        Verb::PolicyEdit(args) => Box::pin(async move { policy::edit::run(&context, &args).await }),
        Verb::PolicySign(args, flags) => {
            Box::pin(async move { policy::sign::run(&context, &args, &flags).await })
        }
        Verb::Sink(verb) => Box::pin(async move { sink::run(&verb) }),
        Verb::Receipt(command) => Box::pin(async move { receipt::run(&context, command).await }),
        Verb::Report(command) => Box::pin(async move { report::run(&context, command).await }),
        Verb::SaveState(args) => {
            Box::pin(async move { offline::save_state(&context, &args).await })
        }
        Verb::WriteFreeze(args, out) => {
            Box::pin(async move { freeze::write(&context, &args, &out) })
        }
        Verb::WriteSuspension(args, out) => {
            Box::pin(async move { suspend::write(&context, &args, &out) })
        }
        Verb::WriteIntent(args, out) => {
            Box::pin(async move { offline::write_intent(&context, &args, &out).await })
        }
        Verb::SignOrderFile(args, id, file) => {
            Box::pin(async move { order::sign_file(&context, &args, id.as_deref(), &file).await })
        }
        Verb::SendStatement(expected, file) => {
            Box::pin(async move { offline::send(&context, &expected, &file).await })
        }
        Verb::Unfreeze(args, flags) => {
            Box::pin(async move { freeze::lift(&context, &args, &flags.freezes).await })
        }
    };
    Box::pin(line.source.scope(running))
}

/// Runs one verb to its end.
///
/// # Errors
/// Whatever the verb's own module says.
pub async fn run(cli: Cli, output: Output) -> Result<Reply, Fail> {
    let context = Context { common: cli.common, output };
    let verb: Running = match cli.command {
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
    verb.await
}
