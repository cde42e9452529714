//! Formats amounts in whole coins and base units.

use std::collections::BTreeSet;

use super::wallets_of;
use crate::amount::Amount;
use crate::chain::Asset;
use crate::chains::types::Coin;
use crate::document::{Document, Match};
use crate::transaction::decimal;

/// The units of one asset under one rule.
#[derive(Debug)]
pub(super) enum Units {
    /// Coins, of each chain that the rule has wallets on.
    Coins(BTreeSet<Coin>),
    /// A token, in the base units that its limits are written in.
    Token,
}

impl Units {
    /// Returns the units of an asset for the wallets that `matches` covers.
    pub(super) fn of(document: &Document, matches: &Match, asset: Option<Asset>) -> Self {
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
