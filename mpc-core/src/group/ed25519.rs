//! The prime-order subgroup of edwards25519.

mod subgroup;

use curve25519_dalek::edwards::{CompressedEdwardsY, EdwardsPoint};
use curve25519_dalek::scalar::Scalar as DalekScalar;
use curve25519_dalek::traits::{Identity, IsIdentity, MultiscalarMul, VartimeMultiscalarMul};
use rand_core::CryptoRng;

use super::table::Tables;
use super::{Group, MAX_POINT_LEN, Point, Scalar, raw::Curve};
use crate::codec::Problem;
use crate::secret::SecretScalar;

/// The group of Ed25519 keys. 32-byte points, little-endian scalars.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ed25519;

impl Group for Ed25519 {
    const NAME: &'static str = "ed25519";
}

impl Curve for Ed25519 {
    type Scalar = DalekScalar;
    type Point = EdwardsPoint;

    const POINT_LEN: usize = 32;
    const GENERATOR: [u8; MAX_POINT_LEN] =
        super::padded(curve25519_dalek::constants::ED25519_BASEPOINT_COMPRESSED.as_bytes());

    fn tables() -> &'static Tables<Self> {
        static TABLES: Tables<Ed25519> = Tables::new();
        &TABLES
    }

    fn scalar_from_u64(value: u64) -> DalekScalar {
        DalekScalar::from(value)
    }

    fn scalar_random(rng: &mut impl CryptoRng) -> DalekScalar {
        DalekScalar::random(rng)
    }

    fn scalar_from_wide_be(bytes: &[u8; 64]) -> DalekScalar {
        let mut reversed = *bytes;
        reversed.reverse();
        DalekScalar::from_bytes_mod_order_wide(&reversed)
    }

    fn scalar_from_wide_le(bytes: &[u8; 64]) -> DalekScalar {
        DalekScalar::from_bytes_mod_order_wide(bytes)
    }

    fn scalar_from_hash(bytes: &[u8; 64]) -> DalekScalar {
        Self::scalar_from_wide_le(bytes)
    }

    fn scalar_decode(bytes: &[u8; 32]) -> Option<DalekScalar> {
        let scalar = DalekScalar::from_canonical_bytes(*bytes);
        #[cfg(quorate_constant_time)]
        let scalar = crate::constant_time::declassify_is_some("check result", scalar);
        scalar.into_option()
    }

    fn scalar_encode(scalar: &DalekScalar) -> [u8; 32] {
        scalar.to_bytes()
    }

    fn scalar_little_endian(scalar: &DalekScalar) -> [u8; 32] {
        scalar.to_bytes()
    }

    fn scalar_invert(scalar: &DalekScalar) -> Option<DalekScalar> {
        (*scalar != DalekScalar::ZERO).then(|| scalar.invert())
    }

    fn point_identity() -> EdwardsPoint {
        EdwardsPoint::identity()
    }

    fn point_generator() -> EdwardsPoint {
        curve25519_dalek::constants::ED25519_BASEPOINT_POINT
    }

    fn point_decode(bytes: &[u8]) -> Result<EdwardsPoint, Problem> {
        let compressed = CompressedEdwardsY::from_slice(bytes).map_err(|_| Problem::Length)?;
        let Some(point) = compressed.decompress_rfc8032() else {
            let is_on_curve = compressed.decompress().is_some();
            return Err(if is_on_curve { Problem::NotCanonical } else { Problem::NotOnCurve });
        };
        if subgroup::contains(compressed.as_bytes()) { Ok(point) } else { Err(Problem::Torsion) }
    }

    fn point_encode(point: &EdwardsPoint, out: &mut [u8; MAX_POINT_LEN]) {
        if let Some(out) = out.first_chunk_mut() {
            *out = point.compress().to_bytes();
        }
    }

    fn point_encode_all(points: &[EdwardsPoint], out: &mut [[u8; MAX_POINT_LEN]]) {
        for (out, encoded) in out.iter_mut().zip(EdwardsPoint::compress_batch_alloc(points)) {
            if let Some(out) = out.first_chunk_mut() {
                *out = encoded.to_bytes();
            }
        }
    }

    fn point_is_identity(point: &EdwardsPoint) -> bool {
        point.is_identity()
    }

    fn point_mul(point: &EdwardsPoint, scalar: &DalekScalar) -> EdwardsPoint {
        point * scalar
    }

    fn point_mul_base(scalar: &DalekScalar) -> EdwardsPoint {
        EdwardsPoint::mul_base(scalar)
    }

    fn point_double(point: &EdwardsPoint) -> EdwardsPoint {
        point + point
    }

    fn point_double_mul_vartime(
        a: &DalekScalar,
        point: &EdwardsPoint,
        b: &DalekScalar,
    ) -> EdwardsPoint {
        EdwardsPoint::vartime_double_scalar_mul_basepoint(a, point, b)
    }

    fn point_multi_mul(terms: &[(SecretScalar<Self>, Point<Self>)]) -> EdwardsPoint {
        EdwardsPoint::multiscalar_mul(
            terms.iter().map(|(scalar, _)| scalar.expose_secret().0),
            terms.iter().map(|(_, point)| point.0),
        )
    }

    fn point_multi_mul_vartime(terms: &[(Scalar<Self>, Point<Self>)]) -> EdwardsPoint {
        EdwardsPoint::vartime_multiscalar_mul(
            terms.iter().map(|(scalar, _)| scalar.0),
            terms.iter().map(|(_, point)| point.0),
        )
    }
}

