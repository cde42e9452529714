//! The signed envelope of every message: kind, session, round, sender, recipient and body.
//!
//! ```text
//! u8 version = 1 | u8 kind length | kind | session 32 | u8 round | from 32 | to 32 | u32be body length | body | signature 64
//! envh = H("env"; version, kind, session, round, from, to, SHA256(body))       the signed value
//! ```
//! `to` is 32 bytes of 0xFF for a broadcast. (Specification, 3.1.)
//!
//! The three rounds of a reshare, FROST's messages and the first round of ECDSA preprocessing have a
//! second form, in which many messages share a signature: see [`sign_drafts`].
//!
//! To *seal* an envelope is to sign it, and to *open* it is to verify it; nothing is encrypted. A
//! *draft* is a message that waits to be signed in a batch. It then gets a *batch seal*: the shared
//! signature and its own Merkle path. `H` is a tagged hash. An *echo* is a hash of all broadcasts
//! of a round.

mod batch;

use core::fmt;
use std::sync::{Arc, OnceLock};

pub(crate) use self::batch::Seal;
pub use self::batch::{MAX_BATCH, sign_drafts};
use crate::Rejection;
use crate::codec::{DecodeError, Problem, Reader, Writer};
use crate::id::{NodeId, SessionId};
use crate::identity::{IdentityKey, IdentityPublic};
use crate::roster::Roster;
use crate::transcript::{self, Tag};

/// Version of the protocol in every envelope.
pub const VERSION: u8 = 1;

/// The version byte of an envelope with a batch seal instead of a signature.
const BATCHED: u8 = 0x80 | VERSION;

/// Longest body in bytes.
pub const MAX_BODY: usize = 1 << 20;

/// Longest encoded envelope in bytes.
pub(crate) const MAX_ENVELOPE: usize = MAX_BODY + 256;

const BROADCAST: [u8; 32] = [0xFF; 32];

