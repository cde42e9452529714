//! The asset of a row, and the unit of its amount. Every cell that names one must name the same.

use quorate_policy::{
    chain::{Address, Asset, Chain, SpellingError, token_at},
    document::{
        Document,
        units::{
            Units,
            foreign::{Subunit, is_currency, is_currency_sign},
            format::network_unit,
            written::UnitError,
        },
    },
};

use super::{
    columns::{Column, Columns},
    unread::ignore_flag,
};
use crate::{
    address_book::entry::read_recipient,
    message::quoted,
    table::{Row, words::is_among},
};

/// The policy's spelling of a chain's coin, which is also its `token_type` in Safe's CSV Airdrop.
const NATIVE: &str = "native";
/// The values of `token_type` for which CSV Airdrop sends an NFT.
const NFT_TYPES: &str = "nft erc721 erc1155";
/// The longest symbol that a policy accepts. Longer text is read as an address.
const MAX_SYMBOL: usize = 16;

/// The unit of an amount: a whole coin or token, or a fraction of the coin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Unit {
    pub(super) asset: Asset,
    pub(super) subunit: Option<Subunit>,
}

/// Returns the unit of a row's amount. `in_amount` is the symbol after the amount, and `default`
/// the value of `--asset`.
pub(super) fn unit_of_row(
    policy: &Document,
    chain: Chain,
    columns: &Columns<'_>,
    row: &Row<'_>,
    in_amount: &str,
    default: Option<&str>,
) -> Result<Unit, String> {
    let names = names(columns, row, in_amount, default)?;
    let (first, others) = names.split_first().ok_or("the row has no asset")?;
    let mut unit = resolve_name(policy, chain, first)?;
    // Beside sats, BTC may name the asset, but not the unit of the number.
    let mut is_settled = unit.subunit.is_some() || [in_amount, columns.unit()].contains(first);
    for name in others {
        let other = resolve_name(policy, chain, name)?;
        let is_unit = other.subunit.is_some() || *name == columns.unit();
        if other.asset != unit.asset || (is_settled && is_unit && other != unit) {
            let describe = |name: &str| match name {
                NATIVE => "the chain's coin (`native`, or an empty token address)".to_owned(),
                _ => quoted(name),
            };
            return Err(format!("the row names both {} and {}", describe(first), describe(name)));
        }
        if is_unit {
            unit = other;
            is_settled = true;
        }
    }

    let token_type = columns.cell(row, Column::TokenType);
    if !token_type.is_empty() && !is_of_type(unit.asset, token_type) {
        return Err(format!(
            "the row names both {} and the type {}",
            quoted(first),
            quoted(token_type)
        ));
    }
    Ok(unit)
}

/// Returns whether a text such as `native` or `ERC-20` is the type of an asset.
pub(super) fn is_of_type(asset: Asset, text: &str) -> bool {
    let spelling = asset.to_string();
    let standard = spelling.split(':').next().unwrap_or_default();
    is_among(text, standard)
        || is_among(text, if asset == Asset::Native { "coin" } else { "token" })
}

/// Returns the texts by which a row names its asset or unit: at least one.
fn names<'a>(
    columns: &'a Columns<'_>,
    row: &'a Row<'_>,
    in_amount: &'a str,
    default: Option<&'a str>,
) -> Result<Vec<&'a str>, String> {
    let asset = columns.cell(row, Column::Asset);
    let token = columns.cell(row, Column::TokenAddress);
    let mut names = vec![in_amount, columns.unit(), asset, token];

    let token_type = columns.cell(row, Column::TokenType);
    if asset.is_empty() && is_among(token_type, NATIVE) {
        names.push(NATIVE);
    } else if columns.has(Column::TokenAddress) && token.is_empty() {
        if !token_type.is_empty() {
            return Err(format!(
                "token type {} has no token address; add it, or write `native` for the coin",
                quoted(token_type)
            ));
        }
        // An empty token is the coin, but a user who passes --asset may expect that asset.
        names.push(NATIVE);
        names.extend(default);
    }

    names.retain(|name| !name.is_empty());
    if names.is_empty() && !token_type.is_empty() {
        return Err(format!(
            "the row has token type {}, but no asset; name it in a column `asset`",
            quoted(token_type)
        ));
    }
    // `--asset sats` speaks of the amounts, also of those whose row says BTC.
    let is_about_amounts = |name: &str| Subunit::named(name).is_some() || is_currency(name);
    if names.is_empty() || default.is_some_and(is_about_amounts) {
        names.push(default.ok_or("the row has no asset; pass --asset, or add a column `asset`")?);
    }
    Ok(names)
}

