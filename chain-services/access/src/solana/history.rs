//! Finds the transaction that created a transfer's marker, the account that lets only one of its
//! attempts pay. The transaction history may be incomplete.

use ed25519_dalek::{Signature, VerifyingKey};
use quorate_policy::chain::Address;
use serde::{Deserialize, de::IgnoredAny};
use serde_json::{Value, json};

use super::node::{ANY_VERSION, FINALIZED};
use crate::{
    driver::{AttemptRecord, Job},
    rpc::{Endpoint, RpcError},
};

/// A finalized transaction that names the marker.
#[derive(Deserialize)]
pub(super) struct Entry {
    pub(super) signature: String,
    pub(super) slot: u64,
    #[serde(deserialize_with = "Option::deserialize")]
    err: Option<IgnoredAny>,
}

/// The newest successful transactions that name a marker, up to 1,000.
pub(super) struct MarkerHistory<'a> {
    endpoint: &'a Endpoint,
    sender: Address,
    marker: Address,
    /// Newest first.
    entries: Vec<Entry>,
}

/// A transaction's effect on the marker.
struct Effect {
    lamports_before: u64,
    lamports_after: u64,
    /// Whether the sender paid the fee, as it does for every attempt.
    is_own: bool,
}

impl<'a> MarkerHistory<'a> {
    pub(super) async fn read(
        endpoint: &'a Endpoint,
        sender: Address,
        marker: Address,
    ) -> Result<Self, RpcError> {
        let params = json!([marker.to_string(), {"commitment": FINALIZED}]);
        let mut entries: Vec<Entry> = endpoint.call("getSignaturesForAddress", params).await?;
        entries.retain(|entry| entry.err.is_none());
        Ok(Self { endpoint, sender, marker, entries })
    }

    /// Returns the attempt that paid, in any round. The coordinator may have withheld its signature.
    pub(super) fn payment<'j>(&self, job: &'j Job) -> Option<(&Entry, &'j AttemptRecord)> {
        let key = VerifyingKey::from_bytes(self.sender.solana()?).ok()?;
        self.entries.iter().rev().find_map(|entry| {
            let mut bytes = [0; 64];
            bs58::decode(&entry.signature).onto(&mut bytes).ok()?;
            let signature = Signature::from_bytes(&bytes);
            let mut attempts = job.attempts.iter().chain(&job.earlier_attempts);
            let attempt = attempts
                .find(|attempt| key.verify_strict(&attempt.transaction, &signature).is_ok());
            Some((entry, attempt?.as_ref()))
        })
    }

    /// Returns the transaction in which somebody else funded the empty marker.
    ///
    /// Anybody can name the marker in a transaction without funding it. Its balance never falls
    /// before it is reclaimed, so a binary search skips those.
    pub(super) async fn third_party_funding(&self) -> Result<Option<&Entry>, RpcError> {
        let mut rest = self.entries.as_slice();
        while let Some((newer, [entry, older @ ..])) = rest.split_at_checked(rest.len() / 2) {
            rest = match self.effect(entry).await? {
                Some(Effect { lamports_after: 0, .. }) => newer,
                Some(Effect { lamports_before: 0, is_own: false, .. }) => return Ok(Some(entry)),
                Some(Effect { lamports_before: 0, is_own: true, .. }) | None => break,
                Some(_) => older,
            };
        }
        Ok(None)
    }

    /// Returns `None` if the endpoint has pruned the transaction, or its answer is incomplete.
    async fn effect(&self, entry: &Entry) -> Result<Option<Effect>, RpcError> {
        // This encoding lists the accounts from lookup tables too.
        let config = json!({
            "commitment": FINALIZED,
            "encoding": "jsonParsed",
            "maxSupportedTransactionVersion": ANY_VERSION,
        });
        let found: Value =
            self.endpoint.call("getTransaction", json!([entry.signature, config])).await?;
        Ok(self.parse_effect(&found))
    }

    fn parse_effect(&self, found: &Value) -> Option<Effect> {
        let list = |path| found.pointer(path)?.as_array();
        let address = |key: &Value| {
            let address = Address::parse(key.get("pubkey")?.as_str()?).ok();
            address.filter(|address| address.solana().is_some())
        };
        let keys = list("/transaction/message/accountKeys")?;
        let keys: Vec<Address> = keys.iter().map(address).collect::<Option<_>>()?;
        let index = keys.iter().position(|key| *key == self.marker)?;
        let lamports =
            |path| list(path).filter(|balances| balances.len() == keys.len())?.get(index)?.as_u64();
        Some(Effect {
            lamports_before: lamports("/meta/preBalances")?,
            lamports_after: lamports("/meta/postBalances")?,
            is_own: *keys.first()? == self.sender,
        })
    }
}
