//! The addresses of all chains. They compare by all their bytes, never by a prefix.

use core::fmt;

use super::{Chain, ChainError, Family};
use crate::chains::bitcoin::address::BitcoinAddress;
use crate::chains::evm::address::checksummed;
use crate::chains::families;

/// The longest text of an address. Longer input is rejected before any decoding.
pub(super) const MAX_TEXT: usize = 90;

/// An address, or on Solana any account. Each has one canonical text, which
/// [`Display`](fmt::Display) writes and [`parse`](Self::parse) reads.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Address {
    /// A Bitcoin address.
    Bitcoin(BitcoinAddress),
    /// An Ethereum account: 20 bytes, shown in hexadecimal digits with the case of EIP-55.
    Ethereum([u8; 20]),
    /// A Solana account: 32 bytes, shown in base58.
    Solana([u8; 32]),
    /// An address of a family that is added through a cargo feature.
    Extension(crate::chains::extension::ExtensionAddress),
}

impl Address {
    /// Returns the Solana account with these 32 bytes.
    #[must_use]
    pub const fn from_bytes(bytes: [u8; 32]) -> Self {
        Self::Solana(bytes)
    }

    /// The 32 bytes of a Solana account.
    #[must_use]
    pub const fn solana(&self) -> Option<&[u8; 32]> {
        match self {
            Self::Solana(bytes) => Some(bytes),
            _ => None,
        }
    }

    /// Parses the canonical text of an address.
    ///
    /// # Errors
    /// [`ChainError::BadAddress`] for any other text, a wrong checksum and upper-case bech32
    /// included.
    pub fn parse(text: &str) -> Result<Self, ChainError> {
        if text.len() > MAX_TEXT {
            return Err(ChainError::BadAddress);
        }
        // Requiring the canonical text enforces the letter case of EIP-55 and of bech32.
        let mut candidates = families().filter_map(|family| family.parse_address(text));
        candidates.find(|address| address.to_string() == text).ok_or(ChainError::BadAddress)
    }

    /// Returns whether the address is valid on the chain.
    #[must_use]
    pub fn is_on(&self, chain: Chain) -> bool {
        self.family() == chain.family() && chain.implementation().is_on_network(self, chain)
    }

    /// Returns whether the address's hash or key is all zeros, so that nobody controls it.
    #[cfg(not(quorate_node_only))]
    pub(crate) fn is_zero(&self) -> bool {
        use crate::chains::bitcoin::address::BitcoinScript::{P2pkh, P2sh, P2tr, P2wpkh, P2wsh};
        use crate::chains::family_of_address;

        match self {
            Self::Bitcoin(address) => match address.script() {
                P2pkh(hash) | P2sh(hash) | P2wpkh(hash) => *hash == [0; 20],
                P2tr(bytes) | P2wsh(bytes) => *bytes == [0; 32],
            },
            Self::Solana(bytes) => *bytes == [0; 32],
            _ => family_of_address(self).contracts().is_some_and(|hook| hook.is_null(self)),
        }
    }

    pub(crate) const fn family(&self) -> Family {
        match self {
            Self::Bitcoin(_) => Family::Bitcoin,
            Self::Ethereum(_) => Family::Ethereum,
            Self::Solana(_) => Family::Solana,
            Self::Extension(address) => address.family.family(),
        }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Bitcoin(address) => write!(f, "{address}"),
            Self::Ethereum(bytes) => write!(f, "0x{}", checksummed(bytes)),
            Self::Solana(bytes) => f.write_str(&super::base58::encode(bytes)),
            Self::Extension(address) => write!(f, "{address}"),
        }
    }
}

