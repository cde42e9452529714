//! Conversion of Bitcoin addresses from and to text and output scripts.

use core::fmt;
use core::str::FromStr;

use bitcoin::address::NetworkUnchecked;
use bitcoin::{Network as BitcoinNetwork, Script, ScriptBuf};

use super::{BitcoinAddress, BitcoinScript, Prefix};
use crate::chains::types::Network;

impl BitcoinAddress {
    pub(in crate::chains::bitcoin) fn read(text: &str) -> Option<Self> {
        let unchecked = bitcoin::Address::<NetworkUnchecked>::from_str(text).ok()?;
        let network = [
            (BitcoinNetwork::Bitcoin, Network::Mainnet),
            (BitcoinNetwork::Testnet, Network::Testnet),
            (BitcoinNetwork::Regtest, Network::Regtest),
        ]
        .into_iter()
        .find(|(network, _)| unchecked.is_valid_for_network(*network))?
        .1;
        let script = BitcoinScript::read(&unchecked.assume_checked().script_pubkey())?;
        Some(Self::new(network, script))
    }
}

/// Returns whether a text is a valid SegWit address of any version.
#[cfg(not(quorate_node_only))]
pub(super) fn is_witness_program(text: &str) -> bool {
    let address = bitcoin::Address::<NetworkUnchecked>::from_str(text);
    address.is_ok_and(|address| address.assume_checked().witness_program().is_some())
}

impl BitcoinScript {
    /// Classifies an output script. Returns `None` if it has no address.
    #[must_use]
    pub fn read(script: &Script) -> Option<Self> {
        let bytes = script.as_bytes();
        // Each range is the hash or key, without the opcodes around it and its length byte.
        let slice = |from: usize, to: usize| bytes.get(from..to);
        if script.is_p2wpkh() {
            slice(2, 22)?.try_into().ok().map(Self::P2wpkh)
        } else if script.is_p2tr() {
            slice(2, 34)?.try_into().ok().map(Self::P2tr)
        } else if script.is_p2wsh() {
            slice(2, 34)?.try_into().ok().map(Self::P2wsh)
        } else if script.is_p2pkh() {
            slice(3, 23)?.try_into().ok().map(Self::P2pkh)
        } else if script.is_p2sh() {
            slice(2, 22)?.try_into().ok().map(Self::P2sh)
        } else {
            None
        }
    }

    /// Returns the output script.
    #[must_use]
    pub fn to_script(self) -> ScriptBuf {
        // The opcodes are 0x76 `DUP`, 0xa9 `HASH160`, 0x88 `EQUALVERIFY`, 0xac `CHECKSIG` and 0x87
        // `EQUAL`. 0 and 0x51 are witness versions 0 and 1; 20 and 32 push that many bytes.
        let parts: (&[u8], &[u8], &[u8]) = match &self {
            Self::P2pkh(hash) => (&[0x76, 0xa9, 20], hash, &[0x88, 0xac]),
            Self::P2sh(hash) => (&[0xa9, 20], hash, &[0x87]),
            Self::P2tr(key) => (&[0x51, 32], key, &[]),
            Self::P2wpkh(hash) => (&[0, 20], hash, &[]),
            Self::P2wsh(hash) => (&[0, 32], hash, &[]),
        };
        ScriptBuf::from_bytes([parts.0, parts.1, parts.2].concat())
    }
}

impl fmt::Display for BitcoinAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let network = match self.prefix {
            Prefix::Mainnet => BitcoinNetwork::Bitcoin,
            Prefix::Regtest => BitcoinNetwork::Regtest,
            Prefix::Tests => BitcoinNetwork::Testnet,
        };
        match bitcoin::Address::from_script(&self.script.to_script(), network) {
            Ok(address) => write!(f, "{address}"),
            // Not reached: all five script types have an address, as taproot keys are not
            // validated.
            Err(_) => write!(f, "script {}", self.script.to_script().to_hex_string()),
        }
    }
}
