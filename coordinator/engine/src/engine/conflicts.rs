//! Warns that a payment may be paid although one of its requests ended without a signature.
//!
//! The warning is added when a request is read, because another version can be signed at any time
//! after this one has ended.

use prost::bytes::Bytes;
use quorate_coordinator_store::store::{
    Store, StoreError,
    versions::{ConflictQuery, ConflictingRequest, SignatureStatus},
};
use quorate_policy::evaluate::Code;
use quorate_proto::v1::{self, RequestState};

/// Reason code of the warning.
const OTHER_VERSION: &str = "other_version";
pub(super) const REMEDY: &str = "do not refund or pay again until you have checked that request and the chain; \
     a further replacement must use the same nonce or inputs";

/// Returns the warning about the conflicting request that is closest to being signed, if any is.
pub(super) fn warning(conflicts: &[ConflictingRequest]) -> Option<v1::Reason> {
    let other = conflicts.first()?;
    let status = other.signature.warning_phrase()?;
    Some(v1::Reason {
        code: OTHER_VERSION.to_owned(),
        rule: String::new(),
        message: format!(
            "request {} uses the same nonce or input and {status}, so the payment may be made by that request",
            other.id
        ),
        remedy: REMEDY.to_owned(),
    })
}

/// Returns the request that `status` replaces: the stored one, or else the closest to being signed
/// of those submitted before it.
pub(super) fn replaced(status: &v1::RequestStatus, conflicts: &[ConflictingRequest]) -> Bytes {
    let earlier = conflicts.iter().find(|other| {
        other.signature != SignatureStatus::Unsigned && other.place.created_ms <= status.created_ms
    });
    match earlier {
        Some(earlier) if status.replaces.is_empty() => {
            Bytes::copy_from_slice(earlier.id.as_bytes())
        }
        _ => status.replaces.clone(),
    }
}

pub(super) fn ended_unsigned(status: &v1::RequestStatus) -> bool {
    use RequestState::{Cancelled, Denied, Expired, Failed};
    matches!(status.state(), Denied | Expired | Cancelled | Failed)
}

pub(super) fn annotate(status: &mut v1::RequestStatus, conflicts: &[ConflictingRequest]) {
    status.replaces = replaced(status, conflicts);
    let Some(warning) = warning(conflicts) else {
        return;
    };
    // Their usual remedy is a new request, which could pay a second time.
    for reason in &mut status.reasons {
        if [Code::Expired, Code::Rejected].map(Code::as_str).contains(&reason.code.as_str()) {
            REMEDY.clone_into(&mut reason.remedy);
        }
    }
    if let Some(failure) = &mut status.failure {
        REMEDY.clone_into(&mut failure.hint);
    }
    status.reasons.push(warning);
}

/// Returns the requests that use the same nonce or inputs as the queried one.
pub(super) async fn find(
    store: &Store,
    query: ConflictQuery,
) -> Result<Vec<ConflictingRequest>, StoreError> {
    let found = store.conflicting(vec![query]).await?;
    Ok(found.into_iter().flatten().collect())
}
