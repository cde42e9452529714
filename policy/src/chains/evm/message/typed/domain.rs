//! The domain of EIP-712 typed data: the chain and the contract to which a signature is bound.

use super::{Struct, Value};
use crate::base::amount::Amount;
use crate::chains::message::MessageRefusal;

/// The name of the domain in which zkSync's transactions of type 113 are signed.
const ZKSYNC: &str = "zkSync";

/// The way in which a domain names the wallet's chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::chains::evm::message) enum ChainBinding {
    /// In `chainId`.
    ChainId,
    /// In `salt`, as the bridged tokens of Polygon do.
    Salt,
    /// Not at all.
    None,
}

/// A domain that a rule can name, and that is not for another chain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::chains::evm::message) struct Domain {
    pub(in crate::chains::evm::message) name: Option<String>,
    pub(in crate::chains::evm::message) contract: Option<[u8; 20]>,
    pub(in crate::chains::evm::message) chain: ChainBinding,
    pub(super) fields: Struct,
}

impl Domain {
    pub(super) fn read(fields: Struct, chain_id: u64) -> Result<Self, MessageRefusal> {
        // A salt that fits 64 bits is read as a chain id, because a random salt is never this small.
        let salt = fields.bytes("salt").and_then(|salt| salt.try_into().ok());
        let salt =
            salt.map(Amount::from_be_bytes).filter(|salt| salt.to_u64().is_some_and(|id| id > 0));
        let chain = match (fields.amount("chainId"), salt) {
            (Some(got), _) | (None, Some(got)) if got != Amount::from_u64(chain_id) => {
                return Err(MessageRefusal::ChainId { expected: chain_id, got: got.to_string() });
            }
            (Some(_), _) => ChainBinding::ChainId,
            (None, Some(_)) => ChainBinding::Salt,
            (None, None) => ChainBinding::None,
        };

        let name = match fields.get("name") {
            Some(Value::Text(name)) if !name.is_empty() => Some(name.clone()),
            _ => None,
        };
        let domain = Self { name, contract: fields.account("verifyingContract"), chain, fields };

        if domain.contract.is_none() && domain.name.as_deref() == Some(ZKSYNC) {
            return Err(MessageRefusal::Domain(
                "is that of a zkSync transaction (type 113), which is not supported; send an EIP-1559 transaction (type 2) instead",
            ));
        }
        if domain.name.is_none() && !domain.is_standard() {
            return Err(MessageRefusal::Domain(
                "has no name, and lacks a chain id or a verifying contract, so no rule could allow it",
            ));
        }
        Ok(domain)
    }

    /// Returns whether it has both `chainId` and `verifyingContract`.
    pub(in crate::chains::evm::message) fn is_standard(&self) -> bool {
        self.chain == ChainBinding::ChainId && self.contract.is_some()
    }

    /// Renders what a domain without `chainId` or `verifyingContract` leaves open.
    pub(super) fn warnings(&self) -> impl Iterator<Item = String> {
        let contract = self.contract.is_none().then_some(
            "the signature is bound to no contract: every service or contract that uses this domain accepts it",
        );
        let chain = match self.chain {
            ChainBinding::ChainId => None,
            ChainBinding::Salt => Some(
                "the signature is bound to the wallet's chain by the salt, which is its chain id",
            ),
            ChainBinding::None => {
                Some("the signature is bound to no chain: it is valid on every chain")
            }
        };
        contract.into_iter().chain(chain).map(str::to_owned)
    }
}
