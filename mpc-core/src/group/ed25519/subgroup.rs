//! The test for the prime-order subgroup of edwards25519, by halving the point.
//!
//! The curve's group is cyclic of order `8 * L`, so the subgroup of order `L` consists of the points
//! that can be halved three times. Deciding that takes two square roots and a Legendre symbol,
//! much less than a multiplication by `L`. The curve library does not export its field, hence
//! [`Element`]. (Specification, 2.)
//!
//! # Timing
//! Variable; decoded points are public.
#![expect(
    clippy::arithmetic_side_effects,
    reason = "field operations wrap by definition, and the others are bounded in place"
)]

use core::ops::{Add, Mul, Sub};

use k256::elliptic_curve::bigint::{Limb, NonZero, U256};

/// 2^255 - 19.
const PRIME: NonZero<U256> = NonZero::<U256>::from_be_hex(
    "7fffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffed",
);

/// 2^255 - 1.
const LOW_BITS: U256 = U256::MAX.shr_vartime(1);

const ONE: Element = Element(U256::ONE);

/// The curve's constant `d` is `-121665 / 121666`.
const NUMERATOR: Element = Element(U256::from_u32(121_665));
const DENOMINATOR: Element = Element(U256::from_u32(121_666));

/// A square root of [`DENOMINATOR`]. The test does not hold for the other one.
const ROOT_OF_DENOMINATOR: Element =
    Element(U256::from_be_hex("0a0d85b4032b1ea81ef02c429405ac884e52f71c6bdab64e0b2edb8831bbddec"));

/// Returns whether the point of the curve with this encoding is in the prime-order subgroup.
pub(super) fn contains(encoded: &[u8; 32]) -> bool {
    // A point and its negative have the same order, so the sign of x is dropped.
    let y = Element::reduce((U256::from_le_slice(encoded) & LOW_BITS, U256::ZERO));
    if y == ONE {
        return true;
    }

    // The first root exists if the point is a multiple of 2, and the second if it is one of 4.
    // Either sign of a root gives the same answer.
    let Some(first) = (DENOMINATOR - NUMERATOR * y.square()).sqrt() else {
        return false;
    };
    let scale = y - ONE;
    let Some(second) = ((y + first) * scale).sqrt() else {
        return false;
    };
    let product = (second + scale) * (second + ROOT_OF_DENOMINATOR * scale);
    product.is_nonzero_square()
}

/// An integer below [`PRIME`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Element(U256);

impl Element {
    /// Reduces `low + high * 2^256`, using that 2^255 is congruent to 19.
    #[inline(always)]
    fn reduce((low, high): (U256, U256)) -> Self {
        let mut limbs = low.to_limbs();
        let mut carry = Limb::ZERO;
        for (limb, high) in limbs.iter_mut().zip(high.to_limbs()) {
            (*limb, carry) = high.carrying_mul_add(Limb(38), *limb, carry);
        }

        // The carry is at most 38, so the sum is below twice the prime.
        let excess = carry.0 << 1 | limbs[U256::LIMBS - 1].0 >> (Limb::BITS - 1);
        let sum = (U256::new(limbs) & LOW_BITS).wrapping_add(&U256::from_word(19 * excess));
        if sum.cmp_vartime(&PRIME).is_lt() { Self(sum) } else { Self(sum.wrapping_sub(&PRIME)) }
    }

    #[inline(always)]
    fn square(self) -> Self {
        Self::reduce(self.0.widening_square())
    }

    /// The power whose exponent is `2^count - 1`, for a count of at least 1.
    fn pow_ones(self, count: u8) -> Self {
        if count <= 1 {
            return self;
        }
        let half = self.pow_ones(count / 2);
        let even = (0..count / 2).fold(half, |power, _| power.square()) * half;
        if count.is_multiple_of(2) { even } else { even.square() * self }
    }

    /// A square root, by Atkin's method for primes that are 5 modulo 8.
    fn sqrt(self) -> Option<Self> {
        let double = self + self;
        // The exponent is (prime - 5) / 8, which is 4 * (2^250 - 1) + 1.
        let power = double.pow_ones(250).square().square() * double;
        let root = self * power * (double * power.square() - ONE);
        if root.square() == self { Some(root) } else { None }
    }

