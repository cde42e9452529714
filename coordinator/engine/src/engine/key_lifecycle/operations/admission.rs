//! Bounds what one signer can add to the key operations that wait. Every person in the policy can
//! submit statements, including those whom no quorum needs, and none may crowd out the others.

use core::slice;

use prost::bytes::Bytes;
use quorate_policy::{
    governance::{KeyOperation, KeyOperationError},
    statement::SignedStatement,
};
use quorate_proto::{
    states::{OperationState, Stateful as _},
    v1::{Failure, FailureCode, OrderStatus},
};

use super::{
    Operations,
    submission::{MALFORMED_HINT, Submission},
};

/// Maximum operations of one first signer that wait, or that expired within [`EXPIRED_WINDOW_MS`].
const MAX_UNSTARTED: usize = 32;
const EXPIRED_WINDOW_MS: u64 = 24 * 3_600_000;

/// The role of the caller that submits statements.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Submitter {
    Approver,
    /// An operator, who can also cancel operations to make room.
    Operator,
}

/// Keeps only the statements that count, because any other could displace one in [`merge`].
///
/// A statement that does not count is dropped if the submission has a quorum without it. Without a
/// quorum, the whole submission is refused, so that the sender learns of it.
///
/// # Errors
/// There are too many, or the sender would be left waiting with a statement that does not count.
pub(super) fn verified(
    all: Submission,
    authorise: impl Fn(&[SignedStatement]) -> Result<KeyOperation, KeyOperationError>,
) -> Result<Submission, Failure> {
    match authorise(&all.signed) {
        Ok(_) => Ok(without_ignored(all, authorise)),
        Err(KeyOperationError::Quorum { ignored, .. }) if !ignored.is_empty() => {
            let message = format!("a statement does not count: {}", ignored.join(", "));
            let hint = "sign it with a credential enrolled in the policy";
            Err(Failure::new(FailureCode::NotAuthorised, message).hint(hint))
        }
        Err(error @ KeyOperationError::TooMany { .. }) => {
            Err(Failure::new(FailureCode::Malformed, error.to_string()).hint(MALFORMED_HINT))
        }
        // No statement was ignored. The caller handles the error after merging the stored ones.
        Err(_) => Ok(all),
    }
}

/// Drops the ignored statements of a submission that has a quorum. The result still has a quorum.
fn without_ignored(
    all: Submission,
    authorise: impl Fn(&[SignedStatement]) -> Result<KeyOperation, KeyOperationError>,
) -> Submission {
    let is_ignored_alone = |signed: &SignedStatement| {
        let outcome = authorise(slice::from_ref(signed));
        matches!(outcome, Err(KeyOperationError::Quorum { ignored, .. }) if !ignored.is_empty())
    };

    let mut kept = Submission { subject: all.subject, encoded: Vec::new(), signed: Vec::new() };
    for (position, (bytes, signed)) in all.encoded.into_iter().zip(&all.signed).enumerate() {
        // A suspended key does not count alone, but does in a quorum that needs it.
        if is_ignored_alone(signed) {
            let later = all.signed.iter().skip(position.saturating_add(1));
            let others: Vec<SignedStatement> = kept.signed.iter().chain(later).cloned().collect();
            if authorise(&others).is_ok() {
                continue;
            }
        }
        kept.encoded.push(bytes);
        kept.signed.push(signed.clone());
    }
    kept
}

/// Keeps one statement for each credential, at the position of that credential's first statement.
///
/// A statement by the credential's current key is preferred, and then the one that expires last.
pub(super) fn merge(all: Submission, is_current: impl Fn(&SignedStatement) -> bool) -> Submission {
    let rank =
        |signed: &SignedStatement| (is_current(signed), signed.statement().common().expires_ms);

    let mut kept: Vec<(Bytes, SignedStatement)> = Vec::new();
    for (bytes, signed) in all.encoded.into_iter().zip(all.signed) {
        let same_credential = kept.iter_mut().find(|(_, earlier)| {
            earlier.person() == signed.person() && earlier.credential() == signed.credential()
        });
        match same_credential {
            Some((earlier_bytes, earlier)) if rank(earlier) < rank(&signed) => {
                *earlier_bytes = bytes;
                *earlier = signed;
            }
            Some(_) => {}
            None => kept.push((bytes, signed)),
        }
    }

    let (encoded, signed) = kept.into_iter().unzip();
    Submission { subject: all.subject, encoded, signed }
}

impl Operations {
    /// Checks that the first signer of a new operation may leave another one waiting.
    pub(super) fn check_unstarted(&self, new: &Submission, now_ms: u64) -> Result<(), Failure> {
        let person = new.signed.first().map(SignedStatement::person).unwrap_or_default();
        let table = self.table();
        let unstarted = table.values().filter(|entry| {
            let status = entry.status.borrow();
            is_unstarted(&status, now_ms) && is_first_signer(&status, person)
        });
        if unstarted.count() < MAX_UNSTARTED {
            return Ok(());
        }

        let message = format!(
            "{person} has opened {MAX_UNSTARTED} key operations that wait for signatures or expired in the last 24 hours"
        );
        let hint = "complete some, have an operator cancel some, or submit all signatures at once with `quorate proposal send`";
        Err(Failure::new(FailureCode::Limit, message).hint(hint))
    }
}

/// Returns whether an operation waits for signatures, or expired within [`EXPIRED_WINDOW_MS`].
fn is_unstarted(status: &OrderStatus, now_ms: u64) -> bool {
    let is_recent = now_ms.saturating_sub(status.updated_ms) < EXPIRED_WINDOW_MS;
    status.is(OperationState::Waiting) || (status.is(OperationState::Expired) && is_recent)
}

/// Returns whether `person` signed the first statement of an operation.
fn is_first_signer(status: &OrderStatus, person: &str) -> bool {
    let first = status.statements.first().and_then(|bytes| SignedStatement::decode(bytes).ok());
    first.is_some_and(|signed| signed.person() == person)
}
