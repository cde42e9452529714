//! Arguments of `quorate tighten` and `quorate policy blocklist`, which restrict the policy immediately.

use std::path::PathBuf;

use clap::{ArgGroup, Args, Subcommand};
use quorate_policy::{
    chain::{Address, Asset, Kind, SpellingError},
    document::units::written::WrittenAmount,
    id::{CredentialId, MachineId, PrincipalId, RuleId, WalletId},
    pasted::{PastedAddress, parse_bare, trim},
    statement::MACHINE_CREDENTIAL,
    time::Period,
};

use super::offline::WithState;

/// `quorate tighten`.
#[derive(Debug, Subcommand)]
pub(crate) enum TightenCommand {
    /// Add a spending limit that overrides the rules
    #[command(
        after_help = "Examples:\n  quorate tighten limit --wallet hot --max 1000000000 --person svc:siem --signing-key siem.key\n  quorate tighten limit --window 1h --count 10 --person svc:siem --signing-key siem.key"
    )]
    Limit(WithState<LimitArgs>),
    /// Add a minimum delay to every request
    #[command(
        after_help = "Examples:\n  quorate tighten delay 2h --wallet hot --person svc:siem --signing-key siem.key"
    )]
    Delay(WithState<DelayArgs>),
    /// Deny every request with a transfer that matches all given conditions
    #[command(
        after_help = "Examples:\n  quorate tighten deny --initiator svc:payout --reason alert-4711 --person svc:siem --signing-key siem.key\n  quorate tighten deny --wallet hot --out deny.toml"
    )]
    Deny(WithState<DenyArgs>),
    /// List the active restrictions, including block lists
    #[command(after_help = "Examples:\n  quorate tighten list")]
    List,
    /// Draft a policy version that lifts restrictions; it must be signed like any loosening
    #[command(
        after_help = "Examples:\n  quorate tighten lift --by svc:siem\n  quorate tighten lift 5f0c2b7e6d4a3918 --draft next.toml"
    )]
    Lift(LiftArgs),
}

/// `quorate policy blocklist`.
#[derive(Debug, Subcommand)]
pub(crate) enum BlocklistCommand {
    /// Add the new addresses in a file to a block list
    #[command(
        after_help = "Examples:\n  quorate policy blocklist import sdn.xml --name sdn --source OFAC --date 2026-12-01 --person svc:siem --signing-key siem.key\n  quorate policy blocklist import sdn.csv --comments sdn_comments.csv --name sdn --source OFAC --date 2026-12-01 --out sdn.toml\n  quorate policy blocklist import scams.csv --column wallet --name scams --source fraud-desk --date 2026-12-01 --out scams.toml"
    )]
    Import(Box<WithState<ImportArgs>>),
    /// List the active block lists, or the addresses of one
    #[command(
        after_help = "Examples:\n  quorate policy blocklist list\n  quorate policy blocklist list sdn"
    )]
    List(ListArgs),
    /// Draft a policy version that removes a block list; it must be signed like any loosening
    #[command(after_help = "Examples:\n  quorate policy blocklist remove sdn")]
    Remove(RemoveArgs),
}

/// The signer of a restriction and the reason for it.
#[derive(Debug, Args)]
pub(crate) struct OrderArgs {
    /// The signer: a guardian, or an approver who may tighten alone
    #[arg(long = "person", value_name = "ID", required_unless_present = "out", requires = "key")]
    pub(crate) guardian: Option<PrincipalId>,
    /// The approver's credential to sign with
    #[arg(long, value_name = "CREDENTIAL", default_value = MACHINE_CREDENTIAL)]
    pub(crate) credential: CredentialId,
    /// The signer's key: a seed file, an SSH key or a device key reference
    #[arg(long = "signing-key", value_name = "FILE", requires = "guardian")]
    pub(crate) key: Option<PathBuf>,
    /// Write the restriction to this new file instead of sending it, and with --person its signed
    /// statement next to it; needs no coordinator
    #[arg(long, value_name = "FILE")]
    pub(crate) out: Option<PathBuf>,
    /// The reason, such as an alert number; truncated to 200 characters, with non-ASCII characters
    /// replaced
    #[arg(long, value_name = "TEXT")]
    pub(crate) reason: Option<String>,
}

/// `quorate tighten limit`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("bound").required(true).multiple(true))]
pub(crate) struct LimitArgs {
    /// Only these wallets [default: all]
    #[arg(long, value_name = "ID")]
    pub(crate) wallet: Vec<WalletId>,
    /// Maximum total, including fees: "50 SOL", or an integer in base units
    #[arg(long, value_name = "AMOUNT", group = "bound", value_parser = super::amount::for_policy)]
    pub(crate) max: Option<WrittenAmount>,
    /// Maximum number of transactions
    #[arg(long, value_name = "N", group = "bound", requires = "window")]
    pub(crate) count: Option<u32>,
    /// The asset to limit [default with --max: the asset of its symbol, or native]
    #[arg(long, value_name = "ASSET", value_parser = asset)]
    pub(crate) asset: Option<Asset>,
    /// The time window, such as 24h [default: per transaction]
    #[arg(long, value_name = "TIME", value_parser = Period::parse)]
    pub(crate) window: Option<Period>,
    /// The scope over which the window adds up [default: wallet]
    #[arg(long, requires = "window", value_parser = ["wallet", "destination", "asset"])]
    pub(crate) scope: Option<String>,
    #[command(flatten)]
    pub(crate) order: OrderArgs,
}

