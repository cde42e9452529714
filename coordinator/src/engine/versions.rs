//! Warns that a payment may be paid although one of its requests ended without a signature.
//!
//! The warning is added when a request is read, because another version can be signed at any time
//! after this one has ended.

use prost::bytes::Bytes;
use quorate_policy::evaluate::Code;
use quorate_proto::v1::{self, Failure, FailureCode, RequestState};

use super::Engine;
use crate::{
    error::from_store,
    store::{
        RequestId, StoreError,
        versions::{ConflictQuery, ConflictingRequest, SignatureStatus},
    },
};

/// Reason code of the warning.
const OTHER_VERSION: &str = "other_version";

const REMEDY: &str = "do not refund or pay again until you have checked that request and the chain; \
     a further replacement must use the same nonce or inputs";

/// Returns the warning about the conflicting request that is closest to being signed, if any is.
pub(super) fn warning(conflicts: &[ConflictingRequest]) -> Option<v1::Reason> {
    let other = conflicts.first()?;
    let status = match other.signature {
        SignatureStatus::Signed => "is signed",
        SignatureStatus::PossiblySigned => "may have been signed",
        SignatureStatus::Pending => "may still be signed",
        SignatureStatus::Unsigned => return None,
    };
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

fn ended_unsigned(status: &v1::RequestStatus) -> bool {
    use RequestState::{Cancelled, Denied, Expired, Failed};
    matches!(status.state(), Denied | Expired | Cancelled | Failed)
}

fn annotate(status: &mut v1::RequestStatus, conflicts: &[ConflictingRequest]) {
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

impl Engine {
    pub(super) async fn conflicting(
        &self,
        query: ConflictQuery,
    ) -> Result<Vec<ConflictingRequest>, StoreError> {
        let found = self.store.conflicting(vec![query]).await?;
        Ok(found.into_iter().flatten().collect())
    }

    /// Adds `replaces` and the warning to each request that ended without a signature.
    ///
    /// # Errors
    /// `UNAVAILABLE`. The requests must not be shown then.
    pub(crate) async fn warn_of_other_versions(
        &self,
        statuses: &mut [v1::RequestStatus],
    ) -> Result<(), Failure> {
        let (queries, ended): (Vec<_>, Vec<_>) = statuses
            .iter_mut()
            .filter(|status| ended_unsigned(status))
            .filter_map(|status| {
                let id = RequestId::from_bytes(status.request_id.as_ref().try_into().ok()?);
                Some((ConflictQuery::Stored(id), status))
            })
            .unzip();
        if !queries.is_empty() {
            let found = self.store.conflicting(queries).await.map_err(from_store)?;
            for (status, conflicts) in ended.into_iter().zip(found) {
                annotate(status, &conflicts);
            }
        }
        Ok(())
    }

    /// Does the same for the result of a dry run.
    pub(super) async fn warn_in_dry_run(
        &self,
        status: &mut v1::RequestStatus,
        query: ConflictQuery,
    ) -> Result<(), Failure> {
        if ended_unsigned(status) {
            annotate(status, &self.conflicting(query).await.map_err(from_store)?);
        }
        Ok(())
    }

    /// Adds the warning to an error that reports the final state of a request, such as an archived one.
    pub(crate) async fn warn_in_failure(&self, id: RequestId, mut failure: Failure) -> Failure {
        if !matches!(failure.code(), FailureCode::Unknown | FailureCode::Conflict) {
            return failure;
        }
        let conflicts = match self.conflicting(ConflictQuery::Stored(id)).await {
            Ok(conflicts) => conflicts,
            Err(error) => return from_store(error),
        };
        if let Some(warning) = warning(&conflicts) {
            failure.hint = format!("{}; {}: {REMEDY}", failure.hint, warning.message);
        }
        failure
    }
}
