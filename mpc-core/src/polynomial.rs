//! **Unstable.** Shamir polynomials, their public commitments, and Lagrange coefficients.
#![expect(
    clippy::arithmetic_side_effects,
    reason = "field and group operations wrap by definition"
)]

use std::collections::{BTreeMap, BTreeSet};

use rand_core::CryptoRng;

use crate::Misuse;
use crate::group::{EncodedPoint, Group, Point, Scalar};
use crate::id::PartyIndex;
use crate::secret::SecretScalar;

/// A secret polynomial `f`, lowest coefficient first. Wiped when dropped.
#[derive(Debug)]
pub struct SecretPolynomial<G: Group>(Vec<SecretScalar<G>>);

impl<G: Group> SecretPolynomial<G> {
    /// `threshold` uniform coefficients, zero included: degree below `threshold`.
    #[must_use]
    pub fn random(threshold: u16, rng: &mut impl CryptoRng) -> Self {
        Self((0..threshold).map(|_| SecretScalar::random(rng)).collect())
    }

    /// As [`Self::random`], but with a given value at 0.
    #[must_use]
    pub fn with_constant(
        constant: &SecretScalar<G>,
        threshold: u16,
        rng: &mut impl CryptoRng,
    ) -> Self {
        let mut first = *constant.expose_secret();
        let higher = (1..threshold).map(|_| SecretScalar::random(rng));
        Self(core::iter::once(SecretScalar::take(&mut first)).chain(higher).collect())
    }

    /// The polynomial with these coefficients.
    #[cfg(test)]
    pub(crate) const fn from_coefficients(coefficients: Vec<SecretScalar<G>>) -> Self {
        Self(coefficients)
    }

    /// `f(index)`, in constant time.
    #[must_use]
    pub fn evaluate(&self, index: PartyIndex) -> SecretScalar<G> {
        let x = Scalar::from_index(index);
        let mut value = Scalar::zero();
        for coefficient in self.0.iter().rev() {
            #[cfg(quorate_constant_time)]
            crate::constant_time::expect_secret(
                "polynomial coefficient",
                coefficient.expose_secret(),
            );
            value = value * x + *coefficient.expose_secret();
        }
        SecretScalar::take(&mut value)
    }

    /// The coefficients times the generator.
    #[must_use]
    pub fn commit(&self) -> Commitment<G> {
        let points: Vec<_> = self.0.iter().map(SecretScalar::mul_base).collect();
        Commitment(EncodedPoint::all(&points))
    }

    /// The coefficients, lowest first.
    #[must_use]
    pub(crate) fn coefficients(&self) -> &[SecretScalar<G>] {
        &self.0
    }
}

/// A dealer's polynomial in the exponent: one point for each coefficient, lowest first. Public.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Commitment<G: Group>(Vec<EncodedPoint<G>>);

impl<G: Group> Commitment<G> {
    /// Wraps the points. The caller must check their number.
    #[must_use]
    pub const fn new(points: Vec<EncodedPoint<G>>) -> Self {
        Self(points)
    }

    /// The points, lowest coefficient first.
    #[must_use]
    pub(crate) fn points(&self) -> &[EncodedPoint<G>] {
        &self.0
    }

    /// The concatenated encodings of the points.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        self.0.iter().flat_map(EncodedPoint::as_slice).copied().collect()
    }

    /// `f(0)` in the exponent; the identity if there are no points.
    #[must_use]
    pub fn constant(&self) -> Point<G> {
        self.0.first().map_or_else(Point::identity, |point| *point.point())
    }

    /// `f(index)` in the exponent. About ten point additions per coefficient.
    #[must_use]
    pub(crate) fn evaluate_vartime(&self, index: PartyIndex) -> Point<G> {
        horner_vartime(self.0.iter().map(EncodedPoint::point), index)
    }
}

/// The sum of dealers' polynomials in the exponent. Public.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PublicPolynomial<G: Group>(Vec<Point<G>>);