macro_rules! kinds {
    ($($(#[$doc:meta])* $name:ident = $text:literal;)*) => {
        /// The type of a message.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[non_exhaustive]
        pub enum Kind {
            $($(#[$doc])* $name,)*
        }

        impl Kind {
            /// All kinds.
            pub const ALL: &'static [Self] = &[$(Self::$name),*];

            /// The name that is signed.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$name => $text,)*
                }
            }
        }
    };
}

kinds! {
    /// Key generation: signed originals, after an echo did not match.
    DkgOriginals = "DKG/ORIG";
    /// Key generation: reply to a base OT offer, for one node.
    DkgReply = "DKG/R2P";
    /// Key generation, round 1: commitment.
    DkgRound1 = "DKG/R1";
    /// Key generation, round 2: opening, proofs and encrypted shares.
    DkgRound2 = "DKG/R2";
    /// Key generation, round 3: part of the certificate, or a complaint.
    DkgRound3 = "DKG/R3";
    /// Key generation: trial of a new pair setup, extension, for one node.
    DkgTrialExtension = "DKG/T1";
    /// Key generation: trial of a new pair setup, multiplication, for one node.
    DkgTrialMultiply = "DKG/T2";
    /// Threshold ECDSA, after a signature that does not verify: explanation of a response.
    EcdsaExplain = "SIG/BLAME";
    /// Threshold ECDSA, preprocessing round 1: commitments.
    EcdsaCommit = "SIG/P1B";
    /// Threshold ECDSA, preprocessing round 1: OT extension, for one node.
    EcdsaExtend = "SIG/P1P";
    /// Threshold ECDSA, preprocessing round 2: multiplication, for one node.
    EcdsaMultiply = "SIG/P2";
    /// Threshold ECDSA, online round 1: opening.
    EcdsaOpen = "SIG/S1";
    /// Threshold ECDSA, online round 2: response.
    EcdsaRespond = "SIG/S2";
    /// Reshare: signed originals, after an echo did not match.
    ReshareOriginals = "RESHARE/ORIG";
    /// Reshare: reply to a base OT offer, for one node.
    ReshareReply = "RESHARE/R2P";
    /// Reshare, round 1: commitment.
    ReshareRound1 = "RESHARE/R1";
    /// Reshare, round 2: opening, proofs and encrypted shares.
    ReshareRound2 = "RESHARE/R2";
    /// Reshare, round 3: parts of the certificate, or a complaint.
    ReshareRound3 = "RESHARE/R3";
    /// Reshare: trial of a new pair setup, extension, for one node.
    ReshareTrialExtension = "RESHARE/T1";
    /// Reshare: trial of a new pair setup, multiplication, for one node.
    ReshareTrialMultiply = "RESHARE/T2";
    /// Commitments to signing nonces.
    FrostCommitment = "FROST.C";
    /// Share of a signature.
    FrostShare = "FROST.Z";
    /// Key generation, import or reshare: the sender's new pair setup with one peer has failed or
    /// is overdue.
    PairReport = "PAIR/REPORT";
}

impl Kind {
    /// The inverse of [`Self::as_str`].
    #[must_use]
    pub fn parse(name: &[u8]) -> Option<Self> {
        Self::ALL.iter().copied().find(|kind| kind.as_str().as_bytes() == name)
    }

    /// Returns whether this build accepts the version byte for this kind.
    pub(crate) const fn has_version(self, version: u8) -> bool {
        let is_batchable = matches!(
            self,
            Self::ReshareRound1
                | Self::ReshareRound2
                | Self::ReshareRound3
                | Self::FrostCommitment
                | Self::FrostShare
                | Self::EcdsaCommit
                | Self::EcdsaExtend
        );
        version == VERSION || (version == BATCHED && is_batchable)
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The recipient of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Recipient {
    /// A broadcast.
    Everyone,
    /// One node.
    One(NodeId),
}

impl Recipient {
    const fn bytes(&self) -> &[u8; 32] {
        match self {
            Self::Everyone => &BROADCAST,
            Self::One(node) => node.as_bytes(),
        }
    }

    fn from_bytes(bytes: [u8; 32]) -> Self {
        if bytes == BROADCAST { Self::Everyone } else { Self::One(NodeId::from_bytes(bytes)) }
    }
}

/// Everything of an envelope except body and signature.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    /// The type of the message.
    pub kind: Kind,
    /// The session it belongs to.
    pub session: SessionId,
    /// The round of the session, from 1; 0 outside rounds.
    pub round: u8,
    /// The sender.
    pub from: NodeId,
    /// The receiver.
    pub to: Recipient,
}

impl Header {
    /// `envh` of a message that is signed in a batch.
    pub(crate) fn leaf(&self, body: &[u8]) -> [u8; 32] {
        self.digest(BATCHED, body)
    }

    /// Encodes a draft for [`sign_drafts`] that its author does not keep.
    pub(crate) fn draft(&self, body: &[u8]) -> Vec<u8> {
        let mut out = Writer::default();
        self.write(BATCHED, &mut out);
        out.var(body);
        out.finish()
    }

    fn write(&self, version: u8, out: &mut Writer) {
        let kind = self.kind.as_str().as_bytes();
        out.u8(version).u8(u8::try_from(kind.len()).unwrap_or(u8::MAX)).bytes(kind);
        out.bytes(self.session.as_bytes()).u8(self.round);
        out.bytes(self.from.as_bytes()).bytes(self.to.bytes());
    }

    fn digest(&self, version: u8, body: &[u8]) -> [u8; 32] {
        let body_digest = transcript::body_digest(body);
        #[cfg(quorate_constant_time)]
        let body_digest = crate::constant_time::declassified("digest", body_digest);
        transcript::hash(Tag::ENV)
            .u8(version)
            .field(self.kind.as_str())
            .field(self.session)
            .u8(self.round)
            .field(self.from)
            .field(self.to.bytes())
            .field(body_digest)
            .digest()
    }
}

/// A message with its signed bytes, which are kept for evidence. A received one has been verified
/// under the sender's identity key, unless it comes from the crate's `decode_unverified`.
#[derive(Clone)]
pub struct Envelope {
    header: Header,
    digest: [u8; 32],
    body: core::ops::Range<usize>,
    bytes: Vec<u8>,
    /// Set for this node's own message while `bytes` is an unsigned draft.
    unsigned: Option<Arc<Unsigned>>,
}

/// Signs a draft on demand. The outgoing draft is batch-signed; the session's own copy is signed
/// separately, and only if it must be shown to others.
struct Unsigned {
    identity: Arc<IdentityKey>,
    signed: OnceLock<Vec<u8>>,
}

impl PartialEq for Envelope {
    fn eq(&self, other: &Self) -> bool {
        self.bytes == other.bytes
    }
}

impl Eq for Envelope {}

impl Envelope {
    /// Signs and encodes a message. `header.from` must be the node of `identity`; otherwise nobody
    /// will accept it.
    #[must_use]
    pub fn seal(identity: &IdentityKey, header: &Header, body: &[u8]) -> Vec<u8> {
        Self::sealed(identity, *header, body).bytes
    }

    /// As [`Self::seal`], returning an `Envelope`.
    pub(crate) fn sealed(identity: &IdentityKey, header: Header, body: &[u8]) -> Self {
        Self::sealed_with(identity, header, body.len(), |out| {
            out.bytes(body);
        })
    }

    /// As [`Self::sealed`], with a body of about `size` bytes that is written in place.
    pub(crate) fn sealed_with(
        identity: &IdentityKey,
        header: Header,
        size: usize,
        body: impl FnOnce(&mut Writer),
    ) -> Self {
        let mut out = Writer::with_capacity(size.saturating_add(256));
        header.write(VERSION, &mut out);
        let body = out.var_with(body);
        let digest = header.digest(VERSION, out.written(body.clone()));
        out.bytes(&identity.sign(&digest));
        Self { header, digest, body, bytes: out.finish(), unsigned: None }
    }

    /// Creates a draft for [`sign_drafts`]: a batched envelope without its seal.
    pub(crate) fn draft(identity: &Arc<IdentityKey>, header: Header, body: &[u8]) -> Self {
        let mut out = Writer::default();
        header.write(BATCHED, &mut out);
        let body_range = out.var_with(|out| {
            out.bytes(body);
        });
        let unsigned = Unsigned { identity: Arc::clone(identity), signed: OnceLock::new() };
        Self {
            header,
            digest: header.leaf(body),
            body: body_range,
            bytes: out.finish(),
            unsigned: Some(Arc::new(unsigned)),
        }
    }

    /// Returns whether these bytes are a draft that [`sign_drafts`] has yet to sign.
    pub(crate) fn is_draft(bytes: &[u8]) -> bool {
        Parsed::read_draft(bytes).is_some()
    }

    /// Decodes an envelope and verifies its signature under the key that `roster` has for its
    /// sender.
    ///
    /// # Errors
    /// `VersionMismatch`, `Malformed`, `UnknownSender` or `BadSignature`. None of them accuses
    /// anybody.
    pub fn open(roster: &Roster, bytes: &[u8]) -> Result<Self, Rejection> {
        Self::open_owned(roster, bytes.to_vec())
    }

    /// As [`Self::open`], without a copy of the bytes.
    ///
    /// # Errors
    /// Those of [`Self::open`].
    pub fn open_owned(roster: &Roster, bytes: Vec<u8>) -> Result<Self, Rejection> {
        Self::open_with(bytes, |node| roster.get(node).map(|member| member.identity))
    }

    /// As [`Self::open_owned`], with another directory of identity keys.
    pub(crate) fn open_with(
        bytes: Vec<u8>,
        identity: impl Fn(&NodeId) -> Option<IdentityPublic>,
    ) -> Result<Self, Rejection> {
        let (parsed, signature) = Parsed::read(&bytes)?;
        let header = parsed.header;
        let body = parsed.body_range();
        let digest = parsed.digest();
        let key = identity(&header.from).ok_or(Rejection::UnknownSender)?;
        let holds = match signature {
            Signature::Single(signature) => key.verify(&digest, &signature),
            Signature::Batched(seal) => seal.holds(&key, &digest),
        };
        if !holds {
            return Err(Rejection::BadSignature);
        }
        Ok(Self { header, digest, body, bytes, unsigned: None })
    }

    /// Decodes an envelope without verifying its signature. The caller must authenticate it by
    /// other means.
    pub(crate) fn decode_unverified(bytes: &[u8]) -> Result<Self, Rejection> {
        let (parsed, _) = Parsed::read(bytes)?;
        Ok(Self {
            header: parsed.header,
            digest: parsed.digest(),
            body: parsed.body_range(),
            bytes: bytes.to_vec(),
            unsigned: None,
        })
    }

    /// The header.
    #[must_use]
    pub const fn header(&self) -> &Header {
        &self.header
    }

    /// The signed value `envh`.
    #[must_use]
    pub const fn digest(&self) -> &[u8; 32] {
        &self.digest
    }

    /// The body.
    #[must_use]
    pub fn body(&self) -> &[u8] {
        self.bytes.get(self.body.clone()).unwrap_or_default()
    }

    /// The signed encoding. This node's own draft is signed on the first call, as a batch of one.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        let Some(unsigned) = &self.unsigned else {
            return &self.bytes;
        };
        unsigned.signed.get_or_init(|| {
            let mut bytes = self.bytes.clone();
            sign_drafts(&unsigned.identity, [&mut bytes]);
            bytes
        })
    }

    /// The bytes that the session emits for this node's own message; a draft stays unsigned.
    pub(crate) fn outgoing(&self) -> &[u8] {
        &self.bytes
    }

    /// Returns whether the envelope is batch-signed, even in a batch of one.
    pub(crate) fn is_batched(&self) -> bool {
        self.bytes.first() == Some(&BATCHED)
    }

    /// Returns whether two messages with the same header differ only in their signatures. Batched
    /// and unbatched messages count as different, because echoes cover the version byte.
    pub(crate) fn has_same_content(&self, other: &Self) -> bool {
        self.is_batched() == other.is_batched() && self.body() == other.body()
    }

    /// The seal of a message that is signed in a batch.
    pub(crate) fn batch_seal(&self) -> Option<Seal> {
        let rest = self.as_bytes().get(self.body.end..)?;
        let seal = self.is_batched().then(|| Seal::read(&mut Reader::new(rest)));
        seal?.ok()
    }

    /// As [`Self::outgoing`], without a copy.
    pub(crate) fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }
}