/// Refuses a row that is for an NFT, whose amount would be paid in another asset or not at all.
pub(super) fn refuse_nft(columns: &Columns<'_>, row: &Row<'_>) -> Result<(), String> {
    if is_among(columns.cell(row, Column::TokenType), NFT_TYPES) {
        return Err("the row is for an NFT, which a transfer cannot send; remove it".to_owned());
    }

    for (index, heading) in columns.unread() {
        let id = row.cell(index);
        if columns.has(Column::TokenAddress) && !id.is_empty() && is_among(heading, "id tokenid") {
            return Err(format!(
                "id {} names an NFT, which a transfer cannot send; remove the row, or pass {} if the column means something else",
                quoted(id),
                ignore_flag(heading)
            ));
        }
    }
    Ok(())
}

/// Refuses a row of `receiver,address,amount` whose address is a token's. Its payee is then the
/// receiver, which may be a name such as `example.eth`, or a mistyped address.
pub(super) fn refuse_token_as_recipient(
    columns: &Columns<'_>,
    policy: &Document,
    chain: Chain,
    recipient: Address,
) -> Result<(), String> {
    let unit = token_at(recipient).and_then(|token| network_unit(policy, chain, token));
    match unit {
        Some((symbol, _)) if columns.has_ambiguous_name() => Err(format!(
            "the recipient's address is that of the token {symbol}; if its column names the asset, rename it to `asset`"
        )),
        _ => Ok(()),
    }
}

/// Reads the name of an asset, or else of a fraction of the chain's coin.
pub(super) fn resolve_name(policy: &Document, chain: Chain, name: &str) -> Result<Unit, String> {
    let subunit = Subunit::named(name).filter(|subunit| subunit.is_of(chain));
    match resolve_asset(policy, chain, name) {
        Err(_) if subunit.is_some() => Ok(Unit { asset: Asset::Native, subunit }),
        asset => Ok(Unit { asset: asset?, subunit: None }),
    }
}

/// Reads a symbol, a token's address, or an asset as the policy spells it.
fn resolve_asset(policy: &Document, chain: Chain, name: &str) -> Result<Asset, String> {
    let units = Units::of_chain(policy, chain);
    if let Ok(asset) | Err(SpellingError::Case(asset)) = Asset::read(name) {
        if units.asset_named(name).is_ok_and(|named| named != asset) {
            return Err(format!(
                "{} is both the coin and a token of the policy; write the coin's symbol or the token's address",
                quoted(name)
            ));
        }
        return Ok(asset);
    }
    if name.len() > MAX_SYMBOL {
        let address = read_recipient(name, chain, None)
            .map_err(|error| format!("invalid token: {}", error.message))?;
        return token_at(address).ok_or_else(|| format!("{chain} has no tokens; name its coin"));
    }

    let coin = network_unit(policy, chain, Asset::Native);
    if coin.is_some_and(|(symbol, _)| symbol.eq_ignore_ascii_case(name)) {
        return Ok(Asset::Native);
    }
    units.asset_named(name).map_err(|error| match error {
        UnitError::UnknownSymbol { .. } if name.contains(is_currency_sign) => format!(
            "the amount is in {}, and Quorate does not convert currencies; work out the amount in the asset that is paid",
            quoted(name)
        ),
        UnitError::UnknownSymbol { .. } if !name.chars().all(|c| c.is_ascii_alphanumeric() || "+-._".contains(c)) => format!(
            "the asset or unit {} is not understood; write the amount in whole units of an asset, and name that by its symbol",
            quoted(name)
        ),
        other => other.to_string(),
    })
}
