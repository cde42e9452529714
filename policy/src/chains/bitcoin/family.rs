//! Bitcoin's implementation of [`ChainFamily`].
//!
//! A family is a group of chains with one transaction format, and the rest of the crate reaches
//! their decoder and addresses through it. Without the feature `bitcoin`, chain names still parse
//! but every transaction is refused.

use super::address::{BitcoinAddress, BitcoinScript};
#[cfg(feature = "bitcoin")]
use super::decoder;
use super::message::Bip322;
use crate::chains::address::AddressError;
use crate::chains::family::{ChainFamily, Decoded, FamilyInfo, WalletRef};
use crate::chains::hooks::MessageFormat;
use crate::chains::refusal::DecodeError;
use crate::chains::transaction::{AssembleError, Scheme};
use crate::chains::types::{Address, Chain, Coin, Family, Kind, Network, SpellingError};

pub(in crate::chains) struct Bitcoin;

impl ChainFamily for Bitcoin {
    fn info(&self) -> &'static FamilyInfo {
        &FamilyInfo {
            family: Family::Bitcoin,
            prefix: "bitcoin",
            name: "Bitcoin",
            article: "a",
            payload: "a PSBT",
            address_networks: &["bitcoin:mainnet", "bitcoin:testnet", "bitcoin:regtest"],
            schemes: &[Scheme::Bip340, Scheme::Ecdsa],
            kinds: &[Kind::Message, Kind::Transfer],
            has_replacements: true,
            always_has_conflict_key: true,
            owns_child_keys: true,
            hash_is_signature: false,
        }
    }

    fn parse_network(&self, name: &str) -> Option<Chain> {
        // `Network` has no variant for testnet4. Its addresses and transactions are
        // those of testnet3, so the two are one chain here.
        let name = if name == "testnet4" { Network::Testnet.as_str() } else { name };
        Network::ALL.into_iter().find(|network| network.as_str() == name).map(Chain::Bitcoin)
    }

    fn coin(&self, _: Chain) -> Coin {
        Coin { decimals: 8, name: "BTC", base_unit: "satoshi" }
    }

    fn parse_address(&self, text: &str) -> Option<Address> {
        BitcoinAddress::read(text).map(Address::Bitcoin)
    }

    /// The bech32 checksum is the same in either case, so a match proves the characters right.
    fn correct_address(&self, text: &str) -> Option<SpellingError<Address>> {
        let lower = text.to_ascii_lowercase();
        self.parse_address(&lower)
            .filter(|address| address.to_string() == lower)
            .map(SpellingError::Case)
    }

    fn is_on_network(&self, address: &Address, chain: Chain) -> bool {
        matches!((address, chain), (Address::Bitcoin(address), Chain::Bitcoin(network))
            if BitcoinAddress::new(network, *address.script()) == *address)
    }

    #[cfg(feature = "bitcoin")]
    fn address_of(
        &self,
        chain: Chain,
        scheme: Scheme,
        public_key: &[u8],
    ) -> Result<Address, AddressError> {
        let (Chain::Bitcoin(network), Scheme::Bip340 | Scheme::Ecdsa) = (chain, scheme) else {
            return Err(AddressError::Scheme);
        };
        let script = crate::chains::secp256k1::output(scheme, public_key)?;
        Ok(Address::Bitcoin(BitcoinAddress::new(network, script)))
    }

    #[cfg(not(feature = "bitcoin"))]
    fn address_of(&self, _: Chain, _: Scheme, _: &[u8]) -> Result<Address, AddressError> {
        Err(AddressError::Chain)
    }

    /// P2PKH and P2WPKH outputs hold the same hash of a public key.
    fn same_key_address(&self, address: &Address, chain: Chain) -> Option<Address> {
        let (Address::Bitcoin(address), Chain::Bitcoin(network)) = (address, chain) else {
            return None;
        };
        let script = match *address.script() {
            BitcoinScript::P2pkh(hash) => BitcoinScript::P2wpkh(hash),
            BitcoinScript::P2wpkh(hash) => BitcoinScript::P2pkh(hash),
            BitcoinScript::P2sh(_) | BitcoinScript::P2tr(_) | BitcoinScript::P2wsh(_) => {
                return None;
            }
        };
        Some(Address::Bitcoin(BitcoinAddress::new(network, script)))
    }

    #[cfg(feature = "bitcoin")]
    fn decode(&self, wallet: &WalletRef<'_>, raw: &[u8]) -> Result<Decoded, DecodeError> {
        let decoder::Plan { transaction, remarks, .. } = plan(wallet, raw)?;
        Ok(Decoded { transaction, remarks })
    }

    #[cfg(not(feature = "bitcoin"))]
    fn decode(&self, wallet: &WalletRef<'_>, _: &[u8]) -> Result<Decoded, DecodeError> {
        network_and_scheme(wallet)?;
        Err(super::decoder::BitcoinRefusal.into())
    }

    #[cfg(feature = "bitcoin")]
    fn assemble(
        &self,
        wallet: &WalletRef<'_>,
        raw: &[u8],
        signatures: &[Vec<u8>],
    ) -> Result<Vec<u8>, AssembleError> {
        plan(wallet, raw)?.assemble(signatures)
    }

    #[cfg(not(feature = "bitcoin"))]
    fn assemble(
        &self,
        wallet: &WalletRef<'_>,
        _: &[u8],
        _: &[Vec<u8>],
    ) -> Result<Vec<u8>, AssembleError> {
        Ok(network_and_scheme(wallet).and(Err(super::decoder::BitcoinRefusal.into()))?)
    }

    #[cfg(feature = "bitcoin")]
    fn transaction_hash(&self, signed: &[u8]) -> Option<String> {
        let transaction: bitcoin::Transaction = bitcoin::consensus::deserialize(signed).ok()?;
        Some(transaction.compute_txid().to_string())
    }

    #[cfg(not(feature = "bitcoin"))]
    fn transaction_hash(&self, _: &[u8]) -> Option<String> {
        None
    }

    #[cfg(feature = "bitcoin")]
    fn split_advice(&self, raw: &[u8]) -> Option<String> {
        decoder::split_advice(raw)
    }

    #[cfg(feature = "bitcoin")]
    fn transfers(&self) -> Option<&dyn crate::chains::attempts::TransferSupport> {
        Some(&decoder::attempt::BitcoinTransfers)
    }

    fn messages(&self) -> Option<&dyn MessageFormat> {
        Some(&Bip322)
    }
}

fn network_and_scheme(wallet: &WalletRef<'_>) -> Result<(Network, Scheme), DecodeError> {
    match (wallet.chain, wallet.keys.scheme()) {
        (Chain::Bitcoin(network), Some(scheme @ (Scheme::Bip340 | Scheme::Ecdsa))) => {
            Ok((network, scheme))
        }
        _ => Err(DecodeError::Key),
    }
}

#[cfg(feature = "bitcoin")]
fn plan(wallet: &WalletRef<'_>, raw: &[u8]) -> Result<decoder::Plan, DecodeError> {
    let (network, scheme) = network_and_scheme(wallet)?;
    decoder::plan(raw, network, scheme, wallet)
}
