//! Arguments of `quorate audit`.

use std::path::PathBuf;

use clap::{ArgGroup, Args, Subcommand, builder::TypedValueParser as _};
use quorate_audit::{Cursor, export::Format};

use super::{
    EvidenceCommand, incident::ReportCommand, reserves::ReservesCommand, sink::SinkCommand,
};

/// `quorate audit`.
#[derive(Debug, Subcommand)]
pub(crate) enum AuditCommand {
    #[command(flatten)]
    Log(Box<LogCommand>),
    /// Manage the forwarding of audit logs to webhooks, syslog and files
    #[command(subcommand, after_help = "Examples:\n  quorate audit sink list --config node.toml")]
    Sink(SinkCommand),
    /// Verify evidence of a node's misbehaviour offline
    #[command(
        subcommand,
        after_help = "Examples:\n  quorate audit evidence verify evidence.bin --cluster cluster.toml"
    )]
    Evidence(EvidenceCommand),
    /// Prove and verify that the wallets hold their assets; this says nothing about liabilities
    #[command(
        subcommand,
        after_help = "Examples:\n  quorate audit reserves prove --challenge audit-2026-q4 --endpoints relayer.toml --out reserves.json\n  quorate audit reserves verify reserves.json --challenge audit-2026-q4 --signatures-only"
    )]
    Reserves(ReservesCommand),
    /// Generate compliance reports
    #[command(subcommand, after_help = "Examples:\n  quorate audit report ccss")]
    Report(ReportCommand),
}

/// The subcommands of `quorate audit` that work on a log's files.
#[derive(Debug, Subcommand)]
pub(crate) enum LogCommand {
    /// Show the newest entries
    #[command(
        after_help = "Examples:\n  quorate audit tail --config node-1/node.toml\n  quorate audit tail --log coordinator/audit --kind verdict --follow"
    )]
    Tail(AuditTailArgs),
    /// Search entries, oldest first
    #[command(
        after_help = "Examples:\n  quorate audit search --log node-1/audit --kind share --since 7d\n  quorate audit search --log coordinator/audit --actor alice --text hot --json"
    )]
    Search(AuditSearchArgs),
    /// Export entries, one per line
    #[command(
        after_help = "Examples:\n  quorate audit export --log coordinator/audit --format csv --since 2026-12-01 --until 2027-01-01 --out december.csv\n  quorate audit export --log node-1/audit --format ocsf --cursor-file siem.cursor >> events.jsonl"
    )]
    Export(AuditExportArgs),
    /// Verify a log's entries, signatures and cosignatures, or verify an inclusion proof
    #[command(
        after_help = "Examples:\n  quorate audit verify --config node-1/node.toml\n  quorate audit verify --log coordinator/audit --against node-1/audit --against kept.checkpoint\n  quorate audit verify --config node-1/node.toml --archive /mnt/archive/node-1\n  quorate audit verify --proof 41.tlog-proof"
    )]
    Verify(AuditVerifyArgs),
    /// Write an inclusion proof for one entry
    #[command(
        after_help = "Examples:\n  quorate audit prove 41 --log node-1/audit --out 41.tlog-proof"
    )]
    Prove(AuditProveArgs),
    /// Move old entries to an archive and free their space; the service may keep running
    #[command(
        after_help = "Examples:\n  quorate audit archive --config node-1/node.toml --before 400d --to /mnt/archive/node-1\n  quorate audit archive --config coordinator/coordinator.toml --keep 1000000 --to /mnt/archive/coordinator"
    )]
    Archive(AuditArchiveArgs),
}

/// Selects the audit log.
#[derive(Debug, Args)]
pub(crate) struct LogArgs {
    /// The log's directory, a copy of it, or an archive
    #[arg(long, value_name = "DIR", group = "source")]
    pub(crate) log: Option<PathBuf>,
    /// The node.toml or coordinator.toml of the service that writes the log
    #[arg(long, value_name = "FILE", group = "source")]
    pub(crate) config: Option<PathBuf>,
}

/// Every subcommand needs exactly one source.
fn source() -> ArgGroup {
    ArgGroup::new("source").required(true)
}

/// Selects entries.
#[derive(Debug, Args)]
pub(crate) struct FilterArgs {
    /// Only entries of these kinds, such as request, verdict, approval, share, signature, policy,
    /// freeze, sign-in or evidence
    #[arg(long, value_name = "KIND", value_delimiter = ',')]
    pub(crate) kind: Vec<String>,
    /// Only entries at or after this time: 2026-12-01, 2026-12-01T08:00:00Z, or 7d for seven days
    /// ago
    #[arg(long, value_name = "TIME")]
    pub(crate) since: Option<String>,
    /// Only entries before this time
    #[arg(long, value_name = "TIME")]
    pub(crate) until: Option<String>,
    /// Only entries of this request
    #[arg(long, value_name = "ID")]
    pub(crate) request: Option<String>,
    /// Only entries by this approver, machine or service
    #[arg(long, value_name = "NAME")]
    pub(crate) actor: Option<String>,
    /// Only entries that contain this text (case-insensitive), such as an address, a wallet or a
    /// reason
    #[arg(long, value_name = "TEXT")]
    pub(crate) text: Option<String>,
}

