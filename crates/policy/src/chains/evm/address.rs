//! The text form of EVM addresses (EIP-55).

use crate::digest::keccak256;

/// EIP-55: a letter is a capital where the hash of the digits has a high one.
pub(in crate::chains) fn checksummed(account: &[u8; 20]) -> String {
    let digits = hex::encode(account);
    let hash = hex::encode(keccak256(digits.as_bytes()));
    let cased = |(digit, of_hash): (char, char)| match of_hash {
        '0'..='7' => digit,
        _ => digit.to_ascii_uppercase(),
    };
    digits.chars().zip(hash.chars()).map(cased).collect()
}
