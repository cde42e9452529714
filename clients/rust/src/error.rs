//! Errors, grouped by what the caller should do next.

use std::{fmt, path::PathBuf};

use quorate_proto::v1;

use crate::status::{Needs, Reason, State};

/// The warning that goes with every request that has no signature to show.
///
/// A state is the coordinator's claim about one request. Another version of the payment may be
/// signed, and after a database failover so may an earlier request with the same idempotency key.
pub const NOT_PROOF: &str = "this is no proof that the payment was never signed; check the chain and the nodes' audit logs before you pay it another way";

/// A client error.
///
/// The outer variant tells a backend what to do; the inner one gives the details.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The request is waiting for approvals, a delay or an unfreeze.
    #[error(transparent)]
    Ask(#[from] Ask),
    /// The input, identity or configuration is invalid. Correct it before trying again.
    #[error(transparent)]
    Fix(#[from] Fix),
    /// A temporary failure. Resend exactly the same bytes later.
    #[error(transparent)]
    Retry(#[from] Retry),
    /// A security failure. Do not retry; keep the logs and investigate.
    #[error(transparent)]
    Stop(#[from] Stop),
}

/// An error that approvers, or the passing of a delay, must resolve.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Ask {
    /// A request is waiting for approvals or a delay, or a key operation for more signatures.
    #[error("pending: {needs}")]
    Approvals {
        /// The outstanding requirements.
        needs: Needs,
    },
    /// The cluster is frozen until a quorum lifts the freeze.
    #[error("signing is frozen: {message}")]
    Frozen {
        /// The service's message.
        message: String,
    },
}

/// An error that the caller must correct.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Fix {
    /// Blind signing was refused: the policy cannot evaluate an opaque payload.
    #[error(
        "refused to sign {what}: submit the whole unsigned transaction, text or typed data instead; a bare digest requires a raw-digest key, which must never hold funds"
    )]
    Blind {
        /// A description of the payload.
        what: &'static str,
    },
    /// A local file or setting is invalid.
    #[error("{}: {message}", path.display())]
    Config {
        /// The file.
        path: PathBuf,
        /// The problem.
        message: String,
    },
    /// A conflict with existing state: a different request with this idempotency key, a key with
    /// this name, or another key operation.
    #[error("{message}")]
    Conflict {
        /// The service's message.
        message: String,
    },
    /// The policy denied the request.
    #[error("denied: {}", Reasons(reasons))]
    Denied {
        /// All reasons for the denial.
        reasons: Vec<Reason>,
    },
    /// The request ended without a signature. The payment may still have been signed: see
    /// [`NOT_PROOF`].
    #[error("the request ended as {state}: {message}")]
    Ended {
        /// Expired, cancelled or failed.
        state: State,
        /// The reason.
        message: String,
    },
    /// The input is malformed.
    #[error("malformed: {message}")]
    Malformed {
        /// The problem and its location.
        message: String,
    },
    /// The certificate, role or credential is not authorised for this call.
    #[error("not authorised: {message}")]
    NotAuthorised {
        /// The refused operation.
        message: String,
    },
    /// No such request, wallet or key.
    #[error("unknown: {message}")]
    Unknown {
        /// The missing item.
        message: String,
    },
}

/// A temporary error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Retry {
    /// The deadline passed while the request was in progress. It may still be signed.
    #[error("the request is still {state} after {waited_ms} ms")]
    Deadline {
        /// The last state seen.
        state: State,
        /// The time waited, in milliseconds.
        waited_ms: u64,
    },
    /// The service is temporarily unavailable.
    #[error("service unavailable: {message}")]
    Unavailable {
        /// The cause.
        message: String,
    },
    /// The coordinator did not respond.
    #[error("cannot reach {address}: {message}")]
    Unreachable {
        /// The coordinator's address.
        address: String,
        /// The cause.
        message: String,
    },
    /// The coordinator denied a call about a transfer, without proof that the transfer is unpaid.
    #[error("the coordinator refused the call, but the transfer may still be paid: {message}")]
    OutcomeUnknown {
        /// The refusal.
        message: String,
    },
}

