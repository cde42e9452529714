//! The value of `--to` for a transaction that the CLI builds itself.

use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset, Chain},
    pasted::PastedAddress,
};

use crate::fail::Fail;

/// Reads `--to` as it was pasted. `coins` is the amount of the native coin, if just one is paid.
pub(crate) fn read_recipient(
    text: &str,
    chain: Chain,
    coins: Option<Amount>,
) -> Result<Address, Fail> {
    let payment = coins.map(|amount| (Asset::Native, amount));
    PastedAddress::parse(text)
        .and_then(|pasted| pasted.recipient(chain, payment))
        .map_err(|cause| Fail::invalid(format_args!("--to {cause}")))
}
