//! Transfers: payments that people approve without a nonce, coins, fee or blockhash.
//!
//! A transfer, its attempts and its retries are ordinary [intents](crate::intent). Their `raw_tx`
//! holds a [`Payload`] in place of a transaction:
//!
//! | payload | signed by | meaning |
//! |---|---|---|
//! | [`TransferIntent`] | an initiator | asset, amount, recipient and fee cap; never signed itself |
//! | [`Attempt`] | a relayer | one transaction that pays approved transfers, or cancels a nonce |
//! | [`RetryIntent`] | an initiator | asks approvers for a new round, or to end the last; never signed itself |
//!
//! All attempts of one *round* use the same *conflict key*, such as a nonce or a coin, so the chain
//! confirms at most one. A new round uses a new key, and so needs evidence that the last has ended.

mod attempt;
mod intent;
mod observation;
mod retry;
pub(crate) mod round_key;

pub use self::attempt::{Attempt, Claim, MAX_CLAIMS, MAX_ROUNDS, RoundEnd};
pub use self::intent::TransferIntent;
pub use self::observation::{Observation, SignedObservation};
pub use self::retry::{MAX_EARLIER_HASHES, RetryIntent};
pub use self::round_key::RoundKey;
use super::intent::IntentError;
use crate::base::codec::{CodecError, Reader};
use crate::base::digest::{Hasher, Tag};

/// The start of every payload. No supported chain has a transaction or message that starts with a
/// zero byte.
const PREFIX: &[u8] = b"\0quorate/";

/// The label of an ending. It is a kind of retry, but no approval of a retry may count for it.
const ENDING_LABEL: &[u8] = b"ending/v1\0";

/// The longest encoding of a signed transfer or retry inside another payload, in bytes.
const MAX_EMBEDDED: usize = 32 * 1024;

/// The longest passkey authorization, in bytes. It authenticates a person who initiates a request,
/// in place of the intent's own signature.
const MAX_AUTHORIZATION: usize = 8 * 1024;

/// The contents of an intent that holds no raw transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "a payload is matched as soon as it is decoded")]
pub enum Payload {
    /// A transfer.
    Transfer(TransferIntent),
    /// A relayer's transaction.
    Attempt(Attempt),
    /// A request for a new round, or an ending.
    Retry(Box<RetryIntent>),
}

/// The kind of a [`Payload`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PayloadKind {
    /// A transfer.
    Transfer,
    /// A relayer's transaction.
    Attempt,
    /// A request for a new round, or an ending.
    Retry,
}

/// Error for a malformed payload.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PayloadError {
    /// The encoding is malformed.
    #[error("malformed transfer: {0}")]
    Codec(#[from] CodecError),
    /// An embedded intent is malformed.
    #[error("malformed transfer: {0}")]
    Intent(#[from] IntentError),
    /// A field has an invalid value.
    #[error("malformed transfer: {0}")]
    Invalid(&'static str),
}

impl PayloadKind {
    /// Returns the kind of an intent's `raw_tx`, or `None` for a transaction or message.
    #[must_use]
    pub fn of(raw: &[u8]) -> Option<Self> {
        let rest = raw.strip_prefix(PREFIX)?;
        if rest.starts_with(ENDING_LABEL) {
            return Some(Self::Retry);
        }
        [Self::Transfer, Self::Attempt, Self::Retry]
            .into_iter()
            .find(|kind| rest.starts_with(kind.label()))
    }

    const fn label(self) -> &'static [u8] {
        match self {
            Self::Transfer => b"transfer/v1\0",
            Self::Attempt => b"attempt/v1\0",
            Self::Retry => b"retry/v1\0",
        }
    }

    fn header(self) -> Vec<u8> {
        [PREFIX, self.label()].concat()
    }

    /// Returns a reader for the fields after the header.
    fn reader(self, raw: &[u8]) -> Result<Reader<'_>, PayloadError> {
        let fields = raw.strip_prefix(PREFIX).and_then(|rest| rest.strip_prefix(self.label()));
        fields.map(Reader::new).ok_or(PayloadError::Invalid("wrong kind of payload"))
    }
}

impl Payload {
    /// Decodes an intent's `raw_tx`. Returns `None` for a transaction or message.
    ///
    /// # Errors
    /// [`PayloadError`].
    pub fn decode(raw: &[u8]) -> Result<Option<Self>, PayloadError> {
        let decode = |kind| match kind {
            PayloadKind::Transfer => TransferIntent::decode(raw).map(Self::Transfer),
            PayloadKind::Attempt => Attempt::decode(raw).map(Self::Attempt),
            PayloadKind::Retry => RetryIntent::decode(raw).map(Box::new).map(Self::Retry),
        };
        PayloadKind::of(raw).map(decode).transpose()
    }
}

/// Returns the unsigned transaction in an intent's `raw_tx`: that of an attempt, or `raw` itself.
#[must_use]
pub fn transaction_of(raw: &[u8]) -> &[u8] {
    Attempt::transaction_in(raw).unwrap_or(raw)
}

/// Replaces the passkey authorization of a transfer or a retry. Returns the new payload and the old
/// authorization, or `None` for a payload that cannot have one.
pub(crate) fn replace_authorization(raw: &[u8], new: Vec<u8>) -> Option<(Vec<u8>, Vec<u8>)> {
    if let Ok(mut transfer) = TransferIntent::decode(raw) {
        let old = core::mem::replace(&mut transfer.authorization, new);
        return Some((transfer.encode(), old));
    }
    let mut retry = RetryIntent::decode(raw).ok().filter(|retry| retry.conflict_key.is_some())?;
    let old = core::mem::replace(&mut retry.authorization, new);
    Some((retry.encode(), old))
}

/// Returns whether a transfer or a retry has a passkey authorization, valid or not.
pub(crate) fn has_authorization(raw: &[u8]) -> bool {
    TransferIntent::decode(raw).is_ok_and(|transfer| !transfer.authorization.is_empty())
        || RetryIntent::decode(raw).is_ok_and(|retry| !retry.authorization.is_empty())
}

/// Returns the id of one round of a transfer. Rounds count from 0.
#[must_use]
pub fn round_id(transfer: &[u8; 32], round: u8) -> [u8; 32] {
    Hasher::new(Tag::TRANSFER_ROUND).field(transfer).field(&[round]).finish()
}

/// Reads a count of one byte and that many items.
pub(crate) fn read_list<'a, T>(
    reader: &mut Reader<'a>,
    (field, max): (&'static str, u8),
    mut read: impl FnMut(&mut Reader<'a>) -> Result<T, PayloadError>,
) -> Result<Vec<T>, PayloadError> {
    let count = reader.byte(field)?;
    if count > max {
        return Err(CodecError::UnknownValue { field, value: count }.into());
    }
    (0..count).map(|_| read(reader)).collect()
}

/// Returns the count byte of a list. An overlong list gets a count that every reader refuses.
pub(crate) fn count_of<T>(items: &[T]) -> u8 {
    u8::try_from(items.len()).unwrap_or(u8::MAX)
}
