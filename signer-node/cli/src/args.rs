//! The command line of `quorate-node`.
//!
//! `quorate` mounts [`StoreCommand`] as it is, and uses the arguments of the other subcommands.

pub mod backup;
pub mod seal;
pub mod share;

use std::path::PathBuf;

use clap::{Args, CommandFactory as _, Parser, Subcommand};
use quorate_policy::document::PolicyHash;

use self::{backup::BackupCommand, seal::SealCommand, share::ShareCommand};
use crate::help::NO_WRAPPING;

/// Quorate signer node: runs the service and administers its store
#[derive(Debug, Parser)]
#[command(
    name = "quorate-node",
    version,
    after_help = "Examples:\n  quorate-node check-config node.toml\n  quorate-node run --config node.toml\nThe exit codes and JSON output are those of `quorate`: see `quorate help exit-codes`."
)]
pub(crate) struct CommandLine {
    /// Print exactly one JSON object on standard output
    #[arg(long, global = true)]
    pub(crate) json: bool,
    /// Suppress progress and notes on standard error
    #[arg(long, global = true)]
    pub(crate) quiet: bool,
    /// The cluster file, for `init` and `backup verify`
    #[arg(
        long,
        global = true,
        value_name = "FILE",
        env = "QUORATE_CLUSTER",
        default_value = "cluster.toml"
    )]
    pub(crate) cluster: PathBuf,
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run the node until SIGINT or SIGTERM
    #[command(after_help = "Examples:\n  quorate-node run --config node-1/node.toml")]
    Run(RunArgs),
    /// Check a node.toml, cluster.toml or policy and report all problems
    #[command(
        after_help = "Examples:\n  quorate-node check-config node-1/node.toml\n  sudo quorate-node check-config /etc/quorate/node-1/node.toml --user quorate-node"
    )]
    CheckConfig(CheckConfigArgs),
    #[command(flatten)]
    Store(StoreCommand),
    /// Show whether the node trusts its host's clock, or confirm that the clock is correct
    #[command(
        after_help = "Examples:\n  quorate-node clock --config node-1/node.toml\n  quorate-node clock --config node-1/node.toml --settle"
    )]
    Clock(ClockArgs),
    /// Create, verify and restore backups of the node's shares
    #[command(
        subcommand,
        after_help = "Examples:\n  quorate-node backup create --config node-1/node.toml --recipient 8a1f… --out backups\nThis program never contacts a coordinator, so `verify` and `restore` need --package or --offline."
    )]
    Backup(BackupCommand),
}

/// The subcommands that `quorate node` mounts unchanged. Their examples use that spelling.
#[derive(Debug, Subcommand)]
pub enum StoreCommand {
    /// Create a new node's store and identity on its own host, for `node enroll --from`
    #[command(
        after_help = "Examples:\n  quorate node init --dir new-node --cluster cluster.toml --policy 9c41…"
    )]
    Init(InitArgs),
    /// Manage the seals that unlock the node's store: HSMs, a TPM, transit engines, files, printed
    /// parts
    #[command(
        subcommand,
        after_help = "Examples:\n  quorate node seal add hsm --config node.toml\n  quorate node seal test --config node.toml\n  quorate node seal remove unlock --config node.toml"
    )]
    Seal(SealCommand),
    /// Inspect the shares in the node's store, or recover from a forged reshare certificate
    #[command(subcommand, after_help = "Examples:\n  quorate node share list --config node.toml")]
    Share(ShareCommand),
    /// Vouch for the policy of the restored, joining or reverted node on this host
    #[command(
        after_help = "Examples:\n  quorate node recover --config node.toml --policy 9c41…\n  quorate node recover backups --config node.toml --policy 9c41… --without 3\nTake the hash from the governors' own records, never from the coordinator alone. The node must be running."
    )]
    Recover(RecoverArgs),
}

/// Parses the hash of a policy version.
///
/// # Errors
/// The text is not 64 hexadecimal digits.
pub fn parse_policy_hash(text: &str) -> Result<PolicyHash, String> {
    let mut bytes = [0; 32];
    hex::decode_to_slice(text.trim(), &mut bytes)
        .map_err(|_| "expected the 64 hexadecimal digits that `quorate policy show` prints")?;
    Ok(PolicyHash::from_bytes(bytes))
}

/// `quorate-node recover`.
#[derive(Debug, Args)]
pub struct RecoverArgs {
    /// Records files from `backup create`, folders with them, or policy exports; with --statement,
    /// one policy document
    #[arg(value_name = "FILE")]
    pub files: Vec<PathBuf>,
    /// The node's configuration
    #[arg(long, value_name = "FILE")]
    pub config: PathBuf,
    /// The hash of the policy that was last in force
    #[arg(long, value_name = "HASH", value_parser = parse_policy_hash)]
    pub policy: PolicyHash,
    /// The index of another node that is lost or not trusted, so that this node does not wait for
    /// it; repeatable. It replaces the nodes that an earlier run has named
    #[arg(long, value_name = "NODE")]
    pub without: Vec<u16>,
    /// A governor's signature of the policy document; repeatable
    #[arg(long = "statement", value_name = "FILE", requires = "files")]
    pub statements: Vec<PathBuf>,
}

/// `quorate-node run`.
#[derive(Debug, Args)]
pub struct RunArgs {
    /// The service's configuration
    #[arg(long, value_name = "FILE")]
    pub config: PathBuf,
    /// Also stop when standard input closes, so that the service cannot outlive its parent process
    #[arg(long)]
    pub stop_on_eof: bool,
}

/// `quorate-node check-config`.
#[derive(Debug, Args)]
pub struct CheckConfigArgs {
    /// A configuration file; its kind is detected from the content
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// Check file owners and modes for this user, which the service will run as [default: the
    /// current user]
    #[arg(long, value_name = "NAME")]
    pub user: Option<String>,
}

/// `quorate-node init`.
#[derive(Debug, Args)]
pub struct InitArgs {
    /// The node's directory; must be empty or absent
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: PathBuf,
    /// The hash of the policy in force, from a governor; the node accepts only a history with it
    #[arg(long, value_name = "HASH", value_parser = parse_policy_hash)]
    pub(crate) policy: PolicyHash,
}

/// `quorate-node clock`.
#[derive(Debug, Args)]
pub struct ClockArgs {
    /// The node's configuration
    #[arg(long, value_name = "FILE")]
    pub config: PathBuf,
    /// Confirm to the node that this host's clock is correct; compare it with another source first
    #[arg(long)]
    pub settle: bool,
    /// Do not ask for confirmation
    #[arg(long)]
    pub yes: bool,
}

#[derive(Debug, Args)]
pub struct NodeConfig {
    /// The node's configuration
    #[arg(long, value_name = "FILE")]
    pub(crate) config: PathBuf,
}

/// Builds the command tree of `quorate-node`.
#[must_use]
pub fn command() -> clap::Command {
    respell_examples(with_global_heading(CommandLine::command())).term_width(NO_WRAPPING)
}

/// Lists the global options under their own heading in the help of every subcommand.
#[must_use]
pub fn with_global_heading(command: clap::Command) -> clap::Command {
    command
        .mut_args(|arg| if arg.is_global_set() { arg.help_heading("Global options") } else { arg })
}

/// Replaces `quorate node` in the examples of the shared subcommands with this program's name.
fn respell_examples(mut command: clap::Command) -> clap::Command {
    if let Some(examples) = command.get_after_help().map(ToString::to_string) {
        command = command.after_help(examples.replace("  quorate node ", "  quorate-node "));
    }
    command.mut_subcommands(respell_examples)
}
