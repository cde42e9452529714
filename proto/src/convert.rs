//! Conversions between wire values and domain types. None of them panics.
//!
//! Fixed-length byte strings are decoded with [`array()`], whose error names the field. Every
//! refusal is a [`Failure`], which says what happened and what to do next. Between a client and the
//! coordinator it is carried in the details of a gRPC status; the status code is only a hint for
//! generic tools.
#[cfg(not(quorate_node_only))]
mod api;
mod health;
#[cfg(not(quorate_node_only))]
pub mod protocol;
pub mod records;
pub mod reshare;
#[cfg(not(quorate_node_only))]
pub mod verdict;
#[cfg(not(quorate_node_only))]
pub mod waiting;
pub mod wallet_keys;

use prost::Message;
use thiserror::Error;
use tonic::{Code, Status};

#[cfg(not(quorate_node_only))]
pub use self::api::grpc_code;
use crate::v1::{Failure, FailureCode};

/// The maximum size of an encoded [`Failure`] in a status, in bytes. It is sent in HTTP headers,
/// whose size both ends limit.
pub const MAX_DETAILS: usize = 8 << 10;

/// The maximum length of each text in a sent [`Failure`], in bytes.
pub const MAX_TEXT: usize = 1024;

/// An invalid field of a message.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum FieldError {
    /// A fixed-length byte string has the wrong length.
    #[error("{field} has {got} bytes instead of {expected}")]
    Length {
        /// The field's name.
        field: &'static str,
        /// The required length.
        expected: usize,
        /// The actual length.
        got: usize,
    },
    /// A required field is missing.
    #[error("{0} is missing")]
    Missing(&'static str),
    /// A number or list exceeds its limit.
    #[error("{field} is {got}; at most {most} are allowed")]
    TooLarge {
        /// The field's name.
        field: &'static str,
        /// The limit.
        most: u64,
        /// The actual value or length.
        got: u64,
    },
    /// An enum value that this version does not know.
    #[error("{field} has the unknown value {got}; check the versions of both ends")]
    Unknown {
        /// The field's name.
        field: &'static str,
        /// The number.
        got: i32,
    },
}

impl From<FieldError> for Failure {
    fn from(error: FieldError) -> Self {
        Self::new(FailureCode::Malformed, error.to_string())
            .hint("the message is malformed; do not send the same bytes again")
    }
}

/// Converts a byte string of exactly `N` bytes.
///
/// # Errors
/// [`FieldError::Length`] with the field's name.
pub fn array<const N: usize>(field: &'static str, bytes: &[u8]) -> Result<[u8; N], FieldError> {
    bytes.try_into().map_err(|_| FieldError::Length { field, expected: N, got: bytes.len() })
}

/// Unwraps a required field.
///
/// # Errors
/// [`FieldError::Missing`] with the field's name.
pub fn present<T>(field: &'static str, value: Option<T>) -> Result<T, FieldError> {
    value.ok_or(FieldError::Missing(field))
}

/// Narrows a 32-bit wire number to 16 bits.
///
/// # Errors
/// [`FieldError::TooLarge`] with the field's name.
pub fn small(field: &'static str, number: u32) -> Result<u16, FieldError> {
    let too_large =
        FieldError::TooLarge { field, most: u64::from(u16::MAX), got: u64::from(number) };
    u16::try_from(number).map_err(|_| too_large)
}

/// Checks that a list has at most `most` items.
///
/// # Errors
/// [`FieldError::TooLarge`] with the field's name.
pub fn at_most<'a, T>(
    field: &'static str,
    list: &'a [T],
    most: usize,
) -> Result<&'a [T], FieldError> {
    let wide = |n: usize| u64::try_from(n).unwrap_or(u64::MAX);
    if list.len() > most {
        return Err(FieldError::TooLarge { field, most: wide(most), got: wide(list.len()) });
    }
    Ok(list)
}

/// Converts an enum value. Zero, which means unspecified, is also rejected.
///
/// # Errors
/// [`FieldError::Unknown`] with the field's name.
pub fn known<E: TryFrom<i32>>(field: &'static str, number: i32) -> Result<E, FieldError> {
    let unknown = FieldError::Unknown { field, got: number };
    if number == 0 { Err(unknown) } else { E::try_from(number).map_err(|_| unknown) }
}

/// Returns the closest failure code for a status without a [`Failure`], such as one from the
/// transport or a proxy.
#[must_use]
pub const fn failure_code(code: Code) -> FailureCode {
    match code {
        Code::InvalidArgument | Code::OutOfRange => FailureCode::Malformed,
        Code::PermissionDenied | Code::Unauthenticated => FailureCode::NotAuthorised,
        Code::FailedPrecondition => FailureCode::Denied,
        Code::Aborted => FailureCode::Aborted,
        Code::AlreadyExists => FailureCode::Conflict,
        Code::NotFound => FailureCode::Unknown,
        Code::ResourceExhausted => FailureCode::Limit,
        Code::Unavailable | Code::Cancelled => FailureCode::Unavailable,
        Code::DeadlineExceeded => FailureCode::TimedOut,
        Code::Unimplemented => FailureCode::Version,
        Code::DataLoss => FailureCode::SecurityAbort,
        Code::Internal => FailureCode::Internal,
        Code::Ok | Code::Unknown => FailureCode::Unspecified,
    }
}

