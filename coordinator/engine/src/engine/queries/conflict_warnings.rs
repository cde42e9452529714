//! Adds the warning about conflicting requests to statuses and errors sent to callers.

use quorate_coordinator_store::{
    failure::from_store,
    store::{RequestId, versions::ConflictQuery},
};
use quorate_proto::v1::{self, Failure, FailureCode};

use super::Queries;
use crate::engine::conflicts::{self, REMEDY};

impl Queries {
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
            .filter(|status| conflicts::ended_unsigned(status))
            .filter_map(|status| {
                let id = RequestId::from_bytes(status.request_id.as_ref().try_into().ok()?);
                Some((ConflictQuery::Stored(id), status))
            })
            .unzip();
        if !queries.is_empty() {
            let found = self.store.conflicting(queries).await.map_err(from_store)?;
            for (status, conflicts) in ended.into_iter().zip(found) {
                conflicts::annotate(status, &conflicts);
            }
        }
        Ok(())
    }

    /// Adds the warning to an error that reports the final state of a request, such as an archived
    /// one.
    pub(crate) async fn warn_in_failure(&self, id: RequestId, mut failure: Failure) -> Failure {
        if !matches!(failure.code(), FailureCode::Unknown | FailureCode::Conflict) {
            return failure;
        }
        let conflicts = match conflicts::find(&self.store, ConflictQuery::Stored(id)).await {
            Ok(conflicts) => conflicts,
            Err(error) => return from_store(error),
        };
        if let Some(warning) = conflicts::warning(&conflicts) {
            failure.hint = format!("{}; {}: {REMEDY}", failure.hint, warning.message);
        }
        failure
    }
}