impl fmt::Debug for Envelope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Envelope({:?}, {} bytes)", self.header, self.bytes.len())
    }
}

enum Signature {
    Single([u8; 64]),
    Batched(Seal),
}

/// An envelope up to the end of its body.
struct Parsed<'a> {
    version: u8,
    header: Header,
    body: &'a [u8],
}

impl<'a> Parsed<'a> {
    /// Length of the fields before the body, excluding the kind: version, two lengths, session,
    /// round, sender and receiver.
    const FIXED: usize = 1 + 1 + 4 + 32 + 1 + 32 + 32;

    fn read(bytes: &'a [u8]) -> Result<(Self, Signature), Rejection> {
        let mut reader = Reader::new(bytes);
        let parsed = Self::read_start(&mut reader)?;
        let signature = match parsed.version {
            BATCHED => Seal::read(&mut reader).map(Signature::Batched),
            _ => reader.array("signature").map(Signature::Single),
        };

        let signature = signature.map_err(Rejection::Malformed)?;
        reader.finish("envelope").map_err(Rejection::Malformed)?;
        // A longer envelope would not fit into evidence.
        if bytes.len() > MAX_ENVELOPE {
            let long = DecodeError::new("envelope", Problem::Length);
            return Err(Rejection::Malformed(long));
        }
        Ok((parsed, signature))
    }

