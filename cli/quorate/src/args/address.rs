//! Arguments of `quorate address`, which maintains the address book.

use std::path::PathBuf;

use clap::{ArgGroup, Args, Subcommand};
use quorate_policy::records::RecordId;

use super::{offline::WithState, signer::SignerArgs};

/// `quorate address`.
#[derive(Debug, Subcommand)]
pub(crate) enum AddressCommand {
    /// Propose a recipient for an address list; it can be paid after the list's quorum and delay
    #[command(
        after_help = "Examples:\n  quorate address add 0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed --label Acme\n  quorate address add 0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed --label Acme --list exchanges --chain ethereum:1 --asset USDC"
    )]
    Add(Box<WithState<AddArgs>>),
    /// Propose the recipients in a CSV file with the columns address and label, and optionally
    /// chain, assets and tag
    #[command(
        after_help = "Examples:\n  quorate address import suppliers.csv\n  quorate address import suppliers.csv --list suppliers --dry-run"
    )]
    Import(Box<WithState<ImportArgs>>),
    /// List or search the entries of the address book
    #[command(
        after_help = "Examples:\n  quorate address list\n  quorate address list acme --state waiting\n  quorate address list --list exchanges --format csv"
    )]
    List(ListArgs),
    /// Remove recipients or a whole addition immediately; one signature is enough
    #[command(
        after_help = "Examples:\n  quorate address remove 0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed\n  quorate address remove 0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed --list exchanges --out removal.txt"
    )]
    Remove(Box<WithState<RemoveArgs>>),
    /// Send an addition or a removal that was written with --out, with all its signatures
    #[command(
        after_help = "Examples:\n  quorate address submit removal.txt --statement removal.alice.statement"
    )]
    Submit(SubmitArgs),
}

/// The flags that `add` and `import` share.
#[derive(Debug, Args)]
pub(crate) struct AdditionArgs {
    /// The address list [default: the policy's only one; for `add`, the only one that the address
    /// fits]
    #[arg(long, value_name = "ID")]
    pub(crate) list: Option<String>,
    /// The chain, such as ethereum:1 [default: the only one of the list that the address fits]
    #[arg(long, value_name = "CHAIN")]
    pub(crate) chain: Option<String>,
    /// The assets that may be paid, by name or id [default: all of the list's on that chain]
    #[arg(long, value_name = "ASSET")]
    pub(crate) asset: Vec<String>,
    /// Write the unsigned addition to this new file, for offline signers
    #[arg(long, value_name = "FILE")]
    pub(crate) out: Option<PathBuf>,
    /// Only check the input and print the entries; needs no signer
    #[arg(long, conflicts_with = "out")]
    pub(crate) dry_run: bool,
    #[command(flatten)]
    pub(crate) signer: SignerArgs,
}

/// `quorate address add`.
#[derive(Debug, Args)]
pub(crate) struct AddArgs {
    /// The recipient's address
    #[arg(value_name = "ADDRESS")]
    pub(crate) address: String,
    /// The recipient's name: up to 64 characters in any script
    #[arg(long, value_name = "TEXT")]
    pub(crate) label: String,
    /// The memo that payments to this recipient must carry
    #[arg(long, visible_alias = "memo", value_name = "TEXT")]
    pub(crate) tag: Option<String>,
    #[command(flatten)]
    pub(crate) addition: AdditionArgs,
}

/// `quorate address import`.
#[derive(Debug, Args)]
pub(crate) struct ImportArgs {
    /// The CSV file, or - for standard input; --chain and --asset fill in its empty cells
    #[arg(value_name = "FILE")]
    pub(crate) file: PathBuf,
    #[command(flatten)]
    pub(crate) addition: AdditionArgs,
}

/// `quorate address list`.
#[derive(Debug, Args)]
pub(crate) struct ListArgs {
    /// Part of a label, address, tag or addition id
    #[arg(value_name = "SEARCH")]
    pub(crate) search: Option<String>,
    /// Only this address list
    #[arg(long, value_name = "ID")]
    pub(crate) list: Option<String>,
    /// Only this chain
    #[arg(long, value_name = "CHAIN")]
    pub(crate) chain: Option<String>,
    /// Only entries in these states
    #[arg(
        long,
        value_name = "STATE",
        value_delimiter = ',',
        default_value = "active,waiting",
        value_parser = ["active", "waiting", "inactive", "removed", "vetoed", "all"]
    )]
    pub(crate) state: Vec<String>,
    /// Print at most this many entries [default: all]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) limit: Option<u32>,
    /// Output format: text, or CSV that `address import` reads back
    #[arg(long, default_value = "text", value_parser = ["text", "csv"])]
    pub(crate) format: String,
}

/// `quorate address remove`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("target").required(true).multiple(true))]
pub(crate) struct RemoveArgs {
    /// The addresses to remove
    #[arg(value_name = "ADDRESS", group = "target", num_args = 1..=100)]
    pub(crate) addresses: Vec<String>,
    /// Remove every entry of this addition; if it still waits, this vetoes it
    #[arg(long, value_name = "RECORD", group = "target", value_parser = record)]
    pub(crate) addition: Vec<RecordId>,
    /// The address list [default: the only one that has the entries]
    #[arg(long, value_name = "ID")]
    pub(crate) list: Option<String>,
    /// Only on this chain [default: all]
    #[arg(long, value_name = "CHAIN", requires = "addresses")]
    pub(crate) chain: Option<String>,
    /// Only the entry with this memo [default: all that the coordinator lists]
    #[arg(long, visible_alias = "memo", value_name = "TEXT", requires = "addresses")]
    pub(crate) tag: Option<String>,
    /// Sign the removal even if the coordinator lists no such entry; it also covers entries that
    /// arrive later
    #[arg(long)]
    pub(crate) unlisted: bool,
    /// Write the removal to this new file, and its signed statement next to it, instead of sending
    /// them
    #[arg(long, value_name = "FILE")]
    pub(crate) out: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) signer: SignerArgs,
}

/// `quorate address submit`.
#[derive(Debug, Args)]
pub(crate) struct SubmitArgs {
    /// The addition or removal
    #[arg(value_name = "FILE")]
    pub(crate) document: PathBuf,
    /// A signed statement; one for each signer
    #[arg(long = "statement", value_name = "FILE", required = true)]
    pub(crate) statements: Vec<PathBuf>,
}

fn record(text: &str) -> Result<RecordId, &'static str> {
    let mut bytes = [0; 32];
    hex::decode_to_slice(text, &mut bytes).map_err(|_| "expected 64 hexadecimal digits")?;
    Ok(RecordId::from_bytes(bytes))
}
