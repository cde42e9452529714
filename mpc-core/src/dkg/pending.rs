//! The certificate of a key generation, and a stored share that is waiting for it.
//!
//! Once a party has signed, it must keep its share until it holds the certificate: another party
//! may already hold all signatures and use the key. Neither a timeout nor an abort deletes a
//! pending share.
//!
//! The *transcript* `T` is the hash that identifies the new sharing. A *part* is one participant's
//! signed vote, and the parts of all participants form the *certificate*. A *pair setup* holds the
//! oblivious transfer (OT) seeds with which two nodes multiply secrets for ECDSA.

use core::fmt;
use std::collections::BTreeMap;

use zeroize::{ZeroizeOnDrop, Zeroizing};

use super::DkgOutput;
use crate::ceremony::certificate::{Vote, VoteContent, VoteLayout};
use crate::ceremony::frontend::Certified;
use crate::codec::{DecodeError, Problem, Reader, Writer};
use crate::envelope::{Envelope, Kind, MAX_ENVELOPE, Recipient};
use crate::id::{KeyId, MAX_PARTIES, NodeId};
use crate::keys::KeyShare;
use crate::pair::{PairRecord, RECORD_BYTES};
use crate::roster::Roster;
use crate::sharing::{HoldingSignature, Outcome, disagreeing_pair, key_id};
use crate::{Error, Rejection};

const VERSION: u8 = 1;
const MAX_SHARE: usize = 1 << 16;

/// The signatures of all parties over one transcript: proof that a key exists and that every party
/// has stored its share.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DkgCertificate {
    transcript: [u8; 32],
    parts: BTreeMap<NodeId, Vec<u8>>,
}

impl DkgCertificate {
    /// Assembles a certificate from the signed round 3 messages of all parties.
    ///
    /// # Errors
    /// A [`Rejection`] when a part is not a certificate of a member, parts disagree, or one is
    /// missing.
    pub fn from_parts<T: AsRef<[u8]>>(
        roster: &Roster,
        parts: impl IntoIterator<Item = T>,
    ) -> Result<Self, Rejection> {
        let mut collected = BTreeMap::new();
        let mut common = None;
        let mut holdings = BTreeMap::new();
        for part in parts {
            let envelope = Envelope::open(roster, part.as_ref())?;
            let (transcript, holding) = signed_certificate(roster, &envelope)?;
            holdings.insert(envelope.header().from, holding);
            let session = envelope.header().session;
            if *common.get_or_insert((session, transcript)) != (session, transcript) {
                return Err(Rejection::InvalidCertificate(
                    "two parts certify different transcripts",
                ));
            }
            collected.insert(envelope.header().from, envelope.as_bytes().to_vec());
        }

        match common {
            Some((_, transcript)) if collected.len() == roster.len() => {
                let named = holdings.iter().map(|(node, held)| (*node, &held.pairs[..]));
                if disagreeing_pair(roster, &named.collect()).is_some() {
                    return Err(Rejection::InvalidCertificate(
                        "two members name different setups for their pair",
                    ));
                }
                Ok(Self { transcript, parts: collected })
            }
            _ => Err(Rejection::InvalidCertificate("a part is missing")),
        }
    }

    /// Builds the certificate from the members' parts, which the session has already verified.
    pub(crate) fn of(certified: &Certified) -> Self {
        let parts = certified.parts.iter();
        let of_members = parts.filter(|(_, (_, signed))| signed.holding.is_some());
        Self {
            transcript: certified.candidate.transcript,
            parts: of_members.map(|(node, (part, _))| (*node, part.clone())).collect(),
        }
    }

    /// Checks the certificate against a roster.
    ///
    /// # Errors
    /// As [`Self::from_parts`].
    pub fn verify(&self, roster: &Roster) -> Result<(), Rejection> {
        let again = Self::from_parts(roster, self.parts.values())?;
        if again == *self {
            Ok(())
        } else {
            Err(Rejection::InvalidCertificate("a part belongs to another member"))
        }
    }

