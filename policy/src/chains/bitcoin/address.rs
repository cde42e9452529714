//! Bitcoin addresses and the output scripts that they stand for.

#[cfg_attr(not(feature = "bitcoin"), path = "address/absent.rs")]
mod script;

use core::fmt;

use crate::chains::types::Network;

/// A Bitcoin address: an output script and a network prefix.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BitcoinAddress {
    prefix: Prefix,
    script: BitcoinScript,
}

/// The address prefix. Some networks share one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Prefix {
    Mainnet,
    /// `bcrt1…`
    Regtest,
    /// `tb1…`, and the base58 addresses of every network but the main one.
    Tests,
}

/// The output script types that have an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum BitcoinScript {
    /// Pay to public key hash.
    P2pkh([u8; 20]),
    /// Pay to script hash.
    P2sh([u8; 20]),
    /// Pay to taproot output key.
    P2tr([u8; 32]),
    /// Pay to witness public key hash.
    P2wpkh([u8; 20]),
    /// Pay to witness script hash.
    P2wsh([u8; 32]),
}

impl BitcoinAddress {
    /// Returns the address of a script on a network.
    #[must_use]
    pub const fn new(network: Network, script: BitcoinScript) -> Self {
        let bech32 = matches!(
            script,
            BitcoinScript::P2tr(_) | BitcoinScript::P2wpkh(_) | BitcoinScript::P2wsh(_)
        );
        let prefix = match network {
            Network::Mainnet => Prefix::Mainnet,
            Network::Regtest if bech32 => Prefix::Regtest,
            Network::Regtest | Network::Signet | Network::Testnet => Prefix::Tests,
        };
        Self { prefix, script }
    }

    /// Returns the script that the address pays.
    #[must_use]
    pub const fn script(&self) -> &BitcoinScript {
        &self.script
    }
}

impl fmt::Debug for BitcoinAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "BitcoinAddress({self})")
    }
}

/// Names the type of a Bitcoin payment instruction that cannot be paid.
#[cfg(not(quorate_node_only))]
pub(crate) fn unsupported_type(text: &str) -> Option<&'static str> {
    let text = text.to_ascii_lowercase();
    let starts = |prefixes: &[&str]| prefixes.iter().any(|prefix| text.starts_with(prefix));
    if starts(&["sp1q", "tsp1q", "sprt1q"]) {
        Some("a silent payment address (BIP 352)")
    } else if starts(&["lnbc", "lntb", "lno1", "lnurl1"]) {
        Some("a Lightning invoice or offer")
    } else if script::is_witness_program(&text) {
        Some("a Bitcoin address of a future SegWit version or an anchor (BIP 350)")
    } else {
        None
    }
}
