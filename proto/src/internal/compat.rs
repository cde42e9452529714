//! The forms in which builds before [`CLOSING`] carry data that now has fields of its own.
//!
//! No other module reads the text of a failure or a software name, and this one is used only where
//! the typed field is absent. Released builds write and parse these forms, so they never change.
//!
//! | data | older form | current form |
//! |---|---|---|
//! | cause of a node's refusal | its message or hint | `NodeFrame.cause` |
//! | holder of an idempotency key | the coordinator's message | [`key_holder`](super::key_holder) |
//! | round of a non-signing commitment | a prefix of `Waive.signed_intent` | `WaiveRound` |
//! | optional chain families | suffixes of `Hello.software` | `NodeFrame.chain_families` |
//! | continuation of a batch | a bit of `call_id` | `CoordinatorFrame.continues_batch` |
//!
//! [`CLOSING`]: crate::versions::CLOSING

use quorate_policy::intent::SignedIntent;
use quorate_policy::internal::OptionalFamilies;
use quorate_policy::internal::transfers::PayloadError;

use super::{cause::Cause, waivers::WaiverSubject};
use crate::convert::KEY_TAKEN_HINT;
use crate::v1::{Failure, FailureCode};

/// The message of a node that refuses a non-signing commitment because it may have signed.
pub const MAY_BE_SIGNED: &str = "a share for this request may have been released";

/// The bit of a call id that announces another call of the same batch.
pub(super) const CONTINUES_BATCH: u64 = 1 << 63;

/// The text before each chain family in a software name: `quorate/0.1.0+frames.6.chain-acme`.
const FAMILY_MARKER: &str = "chain-";

/// The first byte of a `Waive.signed_intent` that names a round. No signed intent starts with it.
const ROUND_MARKER: u8 = 0;

/// Derives the cause of an older node's refusal.
pub(super) fn cause_of(failure: &Failure) -> Cause {
    let message = failure.message.as_str();
    if failure.code() != FailureCode::Conflict {
        Cause::Unspecified
    } else if failure.hint == KEY_TAKEN_HINT {
        let rest =
            message.strip_prefix("this idempotency key was used for another intent: request ");
        Cause::KeyTaken { holder: rest.and_then(leading_id) }
    } else if message == MAY_BE_SIGNED {
        Cause::MayBeSigned
    } else if message.starts_with("the key's members have changed") {
        Cause::MembersChanged
    } else {
        Cause::Unspecified
    }
}

/// Returns the hexadecimal request id in a coordinator's message about a taken idempotency key.
pub(crate) fn key_holder_text(message: &str) -> Option<&str> {
    let (_, rest) = message.strip_prefix("idempotency key")?.split_once(" request ")?;
    rest.get(..64)
}

/// Returns the request that an older coordinator names as the holder of an idempotency key.
pub(super) fn key_holder_of(failure: &Failure) -> Option<[u8; 32]> {
    key_holder_text(&failure.message).and_then(leading_id)
}

/// Decodes the 64 hexadecimal digits at the start of a text.
fn leading_id(text: &str) -> Option<[u8; 32]> {
    let mut digits = text.chars().map_while(|digit| digit.to_digit(16));
    let mut id = [0; 32];
    for byte in &mut id {
        let (high, low) = (digits.next()?, digits.next()?);
        *byte = u8::try_from((high << 4) | low).ok()?;
    }
    Some(id)
}

pub(super) fn software_with_families(software: &str, families: &OptionalFamilies) -> String {
    families.prefixes().fold(software.to_owned(), |name, it| format!("{name}.{FAMILY_MARKER}{it}"))
}

pub(super) fn families_of(software: &str) -> OptionalFamilies {
    software.split('.').filter_map(|part| part.strip_prefix(FAMILY_MARKER)).collect()
}

impl WaiverSubject {
    /// Encodes it for `Waive.signed_intent`: the signed intent or, for a round,
    /// `0 | u8 round | signed transfer`.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let prefix = self.round.into_iter().flat_map(|round| [ROUND_MARKER, round]);
        prefix.chain(self.signed.encode()).collect()
    }

    /// Decodes `Waive.signed_intent`.
    ///
    /// # Errors
    /// [`PayloadError`].
    pub fn decode(bytes: &[u8]) -> Result<Self, PayloadError> {
        match bytes {
            [ROUND_MARKER, round, transfer @ ..] => Self::of_round(transfer, (*round).into()),
            _ => Ok(Self { signed: SignedIntent::decode(bytes)?, round: None }),
        }
    }
}
