//! Quota shares: exact fractions of a request's amount or of a limit.
//!
//! A limit and a request are both divided by the number of quota holders. The quotients are whole
//! multiples of 1/[`PER_UNIT`] of a base unit, so nothing is rounded while all holders take part.
//!
//! A *quota holder* is a node that enforces an equal fraction of each rolling limit.

use core::fmt;

use ruint::aliases::U256;

use crate::base::amount::Amount;

/// The fixed-point denominator for a base unit or request: the least common multiple of 1 to 32,
/// the maximum cluster size.
pub const PER_UNIT: u64 = 144_403_552_893_600;

/// The largest divisor.
pub const MAX_DIVISOR: u16 = 32;

/// Amounts with more bits saturate, because their fixed-point form could overflow.
const COUNTED_BITS: usize = 208;

/// A quota share, in units of 1/[`PER_UNIT`] of a base unit. From 2^208 base units on it is
/// [`Self::ENDLESS`], which exceeds every limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct QuotaShare(U256);

impl QuotaShare {
    /// The saturated value, which exceeds every limit.
    pub const ENDLESS: Self = Self(U256::MAX);
    /// The zero share.
    pub const ZERO: Self = Self(U256::ZERO);

    /// Divides an amount exactly by `among`, which is clamped to 1..=32.
    #[must_use]
    pub fn of(amount: Amount, among: u16) -> Self {
        if amount.to_u256().bit_len() > COUNTED_BITS {
            return Self::ENDLESS;
        }
        let among = U256::from(among.clamp(1, MAX_DIVISOR));
        let each = U256::from(PER_UNIT).checked_div(among);
        each.and_then(|each| amount.to_u256().checked_mul(each)).map_or(Self::ENDLESS, Self)
    }

    /// Decodes a share from 32 big-endian bytes.
    #[must_use]
    pub const fn from_be_bytes(bytes: [u8; 32]) -> Self {
        Self(U256::from_be_bytes(bytes))
    }

    /// Encodes the share as 32 big-endian bytes.
    #[must_use]
    pub const fn to_be_bytes(self) -> [u8; 32] {
        self.0.to_be_bytes()
    }

    /// Returns whether the share is zero.
    #[must_use]
    pub fn is_zero(self) -> bool {
        self.0.is_zero()
    }

    /// Adds, saturating at [`Self::ENDLESS`].
    #[must_use]
    pub fn saturating_add(self, other: Self) -> Self {
        Self(self.0.saturating_add(other.0))
    }

    /// Subtracts, saturating at zero. [`Self::ENDLESS`] stays unchanged.
    #[must_use]
    pub fn saturating_sub(self, other: Self) -> Self {
        if self == Self::ENDLESS { self } else { Self(self.0.saturating_sub(other.0)) }
    }

    /// Multiplies, saturating at [`Self::ENDLESS`].
    #[must_use]
    pub fn times(self, factor: u16) -> Self {
        Self(self.0.saturating_mul(U256::from(factor)))
    }

    /// Returns this share in thousandths of `other`, rounded down and saturating at `u64::MAX`.
    #[must_use]
    pub fn thousandths_of(self, other: Self) -> u64 {
        let all = self.0.saturating_mul(U256::from(1_000));
        let all = all.checked_div(other.0).unwrap_or(U256::MAX);
        u64::try_from(all).unwrap_or(u64::MAX)
    }

    /// Multiplies by a fraction, rounding up. [`Self::ENDLESS`] stays unchanged.
    #[must_use]
    pub fn scaled(self, numerator: u16, denominator: u16) -> Self {
        match self.times(numerator) {
            Self::ENDLESS => Self::ENDLESS,
            Self(product) => Self(product.div_ceil(U256::from(denominator.max(1)))),
        }
    }

    /// Divides by `among`, rounding down. Zero is treated as 1.
    #[must_use]
    pub fn divided(self, among: u16) -> Self {
        let among = U256::from(among.max(1));
        Self(self.0.checked_div(among).unwrap_or(U256::ZERO))
    }

    /// Whole base units, rounded down.
    #[must_use]
    pub fn floor(self) -> Amount {
        let whole = self.0.checked_div(U256::from(PER_UNIT));
        Amount::from_u256(whole.unwrap_or(U256::ZERO))
    }

    /// Returns whether this share plus `used` is within `limit`.
    #[must_use]
    pub fn fits(self, used: Self, limit: Self) -> bool {
        let total = used.saturating_add(self);
        total < Self::ENDLESS && total <= limit
    }
}

impl fmt::Display for QuotaShare {
    /// Whole base units, rounded down.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.floor(), f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_unit_is_the_least_common_multiple() {
        let gcd = |mut a: u64, mut b: u64| {
            while b != 0 {
                (a, b) = (b, a % b);
            }
            a
        };
        let least = (1..=u64::from(MAX_DIVISOR)).fold(1, |all, n| all / gcd(all, n) * n);
        assert_eq!(PER_UNIT, least);
    }

    #[test]
    fn parts_of_an_amount_add_up_to_it() {
        let amount = Amount::from_u64(1_000_003);
        for among in 1..=MAX_DIVISOR {
            let all = (0..among)
                .fold(QuotaShare::ZERO, |sum, _| sum.saturating_add(QuotaShare::of(amount, among)));
            assert_eq!(all, QuotaShare::of(amount, 1), "{among}");
            assert_eq!(all.floor(), amount);
        }
    }

    #[test]
    fn a_saturated_share_exceeds_every_limit() {
        let large = Amount::from_u256(U256::ONE << 208);
        let below = Amount::from_u256((U256::ONE << 208) - U256::ONE);
        assert_eq!(QuotaShare::of(large, 1), QuotaShare::ENDLESS);
        assert!(QuotaShare::of(below, 1) < QuotaShare::ENDLESS);
        assert!(!QuotaShare::ENDLESS.fits(QuotaShare::ZERO, QuotaShare::ENDLESS));
        assert!(!QuotaShare::of(below, 1).fits(QuotaShare::of(below, 1), QuotaShare::ENDLESS));
        assert!(QuotaShare::of(below, 2).fits(QuotaShare::ZERO, QuotaShare::ENDLESS));
        assert_eq!(
            QuotaShare::ENDLESS.saturating_sub(QuotaShare::of(below, 1)),
            QuotaShare::ENDLESS
        );
    }
}
