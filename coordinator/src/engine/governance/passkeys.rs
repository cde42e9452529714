//! Sign counters of passkeys, checked where fresh answers come in.
//!
//! A counter that does not rise is a sign of a copied authenticator. Nodes cannot judge that: they verify a statement many times, long
//! after, and in any order. Against replay they need no counter, since the challenge names one statement.

use quorate_policy::{
    approval::Decision,
    passkey::{Assertion, Passkey},
    statement::{SignedStatement, Statement, signed_hash},
};
use quorate_proto::v1::{Failure, FailureCode};

use super::Governance;
use crate::{clock, error::from_store};

impl Governance {
    /// Notes the counter of a verified answer that was given just now, as for a sign-in. The latest answer may come again.
    ///
    /// # Errors
    /// `REPLAYED` if the counter has not risen.
    pub(crate) async fn note_sign_count(
        &self,
        passkey: &Passkey,
        assertion: &Assertion,
    ) -> Result<(), Failure> {
        self.advance_sign_count(passkey, assertion, None).await
    }

    /// Notes the counters of those statements that an enrolled passkey has signed. Whether any counts is for others to say.
    ///
    /// # Errors
    /// `REPLAYED` if a counter has not risen.
    pub(in crate::engine) async fn note_sign_counts(
        &self,
        statements: &[SignedStatement],
    ) -> Result<(), Failure> {
        for signed in statements {
            let Some((passkey, assertion)) = self.verified_answer(signed) else {
                continue;
            };
            let noted = match signed.statement() {
                Statement::Approval(vote) if vote.decision == Decision::Approve => {
                    self.note_sign_count(&passkey, &assertion).await
                }
                // If a copy has run ahead, the owner is the one who is behind, and must still be able to stop things.
                Statement::Approval(_)
                | Statement::Cancel(_)
                | Statement::Freeze(_)
                | Statement::Suspend(_) => continue,
                // A quorum's statements are collected for hours, while their signers go on using their passkeys.
                collected => {
                    self.advance_sign_count(
                        &passkey,
                        &assertion,
                        Some(collected.common().issued_ms),
                    )
                    .await
                }
            };
            noted.map_err(|mut failure| {
                failure.message =
                    format!("{} of {}: {}", signed.credential(), signed.person(), failure.message);
                failure
            })?;
        }
        Ok(())
    }

    /// A forged answer must not move a counter, or anybody could lock a passkey out.
    fn verified_answer(&self, signed: &SignedStatement) -> Option<(Passkey, Assertion)> {
        let assertion = signed.assertion()?;
        let policy = self.policy().ok()?;
        let (_, key) = policy.document().enrolled(signed.person(), signed.credential())?;
        let passkey = key.passkey()?;
        passkey.verify(&signed_hash(signed.body()), &assertion).ok()?;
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
        tracing::warn!(count, "the sign counter of a passkey has not risen");
        let message = format!(
            "the sign counter in authenticator_data is {count}, and the passkey has shown as much before"
        );
        Err(Failure::new(FailureCode::Replayed, message).hint(
            "sign again; if that is refused too, the passkey may have been copied: suspend it",
        ))
    }
}
