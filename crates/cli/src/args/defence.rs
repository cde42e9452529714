//! Arguments of the verbs by which a guardian, or the people who may tighten, restrict the policy at once.

use std::path::PathBuf;

use clap::{ArgGroup, Args, Subcommand};
use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset, Kind, Misspelt},
    id::{CredentialId, MachineId, PrincipalId, RuleId, WalletId},
    statement::MACHINE_CREDENTIAL,
    time::Period,
};

use super::offline::WithState;

/// `quorate tighten`.
#[derive(Debug, Subcommand)]
pub(crate) enum TightenCommand {
    /// Let no more than this through, whatever the rules allow
    #[command(
        after_help = "Examples:\n  quorate tighten limit --wallet hot --max 1000000000 --guardian svc:siem --key siem.key\n  quorate tighten limit --window 1h --count 10 --guardian svc:siem --key siem.key"
    )]
    Limit(WithState<LimitArgs>),
    /// Have every request wait at least so long
    #[command(
        after_help = "Examples:\n  quorate tighten delay 2h --wallet hot --guardian svc:siem --key siem.key"
    )]
    Delay(WithState<DelayArgs>),
    /// Refuse every request with a transfer that fits all that is named
    #[command(
        after_help = "Examples:\n  quorate tighten deny --initiator svc:payout --reason alert-4711 --guardian svc:siem --key siem.key\n  quorate tighten deny --wallet hot --out deny.toml"
    )]
    Deny(WithState<DenyArgs>),
    /// Show the restrictions in force, block lists included
    #[command(after_help = "Examples:\n  quorate tighten list")]
    List,
    /// Draft the next version of the policy, which ends restrictions; people sign it as any loosening
    #[command(
        after_help = "Examples:\n  quorate tighten lift --by svc:siem\n  quorate tighten lift 5f0c2b7e6d4a3918 --draft next.toml"
    )]
    Lift(LiftArgs),
}

/// `quorate blocklist`.
#[derive(Debug, Subcommand)]
pub(crate) enum BlocklistCommand {
    /// Add the addresses of a file that a list does not have yet
    #[command(
        after_help = "Examples:\n  quorate blocklist import sdn.txt --name sdn --source treasury.example --date 2026-12-01 --guardian svc:siem --key siem.key\n  quorate blocklist import scams.csv --column wallet --name scams --source fraud-desk --date 2026-12-01 --out scams.toml"
    )]
    Import(WithState<ImportArgs>),
    /// Show the lists in force, or the addresses of one
    #[command(after_help = "Examples:\n  quorate blocklist list\n  quorate blocklist list sdn")]
    List(ListArgs),
    /// Draft the next version of the policy, which ends a list; people sign it as any loosening
    #[command(after_help = "Examples:\n  quorate blocklist remove sdn")]
    Remove(RemoveArgs),
}

/// Who signs a restriction, and why.
#[derive(Debug, Args)]
pub(crate) struct OrderArgs {
    /// Who signs: a guardian of the policy, or a person who may tighten alone
    #[arg(
        long,
        visible_alias = "person",
        value_name = "ID",
        required_unless_present = "out",
        requires = "key"
    )]
    pub(crate) guardian: Option<PrincipalId>,
    /// Which of a person's credentials signs
    #[arg(long, value_name = "ID", default_value = MACHINE_CREDENTIAL)]
    pub(crate) credential: CredentialId,
    /// The signer's Ed25519 seed file
    #[arg(long, value_name = "FILE", requires = "guardian")]
    pub(crate) key: Option<PathBuf>,
    /// Write the restriction to this new file instead of sending it, and with --key its signed statement beside it; needs no coordinator
    #[arg(long, value_name = "FILE")]
    pub(crate) out: Option<PathBuf>,
    /// Why, such as the number of an alert; cut at 200 characters, and what is not ASCII is replaced
    #[arg(long, value_name = "TEXT")]
    pub(crate) reason: Option<String>,
}

/// `quorate tighten limit`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("bound").required(true).multiple(true))]
pub(crate) struct LimitArgs {
    /// For these wallets [default: all]
    #[arg(long, value_name = "ID")]
    pub(crate) wallet: Vec<WalletId>,
    /// The highest total in base units, fees included
    #[arg(long, value_name = "AMOUNT", group = "bound", value_parser = Amount::parse)]
    pub(crate) max: Option<Amount>,
    /// The highest number of transactions
    #[arg(long, value_name = "N", group = "bound", requires = "window")]
    pub(crate) count: Option<u32>,
    /// Of which asset [default with --max: native]
    #[arg(long, value_name = "ASSET", value_parser = asset)]
    pub(crate) asset: Option<Asset>,
    /// Within this time, such as 24h [default: in each transaction]
    #[arg(long, value_name = "TIME", value_parser = Period::parse)]
    pub(crate) window: Option<Period>,
    /// What is added up within the window [default: wallet]
    #[arg(long, requires = "window", value_parser = ["wallet", "destination", "asset"])]
    pub(crate) scope: Option<String>,
    #[command(flatten)]
    pub(crate) order: OrderArgs,
}

