//! Verbs and flags that are grafted onto the tree of [`Cli`].
//!
//! Programs build and match the public types of that tree, so those take no further field or variant. What is added has a private type,
//! a line in [`GRAFTS`], and a variant of [`Verb`].

use std::path::PathBuf;

use clap::{ArgMatches, Args, CommandFactory as _, FromArgMatches, Subcommand as _};
use quorate_node_cli::args::StoreCommand;

use super::{
    BenchArgs, Cli, ClusterCommand, Command, Common, DemoArgs, FreezeArgs, NodeEnrollArgs,
    NodeRecordArgs, OrderArgs, PolicySignArgs, SubmitArgs, SuspendArgs, UnfreezeArgs,
    audit::{AuditCommand, AuditVerb},
    bench::BenchFlags,
    defence::DefenceVerbs,
    device::{DeviceVerb, DeviceVerbs},
    incident::{IncidentCommand, IncidentVerbs, ReportCommand},
    install::{HostVerbs, InstallArgs, ManualArgs, NodeEnrollFlags},
    offline::{self, ClusterVerbs, Expected, SaveStateArgs, UnfreezeFlags, given},
    people::{
        CertIssueArgs, CertVerbs, PersonCodeArgs, PersonKeygenArgs, PolicyEditArgs,
        PolicySignFlags, PolicyVerbs, TopVerbs,
    },
    receipt::{ReceiptCommand, ReceiptVerb},
    sink::{SinkVerb, SinkVerbs},
};
use crate::offline::Source;

/// Adds verbs or flags to a verb.
type Graft = fn(clap::Command) -> clap::Command;

/// The words of a verb, and what it gets.
const GRAFTS: &[(&[&str], Graft)] = &[
    (&[], SinkVerb::augment_subcommands),
    (&[], TopVerbs::augment_subcommands),
    (&[], HostVerbs::augment_subcommands),
    (&[], AuditVerb::augment_subcommands),
    (&[], DefenceVerbs::augment_subcommands),
    (&[], ReceiptVerb::augment_subcommands),
    (&[], IncidentVerbs::augment_subcommands),
    (&["bench"], BenchFlags::graft),
    (&["cert"], CertVerbs::augment_subcommands),
    (&["cluster", "status"], StatusFlags::augment_args),
    (&["demo"], DemoFlags::augment_args),
    (&["node"], StoreCommand::augment_subcommands),
    (&["node", "enroll"], NodeEnrollFlags::augment_args),
    (&[], DeviceVerbs::augment_subcommands),
    (&["node", "order"], NodeOrderFlags::augment_args),
    (&["policy"], PolicyVerbs::augment_subcommands),
    (&["policy", "sign"], PolicySignFlags::augment_args),
    (&["policy", "sign"], offline::with_state_alone),
    (&["cluster"], ClusterVerbs::augment_subcommands),
    (&["approve"], offline::with_statement),
    (&["reject"], offline::with_statement),
    (&["freeze"], offline::with_out),
    (&["freeze"], offline::with_statement),
    (&["suspend"], offline::with_out),
    (&["suspend"], offline::with_statement),
    (&["unfreeze"], UnfreezeFlags::augment_args),
    (&["order", "sign"], offline::with_order_statement),
    (&["request", "cancel"], offline::with_statement),
    (&["request", "submit"], offline::with_intent_out),
];

#[derive(Debug, Args)]
struct DemoFlags {
    /// Show the web console instead: prints an address at which you approve a payment with a passkey
    #[arg(long, conflicts_with_all = ["lifecycle", "coordinators"])]
    console: bool,
}

#[derive(Debug, Args)]
struct NodeOrderFlags {
    /// Evaluate one freeze, suspension or policy with suspensions ignored; its quorum and wait still apply
    #[arg(long, requires = "statements")]
    despite_suspension: bool,
}

#[derive(Debug, Args)]
struct StatusFlags {
    /// For a monitoring system: one line, and the exit codes 0 (ok), 1 (warning), 2 (critical) and 3 (unknown)
    #[arg(long)]
    nagios: bool,
}

/// A verb with all of its arguments.
#[derive(Debug)]
pub(crate) enum Verb {
    /// One that has no graft.
    Plain(Box<Command>),
    Audit(AuditCommand),
    Bench(BenchArgs, BenchFlags),
    CertIssue(CertIssueArgs),
    ClusterNagios,
    Defence(Box<DefenceVerbs>),
    DemoConsole(DemoArgs),
    Incident(IncidentCommand),
    Install(InstallArgs),
    Manual(ManualArgs),
    NodeEnroll(NodeEnrollArgs, NodeEnrollFlags),
    NodeStore(StoreCommand),
    Device(DeviceVerb),
    PersonCode(PersonCodeArgs),
    PersonKeygen(PersonKeygenArgs),
    PolicyEdit(PolicyEditArgs),
    PolicySign(PolicySignArgs, PolicySignFlags),
    Sink(SinkVerbs),
    Receipt(ReceiptCommand),
    Report(ReportCommand),
    SaveState(SaveStateArgs),
    /// `node order --despite-suspension`.
    OrderDespiteSuspension(NodeRecordArgs),
    /// `freeze --out`.
    WriteFreeze(FreezeArgs, PathBuf),
    /// `suspend --out`.
    WriteSuspension(SuspendArgs, PathBuf),
    /// `request submit --out`.
    WriteIntent(Box<SubmitArgs>, PathBuf),
    /// `order sign --statement`, with the order's id if one was given.
    SignOrderFile(OrderArgs, Option<String>, PathBuf),
    SendStatement(Expected, PathBuf),
    Unfreeze(UnfreezeArgs, UnfreezeFlags),
}

