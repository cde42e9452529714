//! The payload of a retry or an ending.
//!
//! ```text
//! "\0quorate/retry/v1\0" | signed transfer | u8 round | 0 | conflict key | authorization
//! "\0quorate/retry/v1\0" | signed transfer | u8 round | u8 count | transaction hashes
//! "\0quorate/ending/v1\0" | signed transfer | u8 round | 0 | conflict key | authorization
//! ```
//!
//! The second form is *unverified*: nodes cannot check that its list of hashes is complete, so
//! they refuse it. It is decoded for the stores and receipts of earlier releases.
//!
//! An *attempt* is a relayer's transaction for an approved transfer. All attempts of one *round*
//! share a *conflict key*, which the chain lets only one transaction use, so at most one of them
//! pays. A *retry* asks approvers to allow a new round. On Solana the key is a *marker*: an account
//! that all rounds of the transfer try to create.
//!
//! An *ending* asks approvers to declare that a round has not paid and never will, so that the nodes
//! can close its transfer.

use super::attempt::{MAX_ROUNDS, embedded};
use super::round_key::{self, RoundKey};
use super::{
    ENDING_LABEL, MAX_AUTHORIZATION, PREFIX, PayloadError, PayloadKind, count_of, read_list,
};
use crate::base::codec::{Reader, Writer};
use crate::chains::intent::SignedIntent;

/// The most transaction hashes that a retry lists.
pub const MAX_EARLIER_HASHES: u8 = 64;
/// The longest transaction hash, in bytes.
const MAX_HASH: usize = 96;

/// A request to pay a transfer under a new conflict key, although it may already be paid, or else
/// an ending.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetryIntent {
    /// The transfer.
    pub transfer: SignedIntent,
    /// The round that it ends, from 0.
    pub round: u8,
    /// The conflict key of that round, which nodes bind; `None` in an unverified retry.
    pub conflict_key: Option<RoundKey>,
    /// The passkey authorization of a person who requests the retry, or empty. An unverified retry
    /// has none.
    pub authorization: Vec<u8>,
    /// In an unverified retry, the hashes of the transactions signed so far. Nodes cannot tell
    /// whether the list is complete.
    pub earlier_hashes: Vec<String>,
    /// Whether it is an ending, which permits a refund instead of another round.
    pub is_ending: bool,
}

impl RetryIntent {
    /// Creates a retry that names its round's conflict key.
    #[must_use]
    pub fn new(transfer: SignedIntent, round: u8, conflict_key: RoundKey) -> Self {
        Self { conflict_key: Some(conflict_key), ..Self::unverified(transfer, round, Vec::new()) }
    }

    /// Creates an ending of the round with this conflict key.
    #[must_use]
    pub fn ending(transfer: SignedIntent, round: u8, conflict_key: RoundKey) -> Self {
        Self { is_ending: true, ..Self::new(transfer, round, conflict_key) }
    }

    /// Creates a retry in the form of earlier releases, which nodes refuse.
    #[must_use]
    pub const fn unverified(
        transfer: SignedIntent,
        round: u8,
        earlier_hashes: Vec<String>,
    ) -> Self {
        Self {
            transfer,
            round,
            conflict_key: None,
            authorization: Vec::new(),
            earlier_hashes,
            is_ending: false,
        }
    }

    /// Returns the digest of its conflict key, as the attempts of its round name it.
    #[must_use]
    pub fn conflict_digest(&self) -> Option<[u8; 32]> {
        self.conflict_key.as_ref()?.digest(&self.transfer, self.round)
    }

    /// Returns whether the next round can pay although an earlier one has. A marker rules that out.
    #[must_use]
    pub const fn can_pay_twice(&self) -> bool {
        !matches!(self.conflict_key, Some(RoundKey::Marker(_)))
    }

    /// Encodes it as an intent's `raw_tx`.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let label = if self.is_ending { ENDING_LABEL } else { PayloadKind::Retry.label() };
        let writer = Writer::new()
            .array(&[PREFIX, label].concat())
            .bytes(&self.transfer.encode())
            .byte(self.round)
            .byte(count_of(&self.earlier_hashes));
        let hashes = self.earlier_hashes.iter();
        let writer = hashes.fold(writer, |writer, hash| writer.bytes(hash.as_bytes()));

        match &self.conflict_key {
            Some(key) => {
                writer.bytes(key.to_string().as_bytes()).bytes(&self.authorization).finish()
            }
            None => writer.finish(),
        }
    }

    /// Decodes an intent's `raw_tx`. The result encodes to the same bytes.
    ///
    /// # Errors
    /// [`PayloadError`].
    pub fn decode(raw: &[u8]) -> Result<Self, PayloadError> {
        let ending = raw.strip_prefix(PREFIX).and_then(|rest| rest.strip_prefix(ENDING_LABEL));
        let mut reader = match ending {
            Some(fields) => Reader::new(fields),
            None => PayloadKind::Retry.reader(raw)?,
        };
        let transfer = embedded(&mut reader, PayloadKind::Transfer)?;
        let round = reader.byte("round")?;
        let hashes = read_list(&mut reader, ("hashes", MAX_EARLIER_HASHES), |reader| {
            Ok(reader.text("hash", MAX_HASH)?)
        })?;

        let mut retry = Self::unverified(transfer, round, hashes);
        retry.is_ending = ending.is_some();
        // Bytes after an empty list of hashes indicate the first form.
        if retry.earlier_hashes.is_empty() && reader.finish().is_err() {
            let key = reader.text("conflict_key", round_key::MAX_TEXT)?;
            retry.conflict_key = Some(RoundKey::parse(&key)?);
            retry.authorization = reader.bytes("authorization", MAX_AUTHORIZATION)?.to_vec();
        }
        reader.finish()?;

        // The absence of a marker does not show that no signed attempt can still create it.
        if retry.is_ending && matches!(retry.conflict_key, None | Some(RoundKey::Marker(_))) {
            return Err(PayloadError::Invalid("an ending must name a nonce, coin or transaction"));
        }
        // A retry needs a further round.
        if retry.round.saturating_add(u8::from(!retry.is_ending)) >= MAX_ROUNDS {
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
