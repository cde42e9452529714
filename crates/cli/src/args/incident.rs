//! Arguments of `quorate incident` and `quorate report`.

use std::{path::PathBuf, str::FromStr};

use clap::{ArgGroup, Args, Subcommand};
use quorate_policy::{
    id::{CredentialId, PersonId},
    time::{Period, parse_utc},
};

/// The longest name, reason or contact, in bytes.
const MAX_TEXT: usize = 1000;

/// `quorate incident`.
#[derive(Debug, Subcommand)]
pub(crate) enum IncidentCommand {
    /// Make a folder with who, when and why, contacts, and tasks for 72 hours and 90 days; freezes nothing
    #[command(
        after_help = "Examples:\n  quorate incident start case-7 --by alice --reason unknown-payment --since 7d --contact counsel@example.com"
    )]
    Start(IncidentStartArgs),
    /// Gather logs, receipts, checkpoints, status, policies and configurations of the time, hashed and signed
    #[command(
        after_help = "Examples:\n  quorate incident bundle case-7 --person alice --credential key --key alice.key --config coordinator.toml\n  quorate incident bundle case-7 --person bob --credential laptop --ssh --log copies/node-2/audit"
    )]
    Bundle(IncidentBundleArgs),
    /// Check a bundle's hashes, signature, proofs and receipts, without a connection
    #[command(
        after_help = "Examples:\n  quorate incident verify case-7/bundle-1\n  quorate incident verify case-7/bundle-1 --policy policy.toml"
    )]
    Verify(IncidentVerifyArgs),
    /// Merge the entries of bundles and logs by time
    #[command(
        after_help = "Examples:\n  quorate incident timeline case-7/bundle-1\n  quorate incident timeline node-1/audit node-2/audit --since 2h"
    )]
    Timeline(IncidentTimelineArgs),
}

/// An instant, or a time before now.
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
        let at = parse_utc(text).map(Self::At);
        at.or_else(|_| Period::parse(text).map(Self::Ago))
            .map_err(|_| "write a time such as 2026-11-20T10:00:00Z, or how long ago, such as 90m, 24h or 7d")
    }
}

/// One line that shows as what it is.
fn line(text: &str) -> Result<String, String> {
    let text = quorate_policy::text::composed(text.trim());
    if text.is_empty() || text.len() > MAX_TEXT {
        return Err(format!("it must have 1 to {MAX_TEXT} bytes"));
    }
    quorate_policy::text::check_line(&text).map_err(|e| e.to_string())?;
    Ok(text)
}

/// `quorate incident start`.
#[derive(Debug, Args)]
pub(crate) struct IncidentStartArgs {
    /// The incident's folder; must be new
    pub(crate) dir: PathBuf,
    /// Who opens it
    #[arg(long, value_name = "NAME", value_parser = line)]
    pub(crate) by: String,
    /// What was noticed, in one line
    #[arg(long, value_name = "TEXT", value_parser = line)]
    pub(crate) reason: String,
    /// When it may have begun: a time in UTC, or how long ago
    #[arg(long, value_name = "WHEN", default_value = "24h")]
    pub(crate) since: Moment,
    /// Somebody to call, with role and number; may be repeated
    #[arg(long = "contact", value_name = "TEXT", value_parser = line)]
    pub(crate) contacts: Vec<String>,
}

/// What this machine has of nodes and coordinators.
#[derive(Debug, Args)]
pub(crate) struct Hosts {
    /// A node.toml or coordinator.toml, with the log that it names; secrets are left out; may be repeated
    #[arg(long = "config", value_name = "FILE")]
    pub(crate) configs: Vec<PathBuf>,
    /// The log of a node or coordinator, or a copy of it; may be repeated
    #[arg(long = "log", value_name = "DIR")]
    pub(crate) logs: Vec<PathBuf>,
}

/// `quorate incident bundle`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("signer").required(true))]
pub(crate) struct IncidentBundleArgs {
    /// The incident's folder; the bundle is made in it as bundle-N
    pub(crate) dir: PathBuf,
    /// Who signs it, by their id in the policy
    #[arg(long, value_name = "ID")]
    pub(crate) person: PersonId,
    /// Which of the person's credentials signs
    #[arg(long, value_name = "ID")]
    pub(crate) credential: CredentialId,
    /// The person's Ed25519 seed file
    #[arg(long, value_name = "FILE", group = "signer")]
    pub(crate) key: Option<PathBuf>,
    /// Print the command with which ssh-keygen signs it
    #[arg(long, group = "signer")]
    pub(crate) ssh: bool,
    #[command(flatten)]
    pub(crate) hosts: Hosts,
    /// From this time in UTC, or so long ago [default: as the incident says]
    #[arg(long, value_name = "WHEN")]
    pub(crate) since: Option<Moment>,
    /// Up to this time [default: now]
    #[arg(long, value_name = "WHEN")]
    pub(crate) until: Option<Moment>,
    /// At most so many requests, the newest
    #[arg(long, value_name = "N", default_value_t = 1000, value_parser = clap::value_parser!(u32).range(..=100_000))]
    pub(crate) max_requests: u32,
    /// How long to go on asking the cluster about requests
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = Period::parse)]
    pub(crate) patience: Period,
}

/// `quorate incident verify`.
#[derive(Debug, Args)]
pub(crate) struct IncidentVerifyArgs {
    /// The bundle
    pub(crate) dir: PathBuf,
    /// A policy of your own that has the signer's key [default: the first governors in your cluster file]
    #[arg(long, value_name = "FILE")]
    pub(crate) policy: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) distrust: super::receipt::Distrust,
}

/// `quorate incident timeline`.
#[derive(Debug, Args)]
pub(crate) struct IncidentTimelineArgs {
    /// Bundles, and logs of nodes and coordinators
    #[arg(value_name = "DIR", required = true)]
    pub(crate) sources: Vec<PathBuf>,
    /// From this time in UTC, or so long ago
    #[arg(long, value_name = "WHEN")]
    pub(crate) since: Option<Moment>,
    /// Up to this time
    #[arg(long, value_name = "WHEN")]
    pub(crate) until: Option<Moment>,
    /// Only entries about this request
    #[arg(long, value_name = "ID")]
    pub(crate) request: Option<String>,
}

/// `quorate report`.
#[derive(Debug, Subcommand)]
pub(crate) enum ReportCommand {
    /// List what the cluster shows for each requirement of the CryptoCurrency Security Standard, and what you must add
    #[command(
        after_help = "Examples:\n  quorate report ccss\n  quorate report ccss --config node-1/node.toml --config coordinator/coordinator.toml --json"
    )]
    Ccss(Hosts),
}
