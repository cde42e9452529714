//! Protocol errors, classified by what the caller should do next.
//!
//! The *roster* lists the members with their indices and identity keys. A *sharing* is one set of
//! shares of a key; every reshare creates another. An *echo* is a hash of all broadcasts of a
//! round. In ECDSA, a *zero share* masks a signer's part of the key, a *response* is its share of
//! the signature, and an *explanation* proves how it computed that.

use std::collections::BTreeSet;

use crate::claim::{Evidence, EvidenceError};
use crate::codec::DecodeError;
use crate::envelope::Kind;
use crate::id::{NodeId, Purpose};
use crate::keys::Sharing;

/// Error of a protocol step.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A party violated the protocol. The session has ended; start a new one only on an operator's
    /// decision.
    #[error("session aborted: {0}")]
    Aborted(Abort),
    /// The caller used the API incorrectly. The session is unchanged.
    #[error("misuse: {0}")]
    Misuse(Misuse),
    /// The random source failed. Nothing was sent.
    #[error("no randomness: the random source failed, nothing was sent")]
    RandomnessUnavailable,
    /// This input was rejected. The session is unchanged and nobody is blamed.
    #[error("input refused: {0}")]
    Rejected(Rejection),
    /// The deadline passed. The session has ended; silence is not treated as a fault.
    #[error("timed out waiting for {}", name_peers(missing))]
    TimedOut {
        /// The parties whose messages are missing.
        missing: BTreeSet<NodeId>,
    },
    /// An internal invariant was violated: a bug in this library.
    #[error("internal error, please report it: {0}")]
    Unreachable(&'static str),
}

fn name_peers(peers: &BTreeSet<NodeId>) -> String {
    let names: Vec<_> = peers.iter().map(|peer| format!("peer {peer}")).collect();
    if names.is_empty() { "a peer".to_owned() } else { names.join(", ") }
}

impl Error {
    /// The parties that this error blames. Empty except for aborts.
    #[must_use]
    pub fn culprits(&self) -> Vec<NodeId> {
        match self {
            Self::Aborted(abort) => abort.culprits.iter().map(|(node, _)| *node).collect(),
            Self::Misuse(_)
            | Self::RandomnessUnavailable
            | Self::Rejected(_)
            | Self::TimedOut { .. }
            | Self::Unreachable(_) => Vec::new(),
        }
    }
}

impl Error {
    /// Checks an abort's evidence with `verify_evidence`. If it does not prove the accusation,
    /// drops it and downgrades the accusation to [`Strength::Local`], so that this node never
    /// publishes evidence that third parties would reject.
    pub(crate) fn with_verified_evidence(
        mut self,
        verify_evidence: impl FnOnce(&Evidence) -> Result<(NodeId, Fault), EvidenceError>,
    ) -> Self {
        if let Self::Aborted(abort) = &mut self
            && let Some(evidence) = &abort.evidence
        {
            let culprit = verify_evidence(evidence).ok().map(|(node, _)| node);
            let accused = abort.culprits.iter().map(|(node, _)| *node);
            if !accused.eq(culprit) {
                abort.evidence = None;
                for (_, strength) in &mut abort.culprits {
                    *strength = Strength::Local;
                }
            }
        }
        self
    }
}

impl From<Abort> for Error {
    fn from(abort: Abort) -> Self {
        Self::Aborted(abort)
    }
}

impl From<Misuse> for Error {
    fn from(misuse: Misuse) -> Self {
        Self::Misuse(misuse)
    }
}

impl From<Rejection> for Error {
    fn from(rejection: Rejection) -> Self {
        Self::Rejected(rejection)
    }
}

/// Describes who can verify an accusation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Strength {
    /// Only this node observed the fault; others cannot verify it.
    Local,
    /// Anyone with the roster can verify it from the evidence.
    Transferable,
}

/// An aborted protocol run: the fault, the culprits if identified, and any evidence.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{fault} ({} accused)", culprits.len())]
pub struct Abort {
    /// The fault.
    pub fault: Fault,
    /// The blamed parties, with the strength of each accusation. Empty if the fault is
    /// unattributed.
    pub culprits: Vec<(NodeId, Strength)>,
    /// Proof for anyone who has the roster; see [`crate::evidence::verify`].
    pub evidence: Option<Evidence>,
}

impl Abort {
    /// Creates an abort that `evidence` proves to any third party.
    #[must_use]
    pub(crate) fn proven(culprit: NodeId, fault: Fault, evidence: Evidence) -> Self {
        Self { fault, culprits: vec![(culprit, Strength::Transferable)], evidence: Some(evidence) }
    }

    /// Creates an abort that blames nobody.
    #[doc(hidden)]
    #[must_use]
    pub const fn unattributed(fault: Fault) -> Self {
        Self { fault, culprits: Vec::new(), evidence: None }
    }

