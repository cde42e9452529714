//! The evidence format, produced by every protocol and carried in errors. [`crate::evidence`]
//! verifies it.
//!
//! The *context* is the accuser's description of the session. An *echo* is a hash of all broadcasts
//! of a round. *Originals* are the signed messages behind it. In ECDSA, a *zero share* masks a
//! signer's part of the key, an *opening* reveals its nonce point, a *response* is its share of the
//! signature, and an *explanation* proves how it computed that.

use crate::codec::{DecodeError, Problem, Reader, Writer};
use crate::envelope::{Envelope, MAX_ENVELOPE, Recipient};
use crate::id::NodeId;
use crate::{Fault, Rejection};

/// The culprit and its fault, or the reason why the evidence proves nothing.
pub(crate) type EvidenceResult = Result<(NodeId, Fault), EvidenceError>;

const VERSION: u8 = 1;
const MAX_CONTEXT: usize = 1 << 16;
/// All of rounds 1 and 2 of a reshare from 32 nodes to 32 others, and the accused message.
const MAX_MESSAGES: u16 = 2 * 64 + 1;

/// Longest encoded evidence in bytes.
const MAX_EVIDENCE: usize = 8 << 20;

macro_rules! claims {
    ($($(#[$doc:meta])* $name:ident = $code:literal;)*) => {
        /// The fault that evidence alleges. Determines the evidence's context and messages.
        #[doc(hidden)]
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[non_exhaustive]
        pub enum Claim {
            $($(#[$doc])* $name,)*
        }

        impl Claim {
            const fn code(self) -> u8 {
                match self {
                    $(Self::$name => $code,)*
                }
            }

            const fn from_code(code: u8) -> Option<Self> {
                match code {
                    $($code => Some(Self::$name),)*
                    _ => None,
                }
            }
        }
    };
}

claims! {
    /// Two different broadcasts with the same header. Context: empty. Messages: both.
    Equivocation = 1;
    /// A message of round 1 of a key generation. Messages: the accused one.
    DkgRound1 = 2;
    /// A message of round 2. Messages: all of round 1, then the accused one.
    DkgRound2 = 3;
    /// A round 3 message: malformed, an invalid certificate, or a complaint, which blames the
    /// accuser or the accused. Messages: all of round 1, all of round 2 (except for a malformed
    /// message), then the message.
    DkgRound3 = 4;
    /// An echo that does not match its author's originals. Messages: all of round 1 (for an echo of
    /// round 2 only), the message with the echo, the originals.
    DkgEcho = 5;
    /// A message of threshold ECDSA that does not decode. Context: the signers. Messages: the
    /// accused one.
    EcdsaMalformed = 8;
    /// A zero share of threshold ECDSA that is not the one committed to. Context: the signers.
    /// Messages: the commitments and the extension of the accused.
    EcdsaZeroShare = 9;
    /// An opening of threshold ECDSA that is not what was committed to. Context: the signers.
    /// Messages: the commitments of all, then the opening.
    EcdsaOpening = 10;
    /// A response of threshold ECDSA that its author's own explanation proves wrong. Context: the
    /// public values that the explanation is about. Messages: the openings of all, the responses of
    /// all, then the explanation.
    EcdsaBlame = 11;
    /// A signed nonce commitment that is invalid. Context: empty. Messages: the commitment.
    FrostCommitment = 16;
    /// A signature share that its own statement proves wrong. Context: the statement. Messages: the
    /// share.
    FrostShare = 17;
}

/// A claim with everything needed to check it. Public bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Evidence {
    claim: Claim,
    context: Vec<u8>,
    messages: Vec<Vec<u8>>,
}

/// The reason why evidence proves no fault.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum EvidenceError {
    /// The encoding is wrong.
    #[error("the evidence does not decode: {0}")]
    Malformed(#[from] DecodeError),
    /// One of the messages is not a signed message of a member.
    #[error("a message in the evidence was rejected: {0}")]
    Message(#[from] Rejection),
    /// The messages are genuine and do not show a fault.
    #[error("the evidence does not prove a fault: {0}")]
    NotProven(&'static str),
}

impl Evidence {
    /// Creates evidence. `messages` are encoded envelopes.
    pub(crate) const fn new(claim: Claim, context: Vec<u8>, messages: Vec<Vec<u8>>) -> Self {
        Self { claim, context, messages }
    }

    /// Creates evidence of two different broadcasts with the same header.
    #[doc(hidden)]
    #[must_use]
    pub fn equivocation(first: &Envelope, second: &Envelope) -> Self {
        let messages = [first, second].map(|envelope| envelope.as_bytes().to_vec());
        Self::new(Claim::Equivocation, Vec::new(), messages.into())
    }

    /// The alleged fault.
    #[doc(hidden)]
    #[must_use]
    pub const fn claim(&self) -> Claim {
        self.claim
    }

    /// The signed messages that it rests on.
    pub(crate) fn messages(&self) -> impl Iterator<Item = &[u8]> {
        self.messages.iter().map(Vec::as_slice)
    }

    /// Encodes the evidence for a third party.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Writer::default();
        out.u8(VERSION).u8(self.claim.code()).var(&self.context);
        out.u16(u16::try_from(self.messages.len()).unwrap_or(u16::MAX));
        for message in &self.messages {
            out.var(message);
        }
        out.finish()
    }

    /// Decodes the bytes without checking what they claim.
    ///
    /// # Errors
    /// A `DecodeError` for the first invalid field.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        if bytes.len() > MAX_EVIDENCE {
            return Err(DecodeError::new("evidence", Problem::Length));
        }

        let mut reader = Reader::new(bytes);
        if reader.u8("version")? != VERSION {
            return Err(DecodeError::new("version", Problem::Unknown));
        }

        let claim = Claim::from_code(reader.u8("claim")?)
            .ok_or_else(|| DecodeError::new("claim", Problem::Unknown))?;
        let context = reader.var("context", MAX_CONTEXT)?.to_vec();
        let count = reader.u16("messages")?;
        if count > MAX_MESSAGES {
            return Err(DecodeError::new("messages", Problem::Length));
        }

        let read = |_| reader.var("message", MAX_ENVELOPE).map(<[u8]>::to_vec);
        let messages = (0..count).map(read).collect::<Result<_, _>>()?;
        reader.finish("evidence")?;
        Ok(Self { claim, context, messages })
    }

    /// The accuser's description of the session.
    pub(crate) fn context(&self) -> &[u8] {
        &self.context
    }

    /// Authenticates every message with `open`.
    pub(crate) fn opened(
        &self,
        open: impl Fn(&[u8]) -> Result<Envelope, Rejection>,
    ) -> Result<Vec<Envelope>, Rejection> {
        self.messages().map(open).collect()
    }
}

/// Verifies [`Claim::Equivocation`], which is the same in every protocol.
pub(crate) fn verify_equivocation(context: &[u8], messages: &[Envelope]) -> EvidenceResult {
    let [first, second] = messages else {
        return Err(EvidenceError::NotProven("two messages are needed"));
    };
    if !context.is_empty() {
        return Err(EvidenceError::NotProven("the context is not empty"));
    }
    if first.header() != second.header() || first.header().to != Recipient::Everyone {
        return Err(EvidenceError::NotProven(
            "the messages are not broadcasts with the same header",
        ));
    }
    if first.has_same_content(second) {
        return Err(EvidenceError::NotProven("the messages have the same body"));
    }
    Ok((first.header().from, Fault::Equivocated { message: first.header().kind }))
}
