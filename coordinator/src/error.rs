//! Why a coordinator does not start or stops, and what a failed step of the store means to a caller.

use quorate_proto::{
    clock::ClockFault,
    convert::{self, KEY_TAKEN_HINT},
    v1::{Failure, FailureCode},
};

use crate::store::StoreError;

/// Why a coordinator does not run.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RunError {
    /// The host gives no time that could be relied on.
    #[error(transparent)]
    Clock(#[from] ClockFault),
    /// The cluster file cannot be used.
    #[error("{path}: {message}")]
    Cluster {
        /// The file.
        path: String,
        /// Everything wrong with it.
        message: String,
    },
    /// The device with the TLS key does not sign; it may later.
    #[error("{0}")]
    Device(String),
    /// The address cannot be listened on.
    #[error("cannot listen on {address}: {source}")]
    Listen {
        /// The address of the configuration.
        address: std::net::SocketAddr,
        /// What the system says.
        source: std::io::Error,
    },
    /// The figures cannot be given out.
    #[error(transparent)]
    Metrics(#[from] quorate_service::metrics::StartError),
    /// What is stored does not fit the cluster file: another cluster's store, or a changed genesis.
    #[error("the store does not belong to this cluster file: {0}")]
    Mismatch(String),
    /// The server stopped by itself.
    #[error("the server stopped: {0}")]
    Server(#[source] tonic::transport::Error),
    /// The store cannot be used.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// Certificates or keys cannot be used.
    #[error("tls: {0}")]
    Tls(String),
    /// The audit log was edited or cut, or cannot be written.
    #[error(transparent)]
    Record(#[from] quorate_service::record::OpenError),
}

/// What a failed step of the store means to a caller.
pub(crate) fn store_failure(error: &StoreError) -> Failure {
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
        .hint("look at the request"),
        StoreError::Damaged(_) => Failure::new(FailureCode::Internal, "the store is damaged")
            .hint("stop the coordinator and look at its log"),
    }
}

/// The request that has the idempotency key, if that is why a submission failed.
pub(crate) fn holder_of_key(failure: &Failure) -> Option<[u8; 32]> {
    hex::FromHex::from_hex(convert::holder_of_key(&failure.message)?).ok()
}

/// The one answer about whatever the caller cannot know of: nothing tells a wrong id from another's.
pub(crate) fn unknown() -> Failure {
    Failure::new(FailureCode::Unknown, "not found").hint("check the id")
}

/// Logs what a caller is not told.
#[expect(clippy::needless_pass_by_value, reason = "made for `map_err`")]
pub(crate) fn from_store(error: StoreError) -> Failure {
    if matches!(error, StoreError::Unavailable(_) | StoreError::Damaged(_)) {
        tracing::error!(%error, "a step of the store failed");
    }
    store_failure(&error)
}