/// The request id for which each log proves its oldest entry, and so how far back it reaches. No
/// intent has this hash.
pub const OLDEST_ENTRY: [u8; 32] = *b"quorate/audit/v1/oldest-entry\0\0\0";

/// The most requests whose shares one call proves.
pub const MAX_PROVED_REQUESTS: usize = 128;

/// The hint for an idempotency key that another request already uses.
pub const KEY_TAKEN_HINT: &str = "check that request: it may have been signed whatever its state, so a payment that is submitted again may be paid twice";

impl Failure {
    /// Creates a failure. Add a [`hint`](Self::hint) if there is a remedy.
    #[must_use]
    pub fn new(code: FailureCode, message: impl Into<String>) -> Self {
        Self { code: code.into(), message: message.into(), ..Self::default() }
    }

    /// Sets the suggested next step.
    #[must_use]
    pub fn hint(mut self, hint: impl Into<String>) -> Self {
        self.hint = hint.into();
        self
    }

    /// Adds reasons, one line each.
    #[must_use]
    pub fn reasons(mut self, reasons: impl IntoIterator<Item = String>) -> Self {
        self.reasons.extend(reasons);
        self
    }

    /// Truncates the failure to fit into a status. Truncated texts end in an ellipsis.
    fn bounded(mut self) -> Self {
        for text in [&mut self.message, &mut self.hint].into_iter().chain(&mut self.reasons) {
            if text.len() > MAX_TEXT {
                text.truncate(text.floor_char_boundary(MAX_TEXT));
                text.push_str(" ...");
            }
        }

        self.culprits.truncate(64);
        while self.encoded_len() > MAX_DETAILS && self.reasons.pop().is_some() {}
        self
    }
}

impl From<&Status> for Failure {
    /// A status without an attached failure gets the closest code and keeps its message.
    fn from(status: &Status) -> Self {
        let details = status.details();
        if !details.is_empty()
            && details.len() <= MAX_DETAILS
            && let Ok(failure) = Self::decode(details)
            && failure.code() != FailureCode::Unspecified
        {
            return failure;
        }
        Self::new(failure_code(status.code()), status.message()).bounded()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all() -> impl Iterator<Item = FailureCode> {
        (0..).map_while(|number| FailureCode::try_from(number).ok())
    }

    #[test]
    fn every_failure_round_trips_through_a_status() {
        assert_eq!(all().count(), 21);
        for code in all().skip(1) {
            let failure = Failure::new(code, "what").hint("next").reasons(["why".to_owned()]);
            let status = Status::from(failure.clone());
            assert_eq!(status.code(), grpc_code(code));
            assert_eq!(Failure::from(&status), failure);
        }
    }

    #[test]
    fn only_unspecified_maps_to_unknown_and_none_to_ok() {
        for code in all() {
            assert_ne!(grpc_code(code), Code::Ok);
            assert_eq!(grpc_code(code) == Code::Unknown, code == FailureCode::Unspecified);
        }
    }

    #[test]
    fn plain_status_becomes_the_closest_failure() {
        for number in 0..=17 {
            let status = Status::new(Code::from_i32(number), "elsewhere");
            let failure = Failure::from(&status);
            assert_eq!(failure.code(), failure_code(status.code()));
            assert_eq!(failure.message, "elsewhere");
        }
        let garbage = Status::with_details(Code::Unavailable, "m", vec![0xff; 40].into());
        assert_eq!(Failure::from(&garbage).code(), FailureCode::Unavailable);
    }

    #[test]
    fn large_failure_is_truncated_to_fit_a_header() {
        let long = "\u{e9}".repeat(5000);
        let failure = Failure::new(FailureCode::Denied, long.clone())
            .hint(long.clone())
            .reasons(vec![long; 100]);
        let status = Status::from(failure);
        assert!(status.details().len() <= MAX_DETAILS);
        let back = Failure::from(&status);
        assert_eq!(back.code(), FailureCode::Denied);
        assert!(back.message.ends_with(" ...") && !back.reasons.is_empty());
    }

    #[test]
    fn fields_are_named_when_they_are_wrong() {
        assert_eq!(array::<4>("key_id", &[1, 2, 3, 4]), Ok([1, 2, 3, 4]));
        let short = FieldError::Length { field: "key_id", expected: 32, got: 3 };
        assert_eq!(array::<32>("key_id", &[0; 3]), Err(short));
        assert_eq!(short.to_string(), "key_id has 3 bytes instead of 32");
        let wide = FieldError::TooLarge { field: "index", most: 65_535, got: 65_536 };
        assert_eq!(small("index", 65_536), Err(wide));
        assert_eq!(
            known::<FailureCode>("code", 0),
            Err(FieldError::Unknown { field: "code", got: 0 })
        );
        assert_eq!(
            known::<FailureCode>("code", 99),
            Err(FieldError::Unknown { field: "code", got: 99 })
        );
        assert_eq!(known::<FailureCode>("code", 4), Ok(FailureCode::NotYet));
        assert!(at_most("list", &[1, 2, 3], 2).is_err() && at_most("list", &[1, 2, 3], 3).is_ok());
    }
}