    /// The peer whose pair setup must never be used again, because the failed check may have leaked
    /// a bit of a secret to it. Record this durably and stop every other session with that peer
    /// before doing anything else, including replying (specification, 6.4).
    #[must_use]
    pub fn poisons(&self) -> Option<NodeId> {
        match self.fault {
            Fault::ExtensionCheck | Fault::MultiplicationCheck | Fault::ProductCheck { .. } => {
                self.culprits.first().map(|(node, _)| *node)
            }
            _ => None,
        }
    }

    /// Creates an abort for a fault that only this node observed.
    #[doc(hidden)]
    #[must_use]
    pub fn local(culprit: NodeId, fault: Fault) -> Self {
        Self { fault, culprits: vec![(culprit, Strength::Local)], evidence: None }
    }
}

/// The cause of an abort. "The party" is the culprit, where there is one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Fault {
    /// The party certified a different transcript than its own messages imply.
    #[error("the certificate is over another transcript")]
    CertificateMismatch,
    /// The party's explanation uses different public inputs than the request.
    #[error("the explanation is about other public values than the request")]
    ExplanationMismatch,
    /// The party's opening does not match its commitment.
    #[error("the opening does not match the commitment")]
    CommitmentMismatch,
    /// The party's echo does not match the signed originals that it published.
    #[error("the echo of {message} is not backed by signed originals")]
    EchoUnsupported {
        /// The echoed message.
        message: Kind,
    },
    /// The party signed two different messages with the same header.
    #[error("two different {message} messages were signed")]
    Equivocated {
        /// The kind of the two messages.
        message: Kind,
    },
    /// The party's OT extension message failed the consistency check.
    #[error("the OT extension check failed; the pair setup must not be used again")]
    ExtensionCheck,
    /// The party complained about a valid share, or its complaint has an invalid proof.
    #[error("the complaint is false")]
    FalseComplaint,
    /// The group key or a verifying share is the identity. Unattributed.
    #[error("the result contains the identity point, run the session again")]
    IdentityResult,
    /// A proof of knowledge does not verify.
    #[error("the proof `{proof}` number {number} does not verify")]
    InvalidProof {
        /// The type of proof.
        proof: &'static str,
        /// Its position, from 0.
        number: u16,
    },
    /// A share that the party dealt does not lie on its committed polynomial.
    #[error("a dealt share does not match the dealer's commitment")]
    InvalidShare,
    /// The combined signature does not verify, although all earlier checks passed. Unattributed
    /// without a blame round.
    #[error("the signature does not verify; no culprit was identified")]
    InvalidSignature,
    /// The party's signature share does not verify.
    #[error("a signature share does not verify")]
    InvalidSignatureShare,
    /// A message that the party signed does not decode.
    #[error("{message} does not decode: {error}")]
    Malformed {
        /// The kind of the message.
        message: Kind,
        /// The decoding error.
        error: DecodeError,
    },
    /// The party's multiplication message failed the consistency check.
    #[error("the multiplication check failed; the pair setup must not be used again")]
    MultiplicationCheck,
    /// The party's response has a different nonce point than the sum of the openings.
    #[error("a response has the wrong nonce point")]
    NonceMismatch,
    /// A new pair setup failed its trial and was discarded. Either node may be at fault.
    #[error("the new pair setup with {peer} failed and was discarded; start again")]
    PairSetupFailed {
        /// The other node; not accused of anything.
        peer: NodeId,
    },
    /// The party's multiplication input does not match its commitment.
    #[error("the product check failed at `{value}`; the pair setup must not be used again")]
    ProductCheck {
        /// The value in question.
        value: &'static str,
    },
    /// A signer's message is for another request or pool entry. It may honestly have been given
    /// another one.
    #[error("a signer is signing a different request")]
    RequestMismatch {
        /// The signer; not accused of anything.
        node: NodeId,
    },
    /// The two nodes hold different pair setups. They need a new one.
    #[error("{peer} holds a different pair setup than this node; create a new one")]
    StalePair {
        /// The other node; not accused of anything.
        peer: NodeId,
    },
    /// Two other nodes hold different pair setups, so no key can be made with both. They need a new
    /// one.
    #[error("{} and {} hold different pair setups; they must create a new one", .pair.0, .pair.1)]
    PairsDiffer {
        /// The two, in ascending order; not accused of anything.
        pair: Box<(NodeId, NodeId)>,
    },
    /// Parties received different messages in a round. Nobody is blamed without two signed
    /// originals.
    #[error("the parties have seen different {message} messages")]
    ViewsDiffer {
        /// The message.
        message: Kind,
    },
    /// The dealer's constant term does not match its part of the key, so it would change the key.
    #[error("the dealt constant term is not the dealer's part of the key")]
    WrongConstant,
    /// The party's zero share does not match its commitment.
    #[error("a zero share does not match its commitment")]
    ZeroShareMismatch,
    /// Another node reports that its new pair setup failed. Either of the two, or the link between
    /// them, may be at fault.
    #[error("{} reports that its new pair setup with {} failed; check both nodes, then start again", .pair.0, .pair.1)]
    PairFailureReported {
        /// The reporter, then its peer; neither is accused.
        pair: Box<(NodeId, NodeId)>,
    },
}

