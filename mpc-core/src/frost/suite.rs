//! The ciphersuites: a group and the hashes H1 to H5 of RFC 9591, section 6.
//!
//! Three suites exist. Two are those of the RFC, bit for bit; the third adds the x-only encodings
//! of BIP 340 in the shape that `frost-secp256k1-tr` gave them. Everything else in [`crate::frost`]
//! is written once, over [`Suite`].
#![expect(
    clippy::arithmetic_side_effects,
    reason = "field and group operations wrap by definition"
)]

use core::fmt::Debug;

use zeroize::Zeroizing;

use crate::Error;
use crate::group::{Ed25519, Point, PointBytes, Scalar, Secp256k1};
use crate::keys::KeyGroup;
use crate::transcript::ciphersuite::{bip340_tagged, expand_message_xmd, sha256, sha512};

mod sealed {
    /// Seals the trait: an external suite would bring hashes that were never checked against the
    /// RFC.
    pub trait Sealed {}
    impl Sealed for super::Ed25519Sha512 {}
    #[cfg(test)]
    impl Sealed for super::Secp256k1Sha256 {}
    impl Sealed for super::Secp256k1Sha256Tr {}
}

/// A group and the hashes of one ciphersuite.
pub trait Suite: sealed::Sealed + Copy + Debug + Send + Sync + 'static {
    /// The group.
    type Group: KeyGroup;
    /// The output of H4 and H5: 64 bytes for SHA-512, 32 bytes for SHA-256.
    type Digest: AsRef<[u8]>;

    /// The context string, the prefix of every hash but some challenges.
    const CONTEXT: &'static str;

    /// H1, the binding factor hash.
    ///
    /// # Errors
    /// [`Error::Unreachable`].
    fn h1(input: &[u8]) -> Result<Scalar<Self::Group>, Error>;
    /// H2, the challenge: over R, the group key and the message, each in the form that the suite's
    /// verifiers hash.
    fn h2(
        nonce: &PointBytes<Self::Group>,
        key: &PointBytes<Self::Group>,
        message: &[u8],
    ) -> Scalar<Self::Group>;
    /// H3, the nonce hash, over fresh random bytes and an encoded secret share. Constant time.
    ///
    /// # Errors
    /// [`Error::Unreachable`].
    fn h3(random: &[u8; 32], secret: &[u8; 32]) -> Result<Scalar<Self::Group>, Error>;
    /// H4, the message hash.
    fn h4(message: &[u8]) -> Self::Digest;
    /// H5, the hash of the encoded list of commitments.
    fn h5(list: &[u8]) -> Self::Digest;

    /// Normalises `point`, whose encoding is `encoded`. Returns the point that verifiers use, its
    /// encoding, and whether it was negated.
    ///
    /// For x-only encodings this is whichever of the point and its negative has even y; otherwise
    /// the point itself.
    #[must_use]
    fn normalize(
        point: &Point<Self::Group>,
        encoded: PointBytes<Self::Group>,
    ) -> (Point<Self::Group>, PointBytes<Self::Group>, bool) {
        (*point, encoded, false)
    }

    /// The inverses of 0 (stored as 0 and never used), 1, 2, .. up to the largest difference of two
    /// party indices.
    #[must_use]
    fn small_inverses() -> &'static [Scalar<Self::Group>] {
        Scalar::small_inverses()
    }
}

/// FROST-ED25519-SHA512-v1 (RFC 9591, section 6.1). Its signatures verify as RFC 8032 Ed25519
/// signatures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ed25519Sha512;

impl Suite for Ed25519Sha512 {
    type Group = Ed25519;
    type Digest = [u8; 64];

    const CONTEXT: &'static str = "FROST-ED25519-SHA512-v1";

    fn h1(input: &[u8]) -> Result<Scalar<Ed25519>, Error> {
        Ok(Scalar::from_wide_le(&sha512(&[Self::CONTEXT.as_bytes(), b"rho", input])))
    }

    fn h2(
        nonce: &PointBytes<Ed25519>,
        key: &PointBytes<Ed25519>,
        message: &[u8],
    ) -> Scalar<Ed25519> {
        Scalar::from_wide_le(&sha512(&[nonce.as_slice(), key.as_slice(), message]))
    }

    fn h3(random: &[u8; 32], secret: &[u8; 32]) -> Result<Scalar<Ed25519>, Error> {
        let digest = Zeroizing::new(sha512(&[Self::CONTEXT.as_bytes(), b"nonce", random, secret]));
        Ok(Scalar::from_wide_le(&digest))
    }

