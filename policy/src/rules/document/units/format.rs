//! Formats amounts in the units defined by the policy or the chain.

use crate::base::amount::{Amount, grouped};
use crate::chains::context::entries::AssetEntry;
use crate::chains::types::{Asset, Chain};
use crate::rules::document::Document;

/// The name and the decimals of an asset; `None` for a token that the policy does not name.
#[must_use]
pub fn unit(document: &Document, chain: Chain, asset: Asset) -> Option<(&str, u8)> {
    unit_among(document.assets(), chain, asset)
}

fn unit_among(assets: &[AssetEntry], chain: Chain, asset: Asset) -> Option<(&str, u8)> {
    match assets.iter().find(|entry| entry.chain == chain && entry.asset == asset) {
        Some(entry) => Some((&entry.name, entry.decimals)),
        None => {
            let coin = chain.coin();
            (asset == Asset::Native).then_some((coin.name, coin.decimals))
        }
    }
}

/// Like [`unit()`], but gives a native coin its own network's symbol, which differs between EVM
/// chains, unless the policy names the coin or gives that symbol to a token. Version 2 of signed
/// summaries uses it, so its results must not change.
#[must_use]
pub fn network_unit(document: &Document, chain: Chain, asset: Asset) -> Option<(&str, u8)> {
    network_unit_among(document.assets(), chain, asset)
}

/// Like [`network_unit`], given only the assets that the policy names.
pub(crate) fn network_unit_among(
    assets: &[AssetEntry],
    chain: Chain,
    asset: Asset,
) -> Option<(&str, u8)> {
    let (name, decimals) = unit_among(assets, chain, asset)?;
    if asset != Asset::Native {
        return Some((name, decimals));
    }

    let symbol = chain.implementation().coin_symbol(chain);
    let mut entries = assets.iter().filter(|entry| entry.chain == chain);
    let keeps_name =
        entries.any(|entry| entry.asset == asset || entry.name.eq_ignore_ascii_case(symbol));
    Some((if keeps_name { name } else { symbol }, decimals))
}

/// Formats an amount in digits with its [unit](network_unit), never rounded: `25,000 USDC`, or
/// `7 base units of erc20:0x…` for a token without a name.
#[must_use]
pub fn format_amount(document: &Document, chain: Chain, asset: Asset, amount: Amount) -> String {
    in_unit(network_unit(document, chain, asset), asset, amount)
}

/// Like [`format_amount`], given the asset's name and decimals instead of the policy.
#[must_use]
pub fn in_unit(unit: Option<(&str, u8)>, asset: Asset, amount: Amount) -> String {
    match unit {
        Some((name, decimals)) => format!("{} {name}", grouped(amount, decimals)),
        None => format!("{} base units of {asset}", grouped(amount, 0)),
    }
}
