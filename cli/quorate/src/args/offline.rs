//! Arguments for signing without a coordinator, and for sending what was signed.

use std::path::PathBuf;

use clap::{Arg, ArgMatches, Args, FromArgMatches, value_parser};

use crate::offline::Source;

/// The help of `--state`.
pub(super) const STATE_HELP: &str = "Read the cluster's state from this file instead of the coordinator: a file from `cluster save-state` or, for policy and freezes only, a file from `policy export` or a policy document";

/// `quorate cluster save-state`.
#[derive(Debug, Args)]
pub(crate) struct SaveStateArgs {
    /// Output file; must not exist
    #[arg(long, value_name = "FILE")]
    pub(crate) out: PathBuf,
    /// Include this request, for `approve` and `reject`; repeatable
    #[arg(long = "request", value_name = "ID")]
    pub(crate) requests: Vec<String>,
}

/// Adds `--state` to arguments that have `--out`.
#[derive(Debug)]
pub(crate) struct WithState<A> {
    pub(crate) args: A,
    state: Option<PathBuf>,
    has_out: bool,
}

impl<A> WithState<A> {
    /// The source of the cluster's state.
    pub(crate) fn source(&self) -> Source {
        self.source_with_hint(
            "To sign without the coordinator, add --state FILE, from `quorate cluster save-state`",
        )
    }

    /// The source of the cluster's state for a subcommand that also needs one request.
    pub(crate) fn source_with_request(&self) -> Source {
        self.source_with_hint("To sign without the coordinator, add --state FILE, from `quorate cluster save-state --request ID`")
    }

    fn source_with_hint(&self, hint: &'static str) -> Source {
        match &self.state {
            Some(path) => Source::File(path.clone()),
            None if self.has_out => Source::CoordinatorUnless(hint),
            None => Source::Coordinator,
        }
    }
}

impl<A: Args> Args for WithState<A> {
    fn augment_args(command: clap::Command) -> clap::Command {
        A::augment_args(command).arg(file_flag("state", STATE_HELP).requires("out"))
    }

    fn augment_args_for_update(command: clap::Command) -> clap::Command {
        Self::augment_args(command)
    }
}

impl<A: FromArgMatches> FromArgMatches for WithState<A> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(Self {
            args: A::from_arg_matches(matches)?,
            state: value(matches, "state"),
            has_out: value::<PathBuf>(matches, "out").is_some(),
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|parsed| *self = parsed)
    }
}

/// Adds `--statement` as an alternative to arguments that sign one.
#[derive(Debug)]
pub(crate) enum SignOrSend<A> {
    Sign(A),
    Send(StatementFile),
}

/// The file of `--statement`, and any positional arguments that the statement must match.
#[derive(Debug)]
pub(crate) struct StatementFile {
    pub(crate) path: PathBuf,
    pub(crate) request: Option<String>,
    pub(crate) holder: Option<String>,
    pub(crate) credential: Option<String>,
}

impl<A: Args> Args for SignOrSend<A> {
    fn augment_args(command: clap::Command) -> clap::Command {
        let signing = ["person", "credential", "key", "ssh_body", "ssh_signature", "out"];
        let statement = file_flag(
            "statement",
            "Send this statement, written earlier with --out, instead of signing a new one",
        );
        let optional = |arg: Arg| {
            if arg.is_required_set() {
                arg.required(false).required_unless_present("statement")
            } else {
                arg
            }
        };
        A::augment_args(command).mut_args(optional).arg(statement.conflicts_with_all(signing))
    }

    fn augment_args_for_update(command: clap::Command) -> clap::Command {
        Self::augment_args(command)
    }
}

impl<A: FromArgMatches> FromArgMatches for SignOrSend<A> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let Some(path) = value(matches, "statement") else {
            return A::from_arg_matches(matches).map(Self::Sign);
        };
        Ok(Self::Send(StatementFile {
            path,
            request: value(matches, "id"),
            holder: value(matches, "holder"),
            credential: value(matches, "suspended"),
        }))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|parsed| *self = parsed)
    }
}

/// The kind of statement that a subcommand sends from a file, and its subject if the command line
/// gives one.
#[derive(Debug)]
pub(crate) enum Expected {
    Freeze,
    Suspend { holder: Option<String>, credential: Option<String> },
    Approve(Option<String>),
    Reject(Option<String>),
    Cancel(Option<String>),
}

fn file_flag(name: &'static str, help: &'static str) -> Arg {
    let arg = Arg::new(name).long(name).value_name("FILE");
    arg.value_parser(value_parser!(PathBuf)).help(help)
}

/// Returns an argument's value, if the subcommand has that argument and it was given.
fn value<T: Clone + Send + Sync + 'static>(matches: &ArgMatches, name: &str) -> Option<T> {
    matches.try_get_one::<T>(name).ok().flatten().cloned()
}
