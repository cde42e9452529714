//! Arguments of `quorate transfer`.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};
use quorate_policy::time::Period;

use super::InitiatorArgs;

/// `quorate transfer`, which without a subcommand is `quorate transfer send`.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(crate) struct TransferArgs {
    #[command(subcommand)]
    pub(crate) command: Option<TransferCommand>,
    #[command(flatten)]
    pub(crate) send: TransferSendArgs,
}

impl TransferArgs {
    /// Returns whether the subcommand runs until it is stopped.
    pub(crate) const fn is_service(&self) -> bool {
        matches!(&self.command, Some(TransferCommand::Sweep(args)) if args.every.is_some())
    }
}

/// The subcommands of `quorate transfer`.
#[derive(Debug, Subcommand)]
pub(crate) enum TransferCommand {
    /// Send an amount to an address; repeating the command never pays twice
    #[command(
        after_help = "Examples:\n  quorate transfer send --wallet eth-hot --amount \"25 USDC\" --to 0x5aAe… --idempotency-key wd-777\n  quorate transfer send --wallet deposits/7 --amount \"900 USDC\" --idempotency-key sweep-7-1 --wait 0\n  quorate transfer send --wallet deposits/7 --amount all --idempotency-key sweep-7-2"
    )]
    Send(TransferSendArgs),
    /// Show a transfer, or wait for it
    #[command(
        after_help = "Examples:\n  quorate transfer status 5f0c… --wait 900\n  quorate transfer status --idempotency-key wd-777 --initiator backend"
    )]
    Status(TransferStatusArgs),
    /// List transfers, newest first
    #[command(
        after_help = "Examples:\n  quorate transfer list --state open\n  quorate transfer list --transaction-hash 0x9f2c… --json"
    )]
    List(TransferListArgs),
    /// Stop a transfer; a transaction that is already signed can still be confirmed
    #[command(
        after_help = "Examples:\n  quorate transfer cancel 5f0c…\nThe exit code is 0 if the transfer is closed and unpaid, 5 if it can still be paid, and 8 if it is paid."
    )]
    Cancel(TransferCancelArgs),
    /// Ask the approvers to allow another round for a transfer whose state is unknown
    #[command(
        after_help = "Examples:\n  quorate transfer retry 5f0c… --note \"reverted in block 812; token was paused\"\nThe approvers are shown the nonce, coin or transaction to look up on the chain. If it paid, the retry pays again, except on Solana."
    )]
    Retry(TransferRetryArgs),
    /// Ask the approvers to confirm that a cancelled or expired transfer was never paid, so that it becomes failed
    #[command(
        after_help = "Examples:\n  quorate transfer end 5f0c… --note \"cancellation mined in block 812\"\nThe approvers are shown the nonce, coin or transaction to look up on the chain. Refund the transfer only once it is failed. On Solana approvers can only retry."
    )]
    End(TransferRetryArgs),
    /// Pay the rows of a CSV file; running it again never pays a row twice
    #[command(
        after_help = "Examples:\n  quorate transfer import payouts.csv --wallet eth-hot --dry-run\n  quorate transfer import payroll.csv --wallet eth-hot --asset USDC --batch payroll-2026-12 --out results.csv\nThe columns are recipient and amount, and optionally asset, reference, memo, name, note, wallet and chain. The asset is a symbol or a token's address. Files of Safe's CSV Airdrop also work."
    )]
    Import(TransferImportArgs),
    /// Move deposits above a threshold to their wallet's main address; needs a watcher's books
    #[command(
        after_help = "Examples:\n  quorate transfer sweep --over \"0.05 ETH\" --over \"100 USDC\" --dry-run\n  quorate transfer sweep --wallet deposits --over \"0.001 BTC\" --every 10m\nIt does not wait for the sweeps, and running it again repeats none. The exit code is 4 if the policy denies one."
    )]
    Sweep(TransferSweepArgs),
    /// Show the balances that the relayer last reported, and the totals with deposit addresses
    #[command(
        after_help = "Examples:\n  quorate transfer balances\n  quorate transfer balances --wallet deposits"
    )]
    Balances(TransferBalancesArgs),
}

/// The state that a command waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum TargetState {
    Approved,
    Signed,
    Sent,
    Included,
    Final,
}

