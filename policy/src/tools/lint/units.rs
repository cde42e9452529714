//! Formats amounts in whole coins and base units.

use std::collections::BTreeSet;

use super::wallets_of;
use crate::base::amount::{Amount, decimal, grouped};
use crate::chains::types::{Asset, Coin};
use crate::rules::document::{Document, Match, units};

/// The units of one asset under one rule.
#[derive(Debug)]
pub(super) enum Units {
    /// Coins, of each chain that the rule has wallets on.
    Coins(BTreeSet<Coin>),
    /// An asset with a name and decimals from the policy.
    Named(String, u8),
    /// A token without a name, in base units.
    Token,
}

impl Units {
    /// Returns the units of an asset for the wallets that `matches` covers.
    pub(super) fn of(document: &Document, matches: &Match, asset: Option<Asset>) -> Self {
        let units = units::Units::of_wallets(document, matches.wallets.as_ref());
        if let Some(asset) = asset
            && document.assets().iter().any(|entry| entry.asset == asset)
            && let Ok((name, decimals)) = units.unit(asset)
        {
            return Self::Named(name.to_owned(), decimals);
        }
        if asset != Some(Asset::Native) {
            return Self::Token;
        }
        let wallets = wallets_of(document, matches).into_iter();
        Self::Coins(wallets.map(|wallet| wallet.chain.coin()).collect())
    }

    /// An amount with its unit.
    pub(super) fn write(&self, amount: Amount) -> String {
        let coins: Vec<_> = match self {
            Self::Coins(coins) => coins.iter().collect(),
            Self::Named(name, decimals) => return format!("{} {name}", grouped(amount, *decimals)),
            Self::Token => Vec::new(),
        };
        match coins.as_slice() {
            [] => format!("{amount} base units"),
            [Coin { decimals, name, base_unit }] => {
                format!("{} {name} ({amount} {base_unit})", decimal(amount, *decimals))
            }
            // The same number of base units is a different amount on each chain.
            several => {
                let each: Vec<String> = several
                    .iter()
                    .map(|coin| format!("{} {}", decimal(amount, coin.decimals), coin.name))
                    .collect();
                format!("{amount} base units ({})", each.join(", "))
            }
        }
    }
}
