//! Arguments of key operations (orders) and of node administration.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use quorate_node_cli::args::{ClockArgs, RunArgs, StoreCommand};

use super::{PairCommand, PersonArgs, Place, offline::WithState, retire::NodeRetireArgs};

/// The signer of a key operation, and how to submit it.
#[derive(Clone, Debug, Args)]
pub(crate) struct OrderArgs {
    /// The approver's id in the policy
    #[arg(
        long,
        value_name = "PERSON",
        requires = "credential",
        required_unless_present = "dry_run"
    )]
    pub(crate) person: Option<String>,
    /// The approver's credential to sign with
    #[arg(long, value_name = "CREDENTIAL", requires = "person")]
    pub(crate) credential: Option<String>,
    /// The approver's key: a seed file, an SSH key or a device key reference
    #[arg(long = "signing-key", value_name = "FILE", conflicts_with_all = ["ssh_body", "ssh_signature"])]
    pub(crate) signing_key: Option<PathBuf>,
    /// Write the statement to this file for `ssh-keygen -Y sign -n quorate`; with --ssh-signature,
    /// read it from this file
    #[arg(long, value_name = "FILE")]
    pub(crate) ssh_body: Option<PathBuf>,
    /// The signature file from ssh-keygen
    #[arg(long, value_name = "FILE", requires = "ssh_body")]
    pub(crate) ssh_signature: Option<PathBuf>,
    /// Do not ask for confirmation
    #[arg(long)]
    pub(crate) yes: bool,
    /// Show the order without signing or sending it
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Write the signed statement to this file instead of sending it
    #[arg(long, value_name = "FILE")]
    pub(crate) out: Option<PathBuf>,
    /// Do not wait for completion
    #[arg(long)]
    pub(crate) no_wait: bool,
}

impl OrderArgs {
    /// Returns the signer, if one was given.
    #[must_use]
    pub(crate) fn person(&self) -> Option<PersonArgs> {
        Some(PersonArgs {
            person: self.person.clone()?,
            credential: self.credential.clone()?,
            key: self.signing_key.clone(),
            ssh_body: self.ssh_body.clone(),
            ssh_signature: self.ssh_signature.clone(),
        })
    }
}

/// The options for dealing new shares.
#[derive(Clone, Debug, Args)]
pub(crate) struct Dealing {
    /// The nodes that deal the new shares, such as 1,2 [default: all holders; if one is lost, list
    /// the others]
    #[arg(long, value_name = "NODES", value_delimiter = ',')]
    pub(crate) dealers: Vec<u16>,
    /// Renew the ECDSA pair setups even with a poisoned pair, whose ban this lifts
    #[arg(long)]
    pub(crate) fresh_pairs: bool,
}

/// `quorate key refresh`.
#[derive(Debug, Args)]
pub(crate) struct KeyRefreshArgs {
    /// The keys, by name; all must be held by the same nodes
    #[arg(value_name = "KEY", required = true)]
    pub(crate) keys: Vec<String>,
    /// The dealing options.
    #[command(flatten)]
    pub(crate) dealing: Dealing,
    /// The signer and submission options.
    #[command(flatten)]
    pub(crate) order: OrderArgs,
}

/// `quorate key reshare`.
#[derive(Debug, Args)]
pub(crate) struct KeyReshareArgs {
    /// The keys, by name; all must be held by the same nodes
    #[arg(value_name = "KEY", required = true)]
    pub(crate) keys: Vec<String>,
    /// The nodes that hold the new shares, such as 2,3,4,5,6
    #[arg(long, value_name = "NODES", value_delimiter = ',', required = true)]
    pub(crate) nodes: Vec<u16>,
    /// Number of nodes needed to sign [default: unchanged]
    #[arg(long, value_parser = clap::value_parser!(u16).range(2..=32))]
    pub(crate) threshold: Option<u16>,
    /// The dealing options.
    #[command(flatten)]
    pub(crate) dealing: Dealing,
    /// The signer and submission options.
    #[command(flatten)]
    pub(crate) order: OrderArgs,
}

/// `quorate key retire`.
#[derive(Debug, Args)]
pub(crate) struct KeyRetireArgs {
    /// The key, by name
    pub(crate) key: String,
    /// The reason; it is signed and recorded
    #[arg(long, value_name = "TEXT")]
    pub(crate) reason: String,
    /// The signer and submission options.
    #[command(flatten)]
    pub(crate) order: OrderArgs,
}

/// `quorate key export`.
#[derive(Debug, Args)]
pub(crate) struct KeyExportArgs {
    /// The key, by name
    pub(crate) key: String,
    /// The public recovery key to encrypt the shares to, from `quorate backup keygen`
    #[arg(long = "recipient", value_name = "HEX|FILE")]
    pub(crate) to: String,
    /// The reason; it is signed and recorded
    #[arg(long, value_name = "TEXT")]
    pub(crate) reason: String,
    /// The signer and submission options.
    #[command(flatten)]
    pub(crate) order: OrderArgs,
}

