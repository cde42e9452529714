//! The text form of EVM addresses (EIP-55 and EIP-1191).

use crate::base::digest::keccak256;
use crate::chains::types::{Address, SpellingError};

/// Returns the digits in EIP-55 case: a letter is upper case where the hash of the digits has a
/// nibble of 8 or more.
pub(in crate::chains) fn checksummed(account: &[u8; 20]) -> String {
    cased_by_hash("", account)
}

/// Returns the digits in the case of EIP-1191, whose hash also covers the chain id.
#[cfg(not(quorate_node_only))]
pub(in crate::chains) fn checksummed_on(chain_id: u64, account: &[u8; 20]) -> String {
    cased_by_hash(&format!("{chain_id}0x"), account)
}

fn cased_by_hash(prefix: &str, account: &[u8; 20]) -> String {
    let digits = hex::encode(account);
    let hash = hex::encode(keccak256(format!("{prefix}{digits}").as_bytes()));
    let cased = |(digit, of_hash): (char, char)| match of_hash {
        '0'..='7' => digit,
        _ => digit.to_ascii_uppercase(),
    };
    digits.chars().zip(hash.chars()).map(cased).collect()
}

/// Decodes 40 hexadecimal digits in any case.
pub(super) fn from_digits(digits: &str) -> Option<Address> {
    let mut bytes = [0; 20];
    hex::decode_to_slice(digits, &mut bytes).ok().map(|()| Address::Ethereum(bytes))
}

/// Returns the error, with the correct spelling, for a text that has the digits of an address but
/// not its EIP-55 case. Mixed case that fails the checksum suggests a mistyped digit.
pub(super) fn correct(text: &str) -> Option<SpellingError<Address>> {
    let digits = text.strip_prefix("0x").or_else(|| text.strip_prefix("0X"))?;
    let right = from_digits(digits)?;
    let has = |is: fn(&u8) -> bool| digits.bytes().any(|digit| is(&digit));
    let mixed = has(u8::is_ascii_lowercase) && has(u8::is_ascii_uppercase);
    Some(if mixed && !right.to_string().ends_with(digits) {
        SpellingError::Checksum(right)
    } else {
        SpellingError::Case(right)
    })
}
