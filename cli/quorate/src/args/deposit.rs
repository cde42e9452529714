//! Flags for deposit addresses.

use clap::Args;

/// The highest child index.
const LAST_INDEX: i64 = (1 << 31) - 1;

/// The deposit addresses that a request names.
#[derive(Debug, Default, Args)]
pub(crate) struct ChildArgs {
    /// Send from this deposit address of the wallet; a transfer to the wallet's main address is a
    /// sweep, and limits count only its fee
    #[arg(long, value_name = "INDEX", requires = "wallet", conflicts_with = "intent", value_parser = clap::value_parser!(u32).range(..=LAST_INDEX))]
    child: Option<u32>,
    /// The recipient is this deposit address of the wallet, for example to fund its fees; limits
    /// count the amount
    #[arg(long, value_name = "INDEX", requires = "wallet", conflicts_with = "intent", value_parser = clap::value_parser!(u32).range(..=LAST_INDEX))]
    to_child: Option<u32>,
}

impl ChildArgs {
    /// Returns the wallet selector for these children of a wallet.
    pub(crate) fn selector(&self, wallet: &str) -> String {
        let Self { child, to_child } = *self;
        quorate_policy::wallet_selector::WalletSelector { wallet, child, to_child }.to_string()
    }
}