impl Point<Ed25519> {
    /// Wraps an identity key, the only kind of point that may lie outside the subgroup: RFC 8032
    /// allows a key to have a small-order component.
    pub(crate) const fn of_identity_key(point: EdwardsPoint) -> Self {
        Self(point)
    }

    /// Whether eight times this point is the identity.
    pub(crate) fn is_small_order(&self) -> bool {
        self.0.is_small_order()
    }
}

#[cfg(any(test, feature = "testing"))]
impl Point<Ed25519> {
    /// Adds each of the seven non-trivial points of order dividing 8 to `self`. Decoding must
    /// reject all results.
    #[must_use]
    pub fn with_each_torsion(&self) -> Vec<super::PointBytes<Ed25519>> {
        let torsion = curve25519_dalek::constants::EIGHT_TORSION;
        torsion.iter().skip(1).map(|small| Self(self.0 + small).encode()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn canonical_check_matches_recompression() {
        // Every y within 40 of 0 and of 2^255, with and without the sign bit. This includes all 19
        // non-canonical values.
        let mut seen = [0; 2];
        for (first, rest, top) in [(0..40, 0, 0), (216..256, 0xFF, 0x7F)].into_iter().flat_map(
            |(firsts, rest, top): (std::ops::Range<u16>, u8, u8)| {
                firsts.map(move |first| (u8::try_from(first).unwrap(), rest, top))
            },
        ) {
            for sign in [0, 0x80] {
                let mut bytes = [rest; 32];
                (bytes[0], bytes[31]) = (first, top | sign);
                if let Some(point) = CompressedEdwardsY(bytes).decompress() {
                    let expected = point.compress().to_bytes() == bytes;
                    let is_refused = Ed25519::point_decode(&bytes) == Err(Problem::NotCanonical);
                    assert_eq!(!is_refused, expected, "{bytes:?}");
                    seen[usize::from(expected)] += 1;
                }
            }
        }
        assert!(seen[0] >= 10 && seen[1] >= 20, "{seen:?}");
    }

    #[test]
    fn a51_torsion_check_matches_the_library() {
        let rng = &mut crate::testing::rng(1);
        let random = core::iter::repeat_with(|| DalekScalar::random(rng)).take(1000);
        for multiple in (0..16_u64).map(DalekScalar::from).chain(random) {
            let point = EdwardsPoint::mul_base(&multiple);
            for small in curve25519_dalek::constants::EIGHT_TORSION {
                let sum = point + small;
                let decoded = Ed25519::point_decode(sum.compress().as_bytes());
                assert_eq!(decoded == Err(Problem::Torsion), !sum.is_torsion_free());
                assert_eq!(decoded.is_ok(), sum.is_torsion_free());
            }
        }
    }
}
