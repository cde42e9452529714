//! Base58 for 32-byte addresses. A Solana payment formats some thirty addresses on its way through
//! the cluster, and `bs58`, which divides byte by byte, takes ten times as long.

use ruint::aliases::U256;

const ALPHABET: &[u8; 58] = b"123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz";

/// The number of digits that fit into a machine word.
const WORD_DIGITS: u32 = 10;

/// Encodes an address, with one `1` for each leading zero byte.
pub(super) fn encode(address: &[u8; 32]) -> String {
    let mut digits = Vec::with_capacity(64);
    for mut word in U256::from_be_bytes(*address).to_base_le(58_u64.pow(WORD_DIGITS)) {
        for _ in 0..WORD_DIGITS {
            digits.push(usize::try_from(word % 58).unwrap_or_default());
            word /= 58;
        }
    }

    let zeros = address.iter().take_while(|byte| **byte == 0).map(|_| 0);
    let digits = zeros.chain(digits.into_iter().rev().skip_while(|digit| *digit == 0));
    let mut text = String::with_capacity(44);
    text.extend(digits.filter_map(|digit| ALPHABET.get(digit).copied().map(char::from)));
    text
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn agrees_with_bs58(mut address: [u8; 32], zeros in 0..=32_usize, is_full: bool) {
            if is_full {
                address.fill(0xff);
            }
            address[..zeros].fill(0);
            prop_assert_eq!(super::encode(&address), bs58::encode(address).into_string());
        }
    }
}
