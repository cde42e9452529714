//! Parses addresses and assets that people have typed, and suggests corrections.
//!
//! Each address has one canonical text ([`Address::parse`]). If the input differs from it only in
//! letter case, the error gives the canonical text, with a warning if the case suggests a typing
//! error.

use core::fmt::Display;

use super::address::MAX_TEXT;
use super::{Address, Asset, ChainError};
use crate::chains::families;

/// Error of parsing an address or asset, with the canonical text if that is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SpellingError<T: Display> {
    /// The case is wrong but carries no checksum: a single-case Ethereum address, or upper-case
    /// bech32 as in QR codes.
    #[error("only the case of the letters is wrong; write {0}")]
    Case(T),
    /// The mixed case fails the EIP-55 checksum, as it would after a mistyped digit.
    #[error(
        "upper and lower case do not match the digits (the checksum of EIP-55), as after a typing error; take the address from its source once more, and write {0} only if every digit of it is right"
    )]
    Checksum(T),
    /// The text is not an address or asset in any case.
    #[error(transparent)]
    Unknown(#[from] ChainError),
}

impl Address {
    /// Like [`parse`](Self::parse), with an error that helps a person correct the text.
    ///
    /// # Errors
    /// [`SpellingError`], with the canonical text if there is one.
    pub fn read(text: &str) -> Result<Self, SpellingError<Self>> {
        let unknown = match Self::parse(text) {
            Ok(address) => return Ok(address),
            Err(unknown) => SpellingError::Unknown(unknown),
        };
        if text.len() > MAX_TEXT {
            return Err(unknown);
        }
        Err(families().find_map(|family| family.correct_address(text)).unwrap_or(unknown))
    }
}

impl Asset {
    /// Like [`parse`](Self::parse), with an error that helps a person correct the text.
    ///
    /// # Errors
    /// [`SpellingError`], with the canonical text if there is one.
    pub fn read(text: &str) -> Result<Self, SpellingError<Self>> {
        let unknown = match Self::parse(text) {
            Ok(asset) => return Ok(asset),
            Err(unknown) => unknown,
        };

        let erc20 = |canonical| match canonical {
            Address::Ethereum(contract) => Some(Self::Erc20(contract)),
            _ => None,
        };
        let correction = match text.strip_prefix("erc20:").map(Address::read) {
            Some(Err(SpellingError::Case(canonical))) => erc20(canonical).map(SpellingError::Case),
            Some(Err(SpellingError::Checksum(canonical))) => {
                erc20(canonical).map(SpellingError::Checksum)
            }
            _ => None,
        };
        Err(correction.unwrap_or(SpellingError::Unknown(unknown)))
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    /// EIP-55's first example.
    const RIGHT: &str = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";

    #[test]
    fn a_wrong_case_is_corrected() {
        let upper = RIGHT.to_uppercase();
        for (text, canonical) in [
            (RIGHT.to_lowercase(), RIGHT),
            (upper.replacen("0X", "0x", 1), RIGHT),
            (upper, RIGHT),
            (RIGHT.replacen("0x", "0X", 1), RIGHT),
            // BIP 173 and BIP 350 write their examples in upper case, too.
            (
                "BC1QW508D6QEJXTDG4Y5R3ZARVARY0C5XW7KV8F3T4".to_owned(),
                "bc1qw508d6qejxtdg4y5r3zarvary0c5xw7kv8f3t4",
            ),
            (
                "Tb1qW508D6QEJXTDG4Y5R3ZARVARY0C5XW7KXPJZSX".to_owned(),
                "tb1qw508d6qejxtdg4y5r3zarvary0c5xw7kxpjzsx",
            ),
        ] {
            let canonical = Address::parse(canonical).unwrap();
            assert_eq!(Address::read(&text), Err(SpellingError::Case(canonical)), "{text}");
            let said = Address::read(&text).unwrap_err().to_string();
            assert!(said.ends_with(&format!("write {canonical}")), "{said}");
        }
        assert_eq!(Address::read(RIGHT), Address::parse(RIGHT).map_err(SpellingError::Unknown));
    }

    #[test]
    fn a_failed_checksum_warns_of_a_typing_error() {
        // One digit changed, and one letter in the other case.
        for text in [
            "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAee",
            "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAeD",
        ] {
            let correction = Address::read(text).unwrap_err();
            assert_matches!(correction, SpellingError::Checksum(_), "{text}");
            let said = correction.to_string();
            let (warning, advice) = said.split_once("0x").unwrap();
            assert!(warning.contains("typing error") && advice.contains("only if"));
        }
    }

    #[test]
    fn other_texts_get_no_correction() {
        let long = "0x".to_owned() + &"a".repeat(4096);
        for text in [
            "",
            "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeA",
            "BC1QW508D6QEJXTDG4Y5R3ZARVARY0C5XW7KV8F3T5",
            // Case is part of base58: this is another address, or none.
            "1bvbmseystwetqtfn5au4m4gfg7xjanvn2",
            &long,
        ] {
            let error = Err(SpellingError::Unknown(ChainError::BadAddress));
            assert_eq!(Address::read(text), error, "{text}");
        }
    }

    #[test]
    fn assets_are_corrected_with_their_contracts() {
        let canonical = Asset::parse(&format!("erc20:{RIGHT}")).unwrap();
        let lower = format!("erc20:{}", RIGHT.to_lowercase());
        assert_eq!(Asset::read(&lower), Err(SpellingError::Case(canonical)));
        let said = Asset::read(&lower).unwrap_err().to_string();
        assert!(said.ends_with(&format!("write erc20:{RIGHT}")), "{said}");
        let typo = lower.replacen("aaeb", "aAeb", 1);
        assert_eq!(Asset::read(&typo), Err(SpellingError::Checksum(canonical)));
        for text in ["Native", "erc20:", "erc20:BC1QW508D6QEJXTDG4Y5R3ZARVARY0C5XW7KV8F3T4"] {
            let error = Err(SpellingError::Unknown(ChainError::BadAsset));
            assert_eq!(Asset::read(text), error, "{text}");
        }
    }
}
