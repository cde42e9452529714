//! Arguments of `quorate risk`.

use std::{net::SocketAddr, path::PathBuf};

use clap::{Args, Subcommand};

use super::incident::Moment;

const DAY_MS: u64 = 86_400_000;

/// `quorate risk`.
#[derive(Debug, Subcommand)]
pub(crate) enum RiskCommand {
    /// Run a risk gate that asks for approvals when a payment is unusual
    #[command(
        after_help = "Examples:\n  quorate risk serve --gate-key risk.key\n  quorate risk serve --gate-key risk.key --rules rules.toml"
    )]
    Serve(RiskServeArgs),
    /// Show which past payments the anomaly rules would have flagged
    #[command(
        after_help = "Examples:\n  quorate risk replay\n  quorate risk replay --rules rules.toml --since 90d --wallet hot"
    )]
    Replay(RiskReplayArgs),
}

/// The rules and the history that they learn from.
#[derive(Debug, Args)]
pub(crate) struct RiskRulesArgs {
    /// The rules file [default: all rules with their default settings]
    #[arg(long, value_name = "FILE")]
    pub(crate) rules: Option<PathBuf>,
    /// The period of earlier requests that the rules learn from, in days
    #[arg(long = "history", value_name = "DAYS", default_value = "400d", value_parser = days_in_ms)]
    pub(crate) history_ms: u64,
}

/// `quorate risk serve`.
#[derive(Debug, Args)]
pub(crate) struct RiskServeArgs {
    /// The file with the key that signs the gate's answers
    #[arg(long, value_name = "FILE")]
    pub(crate) gate_key: PathBuf,
    /// The loopback address to listen on
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:8646")]
    pub(crate) listen: SocketAddr,
    /// Serve the expiry of the certificate and revocation list to Prometheus at this address
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) metrics: Option<SocketAddr>,
    #[command(flatten)]
    pub(crate) rules: RiskRulesArgs,
}

/// `quorate risk replay`.
#[derive(Debug, Args)]
pub(crate) struct RiskReplayArgs {
    /// Start of the report: a UTC time, or a duration before now
    #[arg(long, value_name = "TIME", default_value = "30d")]
    pub(crate) since: Moment,
    /// Report on this wallet only
    #[arg(long, value_name = "WALLET")]
    pub(crate) wallet: Option<String>,
    #[command(flatten)]
    pub(crate) rules: RiskRulesArgs,
}

fn days_in_ms(text: &str) -> Result<u64, &'static str> {
    let days = text.strip_suffix('d').and_then(|days| days.parse::<u64>().ok());
    let days = days.filter(|days| (1..=3660).contains(days));
    days.map(|days| days.saturating_mul(DAY_MS)).ok_or("expected 1d to 3660d")
}
