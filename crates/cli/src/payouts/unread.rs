//! Checks of the columns that are not read. None of them may name an asset that is not paid.

use std::collections::{BTreeMap, BTreeSet};

use quorate_coordinator::address_book::{entry::read_address, table::Row};
use quorate_policy::{
    chain::{Asset, Chain, token_at},
    document::{Document, units::format::network_unit},
};

use super::{
    amounts::AmountCell,
    columns::{Column, Columns, is_among, letters},
    quoted, shortened,
};

/// Symbols and units that are recognised even if the policy does not name them. None of them is
/// also a name or an ordinary word.
const COMMON_SYMBOLS: &str =
    "btc eth trx bnb usdc usdt eurc pyusd weth wbtc gwei lamports mbtc sats";
/// Like [`COMMON_SYMBOLS`], but in a phrase they may mean something else.
const COMMON_NAMES: &str = "sol dai bitcoin ether tether tetherusd usdcoin";

/// Refuses a file in which an unread column may name the asset of a row with no asset cell.
pub(super) fn check_columns(
    columns: &Columns<'_>,
    rows: &[Row<'_>],
    policy: &Document,
    default: Option<&str>,
) -> Result<(), String> {
    let symbols = known_symbols(policy);
    let unit = columns.unit();
    let default = letters(if unit.is_empty() { default.unwrap_or_default() } else { unit });
    let is_other_symbol = |word: &str| {
        let word = letters(word);
        word != default && symbols.contains(&word)
    };

    let mut problems = BTreeMap::new();
    for row in rows.iter().filter(|row| columns.cell(row, Column::Asset).is_empty()) {
        let amount = AmountCell::parse(columns.cell(row, Column::Amount));
        let has_symbol = amount.is_ok_and(|amount| !amount.symbol.is_empty());

        for (heading, cell) in columns.unread(row) {
            // Beside "2 USDC", a phrase is about something else, as the fee in a results file is.
            let is_phrase = cell.contains(char::is_whitespace);
            if is_phrase && has_symbol {
                continue;
            }

            // In a phrase or an email address, "Sol" is a person and only "SOL" an asset.
            let is_symbol = |word: &str| {
                let needs_capitals =
                    cell.contains('@') || (is_phrase && !is_among(word, COMMON_SYMBOLS));
                (!needs_capitals || word.matches(char::is_uppercase).count() > 1)
                    && is_other_symbol(word)
            };
            if symbols.contains(&letters(cell)) || words(cell).any(is_symbol) || has_address(cell) {
                problems.entry(heading).or_insert_with(|| {
                    format!("line {}: {}", row.line, unread_asset(heading, cell))
                });
            }
        }
    }

    if problems.is_empty() {
        return Ok(());
    }
    Err(format!("nothing was sent:\n{}", shortened(problems.into_values().collect())))
}

/// Refuses a row in which an unread column has the address of another token of the policy.
pub(super) fn check_tokens(
    columns: &Columns<'_>,
    row: &Row<'_>,
    policy: &Document,
    chain: Chain,
    paid: Asset,
) -> Result<(), String> {
    for (heading, cell) in columns.unread(row) {
        let token = read_address(cell).ok().and_then(token_at).filter(|token| *token != paid);
        if let Some((symbol, _)) = token.and_then(|token| network_unit(policy, chain, token)) {
            return Err(format!(
                "column {} has the address of {symbol}, but the row pays another asset; correct the row, or pass {}",
                quoted(heading),
                ignore_flag(heading)
            ));
        }
    }
    Ok(())
}

/// Returns the option that skips a column.
pub(super) fn ignore_flag(heading: &str) -> String {
    let name = Vec::from_iter(heading.split_whitespace()).join(" ");
    if !name.is_empty() && name.chars().all(|c| c.is_alphanumeric() || c == '_') {
        return format!("--ignore-column {name}");
    }
    format!("--ignore-column {}", quoted(&name))
}

fn unread_asset(heading: &str, cell: &str) -> String {
    format!(
        "column {} is not understood, and its value {} may name the asset; if it does, rename the column to `asset`, otherwise pass {}",
        quoted(heading),
        quoted(cell),
        ignore_flag(heading)
    )
}

fn known_symbols(policy: &Document) -> BTreeSet<String> {
    let named = policy.assets().iter().map(|entry| entry.name.as_str());
    let wallets = policy.wallets().values();
    let coins = wallets.filter_map(|wallet| network_unit(policy, wallet.chain, Asset::Native));
    named
        .chain(coins.map(|(symbol, _)| symbol))
        .chain(COMMON_SYMBOLS.split(' '))
        .chain(COMMON_NAMES.split(' '))
        .map(letters)
        .collect()
}

fn words(cell: &str) -> impl Iterator<Item = &str> {
    cell.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty())
}

/// Returns whether a cell has an address, even in a link, shortened or mistyped.
fn has_address(cell: &str) -> bool {
    let is_shortened = cell.starts_with("0x") && (cell.contains('…') || cell.contains("..."));
    let is_address = |word: &str| {
        let digits = word.trim_start_matches("0x").trim_start_matches("0X");
        // An EVM address has 40 digits, and a transaction hash 64.
        let is_evm = (38..=42).contains(&digits.len())
            && (digits != word || digits.bytes().all(|byte| byte.is_ascii_hexdigit()));
        is_evm || (word.len() > 25 && read_address(word).is_ok())
    };
    is_shortened || words(cell).any(is_address)
}
