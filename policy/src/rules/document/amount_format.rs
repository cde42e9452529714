//! Shows the amounts in policy differences and restrictions with their units.
//!
//! A *difference* shows one entry, such as a rule or a wallet, in two policy versions. Each version
//! formats amounts with its own names and decimals.

#[cfg(not(quorate_node_only))]
mod lookup;

use std::collections::BTreeMap;

use super::Limit;
use super::units::format::in_unit;
use super::words::{Value, limit_text};
use crate::base::amount::Amount;
use crate::base::time::Period;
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
    /// Formats a value, in base units if its asset has no unit.
    pub(crate) fn text(&self, value: &Value) -> String {
        let named = match value {
            Value::Amount(amount) => self.amount(self.asset, *amount),
            Value::Limit(limit) => Some(self.limit(limit, Period::in_words)),
            _ => None,
        };
        named.unwrap_or_else(|| value.to_string())
    }

    /// Formats a limit, with its window as `period_text` writes it.
    pub(super) fn limit(&self, limit: &Limit, period_text: fn(Period) -> String) -> String {
        let max = limit.max.and_then(|max| self.amount(limit.asset, max));
        limit_text(limit, max, period_text)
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
