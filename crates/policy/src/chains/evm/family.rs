//! The implementation of [`ChainFamily`] for Ethereum and other EVM chains.

use super::address;
#[cfg(feature = "ethereum")]
use super::decoder;
use super::message::EvmMessages;
use crate::address::AddressError;
use crate::chains::family::{ChainFamily, Decoded, FamilyInfo, WalletRef};
use crate::chains::hooks::{ContractCalls, MessageFormat};
use crate::chains::refusal::DecodeError;
use crate::chains::types::{Address, Chain, Coin, Family, Kind, Misspelt, Selector};
use crate::digest::keccak256;
use crate::transaction::{AssembleError, Refusal, Scheme};

pub(in crate::chains) struct Evm;

impl ChainFamily for Evm {
    fn info(&self) -> &'static FamilyInfo {
        &FamilyInfo {
            family: Family::Ethereum,
            prefix: "ethereum",
            name: "Ethereum",
            article: "an",
            payload: "an Ethereum transaction",
            address_networks: &["ethereum:1"],
            schemes: &[Scheme::Ecdsa],
            kinds: &[
                Kind::ContractCall,
                Kind::Erc20Approve,
                Kind::Erc20Transfer,
                Kind::Message,
                Kind::Transfer,
                Kind::TypedData,
            ],
            has_replacements: true,
            always_has_conflict_key: true,
            owns_child_keys: false,
            hash_is_signature: false,
        }
    }

    fn parse_network(&self, name: &str) -> Option<Chain> {
        name.parse().ok().filter(|id: &u64| *id > 0 && id.to_string() == name).map(Chain::Ethereum)
    }

    /// The coins of other EVM chains are not known here, but all have 18 decimals.
    fn coin(&self, chain: Chain) -> Coin {
        let name = if chain == Chain::Ethereum(1) { "ETH" } else { Coin::UNNAMED };
        Coin { decimals: 18, name, base_unit: "wei" }
    }

    fn parse_address(&self, text: &str) -> Option<Address> {
        address::from_digits(text.strip_prefix("0x")?)
    }

    fn correct_address(&self, text: &str) -> Option<Misspelt<Address>> {
        address::correct(text)
    }

    #[cfg(feature = "ethereum")]
    fn address_of(
        &self,
        _: Chain,
        scheme: Scheme,
        public_key: &[u8],
    ) -> Result<Address, AddressError> {
        if scheme != Scheme::Ecdsa {
            return Err(AddressError::Scheme);
        }
        let point = crate::chains::secp256k1::point(public_key)?.serialize_uncompressed();
        let raw = point.get(1..).ok_or(AddressError::Key)?;
        Ok(Address::Ethereum(alloy_primitives::Address::from_raw_public_key(raw).into_array()))
    }

    #[cfg(not(feature = "ethereum"))]
    fn address_of(&self, _: Chain, _: Scheme, _: &[u8]) -> Result<Address, AddressError> {
        Err(AddressError::Chain)
    }

    #[cfg(feature = "ethereum")]
    fn decode(&self, wallet: &WalletRef<'_>, raw: &[u8]) -> Result<Decoded, DecodeError> {
        use crate::transaction::{Remarks, Transfer};

        let Chain::Ethereum(chain_id) = wallet.chain else {
            return Err(Refusal::Key.into());
        };
        let key = wallet.public_key(Scheme::Ecdsa)?;
        let transaction = decoder::decode(raw, chain_id, &key, wallet.path)?;
        // A zero transfer to oneself cancels the pending transaction with the same nonce.
        let cancels = transaction.transfers.iter().all(Transfer::is_empty);
        let purpose = if cancels { None } else { decoder::purpose(raw) };
        Ok(Decoded { transaction, remarks: Remarks { purpose, ..Remarks::default() } })
    }

    #[cfg(not(feature = "ethereum"))]
    fn decode(&self, wallet: &WalletRef<'_>, _: &[u8]) -> Result<Decoded, DecodeError> {
        wallet.public_key(Scheme::Ecdsa)?;
        Err(super::decoder::Refusal.into())
    }

    #[cfg(feature = "ethereum")]
    fn is_underpriced_replacement(&self, old: &[u8], new: &[u8]) -> bool {
        decoder::replacement::is_underpriced(old, new)
    }

    #[cfg(feature = "ethereum")]
    fn assemble(
        &self,
        wallet: &WalletRef<'_>,
        raw: &[u8],
        signatures: &[Vec<u8>],
    ) -> Result<Vec<u8>, AssembleError> {
        decoder::assemble(raw, crate::chains::family::single_signature(signatures)?)
    }

    #[cfg(not(feature = "ethereum"))]
    fn assemble(
        &self,
        wallet: &WalletRef<'_>,
        _: &[u8],
        _: &[Vec<u8>],
    ) -> Result<Vec<u8>, AssembleError> {
        Ok(wallet.public_key(Scheme::Ecdsa).and(Err(super::decoder::Refusal.into()))?)
    }

    fn transaction_hash(&self, signed: &[u8]) -> Option<String> {
        (!signed.is_empty()).then(|| format!("0x{}", hex::encode(keccak256(signed))))
    }

    /// A transaction names its chain id (EIP-155).
    fn shares_transactions(&self, one: Chain, other: Chain) -> bool {
        one == other
    }

    fn messages(&self) -> Option<&dyn MessageFormat> {
        Some(&EvmMessages)
    }

    fn contracts(&self) -> Option<&dyn ContractCalls> {
        Some(self)
    }
}

impl ContractCalls for Evm {
    #[cfg(feature = "ethereum")]
    fn is_decoded(&self, contract: &Address, selector: Selector) -> bool {
        matches!(contract, Address::Ethereum(at) if decoder::is_understood(*at, selector.0))
    }

    /// Without the decoder, treats every call as decoded, so no `contract_call` rule can name it.
    #[cfg(not(feature = "ethereum"))]
    fn is_decoded(&self, _: &Address, _: Selector) -> bool {
        true
    }

    fn is_null(&self, address: &Address) -> bool {
        *address == Address::Ethereum([0; 20])
    }
}
