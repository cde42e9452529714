//! Maps a parsed command line to the function that runs it.

use std::{ffi::OsString, path::PathBuf, pin::Pin, sync::Arc};

use super::{
    address, audit, backup, books, cert, check, cluster, decide, freeze, help, incident, install,
    key, login, node, offline, policy, proposal, receipt, relayer, request, risk, services, setup,
    suspend, transfer, wallet,
};
use crate::{
    args::{
        ClusterCommand, KeyCommand, NodeCommand, NonceAccountCommand, PairCommand, PolicyCommand,
        RequestCommand,
        address::AddressCommand,
        change::WalletCommand,
        defence::{BlocklistCommand, TightenCommand},
        offline::{Expected, SignOrSend, StatementFile},
        proposal::ProposalCommand,
        tree::{Command, CommandLine},
    },
    context::Context,
    fail::{Exit, Fail},
    offline::Source,
    output::{Output, Reply},
    profile::signer::ProfileSigner,
};

/// A running subcommand. Boxed, so that the futures of all subcommands are not compiled into one.
type Running<'a> = Pin<Box<dyn Future<Output = Result<Reply, Fail>> + Send + 'a>>;

/// Returns the subcommand of a command line, ready to be polled.
pub(crate) fn start(
    line: CommandLine,
    profile_signer: Option<ProfileSigner>,
    output: Output,
) -> Running<'static> {
    if !cfg!(target_os = "linux") && line.command.starts_nodes_or_coordinators() {
        let fail = Fail::new(Exit::Usage, "signer nodes and coordinators run only on Linux")
            .hint("run this subcommand on Linux or in a container; approving and paying work here");
        return Box::pin(std::future::ready(Err(fail)));
    }

    let context = Context {
        common: line.common,
        output,
        source: source_of(&line.command),
        profile_signer: profile_signer.map(Arc::new),
    };
    Box::pin(async move { dispatch(&context, line.profile, line.command).await })
}

/// The source from which a subcommand reads the cluster's state.
fn source_of(command: &Command) -> Source {
    match command {
        Command::Address(AddressCommand::Add(args)) => args.source(),
        Command::Address(AddressCommand::Import(args)) => args.source(),
        Command::Address(AddressCommand::Remove(args)) => args.source(),
        Command::Approve(args) => args.source_with_request(),
        Command::Key(KeyCommand::Address(args)) => {
            args.state.clone().map_or(Source::Coordinator, Source::File)
        }
        Command::Key(KeyCommand::Export(args)) => args.source(),
        Command::Key(KeyCommand::Refresh(args)) => args.source(),
        Command::Key(KeyCommand::Reshare(args)) => args.source(),
        Command::Key(KeyCommand::Retire(args)) => args.source(),
        Command::Node(NodeCommand::Replace(args)) => args.source(),
        Command::Node(NodeCommand::Pair(PairCommand::Renew(args))) => args.source(),
        Command::Policy(PolicyCommand::Blocklist(BlocklistCommand::Import(args))) => args.source(),
        Command::Policy(PolicyCommand::Sign(args)) => {
            args.state.clone().map_or(Source::Coordinator, Source::File)
        }
        Command::Proposal(ProposalCommand::Sign(args)) => args.key_operation.source(),
        Command::Reject(args) => args.source_with_request(),
        Command::Request(RequestCommand::Cancel(SignOrSend::Sign(args))) if args.out.is_some() => {
            Source::ClusterFile
        }
        Command::Request(RequestCommand::Submit(args)) => args.source(),
        Command::Tighten(TightenCommand::Delay(args)) => args.source(),
        Command::Tighten(TightenCommand::Deny(args)) => args.source(),
        Command::Tighten(TightenCommand::Limit(args)) => args.source(),
        Command::Unfreeze(args) => args.source(),
        Command::Wallet(command) => match &**command {
            WalletCommand::NonceAccount(NonceAccountCommand::Advance(args)) => args.source(),
            WalletCommand::NonceAccount(NonceAccountCommand::Close(args)) => args.source(),
            WalletCommand::NonceAccount(NonceAccountCommand::Create(args)) => args.source(),
            _ => Source::Coordinator,
        },
        _ => Source::Coordinator,
    }
}

