//! Tron: TRX, TRC-20 tokens, contract calls, staking, votes, resource delegation and signed texts.
//!
//! A request holds the protobuf message `Transaction.raw`. Its SHA-256 is both the signed digest
//! and the transaction's id. See `docs/reference/chains/tron.md`.
//!
//! A family is a group of chains with one transaction format, and the rest of the crate reaches
//! their decoder and addresses through it. Tron is an *extension* family: a cargo feature adds it,
//! and `ID` identifies it inside the `Extension` variants of the enums.

mod address;
mod attempt;
mod call;
mod contract;
mod decoder;
mod error;
mod fee;
mod formats;
mod message;
mod protobuf;
mod transaction;

use super::address::AddressError;
use super::attempts::TransferSupport;
use super::extension::asset::TokenStandard;
use super::extension::kind::KindInfo;
use super::extension::{Extension, ExtensionId};
use super::family::{ChainFamily, Decoded, FamilyInfo, WalletRef, single_signature};
use super::hooks::{ContractCalls, FileFormats, MessageFormat, Syntax, Validity};
use super::refusal::DecodeError;
use super::transaction::{AssembleError, Scheme};
use super::types::{Address, Chain, Coin, Family, Kind, Selector};

const ID: ExtensionId = ExtensionId::new(&Tron);
const NETWORKS: [&str; 3] = ["mainnet", "nile", "shasta"];
const TRX: Coin = Coin { decimals: 6, name: "TRX", base_unit: "sun" };
const TRC20: TokenStandard = TokenStandard { number: 1, prefix: "trc20" };

const RESOURCE_DELEGATION: Kind = KindInfo::new("resource_delegation", Kind::Stake, None).kind();
const TRC20_APPROVE: Kind = KindInfo::new("trc20_approve", Kind::Erc20Approve, Some(TRC20)).kind();
const TRC20_TRANSFER: Kind =
    KindInfo::new("trc20_transfer", Kind::Erc20Transfer, Some(TRC20)).kind();

/// The maximum time from a transaction's inclusion to its expiration (java-tron,
/// `MAXIMUM_TIME_UNTIL_EXPIRATION`).
const MAX_LIFETIME_MS: u64 = 24 * 60 * 60 * 1000;

static INFO: FamilyInfo = FamilyInfo {
    family: ID.family(),
    prefix: "tron",
    name: "Tron",
    article: "a",
    payload: "a Tron transaction",
    address_networks: &["tron:mainnet"],
    schemes: &[Scheme::Ecdsa],
    kinds: &[
        Kind::ContractCall,
        Kind::Message,
        Kind::OwnAccount,
        Kind::Stake,
        Kind::Transfer,
        RESOURCE_DELEGATION,
        TRC20_APPROVE,
        TRC20_TRANSFER,
    ],
    has_replacements: false,
    always_has_conflict_key: false,
    owns_child_keys: false,
    hash_is_signature: false,
};

pub(super) struct Tron;

impl Extension for Tron {
    fn format_address(&self, bytes: &[u8]) -> String {
        address::format(bytes)
    }

    fn token_standard(&self) -> Option<TokenStandard> {
        Some(TRC20)
    }
}

impl ChainFamily for Tron {
    fn info(&self) -> &'static FamilyInfo {
        &INFO
    }

    fn parse_network(&self, name: &str) -> Option<Chain> {
        NETWORKS.into_iter().find(|network| *network == name).map(|network| ID.chain(network))
    }

    fn coin(&self, _: Chain) -> Coin {
        TRX
    }

    fn parse_address(&self, text: &str) -> Option<Address> {
        address::parse(text)
    }

    fn address_of(&self, _: Chain, scheme: Scheme, key: &[u8]) -> Result<Address, AddressError> {
        address::of_key(scheme, key)
    }

    /// A key has the same 20 bytes as its account on EVM chains.
    fn same_key_address(&self, address: &Address, _: Chain) -> Option<Address> {
        address::account_of(address).map(Address::Ethereum)
    }

    fn decode(&self, wallet: &WalletRef<'_>, raw: &[u8]) -> Result<Decoded, DecodeError> {
        decoder::decode(wallet, raw)
    }

    fn assemble(
        &self,
        _: &WalletRef<'_>,
        raw: &[u8],
        signatures: &[Vec<u8>],
    ) -> Result<Vec<u8>, AssembleError> {
        let signature = transaction::encode_signature(single_signature(signatures)?)?;
        Ok(transaction::signed(raw, &signature))
    }

    fn transaction_hash(&self, signed: &[u8]) -> Option<String> {
        let (raw, _) = transaction::split(signed).filter(|(_, is_signed)| *is_signed)?;
        Some(transaction::id(raw))
    }

    /// Tron's contracts verify typed data and texts that an EVM wallet signs, such as permits.
    fn accepts_signatures_of(&self, other: Family) -> bool {
        other == Family::Ethereum
    }

    fn validity(&self, raw: &[u8]) -> Option<Validity> {
        let until_ms = transaction::RawTransaction::parse(raw).ok()?.expiration_ms;
        Some(Validity { from_ms: until_ms.saturating_sub(MAX_LIFETIME_MS), until_ms })
    }

    fn has_fee_allowance(&self) -> bool {
        true
    }

    fn has_memos(&self) -> bool {
        true
    }

    fn syntax(&self) -> Option<Syntax> {
        Some(Syntax {
            chain: "\"tron:mainnet|nile|shasta\"",
            address: "T and 33 characters of base58 (Tron)",
            asset: "\"trc20:<contract address>\"",
        })
    }

    fn file_formats(&self) -> Option<&dyn FileFormats> {
        Some(&formats::TronFormats)
    }

    fn transfers(&self) -> Option<&dyn TransferSupport> {
        Some(&attempt::TronTransfers)
    }

    fn messages(&self) -> Option<&dyn MessageFormat> {
        Some(&message::TronMessages)
    }

    fn contracts(&self) -> Option<&dyn ContractCalls> {
        Some(self)
    }
}

impl ContractCalls for Tron {
    fn is_decoded(&self, _: &Address, selector: Selector) -> bool {
        call::is_token_function(selector.0)
    }

    fn address_from(&self, account: [u8; 20]) -> Address {
        address::from_account(account)
    }

    fn is_null(&self, address: &Address) -> bool {
        address::account_of(address) == Some([0; 20])
    }
}