/// The flags that all transfers of a command share.
#[derive(Debug, Args)]
pub(crate) struct TransferOptions {
    /// The highest fee per transfer, such as "0.002 ETH" [default: the wallet's; for a sweep, at
    /// most five times the current fee]
    #[arg(long, value_name = "AMOUNT", value_parser = super::amount::typed)]
    pub(crate) fee_cap: Option<String>,
    /// Time in which a transfer must be approved and signed, in seconds; `auto` is a day plus the
    /// policy's delay
    #[arg(long, default_value = crate::lifetime::AUTO, value_name = "SECONDS", value_parser = crate::lifetime::parse)]
    pub(crate) valid_for: u64,
    /// Wait up to this many seconds; afterwards the transfer continues, and the exit code is 5
    #[arg(long, default_value_t = 60, value_name = "SECONDS", value_parser = wait_seconds())]
    pub(crate) wait: u64,
    /// The state to wait for; the exit code is 0 once it is reached
    #[arg(long, default_value = "final", value_name = "STATE")]
    pub(crate) until: TargetState,
    #[command(flatten)]
    pub(crate) initiator: InitiatorArgs,
}

fn wait_seconds() -> clap::builder::RangedU64ValueParser {
    clap::value_parser!(u64).range(..=2_592_000)
}

/// `quorate transfer send`.
#[derive(Debug, Args)]
pub(crate) struct TransferSendArgs {
    /// The wallet that pays; ID/7 pays from its deposit address 7
    #[arg(long, required = true)]
    pub(crate) wallet: Option<String>,
    /// The amount with its unit, such as "25 USDC"; in a sweep, "all USDC" is the whole balance,
    /// and "all" is all coins less the fee cap
    #[arg(long, required = true, value_parser = super::amount::typed)]
    pub(crate) amount: Option<String>,
    /// The recipient; without it, ID/7 pays the wallet's main address and ID/to/7 pays deposit
    /// address 7
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) to: Option<String>,
    /// Your id for this payment; repeating the command follows the first transfer [default: derived
    /// from the payment, so an equal payment needs a key]
    #[arg(long, value_name = "KEY")]
    pub(crate) idempotency_key: Option<String>,
    /// The memo or destination tag that goes on the chain
    #[arg(long)]
    pub(crate) memo: Option<String>,
    /// A note for the approvers
    #[arg(long)]
    pub(crate) note: Option<String>,
    /// Write the signed intent to this file instead of sending it, for `policy eval` or `request
    /// explain`
    #[arg(long, value_name = "FILE")]
    pub(crate) out: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) options: TransferOptions,
}

/// `quorate transfer status`.
#[derive(Debug, Args)]
pub(crate) struct TransferStatusArgs {
    /// The transfer's id in hex
    #[arg(required_unless_present = "idempotency_key", conflicts_with = "idempotency_key")]
    pub(crate) id: Option<String>,
    /// Find the transfer by its idempotency key instead
    #[arg(long, value_name = "KEY")]
    pub(crate) idempotency_key: Option<String>,
    /// The initiator who chose that key [default: from the profile]
    #[arg(long, value_name = "ID")]
    pub(crate) initiator: Option<String>,
    /// Wait up to this many seconds
    #[arg(long, default_value_t = 0, value_name = "SECONDS", value_parser = wait_seconds())]
    pub(crate) wait: u64,
    /// The state to wait for; the exit code is 0 once it is reached
    #[arg(long, default_value = "final", value_name = "STATE")]
    pub(crate) until: TargetState,
}

/// `quorate transfer list`.
#[derive(Debug, Args)]
pub(crate) struct TransferListArgs {
    /// Only transfers in this state; `open` selects all that have not ended
    #[arg(long, value_parser = ["open", "waiting", "approved", "signed", "sent", "included", "final", "void", "failed", "unknown"])]
    pub(crate) state: Option<String>,
    /// Only transfers of this wallet
    #[arg(long)]
    pub(crate) wallet: Option<String>,
    /// Only the transfers that this transaction pays
    #[arg(long, value_name = "HASH")]
    pub(crate) transaction_hash: Option<String>,
    /// Maximum number of results
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..=20_000))]
    pub(crate) limit: u32,
    /// Continue an earlier list from the page token that it printed
    #[arg(long, value_name = "PAGE")]
    pub(crate) page: Option<String>,
}

/// `quorate transfer cancel`.
#[derive(Debug, Args)]
pub(crate) struct TransferCancelArgs {
    /// The transfer's id in hex
    pub(crate) id: String,
    #[command(flatten)]
    pub(crate) initiator: InitiatorArgs,
}

/// `quorate transfer retry` and `quorate transfer end`.
#[derive(Debug, Args)]
pub(crate) struct TransferRetryArgs {
    /// The transfer's id in hex
    pub(crate) id: String,
    /// A note for the approvers, such as what you found on the chain
    #[arg(long, default_value = "")]
    pub(crate) note: String,
    #[command(flatten)]
    pub(crate) initiator: InitiatorArgs,
}

