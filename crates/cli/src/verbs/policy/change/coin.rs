//! Names the coin of an EVM chain, for which the policy knows no symbol by itself.

use quorate_policy::{
    chain::{Asset, Chain},
    document::Document,
    internal::{Units, WrittenAmount, implementation},
};

use super::{
    Draft,
    editor::{NewTable, string},
};
use crate::fail::Fail;

/// The symbol of a coin without a name. Approvers sign it, so it never changes.
const UNNAMED: &str = "coins";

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

/// Returns a draft that names the coin after the symbol of `amount`, with a note for its author.
/// Returns `None` if the amount needs no new name.
pub(super) fn name(
    draft: &Draft,
    chain: Chain,
    amount: &WrittenAmount,
) -> Result<Option<(Draft, String)>, Fail> {
    let Some((written, decimals)) = unknown_symbol(&draft.document, chain, amount) else {
        return Ok(None);
    };
    let symbol = match implementation(chain.family()).coin_symbol(chain) {
        UNNAMED => written,
        known if known.eq_ignore_ascii_case(written) => known,
        known => {
            return Err(Fail::invalid(format_args!(
                "the coin of {chain} is {known}, not {written}"
            ))
            .hint(format_args!("write the amounts in {known}; `quorate asset add` adds a token")));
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
