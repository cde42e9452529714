//! Arguments of `quorate proposal`.

use std::path::PathBuf;

use clap::{ArgGroup, Args, Subcommand};

use super::{OrderIdArgs, signer::SignerArgs};
use crate::offline::Source;

/// The heading of the flags that apply only to key operations.
const KEY_OPERATIONS: &str = "Key operations";

/// `quorate proposal`.
#[derive(Debug, Subcommand)]
pub(crate) enum ProposalCommand {
    /// Sign a policy draft or an address-book addition, and have the coordinator collect the other
    /// signatures
    #[command(
        after_help = "Examples:\n  quorate proposal open policy-2.toml\n  quorate proposal open policy-2.toml --statement policy-2.alice.statement"
    )]
    Open(ProposalOpenArgs),
    /// List the changes and key operations that wait for signatures or for their delay
    #[command(after_help = "Examples:\n  quorate proposal list\n  quorate proposal list --ended")]
    List(ProposalListArgs),
    /// Show what a proposal changes and cancels, and who must still sign it
    #[command(
        after_help = "Examples:\n  quorate proposal show 3f9a\n  quorate proposal show 3f9a --out policy-2.toml"
    )]
    Show(ProposalShowArgs),
    /// Review and sign proposals; the last signature installs the change or starts the key
    /// operation
    #[command(
        after_help = "Examples:\n  quorate proposal sign\n  quorate proposal sign 3f9a\n  quorate proposal sign 3f9a07c1… --yes\n  quorate proposal sign 41d9… --key-operation --yes\n  quorate proposal sign --statement alice.order --out bob.order"
    )]
    Sign(ProposalSignArgs),
    /// Add statements that were signed offline to their proposals
    #[command(
        after_help = "Examples:\n  quorate proposal send policy-2.carol.statement\n  quorate proposal send alice.order bob.order"
    )]
    Send(ProposalSendArgs),
    /// Discard your own proposal or a suspended colleague's, unless somebody else has signed it
    #[command(after_help = "Examples:\n  quorate proposal discard 3f9a")]
    Discard(ProposalDiscardArgs),
    /// Follow a key operation until it ends: missing signatures, then progress per key and node
    #[command(after_help = "Examples:\n  quorate proposal watch 41d9…")]
    Watch(OrderIdArgs),
    /// Cancel a key operation, as an operator; keys that already have their new shares keep them
    #[command(after_help = "Examples:\n  quorate proposal cancel 41d9…")]
    Cancel(OrderIdArgs),
}

/// `quorate proposal list`.
#[derive(Debug, Args)]
#[command(next_help_heading = KEY_OPERATIONS)]
#[command(group = ArgGroup::new("only_key_operations").multiple(true).args(["key_operations", "ended"]))]
pub(crate) struct ProposalListArgs {
    /// List only key operations, including running ones, with their progress
    #[arg(long)]
    pub(crate) key_operations: bool,
    /// Like --key-operations, and include those that have ended
    #[arg(long)]
    pub(crate) ended: bool,
    /// Maximum number of key operations
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..=1000), requires = "only_key_operations")]
    pub(crate) limit: u32,
}

/// `quorate proposal open`.
#[derive(Debug, Args)]
pub(crate) struct ProposalOpenArgs {
    /// The policy draft, or an addition that was written with `address add --out`
    #[arg(value_name = "FILE")]
    pub(crate) document: PathBuf,
    /// Send this statement from `policy sign` instead of signing; may be repeated
    #[arg(long = "statement", value_name = "FILE")]
    pub(crate) statements: Vec<PathBuf>,
    #[command(flatten)]
    pub(crate) signer: SignerArgs,
}

/// `quorate proposal show`.
#[derive(Debug, Args)]
pub(crate) struct ProposalShowArgs {
    /// The proposal's id, or its first 4 or more digits
    #[arg(value_name = "ID")]
    pub(crate) id: String,
    /// Save the document to this new file, to sign it offline with `policy sign`
    #[arg(long, value_name = "FILE")]
    pub(crate) out: Option<PathBuf>,
}

/// `quorate proposal sign`.
#[derive(Debug, Args)]
pub(crate) struct ProposalSignArgs {
    /// The proposals' ids, or their first 4 or more digits; --yes needs all 64 [default: the only
    /// proposal that waits for you]
    #[arg(value_name = "ID")]
    pub(crate) ids: Vec<String>,
    #[command(flatten)]
    pub(crate) signer: SignerArgs,
    #[command(flatten)]
    pub(crate) key_operation: KeyOperationArgs,
}

/// The flags of `quorate proposal sign` that apply only to a key operation.
#[derive(Debug, Args)]
#[command(next_help_heading = KEY_OPERATIONS)]
pub(crate) struct KeyOperationArgs {
    /// Accept only a key operation for the id; --yes and --ssh-body sign one only with this flag or
    /// --statement
    #[arg(long)]
    key_operation: bool,
    /// Read the key operation from another approver's signed statement; with --out this needs no
    /// coordinator
    #[arg(long, value_name = "FILE")]
    pub(crate) statement: Option<PathBuf>,
    /// Write the signed statement to this file instead of sending it
    #[arg(long, value_name = "FILE")]
    pub(crate) out: Option<PathBuf>,
    /// With --statement and --out, read the wallets that a retirement affects from this policy
    /// document or file of `quorate cluster save-state`
    #[arg(long, value_name = "FILE", requires_all = ["statement", "out"])]
    state: Option<PathBuf>,
    /// Show the full text of the key operation without signing it
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Do not wait for the key operation to end
    #[arg(long)]
    pub(crate) no_wait: bool,
}

impl KeyOperationArgs {
    /// Returns whether any of these flags is given.
    pub(crate) const fn is_given(&self) -> bool {
        self.is_explicit() || self.out.is_some() || self.dry_run || self.no_wait
    }

    /// Returns whether the signer has asked for a key operation. The other flags do not show that:
    /// somebody who means a policy may well try `--out` or `--no-wait`.
    pub(crate) const fn is_explicit(&self) -> bool {
        self.key_operation || self.statement.is_some()
    }

    /// The source of the cluster's state.
    pub(crate) fn source(&self) -> Source {
        match (&self.state, &self.out, &self.statement) {
            (Some(path), _, _) => Source::File(path.clone()),
            (None, None, _) => Source::Coordinator,
            (None, Some(_), Some(_)) => Source::ClusterFile,
            (None, Some(_), None) => Source::CoordinatorUnless(
                "To sign without the coordinator, pass another approver's signed order with --statement FILE",
            ),
        }
    }
}

/// `quorate proposal send`.
#[derive(Debug, Args)]
pub(crate) struct ProposalSendArgs {
    /// Statements from `policy sign` or `unfreeze --out`, or those of one key operation
    #[arg(value_name = "FILE", required = true)]
    pub(crate) statements: Vec<PathBuf>,
    /// Show what would happen, but change nothing
    #[arg(long, help_heading = KEY_OPERATIONS)]
    pub(crate) dry_run: bool,
    /// Do not wait for the key operation to end
    #[arg(long, help_heading = KEY_OPERATIONS)]
    pub(crate) no_wait: bool,
}

/// `quorate proposal discard`.
#[derive(Debug, Args)]
pub(crate) struct ProposalDiscardArgs {
    /// The proposal's id, or its first 4 or more digits
    #[arg(value_name = "ID")]
    pub(crate) id: String,
    #[command(flatten)]
    pub(crate) signer: SignerArgs,
}
