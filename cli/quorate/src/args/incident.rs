//! Arguments of `quorate incident` and `quorate audit report`.

use std::{path::PathBuf, str::FromStr};

use clap::{ArgGroup, Args, Subcommand};
use quorate_policy::{
    id::{CredentialId, PersonId},
    time::{Period, instant::parse_instant},
};

/// The maximum length of a name, reason or contact, in bytes.
const MAX_TEXT: usize = 1000;

/// `quorate incident`.
#[derive(Debug, Subcommand)]
pub(crate) enum IncidentCommand {
    /// Create an incident directory with the details, contacts, and tasks for 72 hours and 90 days;
    /// does not freeze signing
    #[command(
        after_help = "Examples:\n  quorate incident start case-7 --by alice --reason unknown-payment --since 7d --contact counsel@example.com"
    )]
    Start(IncidentStartArgs),
    /// Collect the period's logs, receipts, checkpoints, status, policies and configurations into a
    /// signed bundle
    #[command(
        after_help = "Examples:\n  quorate incident bundle case-7 --person alice --credential key --signing-key alice.key --config coordinator.toml\n  quorate incident bundle case-7 --person bob --credential laptop --ssh --log copies/node-2/audit"
    )]
    Bundle(IncidentBundleArgs),
    /// Verify a bundle's hashes, signature, proofs and receipts offline
    #[command(
        after_help = "Examples:\n  quorate incident verify case-7/bundle-1\n  quorate incident verify case-7/bundle-1 --policy policy.toml"
    )]
    Verify(IncidentVerifyArgs),
    /// Merge the entries of bundles and logs in time order
    #[command(
        after_help = "Examples:\n  quorate incident timeline case-7/bundle-1\n  quorate incident timeline node-1/audit node-2/audit --since 2h"
    )]
    Timeline(IncidentTimelineArgs),
}

/// An absolute time, or a duration before now.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Moment {
    At(u64),
    Ago(Period),
}

impl Moment {
    pub(crate) const fn ms(self, now_ms: u64) -> u64 {
        match self {
            Self::At(ms) => ms,
            Self::Ago(period) => now_ms.saturating_sub(period.as_ms()),
        }
    }
}

impl FromStr for Moment {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let at = parse_instant(text).map(Self::At);
        at.or_else(|_| Period::parse(text).map(Self::Ago))
            .map_err(|_| "expected a time such as 2026-11-20T10:00:00Z, or a duration before now such as 90m, 24h or 7d")
    }
}

/// Parses one line of text without hidden or misleading characters.
fn line(text: &str) -> Result<String, String> {
    let text = quorate_policy::text::composed(text.trim());
    if text.is_empty() || text.len() > MAX_TEXT {
        return Err(format!("must be 1 to {MAX_TEXT} bytes long"));
    }
    quorate_policy::text::check_line(&text).map_err(|e| e.to_string())?;
    Ok(text)
}

/// `quorate incident start`.
#[derive(Debug, Args)]
pub(crate) struct IncidentStartArgs {
    /// The incident directory; must not exist
    pub(crate) dir: PathBuf,
    /// The person who opens the incident
    #[arg(long, value_name = "NAME", value_parser = line)]
    pub(crate) by: String,
    /// A one-line description of what was noticed
    #[arg(long, value_name = "TEXT", value_parser = line)]
    pub(crate) reason: String,
    /// The earliest possible start: a UTC time, or a duration before now
    #[arg(long, value_name = "WHEN", default_value = "24h")]
    pub(crate) since: Moment,
    /// A contact, with role and phone number; repeatable
    #[arg(long = "contact", value_name = "TEXT", value_parser = line)]
    pub(crate) contacts: Vec<String>,
}

/// The configurations and audit logs available on this machine.
#[derive(Debug, Args)]
pub(crate) struct Hosts {
    /// A node.toml or coordinator.toml with its audit log, or a watcher.toml; secrets are removed; repeatable
    #[arg(long = "config", value_name = "FILE")]
    pub(crate) configs: Vec<PathBuf>,
    /// The audit log of a node or coordinator, or a copy of it; repeatable
    #[arg(long = "log", value_name = "DIR")]
    pub(crate) logs: Vec<PathBuf>,
}

/// `quorate incident bundle`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("signer").required(true))]
pub(crate) struct IncidentBundleArgs {
    /// The incident directory; the bundle is created in it as bundle-N
    pub(crate) dir: PathBuf,
    /// The signer's id in the policy
    #[arg(long, value_name = "PERSON")]
    pub(crate) person: PersonId,
    /// The approver's credential to sign with
    #[arg(long, value_name = "CREDENTIAL")]
    pub(crate) credential: CredentialId,
    /// The approver's Ed25519 seed file
    #[arg(long = "signing-key", value_name = "FILE", group = "signer")]
    pub(crate) key: Option<PathBuf>,
    /// Print the ssh-keygen command that signs the bundle
    #[arg(long, group = "signer")]
    pub(crate) ssh: bool,
    #[command(flatten)]
    pub(crate) hosts: Hosts,
    /// Start of the period: a UTC time, or a duration before now [default: the incident's start]
    #[arg(long, value_name = "WHEN")]
    pub(crate) since: Option<Moment>,
    /// End of the period [default: now]
    #[arg(long, value_name = "WHEN")]
    pub(crate) until: Option<Moment>,
    /// Maximum number of requests; the newest are kept
    #[arg(long = "limit", value_name = "N", default_value_t = 1000, value_parser = clap::value_parser!(u32).range(..=100_000))]
    pub(crate) max_requests: u32,
    /// Time limit for fetching requests from the cluster
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = Period::parse)]
    pub(crate) patience: Period,
}

/// `quorate incident verify`.
#[derive(Debug, Args)]
pub(crate) struct IncidentVerifyArgs {
    /// The bundle directory
    pub(crate) dir: PathBuf,
    /// A policy that you trust and that contains the signer's key [default: the genesis governors
    /// in your cluster file]
    #[arg(long, value_name = "FILE")]
    pub(crate) policy: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) distrust: super::receipt::Distrust,
}

/// `quorate incident timeline`.
#[derive(Debug, Args)]
pub(crate) struct IncidentTimelineArgs {
    /// Bundles, and audit logs of nodes and coordinators
    #[arg(value_name = "DIR", required = true)]
    pub(crate) sources: Vec<PathBuf>,
    /// Start of the period: a UTC time, or a duration before now
    #[arg(long, value_name = "WHEN")]
    pub(crate) since: Option<Moment>,
    /// End of the period
    #[arg(long, value_name = "WHEN")]
    pub(crate) until: Option<Moment>,
    /// Only entries about this request
    #[arg(long, value_name = "ID")]
    pub(crate) request: Option<String>,
}

/// `quorate audit report`.
#[derive(Debug, Subcommand)]
pub(crate) enum ReportCommand {
    /// List the cluster's evidence for each requirement of the CryptoCurrency Security Standard,
    /// and the evidence that you must add
    #[command(
        after_help = "Examples:\n  quorate audit report ccss\n  quorate audit report ccss --config node-1/node.toml --config coordinator/coordinator.toml --json"
    )]
    Ccss(Hosts),
}
