//! Finds the transactions and messages of a batch, and checks that its items sign exactly those.

use std::collections::BTreeMap;
use std::slice;

use bitcoin::hex::DisplayHex as _;
use quorate_core::party::channel::{Item, Scheme};
use quorate_policy::amount::Amount;
use quorate_policy::chain::{Asset, Chain, Family, Kind};
use quorate_policy::conflict::ConflictKey;
use quorate_policy::spending::{Spending, SpendingError};
use quorate_policy::transaction::{self, Transaction, Transfer};
use quorate_policy::{ethereum, message};

use super::keys::{BatchKeys, are_same};
use super::{Refusal, Reviewer, UncheckedParts, declined};
use crate::SigningBatch;

/// The start of the preimage of typed data (EIP-712).
const TYPED_DATA: [u8; 2] = [0x19, 0x01];
/// The type of EIP-7702 transactions.
const DELEGATING_TYPE: u8 = 4;

/// One transaction or message, as far as it is decoded.
pub(super) struct Payload {
    pub(super) chain: Chain,
    pub(super) lines: Vec<String>,
    pub(super) transfers: Vec<Transfer>,
    pub(super) totals: BTreeMap<Asset, Amount>,
    /// The hash of an EVM transaction's chain, sender and nonce.
    pub(super) conflict_key: Option<[u8; 32]>,
    /// The reason why it may spend more than its charges.
    pub(super) unknown: Option<String>,
    pub(super) unchecked: UncheckedParts,
}

impl Reviewer {
    /// Decodes every item of a batch.
    pub(super) fn payloads_of(&self, batch: SigningBatch<'_>) -> Result<Vec<Payload>, Refusal> {
        let (keys, items) = (&BatchKeys::new(batch.public), batch.items);
        let first = items.first().ok_or_else(|| declined("the batch is empty; add an item"))?;
        if items.iter().any(|item| item.scheme != first.scheme) {
            return Err(declined("the batch mixes signature schemes; send one batch for each"));
        }
        let (family, context) = (family_of(first.scheme)?, batch.context);

        // Where a preimage holds only hashes, the context is the payload of all items.
        let is_typed = |item: &Item| item.preimage.starts_with(&TYPED_DATA);
        let path = match family {
            Family::Bitcoin if !message::is_text(family, context) => self.bitcoin_path.as_slice(),
            Family::Bitcoin => first.path.indices(),
            Family::Ethereum if items.iter().any(is_typed) => first.path.indices(),
            // A hook that is shown the context must be able to trust it.
            _ if !context.is_empty() => {
                return Err(declined("these items do not sign the context; leave it empty"));
            }
            _ => {
                let decode = |item: &Item| {
                    let path = item.path.indices();
                    self.payload(family, &item.preimage, (keys, path), slice::from_ref(item))
                };
                return items.iter().map(decode).collect();
            }
        };
        if context.is_empty() {
            return Err(declined(
                "the batch has no context; send its PSBT or its typed data there",
            ));
        }
        Ok(vec![self.payload(family, context, (keys, path), items)?])
    }

