//! Arguments of `quorate policy lint` and `explain`.

use std::path::PathBuf;

use clap::{Arg, Args};

use super::books::PriceArgs;

const PRICES_HELP: &str = "Warn of ceiling prices below the latest price in this CSV file, which has a date, an asset and a price in each row; - for standard input";

/// `quorate policy lint`.
#[derive(Debug, Args)]
#[command(mut_args(describe_prices))]
pub(crate) struct PolicyLintArgs {
    /// The policy document
    #[arg(value_name = "FILE")]
    pub(crate) document: PathBuf,
    /// Also fail on warnings; notes never cause a failure
    #[arg(long)]
    pub(crate) strict: bool,
    #[command(flatten)]
    pub(crate) prices: PriceArgs,
}

/// Replaces the help that `--prices` has for account statements.
fn describe_prices(arg: Arg) -> Arg {
    if arg.get_id() == "prices" { arg.help(PRICES_HELP) } else { arg }
}

/// `quorate policy explain`.
#[derive(Debug, Args)]
pub(crate) struct PolicyExplainArgs {
    /// The policy document, or a draft without keys
    #[arg(value_name = "FILE")]
    pub(crate) document: PathBuf,
}
