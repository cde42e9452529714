//! The mapping of store errors to the failures that callers see.

use quorate_proto::{
    convert::KEY_TAKEN_HINT,
    v1::{Failure, FailureCode},
};

use crate::store::StoreError;

/// Converts a store error to a failure for the caller.
fn store_failure(error: &StoreError) -> Failure {
    match error {
        StoreError::Archived { .. } => {
            let message = format!("{error}: the coordinator's archive has it under the same id");
            Failure::new(FailureCode::Unknown, message).hint("ask the coordinator's operator")
        }
        StoreError::Conflict { .. } | StoreError::Used { .. } => {
            Failure::new(FailureCode::Conflict, error.to_string()).hint(KEY_TAKEN_HINT)
        }
        StoreError::Elsewhere => {
            Failure::new(FailureCode::Unavailable, error.to_string()).hint("ask again in a moment")
        }
        StoreError::Full { .. } => Failure::new(FailureCode::Limit, error.to_string())
            .hint("wait until some have ended, then send the same bytes again"),
        StoreError::Newer { .. } => Failure::new(FailureCode::Internal, error.to_string()),
        StoreError::NotFound => unknown(),
        StoreError::TooManyTokens { .. } => Failure::new(FailureCode::Malformed, error.to_string())
            .hint("search for one asset at a time"),
        StoreError::Unavailable(_) => {
            Failure::new(FailureCode::Unavailable, "the store is not available")
                .hint("send the same bytes again; see the coordinator's log")
        }
        StoreError::WrongState { found } => Failure::new(
            FailureCode::Conflict,
            format!("the request is {found}, which does not allow this"),
        )
        .hint("check the request's status"),
        StoreError::Damaged(_) => Failure::new(FailureCode::Internal, "the store is damaged")
            .hint("stop the coordinator and check its log"),
    }
}

/// Returns the single not-found failure, which does not reveal whether an id exists for someone
/// else.
#[must_use]
pub fn unknown() -> Failure {
    Failure::new(FailureCode::Unknown, "not found").hint("check the id")
}

/// Converts a store error to a failure, and logs the details that the caller is not told.
#[expect(clippy::needless_pass_by_value, reason = "made for `map_err`")]
#[must_use]
pub fn from_store(error: StoreError) -> Failure {
    if matches!(error, StoreError::Unavailable(_) | StoreError::Damaged(_)) {
        tracing::error!(%error, "store operation failed");
    }
    store_failure(&error)
}
