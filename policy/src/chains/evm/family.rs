//! The implementation of [`ChainFamily`] for Ethereum and other EVM chains.
//!
//! A family is a group of chains with one transaction format, and the rest of the crate reaches
//! their decoder and addresses through it. Without the feature `ethereum`, names and addresses
//! still parse but every transaction is refused.

#[cfg(feature = "ethereum")]
use super::decoder;
use super::message::EvmMessages;
use super::{address, networks};
use crate::base::digest::keccak256;
use crate::chains::address::AddressError;
use crate::chains::family::{ChainFamily, Decoded, FamilyInfo, WalletRef};
use crate::chains::hooks::{ContractCalls, MessageFormat};
use crate::chains::refusal::DecodeError;
use crate::chains::transaction::{AssembleError, Scheme};
use crate::chains::types::{Address, Chain, Coin, Family, Kind, Selector, SpellingError};

/// The ids of local development chains and of well-known public test networks.
const TEST_NETWORKS: [u64; 18] = [
    97, 300, 1287, 1301, 1337, 17_000, 31_337, 43_113, 44_787, 59_141, 80_002, 84_532, 421_614,
    534_351, 560_048, 11_142_220, 11_155_111, 11_155_420,
];

pub(in crate::chains) struct Evm;

/// Returns the id of one of this family's chains.
pub(super) const fn chain_id(chain: Chain) -> u64 {
    if let Chain::Ethereum(id) = chain { id } else { 0 }
}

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
            // `Stake` is left out so that a wallet's `transfer` does not imply it. A deposit can top
            // up a third party's validator, so a wallet must name that kind itself.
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

    /// Stored policies and version 1 of the summary name only Ethereum's coin. All have 18 decimals.
    fn coin(&self, chain: Chain) -> Coin {
        let name = if chain == Chain::Ethereum(1) { "ETH" } else { Coin::UNNAMED };
        Coin { decimals: 18, name, base_unit: "wei" }
    }

    fn network_name(&self, chain: Chain) -> String {
        networks::name(chain_id(chain))
    }

    fn coin_symbol(&self, chain: Chain) -> &'static str {
        networks::coin(chain_id(chain))
    }

    fn parse_address(&self, text: &str) -> Option<Address> {
        address::from_digits(text.strip_prefix("0x")?)
    }

    fn correct_address(&self, text: &str) -> Option<SpellingError<Address>> {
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
        decoder::decode_for(wallet, raw)
    }

    #[cfg(not(feature = "ethereum"))]
    fn decode(&self, wallet: &WalletRef<'_>, _: &[u8]) -> Result<Decoded, DecodeError> {
        wallet.public_key(Scheme::Ecdsa)?;
        Err(super::decoder::EvmRefusal.into())
    }

    #[cfg(feature = "ethereum")]
    fn is_underpriced_replacement(&self, old: &[u8], new: &[u8]) -> bool {
        decoder::replacement::is_underpriced(old, new)
    }

    #[cfg(feature = "ethereum")]
    fn assemble(
        &self,
        _: &WalletRef<'_>,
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
        Ok(wallet.public_key(Scheme::Ecdsa).and(Err(super::decoder::EvmRefusal.into()))?)
    }

    fn transaction_hash(&self, signed: &[u8]) -> Option<String> {
        (!signed.is_empty()).then(|| format!("0x{}", hex::encode(keccak256(signed))))
    }

    /// A transaction names its chain id (EIP-155).
    fn shares_transactions(&self, chain: Chain, other: Chain) -> bool {
        chain == other
    }

    fn is_known_test_network(&self, chain: Chain) -> bool {
        TEST_NETWORKS.contains(&chain_id(chain))
    }

    #[cfg(feature = "ethereum")]
    fn transfers(&self) -> Option<&dyn crate::chains::attempts::TransferSupport> {
        Some(&decoder::attempt::EvmTransfers)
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
        matches!(contract, Address::Ethereum(at) if super::calls::token::is_understood(*at, selector.0))
    }

    /// Without the decoder, treats every call as decoded, so no `contract_call` rule can name it.
    #[cfg(not(feature = "ethereum"))]
    fn is_decoded(&self, _: &Address, _: Selector) -> bool {
        true
    }

    fn address_from(&self, account: [u8; 20]) -> Address {
        Address::Ethereum(account)
    }

    fn built_in_function(
        &self,
        chain: Chain,
        contract: &Address,
        selector: Selector,
    ) -> Option<&'static str> {
        super::built_in_function(chain, contract, selector)
    }

    #[cfg(feature = "ethereum")]
    fn coin_token(&self, chain: Chain) -> Option<crate::chains::types::Asset> {
        let Chain::Ethereum(id) = chain else { return None };
        crate::chains::token_at(Address::Ethereum(super::calls::coin_contract(id)?.address))
    }

    fn decodes_embedded_calls(&self) -> bool {
        true
    }

    fn has_no_selectors(&self, contract: &Address) -> bool {
        super::is_withdrawal_request_contract(contract)
    }

    fn is_null(&self, address: &Address) -> bool {
        *address == Address::Ethereum([0; 20])
    }
}