/// `quorate tighten delay`.
#[derive(Debug, Args)]
pub(crate) struct DelayArgs {
    /// From when a request is first seen, such as 30m
    #[arg(value_name = "TIME", value_parser = Period::parse)]
    pub(crate) delay: Period,
    /// For these wallets [default: all]
    #[arg(long, value_name = "ID")]
    pub(crate) wallet: Vec<WalletId>,
    #[command(flatten)]
    pub(crate) order: OrderArgs,
}

/// `quorate tighten deny`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("match").required(true).multiple(true))]
pub(crate) struct DenyArgs {
    /// From one of these wallets
    #[arg(long, value_name = "ID", group = "match")]
    pub(crate) wallet: Vec<WalletId>,
    /// Asked for by one of these
    #[arg(long, value_name = "ID", group = "match")]
    pub(crate) initiator: Vec<PrincipalId>,
    /// To one of these addresses
    #[arg(long, value_name = "ADDRESS", group = "match", value_parser = address)]
    pub(crate) to: Vec<Address>,
    /// Of one of these assets
    #[arg(long, value_name = "ASSET", group = "match", value_parser = asset)]
    pub(crate) asset: Vec<Asset>,
    /// Of one of these kinds, such as erc20_approve
    #[arg(long, value_name = "KIND", group = "match", value_parser = Kind::parse)]
    pub(crate) kind: Vec<Kind>,
    #[command(flatten)]
    pub(crate) order: OrderArgs,
}

/// Where the next version of the policy is written.
#[derive(Debug, Args)]
pub(crate) struct DraftArgs {
    /// The draft; one that is there already is added to [default: policy-VERSION.toml]
    #[arg(long, value_name = "FILE")]
    pub(crate) draft: Option<PathBuf>,
}

/// `quorate tighten lift`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("which").required(true).multiple(true))]
pub(crate) struct LiftArgs {
    /// The records of the restrictions, or at least their first 16 digits; all 64 of one that only a node holds
    #[arg(value_name = "RECORD", group = "which")]
    pub(crate) records: Vec<String>,
    /// All that this guardian has signed but its block lists
    #[arg(long, value_name = "ID", group = "which")]
    pub(crate) by: Option<MachineId>,
    /// With --by: that guardian's block lists too
    #[arg(long, requires = "by")]
    pub(crate) block_lists: bool,
    #[command(flatten)]
    pub(crate) draft: DraftArgs,
}

/// `quorate blocklist import`.
#[derive(Debug, Args)]
pub(crate) struct ImportArgs {
    /// One address on each line, or CSV; of any chains
    #[arg(value_name = "FILE")]
    pub(crate) file: PathBuf,
    /// What the list is called here
    #[arg(long, value_name = "NAME")]
    pub(crate) name: RuleId,
    /// Who published it; refusals say so
    #[arg(long, value_name = "TEXT")]
    pub(crate) source: String,
    /// When it was published, such as 2026-12-01
    #[arg(long, value_name = "DAY")]
    pub(crate) date: String,
    /// The column with the addresses, by its heading or its number from 1 [default: the only one that has some]
    #[arg(long, value_name = "COLUMN")]
    pub(crate) column: Option<String>,
    /// Import the rest if some lines have no address; they are named either way
    #[arg(long)]
    pub(crate) skip_invalid: bool,
    #[command(flatten)]
    pub(crate) order: OrderArgs,
}

/// `quorate blocklist list`.
#[derive(Debug, Args)]
pub(crate) struct ListArgs {
    /// Print the addresses of this list, one on each line
    #[arg(value_name = "NAME")]
    pub(crate) name: Option<RuleId>,
}

/// `quorate blocklist remove`.
#[derive(Debug, Args)]
pub(crate) struct RemoveArgs {
    /// The list
    #[arg(value_name = "NAME")]
    pub(crate) name: RuleId,
    #[command(flatten)]
    pub(crate) draft: DraftArgs,
}

/// Other programs write addresses in one case, which leaves no doubt about the digits.
fn address(text: &str) -> Result<Address, Misspelt<Address>> {
    match Address::read(text) {
        Err(Misspelt::Case(address)) => Ok(address),
        read => read,
    }
}

fn asset(text: &str) -> Result<Asset, Misspelt<Asset>> {
    match Asset::read(text) {
        Err(Misspelt::Case(asset)) => Ok(asset),
        read => read,
    }
}
