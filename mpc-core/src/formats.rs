//! Public values in the formats of other software: hexadecimal, DER, SEC1 and serde.

#[cfg(feature = "serde")]
mod serde;

use core::str::FromStr;

use crate::codec::{DecodeError, Problem};
use crate::ecdsa::EcdsaSignature;
use crate::group::Secp256k1;
use crate::hd::ChildKey;
use crate::id::{KeyId, NodeId, PairId, PoolId, RequestId, SessionId, SharingId};
use crate::keys::PublicKeyPackage;

const DER_INTEGER: u8 = 0x02;
const DER_SEQUENCE: u8 = 0x30;

macro_rules! id_from_str {
    ($($id:ident),*) => {$(
        /// Parses 64 hexadecimal digits of either case.
        impl FromStr for $id {
            type Err = DecodeError;

            fn from_str(text: &str) -> Result<Self, DecodeError> {
                let field = stringify!($id);
                to_array(field, &decode_hex(field, text)?).map(Self::from_bytes)
            }
        }
    )*};
}

id_from_str!(KeyId, NodeId, PairId, PoolId, RequestId, SessionId, SharingId);

fn decode_hex(field: &'static str, text: &str) -> Result<Vec<u8>, DecodeError> {
    let (pairs, []) = text.as_bytes().as_chunks::<2>() else {
        return Err(DecodeError::new(field, Problem::Length));
    };
    let digit = |byte: u8| char::from(byte).to_digit(16);
    let bytes =
        pairs.iter().map(|&[high, low]| u8::try_from((digit(high)? << 4) | digit(low)?).ok());
    bytes.collect::<Option<_>>().ok_or_else(|| DecodeError::new(field, Problem::Unknown))
}

fn to_array(field: &'static str, bytes: &[u8]) -> Result<[u8; 32], DecodeError> {
    bytes.try_into().map_err(|_| DecodeError::new(field, Problem::Length))
}

impl EcdsaSignature {
    /// The strict DER encoding of BIP 66, without Bitcoin's sighash byte.
    #[must_use]
    pub fn to_der(&self) -> Vec<u8> {
        der_signature(&self.to_bytes())
    }
}

fn der_signature(compact: &[u8; 64]) -> Vec<u8> {
    let integers: Vec<u8> = compact.chunks(32).flat_map(der_integer).collect();
    der_element(DER_SEQUENCE, &integers)
}

fn der_integer(big_endian: &[u8]) -> Vec<u8> {
    let mut content: Vec<u8> = big_endian.iter().copied().skip_while(|byte| *byte == 0).collect();
    // A set top bit would make the integer negative.
    if content.first().is_none_or(|byte| *byte >= 0x80) {
        content.insert(0, 0);
    }
    der_element(DER_INTEGER, &content)
}

/// Encodes an element of fewer than 128 bytes, whose length takes one byte.
fn der_element(tag: u8, content: &[u8]) -> Vec<u8> {
    [&[tag, u8::try_from(content.len()).unwrap_or(u8::MAX)], content].concat()
}

impl ChildKey {
    /// The key in uncompressed SEC1 form, `04 || x || y`; `None` unless it is a secp256k1 key. Its
    /// Ethereum address is the last 20 bytes of the Keccak-256 hash of `x || y`.
    #[must_use]
    pub fn uncompressed_public_key(&self) -> Option<[u8; 65]> {
        Secp256k1::decompress_key(&self.public_key)
    }
}

impl PublicKeyPackage {
    /// As [`ChildKey::uncompressed_public_key`], for the key itself.
    #[must_use]
    pub fn uncompressed_public_key(&self) -> Option<[u8; 65]> {
        Secp256k1::decompress_key(&self.public_key())
    }
}

#[cfg(test)]
mod tests {
    use super::der_signature;

    #[test]
    fn der_matches_libsecp256k1_for_every_length_and_sign_bit() {
        let integers = (0..32).flat_map(|zeros| {
            [0, 1, 0x7F, 0x80, 0xFF].map(|first| {
                let mut integer = vec![0; zeros];
                integer.push(first);
                integer.resize(32, 0);
                integer
            })
        });
        for r in integers.clone() {
            for s in integers.clone() {
                let compact: [u8; 64] = [r.clone(), s].concat().try_into().unwrap();
                let expected = secp256k1::ecdsa::Signature::from_compact(&compact).unwrap();
                assert_eq!(der_signature(&compact), expected.serialize_der().to_vec());
            }
        }
    }
}