/// The reason why an input was ignored without blame. It may be spoofed, late or misdirected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Rejection {
    /// The signature on the envelope does not verify under the sender's identity key.
    #[error("the envelope's signature does not verify")]
    BadSignature,
    /// The buffer for this sender's early messages is full until the session advances.
    #[error("too many early messages from this sender")]
    BufferFull,
    /// The session has ended.
    #[error("the session has ended")]
    Finished,
    /// The certificate is invalid or belongs to another key.
    #[error("the certificate is refused: {0}")]
    InvalidCertificate(&'static str),
    /// The envelope itself does not decode.
    #[error("the envelope does not decode: {0}")]
    Malformed(DecodeError),
    /// A message for an earlier point of the protocol, or one that this protocol does not have.
    #[error("{kind} is not expected here")]
    Unexpected {
        /// The kind of the message.
        kind: Kind,
    },
    /// The message was received before.
    #[error("duplicate message")]
    Replayed,
    /// The sender is not in the roster.
    #[error("the sender is not in the roster")]
    UnknownSender,
    /// The message uses another protocol version. Upgrade the older side.
    #[error("protocol version {got} is not {ours}", ours = crate::envelope::VERSION)]
    VersionMismatch {
        /// The version in the envelope.
        got: u8,
    },
    /// The message is addressed to another node.
    #[error("the envelope is addressed to another node")]
    WrongRecipient,
    /// The envelope's sender is not the peer of the channel.
    #[error("the envelope's sender is not the peer of the channel")]
    WrongSender,
    /// The message belongs to another session.
    #[error("the envelope belongs to another session")]
    WrongSession,
}

/// Incorrect use of the API by the local caller.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Misuse {
    /// The caller's identity key is not the one in the roster.
    #[error("the identity key is not the one the roster has for this node")]
    IdentityMismatch,
    /// A share index outside 1..=32.
    #[error("party index {index} is outside 1..=32")]
    InvalidIndex {
        /// The refused number.
        index: u16,
    },
    /// Inconsistent key material.
    #[error("the key record is inconsistent: {0}")]
    InvalidKey(&'static str),
    /// Thresholds outside `2 <= t <= n <= 32`.
    #[error("threshold {threshold} of {parties} is outside 2 <= t <= n <= 32")]
    InvalidParams {
        /// The requested threshold.
        threshold: u16,
        /// The requested number of parties.
        parties: u16,
    },
    /// A signing request that no key could fulfil.
    #[error("the signing request is invalid: {0}")]
    InvalidRequest(&'static str),
    /// An invalid roster.
    #[error("the roster is invalid: {0}")]
    InvalidRoster(&'static str),
    /// A set of signers that cannot sign.
    #[error("the set of signers is invalid: {0}")]
    InvalidSigners(&'static str),
    /// Evidence was requested, but there is no fault.
    #[error("there is no fault to prove")]
    NoFault,
    /// The package's commitment for this signer does not match the nonces.
    #[error("the package does not contain the commitment to these nonces")]
    NonceMismatch,
    /// The caller is not in the roster.
    #[error("this node is not in the roster")]
    NotAMember,
    /// The share and the request are of different sharings of one key, so one side has missed a
    /// refresh or reshare. Nothing that depends on the share was sent, and nobody is accused.
    #[error(
        "sharing mismatch: this node has {local}, the other side has {remote}; \
         update the side with the lower sharing, then retry"
    )]
    SharingMismatch {
        /// The sharing of this node's share.
        local: Sharing,
        /// The sharing that the request or the peer uses.
        remote: Sharing,
    },
    /// BIP 341 defines no output key for this internal key and tweak. Use another script tree.
    #[error("bip341 defines no output key for this tweak")]
    TweakUndefined,
    /// Nonces, share and package belong to different keys or epochs. A share of another sharing of
    /// the same key gives [`Self::SharingMismatch`] instead.
    #[error("nonces, share and package do not belong to the same key and epoch")]
    WrongKey,
    /// The request's purpose is not the key's.
    #[error("the key is for {key}, the request is for {request}")]
    WrongPurpose {
        /// The key's purpose.
        key: Purpose,
        /// The request's purpose.
        request: Purpose,
    },
    /// The commit token ([`crate::session::Durable`]) belongs to a different write than the pending
    /// one.
    #[error("the commit token belongs to another write")]
    WrongReceipt,
}