impl<G: Group> PublicPolynomial<G> {
    /// The sum of commitments of one length, coefficient by coefficient.
    ///
    /// # Errors
    /// [`Misuse::InvalidKey`] when the lengths differ or there is nothing to add.
    pub(crate) fn sum<'a>(
        commitments: impl IntoIterator<Item = &'a Commitment<G>>,
    ) -> Result<Self, Misuse> {
        let mut commitments = commitments.into_iter();
        let first = commitments.next().ok_or(Misuse::InvalidKey("no commitments to add"))?;
        let mut total: Vec<Point<G>> = first.0.iter().map(|point| *point.point()).collect();
        for commitment in commitments {
            if commitment.0.len() != total.len() {
                return Err(Misuse::InvalidKey("commitments of different length"));
            }
            for (sum, point) in total.iter_mut().zip(&commitment.0) {
                *sum = *sum + *point.point();
            }
        }
        Ok(Self(total))
    }

    /// `f(0)` in the exponent; the identity if there are no points.
    #[must_use]
    pub(crate) fn constant(&self) -> Point<G> {
        self.0.first().copied().unwrap_or_else(Point::identity)
    }

    /// `f(index)` in the exponent. About ten point additions per coefficient.
    #[must_use]
    pub(crate) fn evaluate_vartime(&self, index: PartyIndex) -> Point<G> {
        horner_vartime(self.0.iter(), index)
    }
}

fn horner_vartime<'a, G: Group>(
    points: impl DoubleEndedIterator<Item = &'a Point<G>>,
    index: PartyIndex,
) -> Point<G> {
    points
        .rev()
        .fold(Point::identity(), |value, point| value.mul_small_vartime(index.get()) + *point)
}

/// The Lagrange coefficients at 0 of a set of parties: `f(0) = sum of coefficient * f(index)`.
///
/// Variable time in the indices, which are public.
///
/// # Errors
/// [`Misuse::InvalidSigners`] for an empty set.
pub fn lagrange_at_zero<G: Group>(
    parties: &BTreeSet<PartyIndex>,
) -> Result<BTreeMap<PartyIndex, Scalar<G>>, Misuse> {
    lagrange_at(parties, Scalar::zero())
}

/// The Lagrange coefficients of a set of parties at any point `x`.
///
/// # Errors
/// [`Misuse::InvalidSigners`] for an empty set.
pub(crate) fn lagrange_at<G: Group>(
    parties: &BTreeSet<PartyIndex>,
    x: Scalar<G>,
) -> Result<BTreeMap<PartyIndex, Scalar<G>>, Misuse> {
    if parties.is_empty() {
        return Err(Misuse::InvalidSigners("the set is empty"));
    }
    let coefficient =
        |index: &PartyIndex| (*index, lagrange_vartime(*index, parties.iter().copied(), x));
    Ok(parties.iter().map(coefficient).collect())
}

/// The Lagrange coefficient at `x` of `index` among `indices` (RFC 9591, section 4.2), from a table
/// of inverses.
///
/// `indices` may contain `index`; it is skipped.
pub(crate) fn lagrange_vartime<G: Group>(
    index: PartyIndex,
    indices: impl Iterator<Item = PartyIndex>,
    x: Scalar<G>,
) -> Scalar<G> {
    let inverses = Scalar::small_inverses();
    let quotient = |other: PartyIndex| {
        let distance = usize::from(other.get().abs_diff(index.get()));
        let inverse = inverses.get(distance).copied().unwrap_or_else(Scalar::zero);
        let at = Scalar::from_index(other);
        inverse * if other < index { x - at } else { at - x }
    };
    let others = indices.filter(|other| *other != index);
    others.fold(Scalar::one(), |product, other| product * quotient(other))
}

/// The value at `x` in the exponent of the polynomial through the given public shares.
///
/// # Errors
/// [`Misuse::InvalidSigners`] for an empty set.
pub(crate) fn interpolate_vartime<G: Group>(
    shares: &BTreeMap<PartyIndex, Point<G>>,
    x: Scalar<G>,
) -> Result<Point<G>, Misuse> {
    let coefficients = lagrange_at(&shares.keys().copied().collect(), x)?;
    let terms: Vec<_> = coefficients.into_values().zip(shares.values().copied()).collect();
    Ok(Point::multi_mul_vartime(&terms))
}