impl fmt::Debug for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Address({self})")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chains::bitcoin::address::BitcoinScript;

    proptest::proptest! {
        #[test]
        fn eip_55_case_matches_alloy(account: [u8; 20]) {
            let theirs = alloy_primitives::Address::from(account).to_checksum(None);
            assert_eq!(Address::Ethereum(account).to_string(), theirs);
        }
    }

    /// Addresses of every type and network, with the chains on which they are valid.
    const GOOD: [(&str, &[&str]); 11] = [
        ("11111111111111111111111111111111", &["solana:devnet", "solana:mainnet"]),
        ("0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed", &["ethereum:1", "ethereum:31337"]),
        ("1BvBMSEYstWetqTFn5Au4m4GFg7xJaNVN2", &["bitcoin:mainnet"]),
        ("3J98t1WpEZ73CNmQviecrnyiWrnqRhWNLy", &["bitcoin:mainnet"]),
        ("bc1qw508d6qejxtdg4y5r3zarvary0c5xw7kv8f3t4", &["bitcoin:mainnet"]),
        ("bc1p5cyxnuxmeuwuvkwfem96lqzszd02n6xdcjrs20cac6yqjjwudpxqkedrcr", &["bitcoin:mainnet"]),
        ("bc1qrp33g0q5c5txsp9arysrx4k6zdkfs4nce4xj0gdcccefvpysxf3qccfmv3", &["bitcoin:mainnet"]),
        (
            "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn",
            &["bitcoin:testnet", "bitcoin:signet", "bitcoin:regtest"],
        ),
        (
            "2MzQwSSnBHWHqSAqtTVQ6v47XtaisrJa1Vc",
            &["bitcoin:testnet", "bitcoin:signet", "bitcoin:regtest"],
        ),
        ("tb1qw508d6qejxtdg4y5r3zarvary0c5xw7kxpjzsx", &["bitcoin:testnet", "bitcoin:signet"]),
        ("bcrt1qw508d6qejxtdg4y5r3zarvary0c5xw7kygt080", &["bitcoin:regtest"]),
    ];

    #[test]
    fn addresses_round_trip_and_know_their_chains() {
        let all: [&str; 8] = [
            "solana:devnet",
            "solana:mainnet",
            "ethereum:1",
            "ethereum:31337",
            "bitcoin:mainnet",
            "bitcoin:testnet",
            "bitcoin:signet",
            "bitcoin:regtest",
        ];
        for (text, chains) in GOOD {
            let address = Address::parse(text).unwrap_or_else(|e| panic!("{text}: {e}"));
            assert_eq!(address.to_string(), text);
            for chain in all {
                let expected = chains.contains(&chain);
                assert_eq!(
                    address.is_on(Chain::parse(chain).unwrap()),
                    expected,
                    "{text} on {chain}"
                );
            }
            if let Address::Bitcoin(address) = address {
                let script = address.script().to_script();
                assert_eq!(BitcoinScript::read(&script), Some(*address.script()));
            }
        }
    }

    #[test]
    fn a104_only_the_canonical_text_of_an_address_parses() {
        let system = "11111111111111111111111111111111";
        assert_eq!(Address::parse(system), Ok(Address::from_bytes([0; 32])));
        let long = "1".repeat(33);
        let huge = "z".repeat(4096);
        for text in [
            "",
            "1111111111111111111111111111111",
            &long,
            &huge,
            "0OIl",
            // Ethereum: no checksum, a wrong one, too short, too long.
            "0x5aaeb6053f3e94c9b9a09f33669435e7ef1beaed",
            "0x5AAEB6053F3E94C9B9A09F33669435E7EF1BEAED",
            "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAeD",
            "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeA",
            "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed00",
            "5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed",
            // Bitcoin: upper case, a wrong checksum, bech32 for taproot, an unknown witness
            // version.
            "BC1QW508D6QEJXTDG4Y5R3ZARVARY0C5XW7KV8F3T4",
            "bc1qw508d6qejxtdg4y5r3zarvary0c5xw7kv8f3t5",
            "bc1p5cyxnuxmeuwuvkwfem96lqzszd02n6xdcjrs20cac6yqjjwudpxqkedrcs",
            "bc1zw508d6qejxtdg4y5r3zarvaryvaxxpcs",
            "1BvBMSEYstWetqTFn5Au4m4GFg7xJaNVN3",
        ] {
            assert_eq!(Address::parse(text), Err(ChainError::BadAddress), "{text:?}");
        }
    }
}
