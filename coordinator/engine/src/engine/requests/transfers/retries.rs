//! Names the conflict key that a retry must show to its approvers.
//!
//! A *round* is a transfer's *attempts* (transactions to sign) that share a *conflict key*, such as
//! a nonce, so the chain confirms at most one. A *retry* asks approvers to allow another round. It
//! names the key, so that they can check on the chain that it has not paid.

use quorate_coordinator_store::transfer_machine::TransferRecord;
use quorate_policy::{intent::SignedIntent, payload::RoundKey};
use quorate_proto::{convert::wallet_keys::PackageKeys, v1::Failure};

use crate::engine::requests::Requests;

impl Requests {
    /// Returns the conflict key of the round that a retry or an ending would name. Returns `None` if
    /// the round has no attempt that the policy can decode; it can then be neither retried nor ended.
    pub(crate) async fn round_key(
        &self,
        transfer: &TransferRecord,
    ) -> Result<Option<RoundKey>, Failure> {
        // The first attempt of a round fixes its conflict key.
        let round = transfer.round_in_question();
        let first = transfer.attempts.iter().find(|attempt| attempt.round == round);
        let Some(first) = first else { return Ok(None) };
        let record = self.record(first.id).await?;
        let policy = self.governance.policy()?;

        let Ok(attempt) = SignedIntent::decode(&record.status.signed_intent) else {
            return Ok(None);
        };
        let Some(key) = self.key_lifecycle.keys().of_intent(&transfer.signed) else {
            return Ok(None);
        };
        let keys = PackageKeys(&key.package);
        Ok(RoundKey::of_attempt(policy.document(), &keys, attempt.intent(), &transfer.signed))
    }
}