    fn read_draft(bytes: &'a [u8]) -> Option<Self> {
        let mut reader = Reader::new(bytes);
        let parsed = Self::read_start(&mut reader).ok()?;
        (parsed.version == BATCHED && reader.finish("draft").is_ok()).then_some(parsed)
    }

    fn read_start(reader: &mut Reader<'a>) -> Result<Self, Rejection> {
        let version = reader.u8("version").map_err(Rejection::Malformed)?;
        match Self::read_rest(version, reader) {
            Ok(parsed) if parsed.header.kind.has_version(version) => Ok(parsed),
            Err(error) if version == VERSION => Err(Rejection::Malformed(error)),
            _ => Err(Rejection::VersionMismatch { got: version }),
        }
    }

    fn read_rest(version: u8, reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let len = reader.u8("kind")?;
        let kind = Kind::parse(reader.bytes("kind", usize::from(len))?)
            .ok_or_else(|| DecodeError::new("kind", Problem::Unknown))?;
        let session = SessionId::from_bytes(reader.array("session")?);
        let round = reader.u8("round")?;
        let from = NodeId::from_bytes(reader.array("from")?);
        let to = Recipient::from_bytes(reader.array("to")?);
        Ok(Self {
            version,
            header: Header { kind, session, round, from, to },
            body: reader.var("body", MAX_BODY)?,
        })
    }

