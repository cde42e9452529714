//! Names the conflict key that a retry must show to its approvers.
//!
//! A *round* is a transfer's *attempts* (transactions to sign) that share a *conflict key*, such as
//! a nonce, so the chain confirms at most one. A *retry* asks approvers to allow another round. It
//! names the key, so that they can check on the chain that it has not paid. An *unverified* retry,
//! the only kind that older nodes can read, names none.

use quorate_coordinator_store::transfer_machine::TransferRecord;
use quorate_policy::{
    intent::SignedIntent,
    internal::transfers::{RetryIntent, RoundKey},
};
use quorate_proto::{
    convert::wallet_keys::PackageKeys,
    v1::{Failure, FailureCode},
    versions,
};

use crate::engine::requests::Requests;

impl Requests {
    /// Returns the conflict key of a transfer's current round. Returns `None`, so that clients send
    /// an unverified retry, if the round has no attempt that the policy can decode or if a node
    /// could not read the key.
    ///
    /// # Errors
    /// `UNAVAILABLE`.
    pub(crate) async fn round_key(
        &self,
        transfer: &TransferRecord,
    ) -> Result<Option<RoundKey>, Failure> {
        if !self.nodes_read_conflict_keys() {
            return Ok(None);
        }

        // The first attempt of a round fixes its conflict key.
        let first = transfer.attempts.iter().find(|attempt| attempt.round == transfer.round());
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

    /// Refuses a retry that a connected node could not read. Any other intent passes.
    ///
    /// # Errors
    /// `VERSION`.
    pub(super) fn check_retry_support(&self, signed: &SignedIntent) -> Result<(), Failure> {
        let retry = RetryIntent::decode(&signed.intent().raw_tx);
        let names_key = retry.is_ok_and(|retry| retry.conflict_key.is_some());
        if names_key && !self.nodes_read_conflict_keys() {
            let message = "a node's build cannot read a retry that names a conflict key";
            return Err(Failure::new(FailureCode::Version, message)
                .hint("upgrade every node, then request the retry again"));
        }
        Ok(())
    }

    /// Returns whether every connected node can read a retry that names a conflict key. Absent
    /// nodes do not count, or one that is down would make every retry unverified.
    fn nodes_read_conflict_keys(&self) -> bool {
        self.links.all().iter().all(|link| link.version() >= versions::CLOSING)
    }
}
