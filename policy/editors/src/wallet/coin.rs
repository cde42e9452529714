//! Names the coin of an EVM chain, for which the policy knows no symbol by itself.

use quorate_policy::{
    chain::{Asset, Chain, implementation},
    document::{
        Document,
        units::{Units, written::WrittenAmount},
    },
};

use super::{
    Draft,
    editor::{NewTable, string},
};
use crate::{
    args::change::WalletAddArgs,
    fail::{Exit, Fail},
};

/// The symbol of a coin without a name. Approvers sign it, so it never changes.
const UNNAMED: &str = "coins";
/// Anvil's default chain and its coin, which need no `--coin`.
pub(super) const DEVELOPMENT_COIN: (&str, &str) = ("ethereum:31337", "ETH");

/// Returns the symbol of an amount and the coin's decimals, if the symbol names no asset and the
/// coin has no name.
fn unknown_symbol<'a>(
    document: &Document,
    chain: Chain,
    amount: &'a WrittenAmount,
) -> Option<(&'a str, u8)> {
    let units = Units::of_chain(document, chain);
    let (coin, decimals) = units.unit(Asset::Native).ok()?;
    let symbol = amount.symbol().filter(|it| coin == UNNAMED && units.asset_named(it).is_err());
    symbol.zip(Some(decimals))
}

/// Returns a draft that names the coin after the symbol of `--daily-limit`, with a note for its
/// author. Returns `None` if the amount needs no new name.
///
/// The symbol may have been meant for a token, so it names the coin only if the chain's coin is
/// known to have it, or if `--coin` states it.
pub(super) fn name(draft: &Draft, args: &WalletAddArgs) -> Result<Option<(Draft, String)>, Fail> {
    let (chain, amount) = (args.chain, &args.spending.daily_limit);
    if let Some(coin) = &args.coin
        && amount.symbol().is_none_or(|written| !written.eq_ignore_ascii_case(coin))
    {
        return Err(Fail::new(Exit::Usage, "--daily-limit is not in the unit of --coin")
            .hint("use the same symbol in both"));
    }

    let Some((written, decimals)) = unknown_symbol(&draft.document, chain, amount) else {
        return Ok(None);
    };

    let symbol = match implementation(chain.family()).coin_symbol(chain) {
        UNNAMED => match (&args.coin, DEVELOPMENT_COIN) {
            (Some(coin), _) => coin.as_str(),
            (None, (id, coin)) if chain.to_string() == id && coin.eq_ignore_ascii_case(written) => {
                coin
            }
            (None, _) => {
                let message =
                    format!("the coin of {chain} is unknown, and {written} may be a token");
                return Err(Fail::new(Exit::Usage, message).hint(
                    "write the amounts in the coin that pays for gas, and pass its symbol as --coin; `quorate wallet asset add` adds a token",
                ));
            }
        },
        known if known.eq_ignore_ascii_case(written) => known,
        known => {
            return Err(Fail::invalid(format_args!(
                "the coin of {chain} is {known}, not {written}"
            ))
            .hint(format_args!(
                "write the amounts in {known}; `quorate wallet asset add` adds a token"
            )));
        }
    };

    let entry = NewTable::default()
        .with("chain", string(chain))
        .with("asset", string(Asset::Native))
        .with("name", string(symbol))
        .with("decimals", decimals);
    let named = draft.edit(|editor| editor.add_tables(editor.root(), "asset", &[entry]));
    // The policy's own amounts may be written in the old unit.
    let named = named.map_err(|fail| fail.hint(hint(chain)))?;

    let note = format!("the coin of {chain} is now named {symbol}, with {decimals} decimals");
    Ok(Some((named, note)))
}

/// Explains an unknown symbol that may have been meant for the coin.
pub(super) fn explain(document: &Document, chain: Chain, amount: &WrittenAmount) -> Option<String> {
    unknown_symbol(document, chain, amount).map(|_| hint(chain))
}

fn hint(chain: Chain) -> String {
    format!(
        "this policy has no name for the coin of {chain}; write its amounts as in \"20 {UNNAMED}\", or add an `[[asset]]` for `native` with `quorate policy edit`"
    )
}
