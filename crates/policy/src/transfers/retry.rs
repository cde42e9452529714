//! The payload of a retry.
//!
//! ```text
//! "\0quorate/retry/v1\0" | signed transfer | u8 round | u8 count | transaction hashes
//! ```

use super::attempt::{MAX_ROUNDS, embedded};
use super::{PayloadError, PayloadKind, count_of, read_list};
use crate::codec::Writer;
use crate::intent::SignedIntent;

/// The most transaction hashes that a retry lists.
pub const MAX_EARLIER_HASHES: u8 = 64;
/// The longest transaction hash, in bytes.
const MAX_HASH: usize = 96;

/// A request to pay a transfer under a new conflict key, although it may already be paid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetryIntent {
    /// The transfer.
    pub transfer: SignedIntent,
    /// The round that it ends, from 0.
    pub round: u8,
    /// The hashes of the transactions signed so far, for approvers to look up. Nodes cannot tell
    /// whether the list is complete.
    pub earlier_hashes: Vec<String>,
}

impl RetryIntent {
    /// Encodes it as an intent's `raw_tx`.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let writer = Writer::new()
            .array(&PayloadKind::Retry.header())
            .bytes(&self.transfer.encode())
            .byte(self.round)
            .byte(count_of(&self.earlier_hashes));
        let hashes = self.earlier_hashes.iter();
        hashes.fold(writer, |writer, hash| writer.bytes(hash.as_bytes())).finish()
    }

    /// Decodes an intent's `raw_tx`. The result encodes to the same bytes.
    ///
    /// # Errors
    /// [`PayloadError`].
    pub fn decode(raw: &[u8]) -> Result<Self, PayloadError> {
        let mut reader = PayloadKind::Retry.reader(raw)?;
        let retry = Self {
            transfer: embedded(&mut reader, PayloadKind::Transfer)?,
            round: reader.byte("round")?,
            earlier_hashes: read_list(&mut reader, ("hashes", MAX_EARLIER_HASHES), |reader| {
                Ok(reader.text("hash", MAX_HASH)?)
            })?,
        };
        reader.finish()?;
        if retry.round.saturating_add(1) >= MAX_ROUNDS {
            return Err(PayloadError::Invalid("the transfer has used all its rounds"));
        }
        let is_hash =
            |hash: &String| !hash.is_empty() && hash.bytes().all(|c| c.is_ascii_alphanumeric());
        if !retry.earlier_hashes.iter().all(is_hash) {
            return Err(PayloadError::Invalid("invalid transaction hash"));
        }
        Ok(retry)
    }
}
