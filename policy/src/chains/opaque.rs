//! Opaque messages: bytes for any other chain or purpose, which are signed without being decoded.
//!
//! A request holds [`PREFIX`] and the whole message, and its chain names the scheme. No amount or
//! recipient is known, so the key must serve no other family. See `docs/reference/chains/opaque.md`.
//!
//! A *family* is a group of chains with one transaction format. This one is an *extension*: a cargo
//! feature adds it, and `ID` identifies it inside `Chain` and `Address`.

mod message;

use self::message::OpaqueMessages;
use super::address::AddressError;
use super::extension::kind::KindInfo;
use super::extension::{Extension, ExtensionId};
use super::family::{ChainFamily, Decoded, FamilyInfo, WalletRef};
use super::hooks::{MessageFormat, Syntax};
use super::refusal::DecodeError;
use super::transaction::{AssembleError, Scheme};
use super::types::{Address, Chain, Coin, Kind};

const ID: ExtensionId = ExtensionId::new(&Opaque);
const ADDRESS_PREFIX: &str = "opaque_";
const OPAQUE_MESSAGE: Kind = KindInfo::new("opaque_message", Kind::Message, None).kind();

/// No other family has a transaction or message that starts with a zero byte.
const PREFIX: &[u8] = b"\0quorate/opaque/v1\0";

static INFO: FamilyInfo = FamilyInfo {
    family: ID.family(),
    prefix: "opaque",
    name: "Opaque",
    article: "an",
    payload: "an opaque message",
    address_networks: &["opaque:ed25519", "opaque:ecdsa"],
    schemes: &[Scheme::Ed25519, Scheme::Ecdsa],
    kinds: &[OPAQUE_MESSAGE],
    has_replacements: false,
    always_has_conflict_key: false,
    owns_child_keys: false,
    hash_is_signature: false,
};

pub(super) struct Opaque;

/// Returns the scheme whose public keys have this encoding. A compressed SEC 1 point starts with 2
/// or 3.
const fn scheme_of(public_key: &[u8]) -> Option<Scheme> {
    match (public_key.len(), public_key.first()) {
        (32, _) => Some(Scheme::Ed25519),
        (33, Some(2 | 3)) => Some(Scheme::Ecdsa),
        _ => None,
    }
}

/// Returns the refusal of a payload that does not start with `PREFIX`.
fn unframed() -> DecodeError {
    let reason = "an opaque wallet takes only a framed message; submit it with `quorate request submit` or a client's function for opaque messages";
    DecodeError::Extension(reason.to_owned())
}

impl Extension for Opaque {
    fn format_address(&self, bytes: &[u8]) -> String {
        format!("{ADDRESS_PREFIX}{}", hex::encode(bytes))
    }
}

impl ChainFamily for Opaque {
    fn info(&self) -> &'static FamilyInfo {
        &INFO
    }

    fn parse_network(&self, name: &str) -> Option<Chain> {
        let scheme = INFO.schemes.iter().find(|scheme| scheme.as_str() == name)?;
        Some(ID.chain(scheme.as_str()))
    }

    fn coin(&self, _: Chain) -> Coin {
        Coin { decimals: 0, name: Coin::UNNAMED, base_unit: "units" }
    }

    fn network_name(&self, chain: Chain) -> String {
        chain.to_string()
    }

    fn parse_address(&self, text: &str) -> Option<Address> {
        let key = hex::decode(text.strip_prefix(ADDRESS_PREFIX)?).ok()?;
        scheme_of(&key).and_then(|_| ID.address(&key))
    }

    /// The address is the public key, from which each chain's own tools derive theirs.
    fn address_of(
        &self,
        chain: Chain,
        scheme: Scheme,
        key: &[u8],
    ) -> Result<Address, AddressError> {
        if self.parse_network(scheme.as_str()) != Some(chain) {
            return Err(AddressError::Scheme);
        }
        if scheme_of(key) != Some(scheme) {
            return Err(AddressError::Key);
        }
        ID.address(key).ok_or(AddressError::Key)
    }

    fn decode(&self, wallet: &WalletRef<'_>, _: &[u8]) -> Result<Decoded, DecodeError> {
        wallet.address()?;
        Err(unframed())
    }

    fn assemble(
        &self,
        _: &WalletRef<'_>,
        _: &[u8],
        _: &[Vec<u8>],
    ) -> Result<Vec<u8>, AssembleError> {
        Err(unframed().into())
    }

    fn transaction_hash(&self, _: &[u8]) -> Option<String> {
        None
    }

    fn decodes_effects(&self) -> bool {
        false
    }

    fn syntax(&self) -> Option<Syntax> {
        Some(Syntax {
            chain: "\"opaque:ed25519|ecdsa\"",
            address: "opaque_ and a public key in hexadecimal",
            asset: "",
        })
    }

    fn messages(&self) -> Option<&dyn MessageFormat> {
        Some(&OpaqueMessages)
    }
}
