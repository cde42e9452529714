//! The command tree: every subcommand with its arguments and its help.

pub(crate) mod address;
pub(crate) mod allowance;
pub(crate) mod amount;
pub(crate) mod audit;
mod backup;
pub(crate) mod books;
pub(crate) mod cancel_nonce;
mod cert;
pub(crate) mod change;
pub(crate) mod defence;
pub(crate) mod deposit;
pub(crate) mod device;
pub(crate) mod endpoints;
mod headings;
pub(crate) mod import_abi;
pub(crate) mod incident;
mod init;
pub(crate) mod install;
pub(crate) mod lint;
pub(crate) mod login;
mod message;
mod nonce_account;
pub(crate) mod offline;
pub(crate) mod opaque;
mod operator;
mod order;
mod pair;
pub(crate) mod people;
pub(crate) mod pins;
pub(crate) mod policy_trial;
pub(crate) mod proposal;
pub(crate) mod qr;
pub(crate) mod receipt;
pub(crate) mod recover;
pub(crate) mod relayer;
mod request;
pub(crate) mod reserves;
pub(crate) mod retire;
pub(crate) mod risk;
pub(crate) mod rpc;
pub(crate) mod setup;
pub(crate) mod signer;
pub(crate) mod sink;
pub(crate) mod suggestions;
pub(crate) mod transfer;
pub(crate) mod tree;
pub(crate) mod trial;

use std::path::PathBuf;

use clap::Args;

pub use self::tree::{command, fitted_command};
pub(crate) use self::{
    backup::{BackupCommand, BackupJoinArgs, BackupKeygenArgs, BackupSplitArgs},
    cert::{CertCommand, CertCrlArgs, CertRevokeArgs, CertRotateArgs, NewKey, Place},
    init::ClusterInitArgs,
    message::MessageArgs,
    nonce_account::{
        BuiltArgs, NonceAccountArgs, NonceAccountCommand, NonceAccountShowArgs, NonceSeedArgs,
    },
    operator::{
        ClusterCommand, CompletionArgs, CoordinatorCopyArgs, EvidenceCommand, KeyAddressArgs,
        KeyCommand, KeyCreateArgs, KeyImportArgs, KeyShowArgs, PolicyActivateArgs, PolicyCommand,
        PolicyEvalArgs, PolicyExportArgs, PolicyImportArgs, PolicySignArgs, ServiceCommand,
    },
    order::{
        Dealing, KeyExportArgs, KeyExportConsentArgs, KeyExportFetchArgs, KeyExportOpenArgs,
        KeyRefreshArgs, KeyReshareArgs, KeyRetireArgs, NodeCommand, NodeDrainArgs, NodeEnrollArgs,
        NodeRecordArgs, NodeReplaceArgs, NodeStatusArgs, OrderArgs, OrderIdArgs,
    },
    pair::{PairCommand, PairRenewArgs},
    request::{
        BlockhashArgs, DecideArgs, FreezeArgs, InitiatorArgs, LateArgs, PersonArgs, RequestCommand,
        RequestListArgs, RequestStatusArgs, RequestSubmitArgs, SubmitArgs, SuspendArgs,
        UnfreezeArgs,
    },
};

/// The global options.
#[derive(Clone, Debug, Args)]
pub(crate) struct Common {
    /// Print exactly one JSON object on standard output
    #[arg(long, global = true)]
    pub(crate) json: bool,
    /// Suppress progress and notes on standard error
    #[arg(long, global = true)]
    pub(crate) quiet: bool,
    /// The cluster file
    #[arg(
        long,
        global = true,
        value_name = "FILE",
        env = "QUORATE_CLUSTER",
        default_value = "cluster.toml"
    )]
    pub(crate) cluster: PathBuf,
    /// Directory with the client certificate `tls.pem` and its key `tls.key` [default: `client` or
    /// `operator` next to the cluster file]
    #[arg(long = "as", global = true, value_name = "DIR", env = "QUORATE_IDENTITY")]
    pub(crate) identity: Option<PathBuf>,
    /// Directory with `ca.pem` and `crl.pem` [default: `ca` next to the cluster file]
    #[arg(long, global = true, value_name = "DIR")]
    pub(crate) trust: Option<PathBuf>,
}

/// `quorate help`.
#[derive(Debug, Args)]
pub(crate) struct HelpArgs {
    /// A topic (`exit-codes`, `json`) or a subcommand, such as `policy sign`
    #[arg(value_name = "TOPIC")]
    pub(crate) topic: Vec<String>,
}
