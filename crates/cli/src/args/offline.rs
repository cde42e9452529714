//! Arguments for signing without a coordinator, and for sending what was signed.

use std::path::PathBuf;

use clap::{Arg, ArgMatches, Args, Subcommand, value_parser};

use crate::offline::Source;

/// Further subcommands of `quorate cluster`.
#[derive(Debug, Subcommand)]
pub(super) enum ClusterVerbs {
    /// Save the policy, wallets, keys, freezes and chosen requests to a file, for signing with --state and --out
    #[command(
        after_help = "Examples:\n  quorate cluster save-state --out cluster.state\n  quorate cluster save-state --request 5f0c… --out review.state"
    )]
    SaveState(SaveStateArgs),
}

/// `quorate cluster save-state`.
#[derive(Debug, Args)]
pub(crate) struct SaveStateArgs {
    /// Where to write it; must not exist
    #[arg(long, value_name = "FILE")]
    pub(crate) out: PathBuf,
    /// Include this request, for `approve` and `reject`; may be repeated
    #[arg(long = "request", value_name = "ID")]
    pub(crate) requests: Vec<String>,
}

/// Further flags of `quorate unfreeze`.
#[derive(Debug, Args)]
pub(crate) struct UnfreezeFlags {
    /// A freeze to lift: its record (64 hexadecimal digits), or the file of `freeze --out`; may be repeated [default: all that the coordinator or --state names]
    #[arg(long = "freeze", value_name = "RECORD|FILE", requires = "person")]
    pub(crate) freezes: Vec<String>,
}

/// Which subcommand sends a statement from a file, and what the statement must be about if the command line says.
#[derive(Debug)]
pub(crate) enum Expected {
    Freeze,
    Suspend { holder: Option<String>, credential: Option<String> },
    Approve(Option<String>),
    Reject(Option<String>),
    Cancel(Option<String>),
}

fn file(name: &'static str, help: &'static str) -> Arg {
    let arg = Arg::new(name).long(name).value_name("FILE");
    arg.value_parser(value_parser!(PathBuf)).help(help)
}

fn state() -> Arg {
    file(
        "state",
        "Read the cluster's state from this file, not from the coordinator: one of `cluster save-state`, or for policy and freezes one of `policy export` or a policy document",
    )
}

/// Adds `--state` to a subcommand that has `--out`.
pub(super) fn with_state(verb: clap::Command) -> clap::Command {
    verb.arg(state().requires("out"))
}

/// Adds `--state` to a subcommand that always writes a file.
pub(super) fn with_state_alone(verb: clap::Command) -> clap::Command {
    verb.arg(state())
}

/// Adds `--out` to `freeze` or `suspend`.
pub(super) fn with_out(verb: clap::Command) -> clap::Command {
    verb.arg(file(
        "out",
        "Write the signed statement here instead of sending it; needs no coordinator",
    ))
}

/// Adds `--out` to `request submit`.
pub(super) fn with_intent_out(verb: clap::Command) -> clap::Command {
    let out = file("out", "Write the signed intent here instead of sending it; --intent sends it");
    verb.arg(out.conflicts_with_all(["intent", "save", "replace", "wait"]))
}

/// Adds `--statement`, which sends what `--out` wrote.
pub(super) fn with_statement(verb: clap::Command) -> clap::Command {
    let signing = ["person", "credential", "key", "ssh_body", "ssh_signature", "out"];
    let statement =
        file("statement", "Send this statement, which --out wrote, instead of signing one");
    optional_with_statement(verb).arg(statement.conflicts_with_all(signing))
}

/// Adds `--statement` to `order sign`.
pub(super) fn with_order_statement(verb: clap::Command) -> clap::Command {
    optional_with_statement(verb).arg(file(
        "statement",
        "Take the order from another person's signed statement; with --out this needs no coordinator",
    ))
}

fn optional_with_statement(verb: clap::Command) -> clap::Command {
    verb.mut_args(|arg| {
        if arg.is_required_set() {
            arg.required(false).required_unless_present("statement")
        } else {
            arg
        }
    })
}

/// The value of a flag, if this subcommand has it and it was given.
pub(super) fn given<T: Clone + Send + Sync + 'static>(
    matches: &ArgMatches,
    name: &str,
) -> Option<T> {
    matches.try_get_one::<T>(name).ok().flatten().cloned()
}

/// Where this command line reads facts about the cluster.
pub(super) fn source(words: &[&str], matches: &ArgMatches) -> Source {
    let has = |name| given::<PathBuf>(matches, name).is_some();
    if let Some(path) = given(matches, "state") {
        return Source::File(path);
    }
    if !has("out") {
        return Source::Coordinator;
    }
    match words {
        ["request", "cancel"] => Source::ClusterFile,
        ["order", "sign"] if has("statement") => Source::ClusterFile,
        ["order", "sign"] => Source::CoordinatorUnless(
            "To sign without the coordinator, name another person's signed order with --statement FILE",
        ),
        ["approve" | "reject"] => Source::CoordinatorUnless(
            "To sign without the coordinator, add --state FILE, from `quorate cluster save-state --request ID`",
        ),
        _ if STATEFUL.contains(&words) => Source::CoordinatorUnless(
            "To sign without the coordinator, add --state FILE, from `quorate cluster save-state`",
        ),
        _ => Source::Coordinator,
    }
}

/// The subcommands that take `--state` with `--out`.
pub(super) const STATEFUL: &[&[&str]] = &[
    &["approve"],
    &["blocklist", "import"],
    &["key", "export"],
    &["key", "refresh"],
    &["key", "reshare"],
    &["key", "retire"],
    &["node", "replace"],
    &["nonce-account", "advance"],
    &["nonce-account", "close"],
    &["nonce-account", "create"],
    &["pair", "renew"],
    &["reject"],
    &["request", "submit"],
    &["tighten", "delay"],
    &["tighten", "deny"],
    &["tighten", "limit"],
    &["unfreeze"],
];