    /// Decodes the payload that `items` claim to sign.
    fn payload(
        &self,
        family: Family,
        raw: &[u8],
        (keys, path): (&BatchKeys<'_>, &[u32]),
        items: &[Item],
    ) -> Result<Payload, Refusal> {
        // An authorisation does not reveal its signer's path, so it may be one of this wallet's.
        if family == Family::Ethereum && raw.first() == Some(&DELEGATING_TYPE) {
            return Err(declined("EIP-7702 transactions are not signed; use type 2 (EIP-1559)"));
        }

        let mut chain = self.listed_chain(|chain| chain.family() == family).ok_or_else(|| {
            declined(format!("the server lists no {family:?} chain; ask its operator to add one"))
        })?;
        let mut counted = self.assets.count(chain, raw, keys, path);
        if let Some(id) = counted.as_ref().err().and_then(other_chain_id) {
            let named = id.parse().ok().map(Chain::Ethereum);
            chain = self.listed_chain(|chain| Some(chain) == named).ok_or_else(|| {
                declined(format!("the server does not list chain id {id}; use a listed chain"))
            })?;
            counted = self.assets.count(chain, raw, keys, path);
        }

        match counted {
            Ok(spending) => self.check(chain, spending, items),
            Err(error) if is_unknown_solana_message(&error) => Ok(Payload {
                chain,
                lines: Vec::new(),
                transfers: Vec::new(),
                totals: BTreeMap::new(),
                conflict_key: None,
                unknown: Some(error.to_string()),
                unchecked: UncheckedParts { has_unknown_effect: true, ..UncheckedParts::default() },
            }),
            Err(error) if self.refers_call_suffixes && has_malformed_arguments(&error) => {
                let counted = self.assets.count_with_suffix(chain, raw, keys, path);
                let (spending, suffix) = counted.ok_or_else(|| declined(&error))?;

                let mut payload = self.check(chain, spending, items)?;
                payload
                    .lines
                    .push(format!("{} unchecked bytes follow the arguments", suffix.len()));
                payload.unknown.get_or_insert_with(|| error.to_string());
                payload.unchecked.call_suffix = Some(suffix.to_lower_hex_string());
                Ok(payload)
            }
            Err(error) => Err(declined(error)),
        }
    }

    fn check(&self, chain: Chain, spending: Spending, items: &[Item]) -> Result<Payload, Refusal> {
        let Spending { transaction, totals, has_unknown_effect } = spending;
        if !are_same(items, &transaction.tasks) {
            return Err(declined(
                "the items differ from the signatures that the payload needs; send exactly those, with their own context",
            ));
        }
        if !self.signs_texts && transaction.transfers.iter().any(|it| it.kind == Kind::Message) {
            return Err(declined("the server does not sign texts; ask its operator to allow them"));
        }

        let mut unknown = has_unknown_effect.then(|| {
            "the server cannot count this contract call or typed data; use a transfer, an approval or a permit".to_owned()
        });
        let mut unchecked = UncheckedParts { has_unknown_effect, ..UncheckedParts::default() };

        // Every payload has a total of the coin. A token's zero may be the id of an NFT.
        let spent = totals.iter().filter(|total| *total != (&Asset::Native, &Amount::ZERO));
        for (asset, _) in spent.filter(|(asset, _)| !self.positions.contains_key(&(chain, **asset)))
        {
            let reason = format!(
                "the server has no limit for asset {asset} on {chain}; ask its operator to add one"
            );
            if !self.refers_unlisted_assets {
                return Err(declined(reason));
            }
            unknown.get_or_insert(reason);
            unchecked.unlisted_assets.push(asset.to_string());
        }

        let conflict_key = match transaction.conflicts.as_slice() {
            [nonce @ ConflictKey::Nonce { .. }] => Some(nonce.digest()),
            _ => None,
        };
        let Transaction { rendering: lines, transfers, .. } = transaction;
        Ok(Payload { chain, lines, transfers, totals, conflict_key, unknown, unchecked })
    }

    fn listed_chain(&self, is_wanted: impl Fn(Chain) -> bool) -> Option<Chain> {
        self.positions.keys().map(|(chain, _)| *chain).find(|chain| is_wanted(*chain))
    }
}

fn family_of(scheme: Scheme) -> Result<Family, Refusal> {
    match scheme {
        Scheme::EcdsaDoubleSha256 | Scheme::TaprootKeyPath { merkle_root: None } => {
            Ok(Family::Bitcoin)
        }
        Scheme::EcdsaKeccak256 => Ok(Family::Ethereum),
        Scheme::Ed25519 => Ok(Family::Solana),
        _ => Err(declined(
            "the server cannot decode this signature scheme; sign for an EVM chain, Solana, P2WPKH, or Taproot without scripts",
        )),
    }
}

/// Returns the chain id that a payload names, if it was refused for that.
fn other_chain_id(error: &SpendingError) -> Option<String> {
    let SpendingError::Refused(error) = error else { return None };
    match error {
        transaction::DecodeError::Ethereum(ethereum::EvmRefusal::ChainId { got, .. }) => {
            Some(got.to_string())
        }
        transaction::DecodeError::Message(message::MessageRefusal::ChainId { got, .. }) => {
            Some(got.clone())
        }
        _ => None,
    }
}

fn has_malformed_arguments(error: &SpendingError) -> bool {
    let SpendingError::Refused(error) = error else { return false };
    matches!(error, transaction::DecodeError::Ethereum(refusal) if refusal.concerns_arguments())
}

/// Returns whether the decoder has stopped at accounts or instructions that it cannot interpret.
fn is_unknown_solana_message(error: &SpendingError) -> bool {
    let SpendingError::Refused(error) = error else { return false };
    matches!(error, transaction::DecodeError::Solana(refusal) if refusal.has_unknown_effect())
}
