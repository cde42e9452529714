//! The text form of Solana addresses: 32 bytes in base58.

use crate::chain::Address;

pub(in crate::chains) fn parse(text: &str) -> Option<Address> {
    // 32 bytes take at most 44 characters.
    if text.len() > 44 {
        return None;
    }
    let mut bytes = [0; 32];
    match bs58::decode(text).onto(&mut bytes) {
        Ok(32) => Some(Address::Solana(bytes)),
        _ => None,
    }
}
