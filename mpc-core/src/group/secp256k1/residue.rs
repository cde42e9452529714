//! Lazily reduced scalars: a sum of many terms is reduced once, at the end.
//!
//! The order is `2^256 - C` with a `C` of 129 bits, so `high * 2^256 + low` is congruent to
//! `low + high * C`. A few such folds bring any sum below `2^256`, and one conditional subtraction
//! below the order. The curve library reduces after every operation, which in a pairwise
//! multiplication would cost more than the hashing.
#![expect(
    clippy::indexing_slicing,
    reason = "loops over words of arrays whose lengths are constants"
)]

use subtle::{Choice, ConditionallySelectable};
use zeroize::{DefaultIsZeroes, Zeroize, ZeroizeOnDrop};

use super::{Scalar, Secp256k1};
use crate::group::unroll;

/// Words of a residue, lowest first.
const WORDS: usize = 4;

/// `C = 2^256 - order`: two words and a leading 1.
const COMPLEMENT: [u64; 2] = [0x402D_A173_2FC9_BEBF, 0x4551_2319_50B7_5FC4];

/// The order.
const ORDER: [u64; WORDS] =
    [0xBFD2_5E8C_D036_4141, 0xBAAE_DCE6_AF48_A03B, 0xFFFF_FFFF_FFFF_FFFE, 0xFFFF_FFFF_FFFF_FFFF];

/// Twice the order. It exceeds every residue, so subtracting one from it cannot underflow.
const TWICE_ORDER: [u64; WORDS + 1] =
    [0x7FA4_BD19_A06C_8282, 0x755D_B9CD_5E91_4077, 0xFFFF_FFFF_FFFF_FFFD, 0xFFFF_FFFF_FFFF_FFFF, 1];

/// An integer below 2^256 that represents its class modulo the order of secp256k1. Results do not
/// depend on the representative; [`Residue::encode`] is canonical only for a reduced one.
#[derive(Clone, Copy, Default)]
pub struct Residue([u64; WORDS]);

impl DefaultIsZeroes for Residue {}

impl Residue {
    /// Any 32 bytes as a big-endian integer.
    #[must_use]
    pub fn from_be_bytes(bytes: &[u8; 32]) -> Self {
        let mut words = [0; WORDS];
        for (word, bytes) in words.iter_mut().zip(bytes.as_chunks().0) {
            *word = u64::from_be_bytes(*bytes);
        }
        Self::from_be_words(words)
    }

    /// Any four words as a big-endian integer.
    #[must_use]
    pub(crate) const fn from_be_words([a, b, c, d]: [u64; WORDS]) -> Self {
        Self([d, c, b, a])
    }

    /// 32 bytes that must be below the order. Variable time, for messages.
    #[must_use]
    pub fn decode(bytes: &[u8; 32]) -> Option<Self> {
        let value = Self::from_be_bytes(bytes);
        value.0.iter().rev().lt(ORDER.iter().rev()).then_some(value)
    }

    /// The 32 bytes, big-endian: canonical if this was reduced.
    #[must_use]
    pub fn encode(&self) -> [u8; 32] {
        let mut bytes = [0; 32];
        for (bytes, word) in bytes.as_chunks_mut().0.iter_mut().rev().zip(self.0) {
            *bytes = word.to_be_bytes();
        }
        bytes
    }

    /// Converts to a reduced scalar.
    #[must_use]
    pub fn scalar(&self) -> Scalar<Secp256k1> {
        Scalar::from_be_reduced(&self.encode())
    }

    /// Subtracts and adds in one step: returns `self - minus + plus`, reduced.
    #[must_use]
    pub fn correct(&self, minus: &Self, plus: &Self) -> Self {
        let mut sum = TWICE_ORDER;
        let mut borrow = false;
        unroll!(position in 0..TWICE_ORDER.len() => {
            let minus = minus.0.get(position).copied().unwrap_or(0);
            (sum[position], borrow) = sum[position].borrowing_sub(minus, borrow);
        });
        add_words(&mut sum, &self.0);
        add_words(&mut sum, &plus.0);
        canonicalize(sum)
    }

    /// `self + other` if `choice` is set, else `self`; reduced.
    #[must_use]
    pub fn add_if(&self, other: &Self, choice: Choice) -> Self {
        let [a, b, c, d] = self.0;
        let mut sum = [a, b, c, d, 0];
        add_words(&mut sum, &other.only_if(choice).0);
        // A compiler that knows the carry to be one bit turns its products into selections.
        sum[WORDS] = core::hint::black_box(sum[WORDS]);
        canonicalize(sum)
    }

    /// This residue if `choice` is set, else 0.
    #[must_use]
    pub(crate) fn only_if(&self, choice: Choice) -> Self {
        let mask = u64::conditional_select(&0, &u64::MAX, choice);
        Self(self.0.map(|word| word & mask))
    }
}

impl From<&Scalar<Secp256k1>> for Residue {
    fn from(scalar: &Scalar<Secp256k1>) -> Self {
        Self::from_be_bytes(&scalar.encode())
    }
}

impl core::fmt::Debug for Residue {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("Residue(..)")
    }
}

/// A sum of products of residues, as an integer of 576 bits: room for 2^63 terms. Wiped when
/// dropped.
#[derive(Default, Zeroize, ZeroizeOnDrop)]
pub struct LazySum {
    words: [u64; 2 * WORDS + 1],
}

impl LazySum {
    /// An empty sum.
    #[must_use]
    pub const fn new() -> Self {
        Self { words: [0; 2 * WORDS + 1] }
    }

    /// Adds one residue.
    #[inline(always)]
    pub fn add(&mut self, term: &Residue) {
        add_words(&mut self.words, &term.0);
    }

