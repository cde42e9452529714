//! Conversions between the MPC protocols' types and wire values.
use quorate_core::{
    Rejection,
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejections_map_to_distinct_failure_codes() {
        for (rejection, code) in [
            (Rejection::WrongSession, FailureCode::Stale),
            (Rejection::UnknownSender, FailureCode::NotAuthorised),
            (Rejection::BadSignature, FailureCode::Malformed),
            (Rejection::VersionMismatch { got: 9 }, FailureCode::Version),
            (Rejection::BufferFull, FailureCode::Unavailable),
        ] {
            assert_eq!(code_of_rejection(&rejection), code);
        }
    }

    #[test]
    fn id_lengths_and_scheme_names_are_validated() {
        assert_eq!(node_id("from", &[3; 32]), Ok(NodeId::from_bytes([3; 32])));
        let error = FieldError::Length { field: "from", expected: 32, got: 31 };
        assert_eq!(node_id("from", &[3; 31]), Err(error));
        assert!(key_id("key_id", &[0; 33]).is_err() && request_id("request_id", &[]).is_err());
        assert_eq!(purpose("scheme", "bip340"), Ok(Purpose::Bip340));
        let refused = purpose("scheme", "rot13\n").unwrap_err();
        assert_eq!(refused.code(), FailureCode::Malformed);
        assert!(!refused.message.contains("rot13"));
    }
}
