//! Arguments of `quorate books`.

use std::path::PathBuf;

use clap::{
    Args, Subcommand, ValueEnum,
    builder::{PossibleValuesParser, TypedValueParser as _},
};
use quorate_formats::prices;
use quorate_proto::books::RowKind;

use super::transfer::DecimalMark;

#[derive(Debug, Subcommand)]
pub(crate) enum BooksCommand {
    /// Verify the books, and show how far they reach and each wallet's totals
    #[command(
        after_help = "Examples:\n  quorate books status\n  quorate books status --watcher-key watcher/policy-fragment.toml\nIf the newest page is over five minutes old, the exit code is 6."
    )]
    Status(WatcherKeyArgs),
    /// Show or export the opening balance, rows and closing balance of a wallet and asset
    #[command(
        after_help = "Examples:\n  quorate books statement --wallet deposits --asset USDC --month 2026-12\n  quorate books statement --wallet deposits/7 --asset ETH --from 2026-10-01 --to 2026-12-31 --csv\n  quorate books statement --wallet hot --asset ETH --month 2026-12 --prices eth-usd.csv --out december.csv\n  quorate books statement --wallet hot --asset ETH --month 2026-12 --time-zone Asia/Tokyo --format rows --out december.csv\nPeriods are by block time. Without one, the statement has all rows."
    )]
    Statement(Box<BooksStatementArgs>),
    /// Print verified rows as JSON lines, in the order of the books
    #[command(
        after_help = "Examples:\n  quorate books rows --kind deposit\n  quorate books rows --wallet deposits --after 1.5f0c… --accept-own-payments --json\nTo credit deposits, use --json, store its rows and cursor together, and continue with --after. A row can come again, so credit once per `id`."
    )]
    Rows(BooksRowsArgs),
}

/// The keys that may sign the books.
#[derive(Debug, Args)]
pub(crate) struct WatcherKeyArgs {
    /// The watcher's public key: 64 hexadecimal digits, its .pub file or its policy fragment;
    /// repeatable [default: the guardians of the policy that a threshold of nodes confirm]
    #[arg(long = "watcher-key", value_name = "HEX|FILE", env = "QUORATE_WATCHER_KEY")]
    pub(crate) watcher_keys: Vec<String>,
}

/// The order of day and month in a date that ends with the year.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum DateOrder {
    Dmy,
    Mdy,
}

/// The layout of a statement's CSV file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum StatementFormat {
    /// All rows, with warnings, totals and both balances
    #[default]
    Statement,
    /// The opening balance and the rows, without moves inside the wallet, for hledger and other importers
    Rows,
    /// The same rows in Koinly's universal layout
    Koinly,
}

/// A price file and its notation.
#[derive(Debug, Default, Args)]
pub(crate) struct PriceArgs {
    /// Value the rows and both balances from this CSV file, which has a date or time, a price and
    /// optionally an asset in each row; - for standard input
    #[arg(long, value_name = "FILE")]
    pub(crate) prices: Option<PathBuf>,
    /// The price file's decimal mark, if its numbers leave it open, as 1.001 does
    #[arg(long, value_name = "MARK", requires = "prices")]
    pub(crate) decimal_mark: Option<DecimalMark>,
    /// The price file's order of day and month, if its dates leave it open, as 01/02/2026 does
    #[arg(long, value_name = "ORDER", requires = "prices")]
    pub(crate) date_order: Option<DateOrder>,
}

impl PriceArgs {
    pub(crate) fn notation(&self) -> prices::Notation {
        let date_order = self.date_order.map(|order| match order {
            DateOrder::Dmy => prices::DateOrder::Dmy,
            DateOrder::Mdy => prices::DateOrder::Mdy,
        });
        prices::Notation { decimal_mark: self.decimal_mark.map(Into::into), date_order }
    }
}

/// `quorate books statement`.
#[derive(Debug, Args)]
pub(crate) struct BooksStatementArgs {
    /// The wallet with all its addresses, or with ID/7 its deposit address 7
    #[arg(long)]
    pub(crate) wallet: String,
    /// The asset: a symbol such as USDC, `native`, or a token as in the policy
    #[arg(long)]
    pub(crate) asset: String,
    /// The month, such as 2026-12
    #[arg(long, value_name = "MONTH", conflicts_with_all = ["from", "to"])]
    pub(crate) month: Option<String>,
    /// The first day, such as 2026-10-01, or a time such as 2026-10-01T00:00:00+09:00
    #[arg(long, value_name = "DATE")]
    pub(crate) from: Option<String>,
    /// The last day, or a time with its offset; that day or second is included
    #[arg(long, value_name = "DATE")]
    pub(crate) to: Option<String>,
    /// The zone of the month and of days, such as Asia/Tokyo or +09:00 [default: the offset in
    /// --from or --to, or else UTC]
    #[arg(long, value_name = "ZONE", allow_hyphen_values = true)]
    pub(crate) time_zone: Option<String>,
    /// Print CSV for a spreadsheet
    #[arg(long)]
    pub(crate) csv: bool,
    /// The layout of the CSV, which is printed unless --out is given [default: statement]
    #[arg(long, value_name = "FORMAT")]
    pub(crate) format: Option<StatementFormat>,
    /// Write the CSV to this new file
    #[arg(long, value_name = "FILE")]
    pub(crate) out: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) prices: PriceArgs,
    /// Make the statement, with a warning, even if the newest page is over five minutes old
    #[arg(long)]
    pub(crate) allow_stale: bool,
    #[command(flatten)]
    pub(crate) keys: WatcherKeyArgs,
}

/// `quorate books rows`.
#[derive(Debug, Args)]
pub(crate) struct BooksRowsArgs {
    /// Continue at the `cursor` of an earlier result; requires --json
    #[arg(long, value_name = "CURSOR")]
    pub(crate) after: Option<String>,
    /// Only rows of this wallet, or with ID/7 of its deposit address 7
    #[arg(long)]
    pub(crate) wallet: Option<String>,
    /// Only rows of this kind; repeatable
    #[arg(
        long = "kind",
        value_name = "KIND",
        value_parser = PossibleValuesParser::new(RowKind::ALL.iter().map(|kind| kind.as_str()))
            .map(|name| RowKind::from_name(&name))
    )]
    pub(crate) kinds: Vec<RowKind>,
    /// State that you do not credit payments to your own deposit addresses by hand; otherwise
    /// reading stops before the first one
    #[arg(long)]
    pub(crate) accept_own_payments: bool,
    #[command(flatten)]
    pub(crate) keys: WatcherKeyArgs,
}
