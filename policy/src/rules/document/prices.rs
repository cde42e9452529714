//! `[prices]`, and the conversion of an asset's base units into the unit of a budget.
//!
//! A price is a ceiling that governors sign, so a charge is never too low while the market stays
//! below it. Every conversion rounds up, and one that overflows exceeds every budget.

use core::fmt;
use std::collections::{BTreeMap, BTreeSet};

use ruint::aliases::U256;

use super::Document;
use super::units::format::network_unit_among;
use super::units::written::{UnitError, WrittenAmount};
use crate::base::amount::{Amount, decimal, grouped};
use crate::base::problem::Problems;
use crate::base::quota_share::QuotaShare;
use crate::base::text::suggestion::suggest;
use crate::base::toml_reader::Value;
use crate::chains::context::entries::AssetEntry;
use crate::chains::types::{Asset, Chain};
use crate::chains::wrapping_mint;

/// The decimals of every budget's amounts and of every price.
pub const BUDGET_DECIMALS: u8 = 18;

/// Formats an amount of a budget as a plain decimal number in its unit, such as `1500.5`.
#[must_use]
pub fn budget_number(amount: Amount) -> String {
    decimal(amount, BUDGET_DECIMALS)
}

/// One whole unit of a budget.
const ONE_UNIT: u64 = 1_000_000_000_000_000_000;

/// The unit in which a budget measures payments, by its symbol in upper case.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum BudgetUnit {
    /// The asset with this symbol, on every chain.
    Asset(String),
    /// Every asset that has a price in this currency.
    Currency(String),
}

/// The ceiling price of one whole token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Price {
    /// The symbol of the currency, in upper case.
    pub(crate) currency: String,
    pub(crate) ceiling: Amount,
}

/// The prices by their assets' symbols, in upper case. All are in one currency.
pub(crate) type Prices = BTreeMap<String, Price>;

/// The worth of an asset in a budget's unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Rate {
    /// The decimals of the asset.
    pub(crate) decimals: u8,
    /// The worth of one whole token.
    pub(crate) price: Amount,
}

/// The symbol, the decimals and the price of an asset on one chain.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Denomination<'d> {
    pub(crate) symbol: &'d str,
    decimals: u8,
    price: Option<&'d Price>,
}

impl BudgetUnit {
    pub(crate) fn symbol(&self) -> &str {
        match self {
            Self::Asset(symbol) | Self::Currency(symbol) => symbol,
        }
    }
}

impl fmt::Display for Price {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", grouped(self.ceiling, BUDGET_DECIMALS), self.currency)
    }
}

impl Rate {
    /// Converts base units, rounding up. An overflow gives the largest amount.
    pub(crate) fn convert(self, amount: Amount) -> Amount {
        let product = amount.to_u256().checked_mul(self.price.to_u256());
        let whole_token = U256::from(10).checked_pow(U256::from(self.decimals));
        match product.zip(whole_token) {
            Some((product, whole_token)) => Amount::from_u256(product.div_ceil(whole_token)),
            None => Amount::MAX,
        }
    }
}

impl Denomination<'_> {
    /// Returns the asset's rate in a unit; `None` if it is another asset, or has no price.
    pub(crate) fn rate(&self, unit: &BudgetUnit) -> Option<Rate> {
        let price = match unit {
            BudgetUnit::Asset(symbol) => {
                self.symbol.eq_ignore_ascii_case(symbol).then(|| Amount::from_u64(ONE_UNIT))?
            }
            BudgetUnit::Currency(currency) => {
                self.price.filter(|price| price.currency == *currency)?.ceiling
            }
        };
        Some(Rate { decimals: self.decimals, price })
    }
}

impl Document {
    /// The ceiling prices.
    pub(crate) const fn prices(&self) -> &Prices {
        &self.prices
    }

    /// Describes an asset for budgets; `None` for a token without a name. A token that wraps the
    /// native coin counts as that coin.
    pub(crate) fn denomination(&self, chain: Chain, asset: Asset) -> Option<Denomination<'_>> {
        let asset = if wrapping_mint(asset).is_some() { Asset::Native } else { asset };
        let (symbol, decimals) = network_unit_among(&self.assets, chain, asset)?;
        let price = self.prices().get(&symbol.to_ascii_uppercase());
        Some(Denomination { symbol, decimals, price })
    }
}