fn dispatch(context: &Context, profile: Option<OsString>, command: Command) -> Running<'_> {
    let output = context.output;
    match command {
        Command::Demo(args) => {
            Box::pin(async move { Ok(quorate_demo::demo::run(&args, output).await?) })
        }
        Command::Setup(command) => Box::pin(async move { setup::run(output, &command).await }),
        Command::Cluster(command) => Box::pin(cluster::run(context, command)),
        Command::Status => {
            Box::pin(cluster::run(context, ClusterCommand::Status { nagios: false }))
        }
        Command::Install(args) => Box::pin(async move { install::run(&args) }),
        Command::Node(command) => Box::pin(node::run(context, command)),
        Command::Coordinator(command) => Box::pin(services::coordinator(command)),
        Command::Relayer(command) => Box::pin(relayer::run(context, command)),
        Command::Watcher(command) => Box::pin(relayer::run_watcher(context, command)),
        Command::Risk(command) => Box::pin(risk::run(context, command)),
        Command::Cert(command) => Box::pin(async move { cert::run(context, &command).await }),
        Command::Key(command) => Box::pin(key::run(context, command)),
        Command::Backup(command) => Box::pin(backup::run(context, command)),
        Command::CheckConfig(args) => Box::pin(async move { check::run(&args) }),
        Command::Login(args) => {
            Box::pin(async move { login::login(context, profile.as_deref(), &args).await })
        }
        Command::Logout => Box::pin(async move { login::logout(profile.as_deref()) }),
        Command::Whoami => Box::pin(async move { login::whoami(profile.as_deref()) }),
        Command::Approve(args) => match args.args {
            SignOrSend::Sign(args) => {
                Box::pin(async move { decide::approve(context, &args).await })
            }
            SignOrSend::Send(file) => send(context, Expected::Approve(file.request), file.path),
        },
        Command::Reject(args) => match args.args {
            SignOrSend::Sign(args) => Box::pin(async move { decide::reject(context, &args).await }),
            SignOrSend::Send(file) => send(context, Expected::Reject(file.request), file.path),
        },
        Command::Policy(command) => Box::pin(policy::run(context, command)),
        Command::Approver(command) => {
            Box::pin(async move { policy::change::approver::run(context, &command).await })
        }
        Command::Wallet(command) => Box::pin(wallet::run(context, *command)),
        Command::Address(command) => Box::pin(async move { address::run(context, &command).await }),
        Command::Proposal(command) => Box::pin(proposal::run(context, command)),
        Command::Transfer(args) => Box::pin(transfer::run(context, *args)),
        Command::Request(command) => Box::pin(request::run(context, command)),
        Command::Freeze(SignOrSend::Sign(args)) => {
            Box::pin(async move { freeze::freeze(context, &args).await })
        }
        Command::Freeze(SignOrSend::Send(file)) => send(context, Expected::Freeze, file.path),
        Command::Unfreeze(args) => {
            Box::pin(async move { freeze::unfreeze(context, &args.args).await })
        }
        Command::Suspend(SignOrSend::Sign(args)) => {
            Box::pin(async move { suspend::run(context, &args).await })
        }
        Command::Suspend(SignOrSend::Send(StatementFile { path, holder, credential, .. })) => {
            send(context, Expected::Suspend { holder, credential }, path)
        }
        Command::Tighten(command) => {
            Box::pin(async move { policy::tighten::run(context, &command).await })
        }
        Command::Books(command) => Box::pin(books::run(context, command)),
        Command::Audit(command) => Box::pin(audit::run(context, command)),
        Command::Receipt(command) => Box::pin(receipt::run(context, command)),
        Command::Incident(command) => Box::pin(incident::run(context, command)),
        Command::Help(args) => Box::pin(async move { help::run(&args) }),
    }
}

/// Sends a statement that was signed earlier.
fn send(context: &Context, expected: Expected, path: PathBuf) -> Running<'_> {
    Box::pin(async move { offline::send(context, &expected, &path).await })
}