/// `quorate tighten delay`.
#[derive(Debug, Args)]
pub(crate) struct DelayArgs {
    /// The wait after the last approval, or after a request without approvals, such as 30m
    #[arg(value_name = "TIME", value_parser = Period::parse)]
    pub(crate) delay: Period,
    /// Only these wallets [default: all]
    #[arg(long, value_name = "ID")]
    pub(crate) wallet: Vec<WalletId>,
    #[command(flatten)]
    pub(crate) order: OrderArgs,
}

/// `quorate tighten deny`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("match").required(true).multiple(true))]
pub(crate) struct DenyArgs {
    /// Match these wallets
    #[arg(long, value_name = "ID", group = "match")]
    pub(crate) wallet: Vec<WalletId>,
    /// Match these initiators
    #[arg(long, value_name = "ID", group = "match")]
    pub(crate) initiator: Vec<PrincipalId>,
    /// Match these destination addresses
    #[arg(long, value_name = "ADDRESS", group = "match", value_parser = denied_address)]
    pub(crate) to: Vec<Address>,
    /// Match these assets
    #[arg(long, value_name = "ASSET", group = "match", value_parser = asset)]
    pub(crate) asset: Vec<Asset>,
    /// Match these transfer kinds, such as erc20_approve
    #[arg(long, value_name = "KIND", group = "match", value_parser = Kind::parse)]
    pub(crate) kind: Vec<Kind>,
    #[command(flatten)]
    pub(crate) order: OrderArgs,
}

/// The file for the next policy version.
#[derive(Debug, Args)]
pub(crate) struct DraftArgs {
    /// The draft file; an existing draft is extended [default: policy-VERSION.toml]
    #[arg(long, value_name = "FILE")]
    pub(crate) draft: Option<PathBuf>,
}

/// `quorate tighten lift`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("which").required(true).multiple(true))]
pub(crate) struct LiftArgs {
    /// The record ids of the restrictions, or at least their first 16 digits; give all 64 for one
    /// that only a node holds
    #[arg(value_name = "RECORD", group = "which")]
    pub(crate) records: Vec<String>,
    /// Lift everything that this guardian signed, except its block lists
    #[arg(long, value_name = "ID", group = "which")]
    pub(crate) by: Option<MachineId>,
    /// With --by: also lift that guardian's block lists
    #[arg(long, requires = "by")]
    pub(crate) block_lists: bool,
    #[command(flatten)]
    pub(crate) draft: DraftArgs,
}

/// `quorate policy blocklist import`.
#[derive(Debug, Args)]
pub(crate) struct ImportArgs {
    /// One address per line, CSV, a JSON array, or OFAC's CSV or XML; chains may be mixed
    #[arg(value_name = "FILE")]
    pub(crate) file: PathBuf,
    /// The name of the block list
    #[arg(long, value_name = "NAME")]
    pub(crate) name: RuleId,
    /// The publisher of the list; shown in denials
    #[arg(long, value_name = "TEXT")]
    pub(crate) source: String,
    /// The publication date, such as 2026-12-01
    #[arg(long, value_name = "DAY")]
    pub(crate) date: String,
    /// The address column, by heading or by number from 1; in JSON, the names of the address
    /// fields, separated by commas [default: the only one with addresses]
    #[arg(long, value_name = "COLUMN")]
    pub(crate) column: Option<String>,
    /// OFAC's sdn_comments.csv, which continues the long remarks of sdn.csv
    #[arg(long, value_name = "FILE", conflicts_with = "column")]
    pub(crate) comments: Option<PathBuf>,
    /// Skip entries without a valid address instead of failing; they are reported either way
    #[arg(long)]
    pub(crate) skip_invalid: bool,
    #[command(flatten)]
    pub(crate) order: OrderArgs,
}

/// `quorate policy blocklist list`.
#[derive(Debug, Args)]
pub(crate) struct ListArgs {
    /// Print the addresses of this list, one per line
    #[arg(value_name = "NAME")]
    pub(crate) name: Option<RuleId>,
}

/// `quorate policy blocklist remove`.
#[derive(Debug, Args)]
pub(crate) struct RemoveArgs {
    /// The name of the block list
    #[arg(value_name = "NAME")]
    pub(crate) name: RuleId,
    #[command(flatten)]
    pub(crate) draft: DraftArgs,
}

/// Reads a contract's address. A prefix is refused, because its chain is not checked here.
pub(super) fn address(text: &str) -> Result<Address, String> {
    parse_bare(trim(text)).map_err(|cause| format!("it {cause}"))
}

/// Reads a recipient to deny. A chain or an amount in the text is dropped, which only denies more.
fn denied_address(text: &str) -> Result<Address, String> {
    PastedAddress::parse(text).map(|pasted| pasted.address()).map_err(|cause| format!("it {cause}"))
}

/// Like [`address`], for an asset.
pub(super) fn asset(text: &str) -> Result<Asset, SpellingError<Asset>> {
    match Asset::read(text) {
        Err(SpellingError::Case(asset)) => Ok(asset),
        read => read,
    }
}
