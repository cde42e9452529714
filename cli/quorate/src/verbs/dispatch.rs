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
        Command::Address(AddressCommand::Add(it)) => it.source(),
        Command::Address(AddressCommand::Import(it)) => it.source(),
        Command::Address(AddressCommand::Remove(it)) => it.source(),
        Command::Approve(it) => it.source_with_request(),
        Command::Key(KeyCommand::Address(it)) => {
            it.state.clone().map_or(Source::Coordinator, Source::File)
        }
        Command::Key(KeyCommand::Export(it)) => it.source(),
        Command::Key(KeyCommand::Refresh(it)) => it.source(),
        Command::Key(KeyCommand::Reshare(it)) => it.source(),
        Command::Key(KeyCommand::Retire(it)) => it.source(),
        Command::Node(NodeCommand::Replace(it)) => it.source(),
        Command::Node(NodeCommand::Pair(PairCommand::Renew(it))) => it.source(),
        Command::Policy(PolicyCommand::Blocklist(BlocklistCommand::Import(it))) => it.source(),
        Command::Policy(PolicyCommand::Sign(it)) => {
            it.state.clone().map_or(Source::Coordinator, Source::File)
        }
        Command::Proposal(ProposalCommand::Sign(it)) => it.key_operation.source(),
        Command::Reject(it) => it.source_with_request(),
        Command::Request(RequestCommand::Cancel(SignOrSend::Sign(it))) if it.out.is_some() => {
            Source::ClusterFile
        }
        Command::Request(RequestCommand::Submit(it)) => it.source(),
        Command::Tighten(TightenCommand::Delay(it)) => it.source(),
        Command::Tighten(TightenCommand::Deny(it)) => it.source(),
        Command::Tighten(TightenCommand::Limit(it)) => it.source(),
        Command::Unfreeze(it) => it.source(),
        Command::Wallet(it) => match &**it {
            WalletCommand::NonceAccount(NonceAccountCommand::Advance(it)) => it.source(),
            WalletCommand::NonceAccount(NonceAccountCommand::Close(it)) => it.source(),
            WalletCommand::NonceAccount(NonceAccountCommand::Create(it)) => it.source(),
            _ => Source::Coordinator,
        },
        _ => Source::Coordinator,
    }
}

fn dispatch(context: &Context, profile: Option<OsString>, command: Command) -> Running<'_> {
    let output = context.output;
    match command {
        Command::Demo(it) => {
            Box::pin(async move { Ok(quorate_demo::demo::run(&it, output).await?) })
        }
        Command::Setup(it) => Box::pin(async move { setup::run(output, &it).await }),
        Command::Cluster(it) => Box::pin(cluster::run(context, it)),
        Command::Status => {
            Box::pin(cluster::run(context, ClusterCommand::Status { nagios: false }))
        }
        Command::Install(it) => Box::pin(async move { install::run(&it) }),
        Command::Node(it) => Box::pin(node::run(context, it)),
        Command::Coordinator(it) => Box::pin(services::coordinator(it)),
        Command::Relayer(it) => Box::pin(relayer::run(context, it)),
        Command::Watcher(it) => Box::pin(relayer::run_watcher(context, it)),
        Command::Risk(it) => Box::pin(risk::run(context, it)),
        Command::Cert(it) => Box::pin(async move { cert::run(context, &it).await }),
        Command::Key(it) => Box::pin(key::run(context, it)),
        Command::Backup(it) => Box::pin(backup::run(context, it)),
        Command::CheckConfig(it) => Box::pin(async move { check::run(&it) }),
        Command::Login(it) => {
            Box::pin(async move { login::login(context, profile.as_deref(), &it).await })
        }
        Command::Logout => Box::pin(async move { login::logout(profile.as_deref()) }),
        Command::Whoami => Box::pin(async move { login::whoami(profile.as_deref()) }),
        Command::Approve(it) => match it.args {
            SignOrSend::Sign(it) => Box::pin(async move { decide::approve(context, &it).await }),
            SignOrSend::Send(file) => send(context, Expected::Approve(file.request), file.path),
        },
        Command::Reject(it) => match it.args {
            SignOrSend::Sign(it) => Box::pin(async move { decide::reject(context, &it).await }),
            SignOrSend::Send(file) => send(context, Expected::Reject(file.request), file.path),
        },
        Command::Policy(it) => Box::pin(policy::run(context, it)),
        Command::Approver(it) => {
            Box::pin(async move { policy::change::approver::run(context, &it).await })
        }
        Command::Wallet(it) => Box::pin(wallet::run(context, *it)),
        Command::Address(it) => Box::pin(async move { address::run(context, &it).await }),
        Command::Proposal(it) => Box::pin(proposal::run(context, it)),
        Command::Transfer(it) => Box::pin(transfer::run(context, *it)),
        Command::Request(it) => Box::pin(request::run(context, it)),
        Command::Freeze(SignOrSend::Sign(it)) => {
            Box::pin(async move { freeze::freeze(context, &it).await })
        }
        Command::Freeze(SignOrSend::Send(file)) => send(context, Expected::Freeze, file.path),
        Command::Unfreeze(it) => Box::pin(async move { freeze::unfreeze(context, &it.args).await }),
        Command::Suspend(SignOrSend::Sign(it)) => {
            Box::pin(async move { suspend::run(context, &it).await })
        }
        Command::Suspend(SignOrSend::Send(StatementFile { path, holder, credential, .. })) => {
            send(context, Expected::Suspend { holder, credential }, path)
        }
        Command::Tighten(it) => Box::pin(async move { policy::tighten::run(context, &it).await }),
        Command::Books(it) => Box::pin(books::run(context, it)),
        Command::Audit(it) => Box::pin(audit::run(context, it)),
        Command::Receipt(it) => Box::pin(receipt::run(context, it)),
        Command::Incident(it) => Box::pin(incident::run(context, it)),
        Command::Help(it) => Box::pin(async move { help::run(&it) }),
    }
}

/// Sends a statement that was signed earlier.
fn send(context: &Context, expected: Expected, path: PathBuf) -> Running<'_> {
    Box::pin(async move { offline::send(context, &expected, &path).await })
}