/// `quorate key export-consent`.
#[derive(Debug, Args)]
pub(crate) struct KeyExportConsentArgs {
    /// The order's id in hex, or a prefix of it
    #[arg(required_unless_present = "statement", conflicts_with = "statement")]
    pub(crate) order: Option<String>,
    /// Read the order from this signed statement instead of the coordinator
    #[arg(long, value_name = "FILE")]
    pub(crate) statement: Option<PathBuf>,
    /// The node's configuration, which lists its operators
    #[arg(long, value_name = "FILE")]
    pub(crate) config: PathBuf,
    /// This operator's Ed25519 seed file
    #[arg(long, value_name = "FILE")]
    pub(crate) operator_key: PathBuf,
    /// Do not ask for confirmation
    #[arg(long)]
    pub(crate) yes: bool,
    /// Show the order, but write nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
}

/// `quorate key export-fetch`.
#[derive(Debug, Args)]
pub(crate) struct KeyExportFetchArgs {
    /// The order's id in hex, or a prefix of it
    pub(crate) order: String,
    /// Output file; must not exist
    #[arg(long, value_name = "FILE")]
    pub(crate) out: PathBuf,
}

/// `quorate key export-open`.
#[derive(Debug, Args)]
pub(crate) struct KeyExportOpenArgs {
    /// A file from `quorate key export-fetch`
    pub(crate) file: PathBuf,
    /// The recovery key that the order names
    #[arg(long, value_name = "FILE")]
    pub(crate) recovery_key: PathBuf,
    /// File with the recovery key's passphrase
    #[arg(long = "passphrase-file", value_name = "FILE")]
    pub(crate) passphrase: Option<PathBuf>,
    /// Output file for the secret, as 64 hexadecimal digits; must not exist
    #[arg(long, value_name = "FILE")]
    pub(crate) out: PathBuf,
    /// Check that the key can be reconstructed, but write nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
}

/// Selects an order.
#[derive(Debug, Args)]
pub(crate) struct OrderIdArgs {
    /// The order's id in hex, or a prefix of it
    pub(crate) id: String,
}

/// `quorate node`.
#[derive(Debug, Subcommand)]
pub(crate) enum NodeCommand {
    /// Run the service until SIGINT or SIGTERM
    #[command(after_help = "Examples:\n  quorate node run --config node-1/node.toml")]
    Run(RunArgs),
    /// Show the status that the nodes report
    #[command(after_help = "Examples:\n  quorate node status\n  quorate node status 2 --json")]
    Status(NodeStatusArgs),
    /// Exclude a node from signing and ceremonies, before maintenance
    #[command(after_help = "Examples:\n  quorate node drain 2 --dry-run\n  quorate node drain 2")]
    Drain(NodeDrainArgs),
    /// Return a drained node to service
    #[command(after_help = "Examples:\n  quorate node resume 2")]
    Resume(NodeIndexArgs),
    /// Add a node to the cluster: certificate, sealed store and entry in the cluster file
    #[command(after_help = "Examples:\n  quorate node enroll --dir custody --policy 9c41…")]
    Enroll(NodeEnrollArgs),
    /// Replace a lost or distrusted node: reshare its keys, and propose the new quota holders
    #[command(
        after_help = "Examples:\n  quorate node replace 3 --with 4 --dry-run\n  quorate node replace 3 --with 4 --lost --person alice --credential key --signing-key people/alice.key"
    )]
    Replace(WithState<NodeReplaceArgs>),
    /// Propose to exclude a lost node permanently from the cluster, its monitoring and receipts
    #[command(
        after_help = "Examples:\n  quorate node retire 3\n  quorate node retire 3 --draft next.toml\nThis is a loosening and cannot be undone. First reshare the node's keys with `quorate node replace`."
    )]
    Retire(NodeRetireArgs),
    /// Deliver a signed statement, policy or exported records to the node on this host, bypassing
    /// the coordinator
    #[command(
        after_help = "Examples:\n  quorate node order --config node-1/node.toml --statement alice.freeze\n  quorate node order policy.toml --config node-1/node.toml --statement alice.policy --statement bob.policy\n  quorate node order kept.records --config node-1/node.toml"
    )]
    Order {
        #[command(flatten)]
        args: NodeRecordArgs,
        /// Evaluate one freeze, suspension or policy with suspensions ignored; its quorum and delay
        /// still apply
        #[arg(long, requires = "statements")]
        despite_suspension: bool,
    },
    /// Make the node on this host accept governance records that too few other nodes attest, or a
    /// policy version that is due and has no certificate
    #[command(
        after_help = "Examples:\n  quorate node accept kept.records --config node-1/node.toml\nBefore you confirm, compare the record ids that it prints with those on the other nodes, and have the `loosen` quorum confirm the hash of each policy version."
    )]
    Accept(NodeRecordArgs),
    /// Show whether the node on this host trusts the host's clock, or confirm that the clock is
    /// correct
    #[command(
        after_help = "Examples:\n  quorate node clock --config node-1/node.toml\n  quorate node clock --config node-1/node.toml --settle"
    )]
    Clock(ClockArgs),
    #[command(flatten)]
    Store(StoreCommand),
    /// List and renew the pairwise ECDSA setups between nodes
    #[command(
        subcommand,
        after_help = "Examples:\n  quorate node pair list\n  quorate node pair renew 1 2 --person alice --credential key --signing-key people/alice.key"
    )]
    Pair(PairCommand),
}