    /// The id of the certified key.
    #[must_use]
    pub fn key_id(&self) -> KeyId {
        key_id(&self.transcript)
    }

    /// The signed round-3 messages, by node.
    #[doc(hidden)]
    #[must_use]
    pub const fn parts(&self) -> &BTreeMap<NodeId, Vec<u8>> {
        &self.parts
    }

    /// `u8 1 | T 32 | u16 n | n times (u32be length, part)`.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Writer::default();
        out.u8(VERSION)
            .bytes(&self.transcript)
            .u16(u16::try_from(self.parts.len()).unwrap_or(u16::MAX));
        for part in self.parts.values() {
            out.var(part);
        }
        out.finish()
    }

    /// Decodes and checks a certificate.
    ///
    /// # Errors
    /// As [`Self::from_parts`], and `Malformed`.
    pub fn decode(roster: &Roster, bytes: &[u8]) -> Result<Self, Rejection> {
        let (transcript, parts) = Self::read(bytes).map_err(Rejection::Malformed)?;
        let certificate = Self::from_parts(roster, &parts)?;
        if certificate.transcript == transcript && certificate.parts.values().eq(&parts) {
            Ok(certificate)
        } else {
            Err(Rejection::InvalidCertificate("the parts are not in canonical form"))
        }
    }

    fn read(bytes: &[u8]) -> Result<([u8; 32], Vec<Vec<u8>>), DecodeError> {
        let mut reader = Reader::new(bytes);
        read_version(&mut reader)?;
        let transcript = reader.array("transcript")?;
        let count = reader.u16("parts")?;
        if count > MAX_PARTIES {
            return Err(DecodeError::new("parts", Problem::Length));
        }
        let read = |_| reader.var("part", MAX_ENVELOPE).map(<[u8]>::to_vec);
        let parts = (0..count).map(read).collect::<Result<_, _>>()?;
        reader.finish("certificate")?;
        Ok((transcript, parts))
    }
}

/// The transcript and the signature in a signed round-3 message.
fn signed_certificate(
    roster: &Roster,
    envelope: &Envelope,
) -> Result<([u8; 32], HoldingSignature), Rejection> {
    let header = envelope.header();
    if (header.kind, header.round, header.to) != (Kind::DkgRound3, 3, Recipient::Everyone) {
        return Err(Rejection::Unexpected { kind: header.kind });
    }

    let Vote { verdict: VoteContent::Certificate(certificate), .. } =
        decode_any(roster, envelope.body()).map_err(Rejection::Malformed)?
    else {
        return Err(Rejection::InvalidCertificate("a part is a complaint"));
    };

    let outcome = Outcome::first(certificate.transcript);
    match certificate.holding {
        Some(holding) if holding.verify(&outcome, roster, &header.from) => {
            Ok((certificate.transcript, holding))
        }
        _ => Err(Rejection::BadSignature),
    }
}

/// Decodes a round 3 message of a key with or without pair setups; its length tells them apart.
fn decode_any(roster: &Roster, body: &[u8]) -> Result<Vote, DecodeError> {
    let with_pairs = VoteLayout::of_new_key(roster.len().saturating_sub(1));
    Vote::decode(VoteLayout::of_new_key(0), body).or_else(|_| Vote::decode(with_pairs, body))
}

fn read_version(reader: &mut Reader<'_>) -> Result<(), DecodeError> {
    match reader.u8("version")? {
        VERSION => Ok(()),
        _ => Err(DecodeError::new("version", Problem::Unknown)),
    }
}

/// A stored share that is not certified yet. Secret; wiped when dropped.
pub struct Pending {
    roster: Roster,
    transcript: [u8; 32],
    part: Vec<u8>,
    share: KeyShare,
    pairs: Vec<PairRecord>,
}

