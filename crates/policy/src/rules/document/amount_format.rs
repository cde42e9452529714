//! Shows the amounts in policy differences and restrictions with their units.

use std::collections::BTreeMap;

use super::units::Units;
use super::units::format::in_unit;
use super::words::{Value, limit_text};
use super::{Document, Match};
use crate::base::amount::Amount;
use crate::base::id::WalletId;
use crate::chains::types::Asset;

/// The units of the amounts in one entry of one document.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct AmountFormat {
    /// The asset of the entry's amounts outside limits.
    asset: Option<Asset>,
    units: BTreeMap<Asset, Unit>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Unit {
    symbol: String,
    decimals: u8,
    /// Whether the other version has another unit or none. Base units are then shown too, so that a
    /// change of decimals cannot make a larger amount look the same.
    differs: bool,
}

impl AmountFormat {
    /// The format of `values` in a rule of `own`, which is compared with `other`.
    pub(super) fn of_rule([own, other]: [&Document; 2], rule: &Match, values: &[Value]) -> Self {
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

    /// Formats a value, in base units if its asset has no unit.
    pub(crate) fn text(&self, value: &Value) -> String {
        let named = match value {
            Value::Amount(amount) => self.amount(self.asset, *amount),
            Value::Limit(limit) => {
                let max = limit.max.and_then(|max| self.amount(limit.asset, max));
                Some(limit_text(limit, max))
            }
            _ => None,
        };
        named.unwrap_or_else(|| value.to_string())
    }

    fn amount(&self, asset: Option<Asset>, amount: Amount) -> Option<String> {
        let (asset, unit) = self.units.get_key_value(&asset?)?;
        let text = in_unit(Some((&unit.symbol, unit.decimals)), *asset, amount);
        Some(if unit.differs {
            format!("{text} ({})", in_unit(None, *asset, amount))
        } else {
            text
        })
    }
}
