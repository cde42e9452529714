//! Amounts with a sign.

use std::{fmt, iter::Sum};

use quorate_policy::amount::{Amount, AmountError};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};

/// A gain or a loss in base units. Sums saturate at 2^256 - 1 in either direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct SignedAmount {
    /// Never set for zero.
    is_negative: bool,
    magnitude: Amount,
}

impl SignedAmount {
    /// No change.
    pub const ZERO: Self = Self { is_negative: false, magnitude: Amount::ZERO };

    fn new(is_negative: bool, magnitude: Amount) -> Self {
        Self { is_negative: is_negative && !magnitude.is_zero(), magnitude }
    }

    /// Reads a decimal integer with an optional `-`.
    ///
    /// # Errors
    /// As [`Amount::parse`].
    pub fn parse(text: &str) -> Result<Self, AmountError> {
        let digits = text.strip_prefix('-');
        Ok(Self::new(digits.is_some(), Amount::parse(digits.unwrap_or(text))?))
    }

    /// Returns the amount without its sign.
    #[must_use]
    pub const fn magnitude(self) -> Amount {
        self.magnitude
    }

    /// Returns whether it is below zero.
    #[must_use]
    pub const fn is_negative(self) -> bool {
        self.is_negative
    }

    /// Returns whether it is above zero.
    #[must_use]
    pub fn is_positive(self) -> bool {
        !self.is_negative && !self.is_zero()
    }

    /// Returns whether it is zero.
    #[must_use]
    pub fn is_zero(self) -> bool {
        self.magnitude.is_zero()
    }

    /// Returns the amount with the opposite sign.
    #[must_use]
    pub fn negated(self) -> Self {
        Self::new(!self.is_negative, self.magnitude)
    }

    /// Returns the sum.
    #[must_use]
    pub fn saturating_add(self, other: Self) -> Self {
        if self.is_negative == other.is_negative {
            return Self::new(self.is_negative, self.magnitude.saturating_add(other.magnitude));
        }
        let (larger, smaller) =
            if self.magnitude >= other.magnitude { (self, other) } else { (other, self) };
        Self::new(larger.is_negative, larger.magnitude.saturating_sub(smaller.magnitude))
    }

    /// Returns the difference.
    #[must_use]
    pub fn saturating_sub(self, other: Self) -> Self {
        self.saturating_add(other.negated())
    }
}

impl Default for SignedAmount {
    fn default() -> Self {
        Self::ZERO
    }
}

impl From<Amount> for SignedAmount {
    fn from(amount: Amount) -> Self {
        Self::new(false, amount)
    }
}

impl Sum for SignedAmount {
    fn sum<I: Iterator<Item = Self>>(amounts: I) -> Self {
        amounts.fold(Self::ZERO, Self::saturating_add)
    }
}

impl fmt::Display for SignedAmount {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}{}", if self.is_negative { "-" } else { "" }, self.magnitude)
    }
}

impl Serialize for SignedAmount {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for SignedAmount {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::parse(&String::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}