impl Pending {
    /// Encodes the record that must be durable before `part`, this node's signed round 3 message,
    /// is sent.
    pub(super) fn encode<'a>(
        roster: &Roster,
        transcript: &[u8; 32],
        part: &[u8],
        share: &KeyShare,
        pairs: impl Iterator<Item = &'a PairRecord>,
    ) -> Zeroizing<Vec<u8>> {
        let pairs: Vec<_> = pairs.map(PairRecord::dangerous_to_bytes).collect();
        let share = share.dangerous_to_bytes();

        // Reserved in full, so that growing leaves no copy of the secret behind.
        let capacity = 128_usize.saturating_add(roster.len().saturating_mul(66));
        let mut out = Writer::with_capacity(
            capacity
                .saturating_add(part.len())
                .saturating_add(share.len())
                .saturating_add(pairs.len().saturating_mul(RECORD_BYTES)),
        );
        out.u8(VERSION).bytes(transcript);
        roster.write(&mut out);
        out.var(part).var(&share);
        out.u16(u16::try_from(pairs.len()).unwrap_or(u16::MAX));
        for pair in &pairs {
            out.bytes(pair);
        }
        Zeroizing::new(out.finish())
    }

    /// Decodes the bytes of a [`crate::session::WriteKind::Share`] write.
    ///
    /// # Errors
    /// A [`DecodeError`] for the first invalid field.
    pub fn dangerous_from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        read_version(&mut reader)?;
        let transcript = reader.array("transcript")?;
        let roster = Roster::read(&mut reader)?;
        let part = reader.var("part", MAX_ENVELOPE)?.to_vec();
        let share = KeyShare::dangerous_from_bytes(reader.var("share", MAX_SHARE)?)?;
        let count = reader.u16("pairs")?;
        let pairs = (0..count)
            .map(|_| PairRecord::dangerous_from_bytes(reader.bytes("pair", RECORD_BYTES)?))
            .collect::<Result<Vec<_>, _>>()?;
        reader.finish("pending")?;

        // The certificate is valid only for this transcript's key, so the share must belong to that
        // key.
        let public = share.public();
        if public.key_id() != key_id(&transcript)
            || !roster.by_index().eq(public.nodes().iter().map(|(index, node)| (*index, *node)))
        {
            return Err(DecodeError::new("share", Problem::Unknown));
        }
        Ok(Self { roster, transcript, part, share, pairs })
    }

    /// The pair setups created with the key. They become active with the certificate.
    #[must_use]
    pub fn pairs(&self) -> &[PairRecord] {
        &self.pairs
    }

    /// The share, for a caller that keeps its own record of the certificate.
    #[cfg(not(quorate_node_only))]
    pub(crate) fn into_share(self) -> KeyShare {
        self.share
    }

    /// The id of the pending key. It must not be presented as usable before [`Self::finish`].
    #[must_use]
    pub fn key_id(&self) -> KeyId {
        key_id(&self.transcript)
    }

    /// The parties of the key.
    #[must_use]
    pub const fn roster(&self) -> &Roster {
        &self.roster
    }

    /// This node's part of the certificate, to be resent to parties that lack it.
    #[must_use]
    pub fn own_part(&self) -> &[u8] {
        &self.part
    }

    /// Finishes with the parts of all parties, whoever delivered them. This node's own part may be
    /// left out.
    ///
    /// # Errors
    /// A [`Rejection`] when the parts are not the certificate of this share; the stored bytes stay
    /// valid.
    pub fn finish<T: AsRef<[u8]>>(
        self,
        parts: impl IntoIterator<Item = T>,
    ) -> Result<DkgOutput, Error> {
        let mut all: Vec<Vec<u8>> = parts.into_iter().map(|part| part.as_ref().to_vec()).collect();
        all.push(self.part);
        let certificate = DkgCertificate::from_parts(&self.roster, &all)?;
        if certificate.transcript == self.transcript {
            Ok(DkgOutput { share: self.share, certificate, pairs: self.pairs })
        } else {
            Err(Rejection::InvalidCertificate("the certificate is for another key").into())
        }
    }
}

impl ZeroizeOnDrop for Pending {}

impl fmt::Debug for Pending {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pending").field("key_id", &self.key_id()).finish_non_exhaustive()
    }
}
