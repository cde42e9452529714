//! Bounds what one signer can add to the key operations that wait. Every person in the policy can
//! submit statements, including those whom no quorum needs, and none may crowd out the others.

use core::slice;

use quorate_policy::{
    governance::{Matter, OrderError},
    statement::SignedStatement,
};
use quorate_proto::{
    internal::states::{OperationState, Stateful as _},
    v1::{Failure, FailureCode},
};

use super::{
    Operations, refuse,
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
/// # Errors
/// There are too many, or the sender would be left waiting with a statement that does not count.
pub(super) fn verified(
    all: Submission,
    authorise: impl Fn(&[SignedStatement]) -> Result<Matter, OrderError>,
) -> Result<Submission, Failure> {
    match authorise(&all.signed) {
        Ok(_) => {}
        Err(OrderError::Quorum { ignored, .. }) if !ignored.is_empty() => {
            let message = format!("a statement does not count: {}", ignored.join(", "));
            let hint = "sign it with a credential enrolled in the policy";
            return Err(refuse(FailureCode::NotAuthorised, message, hint));
        }
        Err(error @ OrderError::TooMany { .. }) => {
            return Err(refuse(FailureCode::Malformed, error.to_string(), MALFORMED_HINT));
        }
        Err(_) => return Ok(all),
    }
    let mut kept: Vec<_> = all.statements.into_iter().zip(all.signed).enumerate().collect();
    for (position, (_, signed)) in kept.clone() {
        let alone = authorise(slice::from_ref(&signed));
        if matches!(alone, Err(OrderError::Quorum { ignored, .. }) if !ignored.is_empty()) {
            // A suspended key does not count alone, but does in a quorum that needs it.
            let others = kept.iter().filter(|(other, _)| *other != position);
            if authorise(&others.map(|(_, (_, it))| it.clone()).collect::<Vec<_>>()).is_ok() {
                kept.retain(|(other, _)| *other != position);
            }
        }
    }
    let (statements, signed) = kept.into_iter().map(|(_, it)| it).unzip();
    Ok(Submission { matter: all.matter, statements, signed })
}

/// Keeps one statement for each credential, in the place of its first: of those by the key that the
/// credential has now, the one that expires last.
pub(super) fn merge(all: Submission, is_current: impl Fn(&SignedStatement) -> bool) -> Submission {
    let rank = |it: &SignedStatement| (is_current(it), it.statement().common().expires_ms);
    let mut kept: Vec<(_, SignedStatement)> = Vec::new();
    for (bytes, signed) in all.statements.into_iter().zip(all.signed) {
        let signer = (signed.person(), signed.credential());
        match kept.iter_mut().find(|(_, it)| (it.person(), it.credential()) == signer) {
            Some(earlier) if rank(&earlier.1) < rank(&signed) => *earlier = (bytes, signed),
            Some(_) => {}
            None => kept.push((bytes, signed)),
        }
    }
    let (statements, signed) = kept.into_iter().unzip();
    Submission { matter: all.matter, statements, signed }
}

impl Operations {
    /// Checks that the first signer of a new operation may leave another one waiting.
    pub(super) fn check_unstarted(&self, new: &Submission, now_ms: u64) -> Result<(), Failure> {
        let person = new.signed.first().map(SignedStatement::person).unwrap_or_default();
        let table = self.table();
        let unstarted = table.values().filter(|entry| {
            let status = entry.status.borrow();
            let is_recent = now_ms.saturating_sub(status.updated_ms) < EXPIRED_WINDOW_MS;
            let first = status.statements.first();
            (status.is(OperationState::Waiting) || status.is(OperationState::Expired) && is_recent)
                && first.is_some_and(|bytes| {
                    SignedStatement::decode(bytes).is_ok_and(|signed| signed.person() == person)
                })
        });
        if unstarted.count() < MAX_UNSTARTED {
            return Ok(());
        }
        Err(refuse(
            FailureCode::Limit,
            format!(
                "{person} has opened {MAX_UNSTARTED} key operations that wait for signatures or expired in the last 24 hours"
            ),
            "complete some, have an operator cancel some, or submit all signatures at once with `quorate proposal send`",
        ))
    }
}
