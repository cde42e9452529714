//! Arguments of `quorate receipt`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

/// `quorate receipt`.
#[derive(Debug, Subcommand)]
pub(crate) enum ReceiptCommand {
    /// Gather the receipt of a released request, verify it and write it
    #[command(
        after_help = "Examples:\n  quorate receipt get 41d9… --out payout-7.json\n  quorate receipt get 41d9… --out payout-7.json --log copies/node-2/audit --archive requests-2026-12-01.jsonl"
    )]
    Get(ReceiptGetArgs),
    /// Check a receipt against your own cluster file or a fingerprint, without a connection
    #[command(
        after_help = "Examples:\n  quorate receipt verify payout-7.json --cluster custody/cluster.toml\n  quorate receipt verify payout-7.json --fingerprint 8c1f…"
    )]
    Verify(ReceiptVerifyArgs),
    /// Print the fingerprint of your cluster file, by which others check your receipts
    #[command(
        after_help = "Examples:\n  quorate receipt fingerprint --cluster custody/cluster.toml"
    )]
    Fingerprint,
    /// Write a page that checks receipts in a browser, without a network
    #[command(after_help = "Examples:\n  quorate receipt page --out verify.html")]
    Page(ReceiptPageArgs),
}

/// `quorate receipt get`.
#[derive(Debug, Args)]
pub(crate) struct ReceiptGetArgs {
    /// The request's id in hex
    pub(crate) id: String,
    /// Where to write it; must be new
    #[arg(long, value_name = "FILE")]
    pub(crate) out: PathBuf,
    /// The log of a node that does not answer, or a copy of it; may be repeated
    #[arg(long = "log", value_name = "DIR")]
    pub(crate) logs: Vec<PathBuf>,
    /// The file of the coordinator's archive that has the request; may be repeated
    #[arg(long = "archive", value_name = "FILE")]
    pub(crate) archives: Vec<PathBuf>,
}

/// `quorate receipt verify`.
#[derive(Debug, Args)]
pub(crate) struct ReceiptVerifyArgs {
    /// The receipt
    pub(crate) file: PathBuf,
    /// What `receipt fingerprint` prints for the cluster's operator, in the place of a cluster file
    #[arg(long, value_name = "HEX")]
    pub(crate) fingerprint: Option<String>,
    #[command(flatten)]
    pub(crate) distrust: Distrust,
}

/// Nodes that the cluster file still has, and the verifier believes no more.
#[derive(Debug, Args)]
pub(crate) struct Distrust {
    /// The number of a node whose word no longer counts in receipts, such as one that was compromised; may be repeated
    #[arg(long = "distrust", value_name = "NODE", value_delimiter = ',', value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) nodes: Vec<u16>,
}

/// `quorate receipt page`.
#[derive(Debug, Args)]
pub(crate) struct ReceiptPageArgs {
    /// Where to write it; must be new
    #[arg(long, value_name = "FILE", default_value = "verify.html")]
    pub(crate) out: PathBuf,
}