    /// Adds the product of two residues.
    #[inline(always)]
    pub fn add_product(&mut self, a: &Residue, b: &Residue) {
        let mut product = [0; 2 * WORDS];
        unroll!(i in 0..WORDS => {
            let mut carry = 0;
            unroll!(j in 0..WORDS => {
                let place = &mut product[i + j];
                (*place, carry) = mul_add(a.0[i], b.0[j], *place, carry);
            });
            product[i + WORDS] = carry;
        });
        add_words(&mut self.words, &product);
    }

    /// Reduces the sum, which must have at most eight terms.
    #[inline(always)]
    #[must_use]
    pub fn reduce_few(&self) -> Residue {
        debug_assert!(self.words[2 * WORDS] <= 8, "few terms");
        let sum: [u64; 7] = fold(&self.words); // below 2^390
        let sum: [u64; 5] = fold(&sum); // below 2^264
        canonicalize(sum)
    }

    /// The sum, reduced.
    #[inline]
    #[must_use]
    pub fn reduce(&self) -> Residue {
        let sum: [u64; 8] = fold(&self.words); // below 2^450
        let sum: [u64; 6] = fold(&sum); // below 2^324
        let sum: [u64; 5] = fold(&sum); // below 2^257
        canonicalize(sum)
    }
}

impl core::fmt::Debug for LazySum {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("LazySum(..)")
    }
}

/// `a * b + c + d`, as its low and its high word.
#[inline(always)]
fn mul_add(a: u64, b: u64, c: u64, d: u64) -> (u64, u64) {
    if cfg!(target_arch = "wasm32") {
        mul_add_narrow(a, b, c, d)
    } else {
        a.carrying_mul_add(b, c, d)
    }
}

/// [`mul_add`] from products of 32-bit digits. WebAssembly has no wider multiplication, so the
/// compiler would call a routine for 128-bit factors. Constant time.
#[inline(always)]
const fn mul_add_narrow(a: u64, b: u64, c: u64, d: u64) -> (u64, u64) {
    const DIGIT: u64 = 0xFFFF_FFFF;
    let (a_low, a_high) = (a & DIGIT, a >> 32);
    let (b_low, b_high) = (b & DIGIT, b >> 32);

    // A product of two digits leaves room in a word for two more digits.
    let bottom = a_low * b_low + (c & DIGIT) + (d & DIGIT);
    let left = a_high * b_low + (c >> 32) + (bottom >> 32);
    let right = a_low * b_high + (d >> 32) + (left & DIGIT);
    let top = a_high * b_high + (left >> 32) + (right >> 32);
    (right << 32 | bottom & DIGIT, top)
}

/// Adds `term` at the low end of `sum`, which has room for it.
#[inline(always)]
fn add_words<const N: usize>(sum: &mut [u64; N], term: &[u64]) {
    let mut carry = false;
    unroll!(position in 0..N => {
        let term = term.get(position).copied().unwrap_or(0);
        (sum[position], carry) = sum[position].carrying_add(term, carry);
    });
}

/// `low + high * C` of `high * 2^256 + low`: the same class, about 127 bits shorter. `OUT` words
/// have room for it.
#[inline(always)]
fn fold<const IN: usize, const OUT: usize>(value: &[u64; IN]) -> [u64; OUT] {
    let mut sum = [0; OUT];
    sum[..WORDS].copy_from_slice(&value[..WORDS]);
    unroll!(position in 0..IN - WORDS => {
        let high = value[WORDS + position];
        let (low, carry) = mul_add(high, COMPLEMENT[0], 0, 0);
        let (middle, top) = mul_add(high, COMPLEMENT[1], carry, 0);
        let (top, over) = top.overflowing_add(high);
        let term = [low, middle, top, u64::from(over), 0, 0, 0, 0];
        let mut carry = false;
        unroll!(place in 0..OUT => {
            if let Some(offset) = place.checked_sub(position) {
                (sum[place], carry) = sum[place].carrying_add(term[offset], carry);
            }
        });
    });
    sum
}

/// The canonical member of the class of an integer below 2^264.
#[inline(always)]
fn canonicalize(value: [u64; WORDS + 1]) -> Residue {
    // The fold leaves less than 2^256 + 2^8 C, which is less than twice the order. Subtracting the
    // order means adding C and dropping 2^256; it is needed exactly if the sum reaches 2^256.
    let value: [u64; WORDS + 1] = fold(&value);
    let mut less = value;
    add_words(&mut less, &[COMPLEMENT[0], COMPLEMENT[1], 1]);
    let subtract = Choice::from(u8::from(less[WORDS] != 0));
    let mask = u64::conditional_select(&0, &u64::MAX, subtract);
    let mut out = [0; WORDS];
    unroll!(position in 0..WORDS => {
        out[position] = value[position] ^ ((value[position] ^ less[position]) & mask);
    });
    Residue(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn narrow_and_wide_products_agree() {
        let digits = [0, 1, 0x8000_0000, 0xFFFF_FFFF];
        let edges = digits.iter().flat_map(|high| digits.map(|low| high << 32 | low));
        let bytes = crate::testing::bytes(6, 8 * 8);
        let random = bytes.as_chunks().0.iter().map(|word| u64::from_le_bytes(*word));
        let words: Vec<u64> = edges.chain(random).collect();

        let pairs = || words.iter().flat_map(|first| words.iter().map(|second| (*first, *second)));
        for (a, b) in pairs() {
            for (c, d) in pairs() {
                let wide = a.carrying_mul_add(b, c, d);
                assert_eq!(mul_add_narrow(a, b, c, d), wide, "{a} * {b} + {c} + {d}");
            }
        }
    }
}
