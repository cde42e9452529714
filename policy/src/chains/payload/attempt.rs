//! The payload of an attempt.
//!
//! ```text
//! "\0quorate/attempt/v1\0" | transaction | u8 number | u8 count | claims
//! claim      signed transfer | conflict key 32 | u8 count | round ends
//! round end  0 | signed retry        1 | u8 count | observations        2 | u8 count | commitments
//! ```
//!
//! An *attempt* is a relayer's transaction for an approved transfer. All attempts of one *round*
//! share a *conflict key*, which the chain lets only one transaction use, so at most one of them
//! pays.
//!
//! A new round could pay the transfer again, so an attempt carries evidence for the end of each
//! earlier round: an approved retry, the statements of observers that watch the chain, or the
//! nodes' commitments never to sign that round.

use super::observation::{self, SignedObservation};
use super::{MAX_EMBEDDED, PayloadError, PayloadKind, count_of, read_list, round_id};
use crate::base::codec::{CodecError, Reader, Writer};
use crate::chains::intent::{MAX_RAW_TX, SignedIntent};

/// The most transfers in one attempt.
pub const MAX_CLAIMS: u8 = 50;
/// The most rounds of one transfer.
pub const MAX_ROUNDS: u8 = 16;
/// The most observations or non-signing commitments that end one round.
const MAX_SIGNERS: u8 = 64;
/// The longest non-signing commitment, in bytes.
const MAX_COMMITMENT: usize = 512;

/// A relayer's transaction, with the transfers that it pays.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attempt {
    /// The unsigned transaction, in the form of a raw request.
    pub transaction: Vec<u8>,
    /// Its index in the round, from 0, on a chain where failed attempts also pay fees; else 0.
    pub number: u8,
    /// The transfers in the order of their payments. A cancellation has none.
    pub claims: Vec<Claim>,
}

/// One transfer that an attempt pays.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    /// The transfer.
    pub transfer: SignedIntent,
    /// The digest of the conflict key that every attempt of this round uses.
    pub conflict_key: [u8; 32],
    /// The evidence that each earlier round has ended, oldest first.
    pub ended: Vec<RoundEnd>,
}

/// The evidence that permits a round after this one.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "few transfers have an earlier round")]
pub enum RoundEnd {
    /// A [retry](super::RetryIntent). Its approvals accompany the attempt.
    Retry(SignedIntent),
    /// Observers state that the round can no longer pay.
    Observed(Vec<SignedObservation>),
    /// The non-signing commitments of all the key's members, for the round's id.
    Waived(Vec<Vec<u8>>),
}

impl Attempt {
    /// Encodes it as an intent's `raw_tx`.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let writer = Writer::new()
            .array(&PayloadKind::Attempt.header())
            .bytes(&self.transaction)
            .byte(self.number)
            .byte(count_of(&self.claims));
        self.claims.iter().fold(writer, |writer, claim| claim.write(writer)).finish()
    }

    /// Decodes an intent's `raw_tx`. The result encodes to the same bytes.
    ///
    /// # Errors
    /// [`PayloadError`].
    pub fn decode(raw: &[u8]) -> Result<Self, PayloadError> {
        let mut reader = PayloadKind::Attempt.reader(raw)?;
        let attempt = Self {
            transaction: reader.bytes("transaction", MAX_RAW_TX)?.to_vec(),
            number: reader.byte("number")?,
            claims: read_list(&mut reader, ("claims", MAX_CLAIMS), Claim::read)?,
        };
        reader.finish()?;
        if PayloadKind::of(&attempt.transaction).is_some() {
            return Err(PayloadError::Invalid("an attempt must hold a transaction"));
        }
        Ok(attempt)
    }

    pub(super) fn transaction_in(raw: &[u8]) -> Option<&[u8]> {
        PayloadKind::Attempt.reader(raw).ok()?.bytes("transaction", MAX_RAW_TX).ok()
    }
}

impl Claim {
    /// Returns the round that the attempt belongs to, from 0.
    #[must_use]
    pub fn round(&self) -> u8 {
        count_of(&self.ended)
    }

    /// Returns the id of that round.
    #[must_use]
    pub fn round_id(&self) -> [u8; 32] {
        round_id(&self.transfer.digest(), self.round())
    }

    fn write(&self, writer: Writer) -> Writer {
        let writer =
            writer.bytes(&self.transfer.encode()).array(&self.conflict_key).byte(self.round());
        self.ended.iter().fold(writer, |writer, end| writer.array(&end.encode()))
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, PayloadError> {
        let ended = ("round", MAX_ROUNDS.saturating_sub(1));
        Ok(Self {
            transfer: embedded(reader, PayloadKind::Transfer)?,
            conflict_key: reader.array("conflict_key")?,
            ended: read_list(reader, ended, RoundEnd::read)?,
        })
    }
}

impl RoundEnd {
    /// Encodes it.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let list = |tag: u8, items: &[Vec<u8>]| {
            let writer = Writer::new().byte(tag).byte(count_of(items));
            items.iter().fold(writer, |writer, item| writer.bytes(item))
        };
        match self {
            Self::Retry(retry) => Writer::new().byte(0).bytes(&retry.encode()),
            Self::Observed(all) => {
                list(1, &all.iter().map(SignedObservation::encode).collect::<Vec<_>>())
            }
            Self::Waived(commitments) => list(2, commitments),
        }
        .finish()
    }

    /// Decodes it, without verifying a signature.
    ///
    /// # Errors
    /// [`PayloadError`].
    pub fn decode(bytes: &[u8]) -> Result<Self, PayloadError> {
        let mut reader = Reader::new(bytes);
        let end = Self::read(&mut reader)?;
        reader.finish()?;
        Ok(end)
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, PayloadError> {
        match reader.byte("round_end")? {
            0 => embedded(reader, PayloadKind::Retry).map(Self::Retry),
            1 => read_list(reader, ("observations", MAX_SIGNERS), |reader| {
                SignedObservation::decode(reader.bytes("observation", observation::MAX_SIGNED)?)
            })
            .map(Self::Observed),
            2 => read_list(reader, ("waivers", MAX_SIGNERS), |reader| {
                Ok(reader.bytes("waiver", MAX_COMMITMENT)?.to_vec())
            })
            .map(Self::Waived),
            value => Err(CodecError::UnknownValue { field: "round_end", value }.into()),
        }
    }
}

/// Reads a signed intent whose payload has this kind.
pub(super) fn embedded(
    reader: &mut Reader<'_>,
    kind: PayloadKind,
) -> Result<SignedIntent, PayloadError> {
    let signed = SignedIntent::decode(reader.bytes("intent", MAX_EMBEDDED)?)?;
    if PayloadKind::of(&signed.intent().raw_tx) != Some(kind) {
        return Err(PayloadError::Invalid("an embedded intent has the wrong kind of payload"));
    }
    Ok(signed)
}