/// `quorate node order`, `quorate node accept`.
#[derive(Debug, Args)]
pub(crate) struct NodeRecordArgs {
    /// A file from `policy export` or, with --statement, a policy document
    #[arg(value_name = "FILE", required_unless_present = "statements")]
    pub(crate) file: Option<PathBuf>,
    /// A signed statement from --out of `freeze`, `suspend`, `unfreeze`, `tighten` or
    /// `policy sign`; repeat it for a quorum
    #[arg(long = "statement", value_name = "FILE")]
    pub(crate) statements: Vec<PathBuf>,
    /// The node's configuration
    #[arg(long, value_name = "FILE")]
    pub(crate) config: PathBuf,
    /// Do not ask for confirmation
    #[arg(long)]
    pub(crate) yes: bool,
}

/// `quorate node status`.
#[derive(Debug, Args)]
pub(crate) struct NodeStatusArgs {
    /// Only this node, by its index in the cluster file
    pub(crate) index: Option<u32>,
}

/// `quorate node drain`.
#[derive(Debug, Args)]
pub(crate) struct NodeDrainArgs {
    /// The node.
    #[command(flatten)]
    pub(crate) node: NodeIndexArgs,
    /// Show which keys could no longer sign, but change nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
}

/// Selects a node.
#[derive(Debug, Args)]
pub(crate) struct NodeIndexArgs {
    /// The node's index in the cluster file
    pub(crate) index: u32,
}

/// `quorate node enroll`.
#[derive(Debug, Args)]
pub(crate) struct NodeEnrollArgs {
    /// The location of the cluster's directory.
    #[command(flatten)]
    pub(crate) place: Place,
    /// Allow the cluster's threshold to be half of its nodes or fewer; each key's own threshold
    /// still applies
    #[arg(long)]
    pub(crate) minority_threshold: bool,
    /// Validity of the certificate, in days
    #[arg(long, default_value_t = 90, value_parser = clap::value_parser!(u16).range(1..=825))]
    pub(crate) days: u16,
    /// The file that `setup host --join` or `setup node --join` wrote on the node's host, or the
    /// identity.toml of `node init`; no store is then created here
    #[arg(long, value_name = "FILE")]
    pub(crate) from: Option<PathBuf>,
    /// Enroll only if the request has this code, which the node's operator reads out to you
    #[arg(long, value_name = "CODE", value_parser = quorate_founding::enrollment::parse_grouped::<16>)]
    pub(crate) code: Option<[u8; 16]>,
    /// The public recovery key for the founding file, or its file; only with a .requests file
    /// [default: that of the CA's last founding file]
    #[arg(long, value_name = "KEY", requires = "from")]
    pub(crate) recovery_key: Option<String>,
    /// The hash of the policy in force, from a governor; the node accepts only a history with it.
    /// With --from, name it where the store is created
    #[arg(long, value_name = "HASH", value_parser = quorate_node_cli::args::parse_policy_hash, conflicts_with = "from", required_unless_present = "from")]
    pub(crate) policy: Option<quorate_policy::document::PolicyHash>,
}

/// `quorate node replace`.
#[derive(Debug, Args)]
pub(crate) struct NodeReplaceArgs {
    /// The node to replace, by its index in the cluster file
    pub(crate) old: u16,
    /// The replacement node
    #[arg(long = "with", value_name = "NODE")]
    pub(crate) new: u16,
    /// Also retire the node, so that nothing waits for it; only if its operator confirms that it is
    /// gone or erased
    #[arg(long, conflicts_with = "keys")]
    pub(crate) lost: bool,
    /// Only this key; repeatable [default: every key of the node, which must all have one
    /// committee]
    #[arg(long = "key", value_name = "KEY")]
    pub(crate) keys: Vec<String>,
    /// The signer and submission options.
    #[command(flatten)]
    pub(crate) order: OrderArgs,
}