/// A security error that must not be retried.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Stop {
    /// The returned signature or transaction does not verify.
    #[error(
        "the returned signature is not valid for wallet {wallet} and the submitted transaction: {message}"
    )]
    BadSignature {
        /// The wallet.
        wallet: String,
        /// The failed check.
        message: String,
    },
    /// The cluster aborted for a security reason.
    #[error("the cluster stopped: {message}")]
    Security {
        /// The cluster's message.
        message: String,
        /// The indexes of the blamed nodes.
        culprits: Vec<u32>,
    },
    /// The response is invalid in a way that indicates a faulty or malicious service.
    #[error("invalid response from the service: {message}")]
    WrongAnswer {
        /// The inconsistency.
        message: String,
    },
}

struct Reasons<'a>(&'a [Reason]);

impl fmt::Display for Reasons<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, reason) in self.0.iter().enumerate() {
            if at > 0 {
                f.write_str("; ")?;
            }
            write!(f, "{reason}")?;
        }
        if self.0.is_empty() {
            f.write_str("no reason given")?;
        }
        Ok(())
    }
}

impl Error {
    /// Returns a one-line hint on what to do next.
    #[must_use]
    pub const fn next_step(&self) -> &'static str {
        match self {
            Self::Ask(Ask::Approvals { .. }) => {
                "collect the missing approvals or signatures, or wait for the delay"
            }
            Self::Ask(Ask::Frozen { .. }) => "have a quorum sign an unfreeze",
            Self::Fix(Fix::Blind { .. }) => {
                "submit the whole unsigned transaction, text or typed data"
            }
            Self::Fix(Fix::Config { .. }) => "correct the file",
            Self::Fix(Fix::Conflict { .. }) => "inspect the existing request, key or operation",
            Self::Fix(Fix::Denied { .. }) => {
                "change the request, or the policy; a denied payment may have been signed under another request, so check that first"
            }
            Self::Fix(Fix::Ended { .. }) => NOT_PROOF,
            Self::Fix(Fix::Malformed { .. }) => {
                "correct the input; retrying it unchanged will fail again"
            }
            Self::Fix(Fix::NotAuthorised { .. }) => {
                "use a certificate of the right role, or a credential that the policy names"
            }
            Self::Fix(Fix::Unknown { .. }) => "check the name or id",
            Self::Retry(Retry::OutcomeUnknown { .. }) => {
                "remove the cause, then repeat the call with the same idempotency key"
            }
            Self::Retry(_) => {
                "retry later, with the same signed bytes or idempotency key if the call has any; it may have taken effect"
            }
            Self::Stop(_) => "do not retry; keep the logs and investigate",
        }
    }

    pub(crate) fn unreachable(address: impl fmt::Display, message: impl fmt::Display) -> Self {
        Retry::Unreachable { address: address.to_string(), message: message.to_string() }.into()
    }

    pub(crate) fn wrong_answer(message: impl fmt::Display) -> Self {
        Stop::WrongAnswer { message: message.to_string() }.into()
    }

    /// Converts a gRPC status, using its attached failure if it has one and its code otherwise.
    pub(crate) fn from_status(address: &str, status: &tonic::Status) -> Self {
        match attached(status) {
            Some(failure) => Self::from_failure(&failure),
            None => Self::from_code(address, status),
        }
    }

    /// Converts a wire failure.
    pub(crate) fn from_failure(failure: &v1::Failure) -> Self {
        use v1::FailureCode as Code;
        let message = failure.message.clone();
        let advised = || one_line(&failure.message, &failure.reasons, &failure.hint);
        match failure.code() {
            Code::Malformed | Code::Replayed | Code::Version => Fix::Malformed { message }.into(),
            Code::NotAuthorised => Fix::NotAuthorised { message }.into(),
            Code::Denied => Fix::Denied { reasons: Reason::of_failure(failure) }.into(),
            Code::NotYet => Ask::Approvals { needs: Needs::unspecified(message) }.into(),
            Code::Frozen => Ask::Frozen { message }.into(),
            Code::Unknown => Fix::Unknown { message }.into(),
            // Conflicts have many causes, so pass on the service's own hint.
            Code::Conflict => Fix::Conflict { message: advised() }.into(),
            Code::Aborted | Code::SecurityAbort => {
                Stop::Security { message: advised(), culprits: failure.culprits.clone() }.into()
            }
            // `Limit` here is a rate limit on calls. A policy limit shows up as a denied request.
            Code::Stale
            | Code::Limit
            | Code::Unavailable
            | Code::TimedOut
            | Code::Internal
            | Code::NeedCertificate
            | Code::StaleSharing
            | Code::ShareLost
            | Code::CatchingUp => Retry::Unavailable { message: advised() }.into(),
            Code::Unspecified => {
                Self::wrong_answer(format_args!("failure without a code: {message}"))
            }
        }
    }

    fn from_code(address: &str, status: &tonic::Status) -> Self {
        use tonic::Code;
        let message = status.message().to_owned();
        match status.code() {
            // The transport gives this status no message.
            Code::Unimplemented if message.is_empty() => {
                let message =
                    format!("the coordinator at {address} does not have this call; upgrade it");
                Fix::Malformed { message }.into()
            }
            Code::InvalidArgument | Code::OutOfRange | Code::Unimplemented => {
                Fix::Malformed { message }.into()
            }
            Code::NotFound => Fix::Unknown { message }.into(),
            Code::AlreadyExists => Fix::Conflict { message }.into(),
            Code::PermissionDenied | Code::Unauthenticated => Fix::NotAuthorised { message }.into(),
            Code::FailedPrecondition => Ask::Frozen { message }.into(),
            Code::DataLoss => Self::wrong_answer(message),
            Code::ResourceExhausted | Code::Internal | Code::Aborted => {
                Retry::Unavailable { message }.into()
            }
            Code::Ok
            | Code::Cancelled
            | Code::Unknown
            | Code::DeadlineExceeded
            | Code::Unavailable => Self::unreachable(address, message),
        }
    }
}