/// Returns whether a token wraps its chain's coin, or is an interface to it.
pub(super) fn counts_as_coin(entry: &AssetEntry) -> bool {
    let contracts = entry.chain.implementation().contracts();
    wrapping_mint(entry.asset).is_some()
        || contracts.and_then(|hook| hook.coin_token(entry.chain)) == Some(entry.asset)
}

/// Returns the symbols, in upper case, by which budgets know the assets of these chains.
pub(super) fn symbols_on(assets: &[AssetEntry], chains: &BTreeSet<Chain>) -> BTreeSet<String> {
    let coins = chains.iter().filter_map(|chain| network_unit_among(assets, *chain, Asset::Native));
    let tokens =
        assets.iter().filter(|entry| chains.contains(&entry.chain) && !counts_as_coin(entry));

    let symbols = coins.map(|(symbol, _)| symbol).chain(tokens.map(|entry| entry.name.as_str()));
    symbols.map(str::to_ascii_uppercase).collect()
}

/// Reads an amount with a symbol. Returns the symbol in upper case, and 10^-18 of its unit.
pub(super) fn read_with_symbol(
    value: &Value<'_, '_>,
    problems: &mut Problems<'_>,
) -> Option<(String, Amount)> {
    let written = value.parsed(problems, |text| {
        WrittenAmount::parse(text).map_err(|error| match error {
            // Their own messages offer base units, which are refused here.
            UnitError::Empty | UnitError::MissingUnit | UnitError::Syntax => {
                "the amount must be a number, one space and a unit, as in \"1.5 ETH\" or \"10,000 USD\"".to_owned()
            }
            other => other.to_string(),
        })
    })?;
    let Some(symbol) = written.symbol() else {
        let message = "the amount has no unit; write it as in \"1.5 ETH\" or \"10,000 USD\"";
        return value.fault(message, problems);
    };

    match written.in_unit(symbol, BUDGET_DECIMALS) {
        Ok(amount) if QuotaShare::of(amount, 1) == QuotaShare::ENDLESS => {
            value.fault("the amount is too large to count; write a lower one", problems)
        }
        Ok(amount) => Some((symbol.to_ascii_uppercase(), amount)),
        Err(error) => value.fault(error.to_string(), problems),
    }
}

/// Reads `[prices]`. `symbols` are those of the policy's assets. Invalid entries are reported and
/// skipped.
pub(super) fn read_prices(
    value: &Value<'_, '_>,
    symbols: &BTreeSet<String>,
    problems: &mut Problems<'_>,
) -> Option<Prices> {
    problems.note_schema_3_key("prices");
    // An unknown symbol may only be the consequence of an invalid wallet or asset.
    let are_symbols_complete = problems.is_empty();

    let mut prices = Prices::new();
    for (name, entry) in value.entries(problems)? {
        let Some((currency, ceiling)) = read_with_symbol(&entry, problems) else {
            continue;
        };

        let symbol = name.to_ascii_uppercase();
        let is_repeated = prices.contains_key(&symbol);
        let first = prices.values().next().map_or(&currency, |price| &price.currency);
        let message = if are_symbols_complete && !symbols.contains(&symbol) {
            let suggestion = suggest(&symbol, symbols.iter().map(String::as_str));
            format!("no asset has this symbol; name it with [[asset]]{suggestion}")
        } else if is_repeated {
            "this asset already has a price; keep one of them".to_owned()
        } else if symbols.contains(&currency) {
            format!("{currency} is an asset; give the price in a currency, such as USD")
        } else if currency != *first {
            format!("another price is in {first}; give all prices in one currency")
        } else if ceiling.is_zero() {
            "a price of zero would exempt the asset from budgets; write a higher one".to_owned()
        } else {
            prices.insert(symbol, Price { currency, ceiling });
            continue;
        };
        entry.fault::<()>(message, problems);
    }
    Some(prices)
}
