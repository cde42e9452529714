//! Checks the signature counters of passkeys when fresh assertions arrive.
//!
//! A counter that does not increase indicates a cloned authenticator. Nodes cannot check this,
//! because they verify a statement repeatedly, long afterwards and in any order. They need no
//! counter against replay, since the challenge identifies what is signed.

use quorate_coordinator_store::failure::from_store;
use quorate_policy::{
    approval::Decision,
    intent::SignedIntent,
    passkey::{Assertion, Passkey},
    statement::{SignedStatement, Statement, batch::challenge_of},
    transfers::initiation::authorization,
};
use quorate_proto::v1::{Failure, FailureCode};

use super::Governance;
use crate::clock;

impl Governance {
    /// Records the counter of a verified, fresh assertion, such as a sign-in. The latest assertion
    /// may be repeated.
    ///
    /// # Errors
    /// `REPLAYED` if the counter has not increased.
    pub(crate) async fn record_sign_count(
        &self,
        passkey: &Passkey,
        assertion: &Assertion,
    ) -> Result<(), Failure> {
        self.advance_sign_count(passkey, assertion, None).await
    }

    /// Records the counter of the passkey that has authorized a new transfer, if one has.
    ///
    /// # Errors
    /// `REPLAYED` if the counter has not increased.
    pub(in crate::engine) async fn record_initiator_sign_count(
        &self,
        signed: &SignedIntent,
    ) -> Result<(), Failure> {
        match authorization(self.policy()?.document(), signed) {
            Some((passkey, assertion)) => self.record_sign_count(&passkey, &assertion).await,
            None => Ok(()),
        }
    }

    /// Records the counters of the statements signed by an enrolled passkey. Does not check whether
    /// a statement is authorised. The approvals of a batch repeat one assertion.
    ///
    /// # Errors
    /// `REPLAYED` if a counter has not increased.
    pub(in crate::engine) async fn record_sign_counts(
        &self,
        statements: &[SignedStatement],
    ) -> Result<(), Failure> {
        for signed in statements {
            let Some((passkey, assertion)) = self.verified_assertion(signed) else {
                continue;
            };

            let recorded = match signed.statement() {
                Statement::Approval(vote) if vote.decision == Decision::Approve => {
                    self.record_sign_count(&passkey, &assertion).await
                }
                // If a clone has advanced the counter, the owner is behind and must still be able
                // to reject, cancel, freeze and suspend.
                Statement::Approval(_)
                | Statement::Cancel(_)
                | Statement::Freeze(_)
                | Statement::Suspend(_) => continue,
                // A quorum's statements are collected over hours, while their signers keep using
                // their passkeys.
                collected => {
                    let issued_ms = Some(collected.common().issued_ms);
                    self.advance_sign_count(&passkey, &assertion, issued_ms).await
                }
            };

            recorded.map_err(|mut failure| {
                failure.message =
                    format!("{} of {}: {}", signed.credential(), signed.person(), failure.message);
                failure
            })?;
        }
        Ok(())
    }

    /// Verifies a statement's assertion. A forged one must not advance a counter, or anyone could
    /// lock a passkey out.
    fn verified_assertion(&self, signed: &SignedStatement) -> Option<(Passkey, Assertion)> {
        let assertion = signed.assertion()?;
        let policy = self.policy().ok()?;
        let (_, key) = policy.document().enrolled(signed.person(), signed.credential())?;
        let passkey = key.passkey()?;
        passkey.verify(&challenge_of(signed)?, &assertion).ok()?;
        Some((passkey, assertion))
    }

    async fn advance_sign_count(
        &self,
        passkey: &Passkey,
        assertion: &Assertion,
        issued_ms: Option<u64>,
    ) -> Result<(), Failure> {
        let step = self.store.advance_sign_count(
            passkey.clone(),
            assertion.clone(),
            issued_ms,
            clock::now_ms(),
        );
        if step.await.map_err(from_store)? {
            return Ok(());
        }

        let count = assertion.sign_count();
        tracing::warn!(count, "a passkey's signature counter did not increase");
        let message = format!(
            "the sign counter in authenticator_data is {count}, which is not above the passkey's previous value"
        );
        Err(Failure::new(FailureCode::Replayed, message).hint(
            "sign again; if that is refused too, the passkey may have been copied: suspend it",
        ))
    }
}
