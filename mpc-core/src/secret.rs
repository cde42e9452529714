//! Secret values: they cannot be copied, cloned, printed or compared in variable time, and are
//! wiped when dropped.
//!
//! Moving a value copies its bytes and leaves the old ones behind, for example in a freed box or a
//! map that grows. A secret therefore has its own heap allocation, where it stays until it is
//! wiped; only the pointer moves.
//!
//! Wiping is still best effort: the compiler may spill copies to the stack, and arithmetic passes
//! values in registers. The padding of any value can carry such a copy to the heap.

pub(crate) mod hedge;

use core::fmt;

use rand_core::CryptoRng;
use subtle::{Choice, ConstantTimeEq};
use zeroize::{Zeroize, ZeroizeOnDrop, Zeroizing};

use crate::codec::DecodeError;
use crate::group::{Group, Point, Scalar};

/// A scalar that is a secret. 32 bytes, wiped when dropped.
#[doc(hidden)]
pub struct SecretScalar<G: Group>(SecretStorage<Scalar<G>>);

/// The storage of a secret, in its own heap allocation or inline.
///
/// Both fields are always initialised. In an enum, the unused bytes beside the pointer would keep
/// what was last on the stack, often the secret itself, and every move would copy them.
pub(crate) struct SecretStorage<T> {
    /// Zero if the secret is boxed.
    inline: T,
    boxed: Option<Box<T>>,
}

impl<T: Copy + Zeroize> SecretStorage<T> {
    /// Keeps `value` inline, so a move copies it. For `const` constructors such as
    /// [`SecretScalar::new`].
    pub(crate) const fn inline(value: T) -> Self {
        Self { inline: value, boxed: None }
    }

    /// Moves `value` to the heap.
    pub(crate) fn boxed(mut value: T) -> Self {
        let boxed = Some(Box::new(value));
        value.zeroize();
        Self { inline: value, boxed }
    }

    pub(crate) const fn get(&self) -> &T {
        match &self.boxed {
            Some(value) => value,
            None => &self.inline,
        }
    }
}

impl<T: Zeroize> Zeroize for SecretStorage<T> {
    fn zeroize(&mut self) {
        match &mut self.boxed {
            Some(value) => value.zeroize(),
            None => self.inline.zeroize(),
        }
    }
}

impl<G: Group> SecretScalar<G> {
    /// Takes ownership of `value` and wipes the caller's copy.
    #[must_use]
    pub fn take(value: &mut Scalar<G>) -> Self {
        let secret = Self::boxed(*value);
        value.zeroize();
        secret
    }

    /// Wraps a scalar inline, so every move copies it: see [`Self::take`].
    #[must_use]
    pub const fn new(value: Scalar<G>) -> Self {
        Self(SecretStorage::inline(value))
    }

    /// Wraps a scalar in its own heap allocation.
    pub(crate) fn boxed(value: Scalar<G>) -> Self {
        Self(SecretStorage::boxed(value))
    }

    /// A uniform scalar; zero has probability 2^-252 or less and is not excluded.
    #[must_use]
    pub fn random(rng: &mut impl CryptoRng) -> Self {
        Self::boxed(Scalar::random(rng))
    }

    /// Decodes the canonical 32 bytes of a scalar.
    ///
    /// # Errors
    /// `NotCanonical` for a value at or above the order; `field` is the name to report.
    pub fn decode(field: &'static str, bytes: &[u8; 32]) -> Result<Self, DecodeError> {
        Scalar::decode(field, bytes).map(Self::boxed)
    }

    /// The 32 canonical bytes, in a buffer that wipes itself.
    #[must_use]
    pub fn dangerous_to_bytes(&self) -> Zeroizing<[u8; 32]> {
        Zeroizing::new(self.0.get().encode())
    }

    /// The value, for arithmetic.
    #[must_use]
    pub const fn expose_secret(&self) -> &Scalar<G> {
        self.0.get()
    }

    /// The difference of two secrets.
    #[must_use]
    #[expect(clippy::arithmetic_side_effects, reason = "field operations wrap by definition")]
    pub(crate) fn minus(&self, other: &Self) -> Self {
        Self::boxed(*self.0.get() - *other.0.get())
    }

    /// This scalar times the generator, in constant time.
    #[must_use]
    pub fn mul_base(&self) -> Point<G> {
        Point::mul_base(self.0.get())
    }
}

impl<G: Group> ConstantTimeEq for SecretScalar<G> {
    fn ct_eq(&self, other: &Self) -> Choice {
        self.0.get().encode().ct_eq(&other.0.get().encode())
    }
}

impl<G: Group> Drop for SecretScalar<G> {
    fn drop(&mut self) {
        self.0.zeroize();
    }
}

impl<G: Group> ZeroizeOnDrop for SecretScalar<G> {}

impl<G: Group> fmt::Debug for SecretScalar<G> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecretScalar(..)")
    }
}

/// `N` secret bytes, wiped when dropped.
pub struct SecretBytes<const N: usize>(Box<[u8; N]>);

impl<const N: usize> SecretBytes<N> {
    /// Takes ownership of `bytes` and wipes the caller's copy.
    #[must_use]
    pub fn take(bytes: &mut [u8; N]) -> Self {
        let secret = Self(Box::new(*bytes));
        bytes.zeroize();
        secret
    }

    /// Fresh bytes.
    #[must_use]
    pub fn random(rng: &mut impl CryptoRng) -> Self {
        let mut bytes = Box::new([0; N]);
        rng.fill_bytes(&mut *bytes);
        Self(bytes)
    }

    /// The bytes.
    #[must_use]
    pub const fn expose_secret(&self) -> &[u8; N] {
        &self.0
    }
}

impl<const N: usize> ConstantTimeEq for SecretBytes<N> {
    fn ct_eq(&self, other: &Self) -> Choice {
        self.0.as_slice().ct_eq(other.0.as_slice())
    }
}

impl<const N: usize> Drop for SecretBytes<N> {
    fn drop(&mut self) {
        self.0.zeroize();
    }
}

impl<const N: usize> ZeroizeOnDrop for SecretBytes<N> {}

impl<const N: usize> fmt::Debug for SecretBytes<N> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecretBytes(..)")
    }
}