impl Verb {
    /// Whether a signal must not end the process in the middle: the subcommand quickly writes files that belong together, or cleans up
    /// child processes at its next await.
    pub(crate) fn defers_signals(&self) -> bool {
        match self {
            Self::Plain(command) => matches!(
                **command,
                Command::Bench(_)
                    | Command::Cert(_)
                    | Command::Cluster(ClusterCommand::Init(_))
                    | Command::Demo(_)
                    | Command::Drill(_)
            ),
            Self::Bench(..)
            | Self::CertIssue(_)
            | Self::DemoConsole(_)
            | Self::Device(_)
            | Self::Install(_)
            | Self::NodeEnroll(..)
            | Self::NodeStore(StoreCommand::Init(_)) => true,
            _ => false,
        }
    }
}

/// A whole command line.
#[derive(Debug)]
pub(crate) struct Line {
    pub(crate) common: Common,
    pub(crate) verb: Verb,
    pub(crate) source: Source,
}

impl Line {
    /// Reads the command line of this process.
    pub(crate) fn parse() -> Result<Self, clap::Error> {
        let all = command().try_get_matches()?;
        let (mut words, mut last) = (Vec::new(), &all);
        while let Some((word, below)) = last.subcommand() {
            words.push(word);
            last = below;
        }
        let noun = all.subcommand().map_or(&all, |(_, noun)| noun);
        let verb = match words.as_slice() {
            words if let Some(verb) = with_file(words, last)? => verb,
            ["node", "order"] if read::<NodeOrderFlags>(last)?.despite_suspension => {
                Verb::OrderDespiteSuspension(read(last)?)
            }
            ["cluster", "save-state"] => Verb::SaveState(read(last)?),
            ["unfreeze"] => Verb::Unfreeze(read(last)?, read(last)?),
            ["audit", _] => Verb::Audit(read(all.subcommand_matches("audit").unwrap_or(last))?),
            ["bench"] => Verb::Bench(read(last)?, read(last)?),
            ["blocklist" | "tighten", ..] => Verb::Defence(read(&all)?),
            ["cert", "issue"] => Verb::CertIssue(read(last)?),
            ["cluster", "status"] if read::<StatusFlags>(last)?.nagios => Verb::ClusterNagios,
            ["demo"] if read::<DemoFlags>(last)?.console => Verb::DemoConsole(read(last)?),
            ["incident", _] => Verb::Incident(read(noun)?),
            ["install"] => Verb::Install(read(last)?),
            ["manual"] => Verb::Manual(read(last)?),
            ["node", "enroll"] => Verb::NodeEnroll(read(last)?, read(last)?),
            ["node", "init" | "seal" | "share", ..] => Verb::NodeStore(read(noun)?),
            ["device", _] => Verb::Device(read(noun)?),
            ["person", "code"] => Verb::PersonCode(read(last)?),
            ["person", "keygen"] => Verb::PersonKeygen(read(last)?),
            ["policy", "edit"] => Verb::PolicyEdit(read(last)?),
            ["policy", "sign"] => Verb::PolicySign(read(last)?, read(last)?),
            ["sink", _] => Verb::Sink(read(all.subcommand_matches("sink").unwrap_or(last))?),
            ["receipt", _] => Verb::Receipt(read(noun)?),
            ["report", _] => Verb::Report(read(noun)?),
            _ => Verb::Plain(read(&all)?),
        };
        Ok(Self { common: read(&all)?, verb, source: offline::source(&words, last) })
    }
}

/// A subcommand that a grafted `--statement` or `--out` turns into another.
fn with_file(words: &[&str], matches: &ArgMatches) -> Result<Option<Verb>, clap::Error> {
    let id = given(matches, "id");
    let files = (given(matches, "statement"), given(matches, "out"));
    Ok(Some(match (words, files) {
        (["freeze"], (Some(file), _)) => Verb::SendStatement(Expected::Freeze, file),
        (["suspend"], (Some(file), _)) => {
            let (holder, credential) = (given(matches, "holder"), given(matches, "suspended"));
            Verb::SendStatement(Expected::Suspend { holder, credential }, file)
        }
        (["approve"], (Some(file), _)) => Verb::SendStatement(Expected::Approve(id), file),
        (["reject"], (Some(file), _)) => Verb::SendStatement(Expected::Reject(id), file),
        (["request", "cancel"], (Some(file), _)) => Verb::SendStatement(Expected::Cancel(id), file),
        (["order", "sign"], (Some(file), _)) => Verb::SignOrderFile(read(matches)?, id, file),
        (["freeze"], (_, Some(out))) => Verb::WriteFreeze(read(matches)?, out),
        (["suspend"], (_, Some(out))) => Verb::WriteSuspension(read(matches)?, out),
        (["request", "submit"], (_, Some(out))) => Verb::WriteIntent(read(matches)?, out),
        _ => return Ok(None),
    }))
}

fn read<T: FromArgMatches>(matches: &ArgMatches) -> Result<T, clap::Error> {
    T::from_arg_matches(matches)
}

/// The whole tree of `quorate`: that of [`Cli`], and the verbs and flags that those types have no place for.
#[must_use]
pub fn command() -> clap::Command {
    let with_state: Graft = offline::with_state;
    let stateful = offline::STATEFUL.iter().map(|words| (*words, with_state));
    let grafts = GRAFTS.iter().copied().chain(stateful);
    grafts.fold(Cli::command(), |tree, (words, add)| graft(tree, words, add))
}

fn graft(verb: clap::Command, words: &[&str], add: Graft) -> clap::Command {
    if let Some((word, rest)) = words.split_first() {
        return verb.mut_subcommand(word, |below| graft(below, rest, add));
    }
    // The comment of the grafted type would take its place.
    let about = verb.get_about().cloned().unwrap_or_default();
    add(verb).about(about)
}