#[cfg(test)]
mod tests {
    use rand_chacha::ChaCha20Rng;
    use rand_core::SeedableRng;

    use super::*;
    use crate::group::{Ed25519, Secp256k1};

    fn index(value: u16) -> PartyIndex {
        PartyIndex::new(value).unwrap()
    }

    fn shares_interpolate<G: Group>() {
        let mut rng = ChaCha20Rng::from_seed([4; 32]);
        let f = SecretPolynomial::<G>::random(3, &mut rng);
        let commitment = f.commit();
        let total = PublicPolynomial::sum([&commitment]).unwrap();
        assert_eq!(total.constant(), f.coefficients()[0].mul_base());
        let set: BTreeSet<_> = [2, 5, 32].map(index).into();
        let coefficients = lagrange_at_zero::<G>(&set).unwrap();
        let secret: Scalar<G> =
            coefficients.iter().map(|(i, c)| *c * *f.evaluate(*i).expose_secret()).sum();
        assert!(secret == *f.coefficients()[0].expose_secret());
        let public: BTreeMap<_, _> =
            set.iter().map(|i| (*i, commitment.evaluate_vartime(*i))).collect();
        for (i, point) in &public {
            assert_eq!(*point, f.evaluate(*i).mul_base());
        }
        assert_eq!(interpolate_vartime(&public, Scalar::zero()), Ok(total.constant()));
        assert_eq!(
            interpolate_vartime(&public, Scalar::from_u64(9)),
            Ok(total.evaluate_vartime(index(9)))
        );
    }

    #[test]
    fn any_threshold_of_shares_gives_the_secret() {
        shares_interpolate::<Ed25519>();
        shares_interpolate::<Secp256k1>();
    }

    fn coefficients_agree<G: Group>() {
        let all = || (1..=crate::id::MAX_PARTIES).map(index);
        for (own, x) in all().flat_map(|own| [0, 40].map(|x| (own, Scalar::<G>::from_u64(x)))) {
            let others = all().filter(|other| *other != own).map(Scalar::from_index);
            let expected = others.fold(Scalar::one(), |product, other| {
                product * (x - other) * (Scalar::from_index(own) - other).invert().unwrap()
            });
            assert_eq!(lagrange_vartime(own, all(), x), expected);
        }
    }

    #[test]
    fn lagrange_coefficients_by_table_are_those_by_inversion() {
        coefficients_agree::<Ed25519>();
        coefficients_agree::<Secp256k1>();
    }

    #[test]
    fn an_empty_set_is_refused() {
        assert_eq!(
            lagrange_at_zero::<Ed25519>(&BTreeSet::new()).map(|_| ()),
            Err(Misuse::InvalidSigners("the set is empty"))
        );
    }

    #[test]
    fn commitments_of_different_length_do_not_add() {
        let mut rng = ChaCha20Rng::from_seed([5; 32]);
        let short = SecretPolynomial::<Ed25519>::random(2, &mut rng).commit();
        let long = SecretPolynomial::<Ed25519>::random(3, &mut rng).commit();
        assert!(PublicPolynomial::sum([&short, &long]).is_err());
        assert!(PublicPolynomial::<Ed25519>::sum([]).is_err());
    }

    #[test]
    fn a14_coefficients_include_every_low_byte() {
        let mut rng = ChaCha20Rng::from_seed([6; 32]);
        let mut counts = [0_u32; 256];
        for _ in 0..50 {
            for coefficient in SecretPolynomial::<Ed25519>::random(512, &mut rng).coefficients() {
                counts[usize::from(coefficient.expose_secret().encode()[0])] += 1;
            }
        }
        // 25600 samples in 256 cells: chi-square with 255 degrees of freedom stays below 380 except
        // with chance 10^-6.
        let chi_square: f64 =
            counts.iter().map(|count| (f64::from(*count) - 100.0).powi(2) / 100.0).sum();
        assert!(chi_square < 380.0, "{chi_square}");
        assert!(counts[0] > 0);
    }
}
