//! Looks up the units of the amounts in one entry of a document.

use std::collections::BTreeMap;

use super::{AmountFormat, Unit};
use crate::base::id::WalletId;
use crate::chains::types::Asset;
use crate::rules::document::notation::only;
use crate::rules::document::units::Units;
use crate::rules::document::words::Value;
use crate::rules::document::{Document, Match};

impl AmountFormat {
    /// The format of `values` in a rule of `own`, which is compared with `other`.
    pub(in crate::rules::document) fn of_rule(
        [own, other]: [&Document; 2],
        rule: &Match,
        values: &[Value],
    ) -> Self {
        let units = Units::of_wallets(own, rule.wallets.as_ref());
        Self::new(&units, other, rule.only_asset(), values)
    }

    pub(crate) fn of_entry(
        [own, other]: [&Document; 2],
        part: &str,
        name: &str,
        values: &[Value],
    ) -> Self {
        if !values.iter().any(|value| matches!(value, Value::Amount(_) | Value::Limit(_))) {
            return Self::default();
        }
        let format = if part == "wallet" {
            let wallet = WalletId::parse(name).ok().and_then(|id| own.wallets().get(&id));
            let units = wallet.map(|wallet| Units::of_chain(own, wallet.chain));
            units.map(|units| Self::new(&units, other, Some(Asset::Native), values))
        } else {
            let rule = own.rules().iter().find(|rule| part == "rule" && rule.id.as_str() == name);
            rule.map(|rule| Self::of_rule([own, other], &rule.matches, values))
        };
        format.unwrap_or_default()
    }

    fn new(own: &Units<'_>, other: &Document, asset: Option<Asset>, values: &[Value]) -> Self {
        let other = own.with_assets(other.assets());
        let limited = values.iter().filter_map(|value| match value {
            Value::Limit(limit) => limit.asset,
            _ => None,
        });
        let mut units = BTreeMap::new();
        for asset in limited.chain(asset) {
            if !units.contains_key(&asset)
                && let Ok((symbol, decimals)) = own.unit(asset)
            {
                let differs = other.unit(asset) != Ok((symbol, decimals));
                units.insert(asset, Unit { symbol: symbol.to_owned(), decimals, differs });
            }
        }
        Self { asset, units }
    }
}

impl Match {
    /// The asset, if the match names exactly one.
    pub(crate) fn only_asset(&self) -> Option<Asset> {
        only(self.assets.as_ref())
    }
}
