//! Conversions between the MPC protocols' types and wire values.
use quorate_core::{
    Error, Rejection,
    id::{KeyId, NodeId, Purpose, RequestId},
};

use super::{FieldError, array};
use crate::v1::{Failure, FailureCode};

/// Decodes a 32-byte node id.
///
/// # Errors
/// [`FieldError::Length`] with the field's name.
pub fn node_id(field: &'static str, bytes: &[u8]) -> Result<NodeId, FieldError> {
    array(field, bytes).map(NodeId::from_bytes)
}

/// Decodes a 32-byte key id.
///
/// # Errors
/// [`FieldError::Length`] with the field's name.
pub fn key_id(field: &'static str, bytes: &[u8]) -> Result<KeyId, FieldError> {
    array(field, bytes).map(KeyId::from_bytes)
}

/// Decodes a 32-byte request id.
///
/// # Errors
/// [`FieldError::Length`] with the field's name.
pub fn request_id(field: &'static str, bytes: &[u8]) -> Result<RequestId, FieldError> {
    array(field, bytes).map(RequestId::from_bytes)
}

/// Parses the name of a signature scheme.
///
/// # Errors
/// A `Malformed` failure, which reports only the length of the untrusted name.
pub fn purpose(field: &'static str, name: &str) -> Result<Purpose, Failure> {
    Purpose::parse(name).ok_or_else(|| {
        let message = format!("{field} of {} bytes is not a known scheme", name.len());
        Failure::new(FailureCode::Malformed, message).hint("use ed25519, ecdsa or bip340")
    })
}

/// Returns the failure code for a rejected protocol message.
#[must_use]
pub const fn code_of_rejection(rejection: &Rejection) -> FailureCode {
    match rejection {
        Rejection::BufferFull => FailureCode::Unavailable,
        Rejection::Finished | Rejection::WrongSession => FailureCode::Stale,
        Rejection::Replayed => FailureCode::Replayed,
        Rejection::UnknownSender => FailureCode::NotAuthorised,
        Rejection::VersionMismatch { .. } => FailureCode::Version,
        // The message itself is invalid. This also covers rejections that later protocol versions
        // add.
        _ => FailureCode::Malformed,
    }
}

/// Converts a protocol error to a failure. `index` maps a node to its roster index, by which blamed
/// nodes are reported. The text of internal errors stays in the local log, because it may reveal
/// the state of a key.
#[must_use]
pub fn protocol_failure(error: &Error, index: impl Fn(&NodeId) -> Option<u16>) -> Failure {
    match error {
        Error::Aborted(_) => {
            let mut failure = Failure::new(FailureCode::Aborted, error.to_string())
                .hint("investigate the blamed nodes before retrying");
            failure.culprits = error.culprits().iter().filter_map(index).map(u32::from).collect();
            failure
        }
        Error::TimedOut { missing } => {
            let name = |node: &NodeId| match index(node) {
                Some(index) => format!("node {index} did not respond"),
                None => format!("node {node} did not respond"),
            };
            Failure::new(FailureCode::TimedOut, error.to_string())
                .hint("check that these nodes are running, then retry")
                .reasons(missing.iter().map(name))
        }
        Error::Rejected(rejection) => Failure::new(code_of_rejection(rejection), error.to_string())
            .hint("nothing has changed"),
        Error::RandomnessUnavailable => Failure::new(FailureCode::Unavailable, error.to_string())
            .hint("check the random number generator of the node's host"),
        Error::Misuse(_) | Error::Unreachable(_) => {
            Failure::new(FailureCode::Internal, "internal error")
                .hint("report this bug; the node's log has details")
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use quorate_core::{Abort, Fault, Misuse};

    use super::*;

    fn node(byte: u8) -> NodeId {
        NodeId::from_bytes([byte; 32])
    }

    fn failure(error: &Error) -> Failure {
        protocol_failure(error, |id| (*id == node(3)).then_some(3))
    }

    #[test]
    fn protocol_violation_blames_a_node_and_timeout_does_not() {
        let aborted = failure(&Abort::local(node(3), Fault::InvalidShare).into());
        assert_eq!((aborted.code(), aborted.culprits), (FailureCode::Aborted, vec![3]));
        let silent = failure(&Error::TimedOut { missing: BTreeSet::from([node(3)]) });
        assert_eq!(silent.code(), FailureCode::TimedOut);
        assert!(silent.culprits.is_empty());
        assert_eq!(silent.reasons, ["node 3 did not respond"]);
    }

    #[test]
    fn internal_error_details_are_not_sent() {
        for error in [
            Misuse::InvalidKey("details about a share").into(),
            Error::Unreachable("details about a share"),
        ] {
            let failure = failure(&error);
            assert_eq!(failure.code(), FailureCode::Internal);
            assert!(!format!("{failure:?}").contains("share"));
        }
    }

    #[test]
    fn rejections_map_to_distinct_failure_codes() {
        for (rejection, code) in [
            (Rejection::WrongSession, FailureCode::Stale),
            (Rejection::UnknownSender, FailureCode::NotAuthorised),
            (Rejection::BadSignature, FailureCode::Malformed),
            (Rejection::VersionMismatch { got: 9 }, FailureCode::Version),
            (Rejection::BufferFull, FailureCode::Unavailable),
        ] {
            assert_eq!(failure(&rejection.into()).code(), code);
        }
    }

    #[test]
    fn id_lengths_and_scheme_names_are_validated() {
        assert_eq!(node_id("from", &[3; 32]), Ok(node(3)));
        let error = FieldError::Length { field: "from", expected: 32, got: 31 };
        assert_eq!(node_id("from", &[3; 31]), Err(error));
        assert!(key_id("key_id", &[0; 33]).is_err() && request_id("request_id", &[]).is_err());
        assert_eq!(purpose("scheme", "bip340"), Ok(Purpose::Bip340));
        let refused = purpose("scheme", "rot13\n").unwrap_err();
        assert_eq!(refused.code(), FailureCode::Malformed);
        assert!(!refused.message.contains("rot13"));
    }
}
