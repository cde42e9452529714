//! Exact amounts in an asset's unit.

use quorate_policy::{
    chain::{Asset, Chain},
    digits::group_digits,
    document::{Document, units::format::network_unit},
};
use quorate_proto::books::SignedAmount;

/// The unit in which amounts of an asset are shown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unit {
    /// The symbol, or `base units` for a token that the policy does not name.
    pub name: String,
    /// The number of decimals.
    pub decimals: u8,
}

impl Default for Unit {
    fn default() -> Self {
        Self { name: "base units".to_owned(), decimals: 0 }
    }
}

impl Unit {
    pub(crate) fn of(policy: &Document, chain: Chain, asset: Asset) -> Self {
        let named = network_unit(policy, chain, asset);
        named.map(|(name, decimals)| Self { name: name.to_owned(), decimals }).unwrap_or_default()
    }

    /// Returns an asset's unit under a policy, for a chain and an asset as rows spell them.
    #[must_use]
    pub fn of_row(policy: &Document, chain: &str, asset: &str) -> Self {
        match (Chain::parse(chain), Asset::read(asset)) {
            (Ok(chain), Ok(asset)) => Self::of(policy, chain, asset),
            _ => Self::default(),
        }
    }

    /// Formats an amount as a plain number, such as `-1234.5`.
    #[must_use]
    pub fn number(&self, amount: SignedAmount) -> String {
        let number = decimal(&amount.magnitude().to_string(), self.decimals.into());
        if amount.is_negative() { ["-", &number].concat() } else { number }
    }

    /// Formats an amount for reading, such as `-1,234.5 USDC`.
    #[must_use]
    pub fn text(&self, amount: SignedAmount) -> String {
        let sign = if amount.is_negative() { "-" } else { "" };
        format!("{sign}{} {}", group_digits(&self.number(amount.magnitude().into())), self.name)
    }
}

/// Formats the integer `digits`, divided by ten to the power of `places`, without trailing zeros.
#[must_use]
pub fn decimal(digits: &str, places: usize) -> String {
    let (whole, fraction) =
        digits.split_at_checked(digits.len().saturating_sub(places)).unwrap_or_default();
    let whole = if whole.is_empty() { "0" } else { whole };
    match fraction.trim_end_matches('0') {
        "" => whole.to_owned(),
        rest => [whole, ".", &"0".repeat(places.saturating_sub(fraction.len())), rest].concat(),
    }
}
