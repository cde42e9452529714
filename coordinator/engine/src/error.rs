//! The coordinator's startup and runtime errors, and the error of a submission.

use std::borrow::Borrow;

use quorate_clock::ClockFault;
use quorate_coordinator_store::{
    failure::from_store,
    store::{RequestId, StoreError},
};
use quorate_proto::{
    metadata::key_holder,
    v1::{Failure, FailureCode},
};

/// An error that prevents a coordinator from starting, or stops it.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RunError {
    /// The host's clock cannot be trusted.
    #[error(transparent)]
    Clock(#[from] ClockFault),
    /// The cluster file cannot be used.
    #[error("{path}: {message}")]
    Cluster {
        /// The file.
        path: String,
        /// All problems found in it.
        message: String,
    },
    /// The device that holds the TLS key does not sign. This may be temporary.
    #[error("{0}")]
    Device(String),
    /// The address cannot be listened on.
    #[error("cannot listen on {address}: {source}")]
    Listen {
        /// The configured address.
        address: std::net::SocketAddr,
        /// The operating system's error.
        source: std::io::Error,
    },
    /// The metrics exporter cannot start.
    #[error(transparent)]
    Metrics(#[from] quorate_service::metrics::StartError),
    /// The store does not match the cluster file: it belongs to another cluster, or the genesis
    /// changed. Also returned for a stored record that this build cannot parse.
    #[error("the store does not match this cluster file or this build: {0}")]
    Mismatch(String),
    /// The server stopped unexpectedly.
    #[error("the server stopped: {0}")]
    Server(#[source] tonic::transport::Error),
    /// The store cannot be used.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// Certificates or keys cannot be used.
    #[error("tls: {0}")]
    Tls(String),
    /// The audit log was modified or truncated, or cannot be written.
    #[error(transparent)]
    Record(#[from] quorate_service::record::OpenError),
}

/// Returns the failure for input that can never be valid.
pub(crate) fn malformed(message: impl Into<String>) -> Failure {
    Failure::new(FailureCode::Malformed, message)
        .hint("correct the input; resending it unchanged will fail")
}

/// The failure of a submission.
#[derive(Debug)]
pub struct SubmitError {
    /// The failure that the caller sees.
    pub failure: Box<Failure>,
    /// The other request that has the idempotency key, if that is the cause.
    pub key_holder: Option<RequestId>,
}

impl From<Failure> for SubmitError {
    fn from(failure: Failure) -> Self {
        Self { failure: Box::new(failure), key_holder: None }
    }
}

impl From<StoreError> for SubmitError {
    fn from(error: StoreError) -> Self {
        let key_holder = match error {
            StoreError::Conflict { existing } | StoreError::Used { existing, .. } => Some(existing),
            _ => None,
        };
        Self { failure: Box::new(from_store(error)), key_holder }
    }
}

impl Borrow<Failure> for SubmitError {
    fn borrow(&self) -> &Failure {
        &self.failure
    }
}

impl From<SubmitError> for tonic::Status {
    fn from(error: SubmitError) -> Self {
        let mut status = Self::from(*error.failure);
        if let Some(holder) = error.key_holder {
            key_holder::set(&mut status, holder.as_bytes());
        }
        status
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_coordinator_store::state::State;

    #[test]
    fn a_taken_key_names_its_holder_in_the_metadata_and_in_the_message() {
        let (existing, id) = (RequestId::from_bytes([0xab; 32]), "ab".repeat(32));
        for (error, sentence) in [
            (
                StoreError::Conflict { existing },
                format!("idempotency key already names request {id}"),
            ),
            (
                StoreError::Used { existing, state: State::Released },
                format!(
                    "idempotency key was used for request {id}, which has ended as released and was archived"
                ),
            ),
        ] {
            let status = tonic::Status::from(SubmitError::from(error));
            assert_eq!(Failure::from(&status).message, sentence);
            let holder = status.metadata().get_bin("quorate-key-holder-bin").unwrap();
            assert_eq!(holder.to_bytes().unwrap().as_ref(), [0xab; 32]);
        }
    }
}
