//! Failures in the coordinator's API: the status that it returns, and how a client reacts.

use prost::Message;
use tonic::{Code, Status};

use super::FieldError;
use crate::v1::{Failure, FailureCode};

/// Returns the gRPC code for a failure code.
#[must_use]
pub const fn grpc_code(code: FailureCode) -> Code {
    match code {
        FailureCode::Unspecified => Code::Unknown,
        FailureCode::Malformed => Code::InvalidArgument,
        FailureCode::NotAuthorised => Code::PermissionDenied,
        FailureCode::Denied
        | FailureCode::NotYet
        | FailureCode::Frozen
        | FailureCode::ShareLost
        | FailureCode::CatchingUp => Code::FailedPrecondition,
        FailureCode::Stale
        | FailureCode::Aborted
        | FailureCode::NeedCertificate
        | FailureCode::StaleSharing => Code::Aborted,
        FailureCode::Replayed | FailureCode::Conflict => Code::AlreadyExists,
        FailureCode::Unknown => Code::NotFound,
        FailureCode::Limit => Code::ResourceExhausted,
        FailureCode::Unavailable => Code::Unavailable,
        FailureCode::TimedOut => Code::DeadlineExceeded,
        FailureCode::Version => Code::Unimplemented,
        FailureCode::SecurityAbort => Code::DataLoss,
        FailureCode::Internal => Code::Internal,
    }
}

impl From<Failure> for Status {
    fn from(failure: Failure) -> Self {
        let failure = failure.bounded();
        let code = grpc_code(failure.code());
        let message = failure.message.clone();
        Self::with_details(code, message, failure.encode_to_vec().into())
    }
}

impl From<FieldError> for Status {
    fn from(error: FieldError) -> Self {
        Failure::from(error).into()
    }
}