    fn digest(&self) -> [u8; 32] {
        self.header.digest(self.version, self.body)
    }

    /// The byte range of the body.
    fn body_range(&self) -> core::ops::Range<usize> {
        let start = Self::FIXED.saturating_add(self.header.kind.as_str().len());
        start..start.saturating_add(self.body.len())
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use rand_chacha::ChaCha20Rng;
    use rand_core::SeedableRng;

    use super::*;
    use crate::id::PartyIndex;
    use crate::identity::ExchangeKey;
    use crate::roster::Member;

    fn setting() -> (Vec<IdentityKey>, Roster, Header) {
        let mut rng = ChaCha20Rng::from_seed([3; 32]);
        let keys: Vec<_> = (0..2).map(|_| IdentityKey::generate(&mut rng)).collect();
        let members = keys.iter().zip(1..).map(|(key, index)| Member {
            index: PartyIndex::new(index).unwrap(),
            identity: key.public(),
            exchange: ExchangeKey::generate(&mut rng).public(),
        });
        let roster = Roster::new(members.collect::<Vec<_>>()).unwrap();
        let header = Header {
            kind: Kind::DkgRound1,
            session: SessionId::from_bytes([9; 32]),
            round: 1,
            from: keys[0].public().node_id(),
            to: Recipient::Everyone,
        };
        (keys, roster, header)
    }

    #[test]
    fn a_sealed_envelope_round_trips() {
        let (keys, roster, header) = setting();
        let bytes = Envelope::seal(&keys[0], &header, b"body");
        let envelope = Envelope::open(&roster, &bytes).unwrap();
        assert_eq!(
            (envelope.header(), envelope.body(), envelope.as_bytes()),
            (&header, &b"body"[..], &bytes[..])
        );
    }

    #[test]
    fn every_flipped_bit_is_refused() {
        let (keys, roster, header) = setting();
        let bytes = Envelope::seal(&keys[0], &header, b"body");
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            assert!(Envelope::open(&roster, &changed).is_err(), "byte {at}");
        }
        for len in 0..bytes.len() {
            assert_matches!(
                Envelope::open(&roster, &bytes[..len]),
                Err(Rejection::Malformed(_)),
                "length {len}"
            );
        }
        let longer = [&bytes[..], &[0]].concat();
        let trailing = DecodeError::new("envelope", Problem::Trailing);
        assert_eq!(Envelope::open(&roster, &longer), Err(Rejection::Malformed(trailing)));
    }

    #[test]
    fn a62_another_version_is_named_and_accuses_nobody() {
        let (keys, roster, header) = setting();
        let mut bytes = Envelope::seal(&keys[0], &header, b"body");
        bytes[0] = 2;
        assert_eq!(Envelope::open(&roster, &bytes), Err(Rejection::VersionMismatch { got: 2 }));
    }

    #[test]
    fn a_spoofed_sender_is_rejected() {
        let (keys, roster, header) = setting();
        assert_eq!(
            Envelope::open(&roster, &Envelope::seal(&keys[1], &header, b"body")),
            Err(Rejection::BadSignature)
        );
        let unknown_sender = Header { from: NodeId::from_bytes([0; 32]), ..header };
        assert_eq!(
            Envelope::open(&roster, &Envelope::seal(&keys[0], &unknown_sender, b"")),
            Err(Rejection::UnknownSender)
        );
    }
}
