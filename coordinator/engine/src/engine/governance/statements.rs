//! Decodes, verifies and drafts signed statements.

use quorate_policy::{
    governance::Installed,
    passkey::AssertionError,
    statement::{AuthenticationError, MAX_SIGNED, SignedStatement, StatementHeader},
};
use quorate_proto::v1::{Failure, FailureCode};

use super::Governance;
use crate::{clock, error::malformed};

/// Validity of a statement drafted by the coordinator, in milliseconds: one day.
const LIFETIME_MS: u64 = 24 * 3_600_000;

/// Decodes a signed statement of bounded size.
pub(in crate::engine) fn decode_statement(bytes: &[u8]) -> Result<SignedStatement, Failure> {
    if bytes.len() > MAX_SIGNED {
        let message = format!("a signed statement has at most {MAX_SIGNED} bytes");
        return Err(malformed(message));
    }
    SignedStatement::decode(bytes).map_err(|error| malformed(error.to_string()))
}

/// Verifies that a statement is signed by its named author, with a credential that the policy
/// lists.
pub(in crate::engine) fn verify_statement(
    policy: &Installed,
    statement: &SignedStatement,
) -> Result<(), Failure> {
    let unknown_party = || {
        let message =
            "the policy has no such person and credential, or the signature does not verify";
        Failure::new(FailureCode::NotAuthorised, message).hint("sign with an enrolled credential")
    };
    let (_, key) = policy
        .document()
        .credential(statement.person(), statement.credential())
        .ok_or_else(unknown_party)?;
    match statement.authenticate(&key) {
        Ok(_) => Ok(()),
        // The enrolled key did sign, so the reason reveals nothing to an unknown party.
        Err(error @ AuthenticationError::Passkey(why)) if why != AssertionError::Signature => {
            Err(Failure::new(FailureCode::NotAuthorised, error.to_string())
                .hint("sign again, on a page that the policy lists for this passkey"))
        }
        Err(_) => Err(unknown_party()),
    }
}

/// Generates the nonce of a statement or a removal.
///
/// # Errors
/// `UNAVAILABLE` if the system has no randomness.
pub fn random_nonce() -> Result<[u8; 16], Failure> {
    let mut nonce = [0; 16];
    getrandom::fill(&mut nonce).map_err(|_| {
        Failure::new(FailureCode::Unavailable, "failed to generate a nonce").hint("try again")
    })?;
    Ok(nonce)
}

impl Governance {
    /// Returns the common fields of a new statement.
    ///
    /// # Errors
    /// `UNAVAILABLE` if the random number generator fails.
    pub(crate) fn statement_header(
        &self,
        person: &str,
        credential: &str,
    ) -> Result<StatementHeader, Failure> {
        let nonce = random_nonce()?;
        let issued_ms = clock::now_ms();
        Ok(StatementHeader {
            cluster: self.cluster.cluster_id.to_string(),
            person: person.to_owned(),
            credential: credential.to_owned(),
            nonce,
            issued_ms,
            expires_ms: issued_ms.saturating_add(LIFETIME_MS),
        })
    }
}
