//! Untagged hashes that published ciphersuites prescribe (RFC 9591, RFC 9380, BIP 340, BIP 341).
//!
//! Their encodings are theirs: use these only to build the functions of such a suite, never for a
//! statement of our own.

use core::num::NonZero;

use hash2curve::{ExpandMsg, ExpandMsgXmd, Expander as _};
use hmac::{Hmac, KeyInit, Mac};
use sha2::digest::consts::U16 as SecurityBytes;
use sha2::{Digest, Sha256, Sha512};

use crate::Error;

/// SHA-256 of the concatenation of `parts`.
#[must_use]
pub fn sha256(parts: &[&[u8]]) -> [u8; 32] {
    parts.iter().fold(Sha256::new(), |hash, part| hash.chain_update(part)).finalize().into()
}

/// SHA-512 of the concatenation of `parts`.
#[must_use]
pub fn sha512(parts: &[&[u8]]) -> [u8; 64] {
    parts.iter().fold(Sha512::new(), |hash, part| hash.chain_update(part)).finalize().into()
}

/// Keccak-256 as Ethereum uses it (the padding from before FIPS 202).
#[must_use]
pub fn keccak256(message: &[u8]) -> [u8; 32] {
    sha3::Keccak256::digest(message).into()
}

/// HMAC-SHA-512 of the concatenation of `parts` under a key of 32 bytes (BIP 32).
#[must_use]
pub(crate) fn hmac_sha512(key: &[u8; 32], parts: &[&[u8]]) -> [u8; 64] {
    let mut block = [0; 128];
    let (head, _) = block.split_at_mut(32);
    head.copy_from_slice(key);
    parts
        .iter()
        .fold(Hmac::<Sha512>::new(&block.into()), |mac, part| mac.chain_update(part))
        .finalize()
        .into_bytes()
        .into()
}

/// The tagged hash of BIP 340: `SHA256(SHA256(tag) || SHA256(tag) || parts)`.
#[must_use]
pub fn bip340_tagged(tag: &str, parts: &[&[u8]]) -> [u8; 32] {
    let tag = Sha256::digest(tag.as_bytes());
    let start = Sha256::new().chain_update(tag).chain_update(tag);
    parts.iter().fold(start, |hash, part| hash.chain_update(part)).finalize().into()
}

/// Fills `out` by `expand_message_xmd` of RFC 9380, section 5.3.1, with SHA-256.
///
/// The message is the concatenation of `parts`, and the domain separation tag that of `dst`.
pub(crate) fn expand_message_xmd(
    parts: &[&[u8]],
    dst: &[&[u8]],
    out: &mut [u8],
) -> Result<(), Error> {
    const INVALID: Error = Error::Unreachable("a hash has no domain, or an unsupported length");
    let length = u16::try_from(out.len()).ok().and_then(NonZero::new).ok_or(INVALID)?;
    <ExpandMsgXmd<Sha256> as ExpandMsg<SecurityBytes>>::expand_message(parts, dst, length)
        .map_err(|_| INVALID)?
        .fill_bytes(out)
        .map_err(|_| INVALID)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tagged_hash_is_two_copies_of_the_tag_digest_then_the_message() {
        let tag = sha256(&[b"TapTweak"]);
        assert_eq!(bip340_tagged("TapTweak", &[b"a", b"b"]), sha256(&[&tag, &tag, b"ab"]));
    }

    #[test]
    fn parts_are_concatenated() {
        assert_eq!(sha512(&[b"ab", b"c"]), sha512(&[b"a", b"bc"]));
    }
}