/// A failure's message, reasons and hint on one line.
pub(crate) fn one_line(message: &str, reasons: &[String], hint: &str) -> String {
    let mut parts = vec![message];
    parts.extend(reasons.iter().map(String::as_str));
    parts.push(hint);
    parts.retain(|part| !part.is_empty());
    parts.join("; ")
}

fn attached(status: &tonic::Status) -> Option<v1::Failure> {
    if status.details().is_empty() {
        return None;
    }
    prost::Message::decode(status.details()).ok()
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;

    fn with_details(code: v1::FailureCode) -> Error {
        let failure =
            v1::Failure { code: code.into(), message: "m".to_owned(), ..v1::Failure::default() };
        let status = tonic::Status::with_details(
            tonic::Code::Internal,
            "other",
            failure.encode_to_vec().into(),
        );
        Error::from_status("here", &status)
    }

    #[test]
    fn every_failure_code_tells_the_caller_what_to_do() {
        use v1::FailureCode as Code;
        for raw in 1..=20 {
            let code = Code::try_from(raw).expect("codes are dense");
            let error = with_details(code);
            let expected = match code {
                Code::NotYet | Code::Frozen => matches!(error, Error::Ask(_)),
                Code::Stale
                | Code::Limit
                | Code::Unavailable
                | Code::TimedOut
                | Code::Internal
                | Code::NeedCertificate
                | Code::StaleSharing
                | Code::ShareLost
                | Code::CatchingUp => matches!(error, Error::Retry(_)),
                Code::Aborted | Code::SecurityAbort => matches!(error, Error::Stop(_)),
                _ => matches!(error, Error::Fix(_)),
            };
            assert!(expected, "{code:?} became {error:?}");
        }
        assert!(Code::try_from(21).is_err(), "a new code needs a decision here");
    }

    #[test]
    fn conflict_includes_the_service_hint() {
        let failure = v1::Failure::new(v1::FailureCode::Conflict, "a key of this name exists")
            .hint("choose another name");
        let error = Error::from_failure(&failure);
        assert_eq!(error.to_string(), "a key of this name exists; choose another name");
        assert!(!error.next_step().contains("idempotency"));
    }

    #[test]
    fn status_without_details_falls_back_to_its_code() {
        let error = Error::from_status("here:1", &tonic::Status::unavailable("down"));
        assert_eq!(
            error,
            Error::Retry(Retry::Unreachable {
                address: "here:1".to_owned(),
                message: "down".to_owned()
            })
        );
    }
}