/// The character between the whole and the fractional part of a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum DecimalMark {
    Point,
    Comma,
}

impl From<DecimalMark> for quorate_formats::number::DecimalMark {
    fn from(mark: DecimalMark) -> Self {
        match mark {
            DecimalMark::Point => Self::Point,
            DecimalMark::Comma => Self::Comma,
        }
    }
}

/// The options by which a payout file is read.
#[derive(Debug, Args)]
pub(crate) struct PayoutArgs {
    /// The wallet of rows that name none
    #[arg(long)]
    pub(crate) wallet: Option<String>,
    /// The asset of rows that name none, such as USDC, or a fraction of the coin, such as sats
    #[arg(long, value_name = "SYMBOL")]
    pub(crate) asset: Option<String>,
    /// Skip a column that has no bearing on the amount, asset, network or recipient; can be repeated
    #[arg(long, value_name = "NAME")]
    pub(crate) ignore_column: Vec<String>,
    /// The name of this payout, for a file without a `reference` column; always use the same name
    /// for the same payout
    #[arg(long, value_name = "NAME")]
    pub(crate) batch: Option<String>,
    /// The decimal mark of the amounts [default: detected; an ambiguous file is refused]
    #[arg(long, value_name = "MARK")]
    pub(crate) decimal_mark: Option<DecimalMark>,
}

/// `quorate transfer import`.
#[derive(Debug, Args)]
pub(crate) struct TransferImportArgs {
    /// The payout file: CSV with at most 10,000 payments; - for standard input
    pub(crate) file: PathBuf,
    #[command(flatten)]
    pub(crate) reading: PayoutArgs,
    /// Check the file, evaluate its rows under the policy and show its totals, but send nothing;
    /// exits with 4 if a row would be denied
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Do not ask for confirmation; required if there is no terminal
    #[arg(long)]
    pub(crate) yes: bool,
    /// Also send new rows that an earlier transfer may have paid under another idempotency key
    #[arg(long)]
    pub(crate) allow_repeats: bool,
    /// Send a new transfer for each row whose transfers are all void or failed, as the nodes'
    /// commitments prove
    #[arg(long)]
    pub(crate) resend_unpaid: bool,
    /// Write the state of each row to this CSV file; it replaces only an earlier results file
    #[arg(long, value_name = "FILE", conflicts_with = "dry_run")]
    pub(crate) out: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) options: TransferOptions,
}

/// `quorate transfer sweep`.
#[derive(Debug, Args)]
pub(crate) struct TransferSweepArgs {
    /// Sweep an address that holds more than this, such as "100 USDC"; repeat it for each asset
    #[arg(long, required_unless_present = "ceiling", num_args = 1.., value_name = "AMOUNT", value_parser = super::amount::typed)]
    pub(crate) over: Vec<String>,
    /// If a wallet's main address holds more than this, pay the wallet's vault, so that three
    /// quarters of this amount remain; repeat it for each asset
    #[arg(long, num_args = 1.., value_name = "AMOUNT", value_parser = super::amount::typed)]
    pub(crate) ceiling: Vec<String>,
    /// Only this wallet; can be repeated [default: all with deposit addresses or a vault]
    #[arg(long)]
    pub(crate) wallet: Vec<String>,
    /// Repeat after this pause, such as 10m, until interrupted [default: one pass]
    #[arg(long, value_name = "DURATION", value_parser = positive_period)]
    pub(crate) every: Option<Period>,
    /// Time in which a sweep must be approved and signed, in seconds; `auto` is an hour, or six on
    /// Bitcoin, plus the policy's delay
    #[arg(long, default_value = crate::lifetime::AUTO, value_name = "SECONDS", value_parser = crate::lifetime::parse)]
    pub(crate) valid_for: u64,
    /// Serve the expiry of the certificate and revocation list to Prometheus at this address
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) metrics: Option<std::net::SocketAddr>,
    /// Show the sweeps, but send nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
    #[command(flatten)]
    pub(crate) initiator: InitiatorArgs,
}

pub(crate) fn positive_period(text: &str) -> Result<Period, String> {
    let period = Period::parse(text).map_err(|error| error.to_string())?;
    Some(period)
        .filter(|period| period.as_ms() > 0)
        .ok_or_else(|| "it must be above zero".to_owned())
}

/// `quorate transfer balances`.
#[derive(Debug, Args)]
pub(crate) struct TransferBalancesArgs {
    /// Only this wallet, with its deposit addresses
    #[arg(long)]
    pub(crate) wallet: Option<String>,
}