    /// Returns whether the Legendre symbol is 1, by the binary algorithm for the Jacobi symbol
    /// `(upper / lower)`. That of the integer library takes twice as long as an exponentiation.
    fn is_nonzero_square(self) -> bool {
        let mut upper = Halves::from(self.0);
        let mut lower = Halves::from(*PRIME);
        let mut is_positive = true;
        while upper != (Halves { high: 0, low: 0 }) {
            // Each factor 2 changes the sign if `lower` is 3 or 5 modulo 8.
            let twos = upper.low.trailing_zeros();
            upper.low = upper.low.unbounded_shr(twos) | upper.high.unbounded_shl(128 - twos);
            upper.high = upper.high.unbounded_shr(twos);
            is_positive ^= twos % 2 == 1 && matches!(lower.low % 8, 3 | 5);
            if upper.low.is_multiple_of(2) {
                continue;
            }

            // Quadratic reciprocity.
            if upper < lower {
                is_positive ^= upper.low % 4 == 3 && lower.low % 4 == 3;
                core::mem::swap(&mut upper, &mut lower);
            }
            let (low, borrow) = upper.low.overflowing_sub(lower.low);
            upper = Halves { high: upper.high - lower.high - u128::from(borrow), low };
        }
        is_positive && lower == (Halves { high: 0, low: 1 })
    }
}

impl Add for Element {
    type Output = Self;
    fn add(self, other: Self) -> Self {
        Self(self.0.add_mod(&other.0, &PRIME))
    }
}

impl Sub for Element {
    type Output = Self;
    fn sub(self, other: Self) -> Self {
        Self(self.0.sub_mod(&other.0, &PRIME))
    }
}

impl Mul for Element {
    type Output = Self;
    fn mul(self, other: Self) -> Self {
        Self::reduce(self.0.widening_mul(&other.0))
    }
}

/// An integer of 256 bits. The order of the fields makes the derived comparison numeric.
#[derive(PartialEq, PartialOrd)]
struct Halves {
    high: u128,
    low: u128,
}

impl From<U256> for Halves {
    fn from(value: U256) -> Self {
        let (low, high) = value.split();
        Self { high: high.into(), low: low.into() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Values next to 0, to the prime and to every power of 2, and random ones.
    fn samples() -> Vec<Element> {
        let powers = (0..255).map(|bit| Element(U256::ONE.shl_vartime(bit)));
        let edges = powers.flat_map(|power| [power - ONE, power, power + ONE, ONE - power]);
        let bytes = crate::testing::bytes(1, 32 * 500);
        let random = bytes.chunks(32).map(|bytes| Element(U256::from_le_slice(bytes).rem(&PRIME)));
        edges.chain(random).collect()
    }

    #[test]
    fn reduction_matches_division() {
        let small = [0, 1, 18, 19, 37, 38].map(U256::from_u8);
        let bases = [U256::ZERO, *PRIME, LOW_BITS, U256::MAX];
        let near =
            |base: U256| small.map(|step| [base.wrapping_add(&step), base.wrapping_sub(&step)]);
        let mut values: Vec<_> = bases.into_iter().flat_map(near).flatten().collect();
        values.extend(samples().iter().step_by(20).map(|element| element.0));
        for low in &values {
            for high in &values {
                let wide = (*low, *high);
                assert_eq!(Element::reduce(wide).0, U256::rem_wide_vartime(wide, &PRIME));
            }
        }
    }

    #[test]
    fn roots_and_symbols_match_the_library() {
        assert_eq!(ROOT_OF_DENOMINATOR.square(), DENOMINATOR);
        let prime = PRIME.to_odd().unwrap();
        for element in samples() {
            let symbol = i8::from(element.0.jacobi_symbol_vartime(&prime));
            assert_eq!(element.is_nonzero_square(), symbol == 1, "{element:?}");
            assert_eq!(element.sqrt().map(Element::square), (symbol >= 0).then_some(element));
        }
    }
}