    fn h4(message: &[u8]) -> [u8; 64] {
        sha512(&[Self::CONTEXT.as_bytes(), b"msg", message])
    }

    fn h5(list: &[u8]) -> [u8; 64] {
        sha512(&[Self::CONTEXT.as_bytes(), b"com", list])
    }
}

/// FROST-secp256k1-SHA256-v1 (RFC 9591, section 6.5).
///
/// No key purpose uses it, because no chain verifies its signatures; it ties the shared code to the
/// RFC's own vectors for this curve.
#[cfg(test)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Secp256k1Sha256;

/// FROST-secp256k1-SHA256-TR-v1, as in `frost-secp256k1-tr`. Its signatures verify under BIP 340.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Secp256k1Sha256Tr;

/// hash_to_field of RFC 9380 for one scalar, with `context || domain` as domain separation tag.
fn hash_to_scalar(
    context: &str,
    domain: &str,
    parts: &[&[u8]],
) -> Result<Scalar<Secp256k1>, Error> {
    // A scalar takes 48 bytes, which follow 16 leading zeros.
    let mut wide = Zeroizing::new([0; 64]);
    let (_, uniform) = wide.split_at_mut(16);
    expand_message_xmd(parts, &[context.as_bytes(), domain.as_bytes()], uniform)?;
    Ok(Scalar::from_wide_be(&wide))
}

/// The hashes common to both secp256k1 suites, up to the context string.
macro_rules! secp256k1_hashes {
    () => {
        type Group = Secp256k1;
        type Digest = [u8; 32];

        fn h1(input: &[u8]) -> Result<Scalar<Secp256k1>, Error> {
            hash_to_scalar(Self::CONTEXT, "rho", &[input])
        }

        fn h3(random: &[u8; 32], secret: &[u8; 32]) -> Result<Scalar<Secp256k1>, Error> {
            hash_to_scalar(Self::CONTEXT, "nonce", &[random, secret])
        }

        fn h4(message: &[u8]) -> [u8; 32] {
            sha256(&[Self::CONTEXT.as_bytes(), b"msg", message])
        }

        fn h5(list: &[u8]) -> [u8; 32] {
            sha256(&[Self::CONTEXT.as_bytes(), b"com", list])
        }
    };
}

#[cfg(test)]
impl Suite for Secp256k1Sha256 {
    secp256k1_hashes!();

    const CONTEXT: &'static str = "FROST-secp256k1-SHA256-v1";

    fn h2(
        nonce: &PointBytes<Secp256k1>,
        key: &PointBytes<Secp256k1>,
        message: &[u8],
    ) -> Scalar<Secp256k1> {
        hash_to_scalar(Self::CONTEXT, "chal", &[nonce.as_slice(), key.as_slice(), message]).unwrap()
    }
}

impl Suite for Secp256k1Sha256Tr {
    secp256k1_hashes!();

    const CONTEXT: &'static str = "FROST-secp256k1-SHA256-TR-v1";

    fn h2(
        nonce: &PointBytes<Secp256k1>,
        key: &PointBytes<Secp256k1>,
        message: &[u8],
    ) -> Scalar<Secp256k1> {
        let digest = bip340_tagged("BIP0340/challenge", &[x_only(nonce), x_only(key), message]);
        let mut wide = [0; 64];
        wide.iter_mut().skip(32).zip(digest).for_each(|(wide, byte)| *wide = byte);
        Scalar::from_wide_be(&wide)
    }

    fn normalize(
        point: &Point<Secp256k1>,
        encoded: PointBytes<Secp256k1>,
    ) -> (Point<Secp256k1>, PointBytes<Secp256k1>, bool) {
        if encoded.as_slice().first() != Some(&ODD) {
            return (*point, encoded, false);
        }
        let mut even = [EVEN; 33];
        even.iter_mut().skip(1).zip(x_only(&encoded)).for_each(|(even, byte)| *even = *byte);
        let even =
            PointBytes::from_slice("even point", &even).unwrap_or_else(|_| (-*point).encode());
        (-*point, even, true)
    }
}

/// SEC1 prefixes of compressed points.
const EVEN: u8 = 2;
const ODD: u8 = 3;

/// The x coordinate out of a compressed encoding.
pub(crate) fn x_only(encoded: &PointBytes<Secp256k1>) -> &[u8] {
    encoded.as_slice().get(1..).unwrap_or_default()
}