/// `quorate audit tail`.
#[derive(Debug, Args)]
#[command(group = source())]
pub(crate) struct AuditTailArgs {
    #[command(flatten)]
    pub(crate) log: LogArgs,
    #[command(flatten)]
    pub(crate) filter: FilterArgs,
    /// Number of entries, at most 1000
    #[arg(long = "limit", short = 'n', value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u16).range(..=1000))]
    pub(crate) lines: u16,
    /// Keep printing new entries until interrupted
    #[arg(long, short)]
    pub(crate) follow: bool,
}

/// `quorate audit search`.
#[derive(Debug, Args)]
#[command(group = source())]
pub(crate) struct AuditSearchArgs {
    #[command(flatten)]
    pub(crate) log: LogArgs,
    #[command(flatten)]
    pub(crate) filter: FilterArgs,
    /// Number of entries, at most 1000
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u16).range(1..=1000))]
    pub(crate) limit: u16,
    /// Start after the entry with this cursor
    #[arg(long, value_name = "CURSOR")]
    pub(crate) after: Option<Cursor>,
}

/// `quorate audit export`.
#[derive(Debug, Args)]
#[command(group = source())]
pub(crate) struct AuditExportArgs {
    #[command(flatten)]
    pub(crate) log: LogArgs,
    #[command(flatten)]
    pub(crate) filter: FilterArgs,
    /// Output format: JSON lines, OCSF events or CSV
    #[arg(
        long,
        default_value = "jsonl",
        value_parser = clap::builder::PossibleValuesParser::new(["jsonl", "ocsf", "csv"]).try_map(|word| word.parse::<Format>())
    )]
    pub(crate) format: Format,
    /// Output file; must not exist [default: standard output]
    #[arg(long, value_name = "FILE")]
    pub(crate) out: Option<PathBuf>,
    /// Start after the entry with this cursor
    #[arg(long, value_name = "CURSOR")]
    pub(crate) after: Option<Cursor>,
    /// Resume from the cursor in this file, and update it afterwards
    #[arg(long, value_name = "FILE", conflicts_with = "after")]
    pub(crate) cursor_file: Option<PathBuf>,
    /// Keep printing new entries until interrupted
    #[arg(long, short)]
    pub(crate) follow: bool,
}

/// `quorate audit verify`.
#[derive(Debug, Args)]
#[command(group = source())]
pub(crate) struct AuditVerifyArgs {
    #[command(flatten)]
    pub(crate) log: LogArgs,
    /// Verify a file from `audit prove` instead of a log
    #[arg(long, value_name = "FILE", group = "source")]
    pub(crate) proof: Option<PathBuf>,
    /// Check that the log is consistent with this: another service's log directory, an earlier copy
    /// of this log, a checkpoint or a proof
    #[arg(long, value_name = "PATH", conflicts_with = "proof")]
    pub(crate) against: Vec<PathBuf>,
    /// Also verify this archive of the log; repeatable
    #[arg(long, value_name = "DIR", conflicts_with = "proof")]
    pub(crate) archive: Vec<PathBuf>,
    /// Accept that entries before this index are in an archive that is not given
    #[arg(long, value_name = "INDEX", conflicts_with = "proof")]
    pub(crate) first: Option<u64>,
    /// Accept that entries after this index are absent, to verify an archive by itself
    #[arg(long, value_name = "INDEX", conflicts_with = "proof")]
    pub(crate) last: Option<u64>,
}

/// `quorate audit prove`.
#[derive(Debug, Args)]
#[command(group = source())]
pub(crate) struct AuditProveArgs {
    /// The entry's index, shown at the start of its line
    pub(crate) index: u64,
    #[command(flatten)]
    pub(crate) log: LogArgs,
    /// Output file; must not exist [default: standard output]
    #[arg(long, value_name = "FILE")]
    pub(crate) out: Option<PathBuf>,
}

/// `quorate audit archive`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("retention").required(true))]
pub(crate) struct AuditArchiveArgs {
    /// The configuration of the service that writes the log
    #[arg(long, value_name = "FILE")]
    pub(crate) config: PathBuf,
    /// The log's latest archive, or a new directory in an existing one
    #[arg(long, value_name = "DIR")]
    pub(crate) to: PathBuf,
    /// Archive the entries before this time: 2026-12-01, 2026-12-01T08:00:00Z, or 400d for 400 days
    /// ago
    #[arg(long, value_name = "TIME", group = "retention")]
    pub(crate) before: Option<String>,
    /// Archive all but this many of the newest entries
    #[arg(long, value_name = "N", group = "retention")]
    pub(crate) keep: Option<u64>,
}
