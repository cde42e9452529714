//! Decodes, verifies and drafts signed statements.

use quorate_policy::{
    governance::Installed,
    passkey::AssertionError,
    statement::{AuthenticationError, Common, MAX_SIGNED, SignedStatement},
};
use quorate_proto::v1::{Failure, FailureCode};

use super::Governance;
use crate::clock;

/// Decodes a signed statement of bounded size.
///
/// # Errors
/// `MALFORMED`.
pub(in crate::engine) fn decode_statement(bytes: &[u8]) -> Result<SignedStatement, Failure> {
    let malformed = |message: String| {
        Failure::new(FailureCode::Malformed, message).hint("do not send it again")
    };
    if bytes.len() > MAX_SIGNED {
        let message = format!("a signed statement has at most {MAX_SIGNED} bytes");
        return Err(malformed(message));
    }
    SignedStatement::decode(bytes).map_err(|error| malformed(error.to_string()))
}

/// Whether the statement is by whom it says, by a credential that the policy has.
pub(in crate::engine) fn verify_statement(
    policy: &Installed,
    statement: &SignedStatement,
) -> Result<(), Failure> {
    let stranger = || {
        let message =
            "the policy has no such person and credential, or the signature does not verify";
        Failure::new(FailureCode::NotAuthorised, message).hint("sign with an enrolled credential")
    };
    let (_, key) = policy
        .document()
        .credential(statement.person(), statement.credential())
        .ok_or_else(stranger)?;
    match statement.authenticate(&key) {
        Ok(_) => Ok(()),
        // The enrolled key did sign, so the reason tells a stranger nothing.
        Err(error @ AuthenticationError::Passkey(why)) if why != AssertionError::Signature => {
            Err(Failure::new(FailureCode::NotAuthorised, error.to_string())
                .hint("sign anew, on a page that the policy lists for this passkey"))
        }
        Err(_) => Err(stranger()),
    }
}

/// How long a statement that is worded here stays valid, in milliseconds: a day.
const LIFETIME_MS: u64 = 24 * 3_600_000;

impl Governance {
    /// What every statement says that is worded here now.
    ///
    /// # Errors
    /// `UNAVAILABLE` without randomness.
    pub(crate) fn common(&self, person: &str, credential: &str) -> Result<Common, Failure> {
        let mut nonce = [0; 16];
        getrandom::fill(&mut nonce).map_err(|_| {
            Failure::new(FailureCode::Unavailable, "no randomness for a nonce").hint("ask again")
        })?;
        let issued_ms = clock::now_ms();
        Ok(Common {
            cluster: self.cluster.cluster_id.to_string(),
            person: person.to_owned(),
            credential: credential.to_owned(),
            nonce,
            issued_ms,
            expires_ms: issued_ms.saturating_add(LIFETIME_MS),
        })
    }
}
