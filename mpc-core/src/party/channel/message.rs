//! The encoding of requests and replies.

use super::error::malformed;
use super::{ChannelError, CloseReason, Decline, MAX_MESSAGE};
use crate::codec::{DecodeError, Problem, Reader, Writer};
use crate::group::{EncodedPoint, Ristretto255};
use crate::keys::PublicKeyPackage;
use crate::party::PartyError;

pub(super) const HELLO: u8 = 1;
pub(super) const EXTEND: u8 = 2;
pub(super) const FINISH: u8 = 3;
pub(super) const SIGN: u8 = 4;
pub(super) const SUCCESS: u8 = 5;
const DECLINE: u8 = 6;
const CLOSE: u8 = 7;
pub(super) const PAIR_HELLO: u8 = 8;

const MAX_DECLINE_TEXT: usize = 256;

/// The code of a reason is its position, from 1.
const CLOSE_REASONS: [CloseReason; 8] = [
    CloseReason::Blocked,
    CloseReason::CheckFailed,
    CloseReason::Expired,
    CloseReason::InvalidRequest,
    CloseReason::Paused,
    CloseReason::StaleSharing,
    CloseReason::Unavailable,
    CloseReason::WrongWallet,
];

pub(super) fn begin(message_type: u8) -> Writer {
    let mut out = Writer::default();
    out.u8(message_type);
    out
}

pub(super) fn begin_hello(hello_type: u8, key: &PublicKeyPackage) -> Writer {
    let mut out = begin(hello_type);
    out.bytes(key.key_id().as_bytes()).bytes(key.sharing().as_bytes());
    out
}

pub(super) fn decline(decline: &Decline) -> Vec<u8> {
    let (kind, text) = match decline {
        Decline::Application(text) => (1, text.as_str()),
        Decline::IdempotencyMismatch => (2, ""),
        Decline::LimitExceeded(counter) => (3, counter.as_str()),
    };
    let text = text.get(..text.floor_char_boundary(MAX_DECLINE_TEXT)).unwrap_or_default();
    let mut out = begin(DECLINE);
    out.u8(kind).var(text.as_bytes());
    out.finish()
}

pub(super) fn close(reason: CloseReason) -> Vec<u8> {
    let found = (1..).zip(CLOSE_REASONS).find(|(_, listed)| *listed == reason);
    vec![CLOSE, found.map_or(0, |(code, _)| code)]
}

/// Decodes all of `bytes` with `read`.
pub(super) fn decode<'a, M>(
    bytes: &'a [u8],
    read: impl FnOnce(&mut Reader<'a>) -> Result<M, DecodeError>,
) -> Result<M, PartyError> {
    let mut reader = Reader::new(bytes);
    let message = read(&mut reader).map_err(malformed)?;
    reader.finish("message").map_err(malformed)?;
    Ok(message)
}

/// Decodes the reply to a request of this type. Only `sign` can be declined.
pub(super) fn decode_reply<'a, M>(
    request_type: u8,
    bytes: &'a [u8],
    read: impl FnOnce(&mut Reader<'a>) -> Result<M, DecodeError>,
) -> Result<M, PartyError> {
    match bytes {
        [SUCCESS, body @ ..] => decode(body, read),
        [DECLINE, body @ ..] if request_type == SIGN => {
            Err(ChannelError::Declined(decode(body, read_decline)?).into())
        }
        [CLOSE, code] => {
            let found = (1_u8..).zip(CLOSE_REASONS).find(|(listed, _)| listed == code);
            Err(found.map_or_else(unexpected, |(_, reason)| ChannelError::Refused(reason).into()))
        }
        _ => Err(unexpected()),
    }
}

/// The error for a message whose type is unknown, or not allowed in this state.
pub(super) fn unexpected() -> PartyError {
    malformed(DecodeError::new("type", Problem::Unknown))
}

fn read_decline(reader: &mut Reader<'_>) -> Result<Decline, DecodeError> {
    match (reader.u8("kind")?, read_text(reader, "text", MAX_DECLINE_TEXT)?) {
        (1, text) => Ok(Decline::Application(text.to_owned())),
        (2, "") => Ok(Decline::IdempotencyMismatch),
        (3, counter) => Ok(Decline::LimitExceeded(counter.to_owned())),
        _ => Err(DecodeError::new("kind", Problem::Unknown)),
    }
}

pub(super) fn write_list(out: &mut Writer, list: Vec<Vec<u8>>) {
    out.u8(u8::try_from(list.len()).unwrap_or(u8::MAX));
    for element in list {
        out.var(&element);
    }
}

pub(super) fn read_list<'a>(reader: &mut Reader<'a>) -> Result<Vec<&'a [u8]>, DecodeError> {
    (0..reader.u8("count")?).map(|_| reader.var("element", MAX_MESSAGE)).collect()
}

/// Splits a peer's list into exactly `count` groups of `N`, so that it can be zipped safely.
pub(super) fn groups<const N: usize, E>(list: &[E], count: usize) -> Result<&[[E; N]], PartyError> {
    match list.as_chunks() {
        (groups, []) if groups.len() == count => Ok(groups),
        _ => Err(wrong_count()),
    }
}

pub(super) fn wrong_count() -> PartyError {
    malformed(DecodeError::new("count", Problem::Length))
}

pub(super) fn read_text<'a>(
    reader: &mut Reader<'a>,
    field: &'static str,
    max: usize,
) -> Result<&'a str, DecodeError> {
    str::from_utf8(reader.var(field, max)?).map_err(|_| DecodeError::new(field, Problem::Unknown))
}

pub(super) fn read_offer(
    reader: &mut Reader<'_>,
) -> Result<EncodedPoint<Ristretto255>, DecodeError> {
    EncodedPoint::decode("offer", reader.bytes("offer", 32)?)
}
