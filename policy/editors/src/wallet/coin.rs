//! Names the coin of an EVM chain, for which the policy knows no symbol by itself.

use quorate_policy::{
    chain::{Asset, Chain, implementation},
    document::{
        Document,
        units::{Units, written::WrittenAmount},
    },
};

use crate::{Draft, EditError, asset::asset_table};

/// The symbol of a coin without a name. Approvers sign it, so it never changes.
const UNNAMED: &str = "coins";
/// Anvil's default chain, whose coin need not be stated.
pub(super) const DEVELOPMENT_CHAIN: Chain = Chain::Ethereum(31_337);
pub(super) const DEVELOPMENT_COIN: &str = "ETH";

/// A symbol that names no asset, on a chain whose coin has no name.
struct UnknownSymbol<'a> {
    written: &'a str,
    coin_decimals: u8,
}

fn unknown_symbol<'a>(
    document: &Document,
    chain: Chain,
    amount: &'a WrittenAmount,
) -> Option<UnknownSymbol<'a>> {
    let units = Units::of_chain(document, chain);
    let (coin, coin_decimals) = units.unit(Asset::Native).ok()?;
    let written = amount.symbol()?;
    if coin != UNNAMED || units.asset_named(written).is_ok() {
        return None;
    }
    Some(UnknownSymbol { written, coin_decimals })
}

/// Returns a draft that names the coin after the symbol of the daily limit, if that needs a name.
///
/// The symbol may have been meant for a token, so it names the coin only if the chain's coin is
/// known to have it, or if the author has `stated` it.
pub(super) fn name(
    draft: &Draft,
    chain: Chain,
    daily_limit: &WrittenAmount,
    stated: Option<&str>,
) -> Result<Draft, EditError> {
    if let Some(stated) = stated
        && daily_limit.symbol().is_none_or(|written| !written.eq_ignore_ascii_case(stated))
    {
        return Err(EditError::usage("--daily-limit is not in the unit of --coin")
            .hint("use the same symbol in both"));
    }
    let Some(UnknownSymbol { written, coin_decimals }) =
        unknown_symbol(&draft.document, chain, daily_limit)
    else {
        return Ok(draft.clone());
    };

    let symbol = coin_symbol(chain, written, stated)?;
    let entry = asset_table(chain, Asset::Native, symbol, coin_decimals);
    // The policy's own amounts may be written in the old unit.
    let mut named = draft.append("asset", &[entry]).map_err(|error| error.hint(hint(chain)))?;
    named
        .notes
        .push(format!("the coin of {chain} is now named {symbol}, with {coin_decimals} decimals"));
    Ok(named)
}

/// Returns the coin's symbol, if `written` can be trusted to mean the coin.
fn coin_symbol<'a>(
    chain: Chain,
    written: &str,
    stated: Option<&'a str>,
) -> Result<&'a str, EditError> {
    match (implementation(chain.family()).coin_symbol(chain), stated) {
        (UNNAMED, Some(stated)) => Ok(stated),
        (UNNAMED, None)
            if chain == DEVELOPMENT_CHAIN && DEVELOPMENT_COIN.eq_ignore_ascii_case(written) =>
        {
            Ok(DEVELOPMENT_COIN)
        }
        (UNNAMED, None) => {
            let message = format!("the coin of {chain} is unknown, and {written} may be a token");
            Err(EditError::usage(message).hint(
                "write the amounts in the coin that pays for gas, and pass its symbol as --coin; `quorate wallet asset add` adds a token",
            ))
        }
        (known, _) if known.eq_ignore_ascii_case(written) => Ok(known),
        (known, _) => {
            let message = format!("the coin of {chain} is {known}, not {written}");
            Err(EditError::invalid(message).hint(format_args!(
                "write the amounts in {known}; `quorate wallet asset add` adds a token"
            )))
        }
    }
}

/// Explains an unknown symbol that may have been meant for the coin.
pub(crate) fn unknown_symbol_hint(
    document: &Document,
    chain: Chain,
    amount: &WrittenAmount,
) -> Option<String> {
    unknown_symbol(document, chain, amount).map(|_| hint(chain))
}

fn hint(chain: Chain) -> String {
    format!(
        "this policy has no name for the coin of {chain}; write its amounts as in \"20 {UNNAMED}\", or add an `[[asset]]` for `native` with `quorate policy edit`"
    )
}
