//! Arguments of `quorate receipt`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

/// `quorate receipt`.
#[derive(Debug, Subcommand)]
pub(crate) enum ReceiptCommand {
    /// Assemble, verify and save the receipt of a released request or a signed transfer
    #[command(
        after_help = "Examples:\n  quorate receipt get 41d9… --out payout-7.json\n  quorate receipt get 41d9… --out payout-7.json --log copies/node-2/audit --archive requests-2026-12-01.jsonl"
    )]
    Get(ReceiptGetArgs),
    /// Verify a receipt offline against your own cluster file or a fingerprint
    #[command(
        after_help = "Examples:\n  quorate receipt verify payout-7.json --cluster custody/cluster.toml\n  quorate receipt verify payout-7.json --fingerprint 8c1f… --policy current-policy.toml"
    )]
    Verify(ReceiptVerifyArgs),
    /// Print the fingerprint of your cluster file, which others need to verify your receipts
    #[command(
        after_help = "Examples:\n  quorate receipt fingerprint --cluster custody/cluster.toml"
    )]
    Fingerprint,
    /// Write an HTML page that verifies receipts offline in a browser
    #[command(after_help = "Examples:\n  quorate receipt page --out verify.html")]
    Page(ReceiptPageArgs),
}

/// `quorate receipt get`.
#[derive(Debug, Args)]
pub(crate) struct ReceiptGetArgs {
    /// The id of the request or transfer, in hex; with --archive, that of the transfer's attempt
    pub(crate) id: String,
    /// Output file; must not exist
    #[arg(long, value_name = "FILE")]
    pub(crate) out: PathBuf,
    /// The audit log of an unreachable node, a copy of it, or a log's archive; repeatable
    #[arg(long = "log", value_name = "DIR")]
    pub(crate) logs: Vec<PathBuf>,
    /// The coordinator's archive file that contains the request; repeatable
    #[arg(long = "archive", value_name = "FILE")]
    pub(crate) archives: Vec<PathBuf>,
}

/// `quorate receipt verify`.
#[derive(Debug, Args)]
pub(crate) struct ReceiptVerifyArgs {
    /// The receipt file
    pub(crate) file: PathBuf,
    /// The cluster's fingerprint from `receipt fingerprint`, instead of a cluster file
    #[arg(long, value_name = "HEX")]
    pub(crate) fingerprint: Option<String>,
    /// The cluster's current policy; the nodes that it has retired do not count
    #[arg(long, value_name = "FILE")]
    pub(crate) policy: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) distrust: Distrust,
}

/// Nodes that are still in the cluster file but that the verifier no longer trusts.
#[derive(Debug, Args)]
pub(crate) struct Distrust {
    /// The index of a node whose signatures must not count in receipts, such as a compromised one;
    /// repeatable
    #[arg(long = "distrust", value_name = "NODE", value_delimiter = ',', value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) nodes: Vec<u16>,
}

/// `quorate receipt page`.
#[derive(Debug, Args)]
pub(crate) struct ReceiptPageArgs {
    /// Output file; must not exist
    #[arg(long, value_name = "FILE", default_value = "verify.html")]
    pub(crate) out: PathBuf,
}
