//! Admission control: beyond its capacity the coordinator refuses new requests at once, instead of
//! letting all of them wait.

use std::sync::Arc;

use quorate_proto::v1::{Failure, FailureCode};

/// Counts the requests that are being stored or signed.
#[derive(Debug, Default)]
pub(super) struct SigningLoad(Arc<()>);

/// Counts as one request until it is dropped.
#[must_use]
pub(super) struct LoadGuard {
    _counted: Arc<()>,
}

impl SigningLoad {
    /// Counts a request that was admitted earlier.
    pub(super) fn add(&self) -> LoadGuard {
        LoadGuard { _counted: Arc::clone(&self.0) }
    }

    /// Counts a new request.
    ///
    /// # Errors
    /// `UNAVAILABLE` if `capacity` requests are counted already.
    pub(super) fn admit(&self, capacity: usize) -> Result<LoadGuard, Failure> {
        let guard = self.add();
        // The counter itself holds one reference.
        if Arc::strong_count(&self.0).saturating_sub(1) <= capacity {
            return Ok(guard);
        }
        let message = format!("the coordinator is busy signing {capacity} requests");
        Err(Failure::new(FailureCode::Unavailable, message)
            .hint("send the same bytes again in a moment"))
    }
}
