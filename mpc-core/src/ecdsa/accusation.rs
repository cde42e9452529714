//! Construction of threshold ECDSA evidence that a third party can verify from signed messages
//! alone.
//!
//! In preprocessing, each signer commits to a nonce share and keeps a presignature, the *pool
//! entry*. To sign, it broadcasts an *opening* (its nonce point and masked secrets) and then a
//! *response* (its share of the signature). With three or more signers, *zero shares* mask each
//! part of the key; they cancel in the sum.
//!
//! ```text
//! context: u16 t | t times nid | pool id, or nothing
//! EcdsaMalformed   messages: the accused one
//! EcdsaZeroShare   messages: commitments and extension of the accused
//! EcdsaOpening     messages: the commitments of all signers, then the opening of the accused
//! ```
//! The accuser writes the context, so a verifier trusts only what the accused has signed: the
//! session id of a round 1 message is a hash of signers and pool id, and that of an opening covers
//! all commitments. Stored evidence may lack the pool id.
//!
//! `t` is the number of signers and `nid` a node id. The *pool id* is a fresh value that identifies
//! one preprocessing run. The *extension* is the round 1 message that carries a zero share to a
//! peer.

use std::collections::BTreeSet;

use crate::claim::{Claim, Evidence};
use crate::codec::{DecodeError, Problem, Reader, Writer};
use crate::envelope::Envelope;
use crate::id::{NodeId, PoolId};
use crate::{Abort, Error, Fault};

/// The accuser's description of the preprocessing run that a claim is about.
pub(super) struct RunContext {
    pub(super) signers: BTreeSet<NodeId>,
    /// The pool id of the run; unknown to a coordinator.
    pub(super) pool: Option<PoolId>,
}

impl RunContext {
    pub(super) fn new(signers: &BTreeSet<NodeId>, pool: Option<PoolId>) -> Self {
        Self { signers: signers.clone(), pool }
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = Writer::default();
        out.u16(u16::try_from(self.signers.len()).unwrap_or(u16::MAX));
        for node in &self.signers {
            out.bytes(node.as_bytes());
        }
        if let Some(pool) = &self.pool {
            out.bytes(pool.as_bytes());
        }
        out.finish()
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let count = reader.u16("signers")?;
        let mut signers = BTreeSet::new();
        for _ in 0..count {
            let node = NodeId::from_bytes(reader.array("signer")?);
            if signers.last().is_some_and(|last| *last >= node) {
                return Err(DecodeError::new("signer", Problem::NotCanonical));
            }
            signers.insert(node);
        }

        let pool = if reader.is_empty() {
            None
        } else {
            Some(PoolId::from_bytes(reader.array("pool_id")?))
        };
        reader.finish("context")?;
        Ok(Self { signers, pool })
    }
}

/// Blames the sender of a signed message that does not decode.
pub(super) fn malformed(run: &RunContext, accused: &Envelope, error: DecodeError) -> Error {
    let messages = vec![accused.as_bytes().to_vec()];
    let evidence = Evidence::new(Claim::EcdsaMalformed, run.encode(), messages);
    let fault = Fault::Malformed { message: accused.header().kind, error };
    Abort::proven(accused.header().from, fault, evidence).into()
}

/// Evidence of a zero share that does not match its commitment.
pub(super) fn zero_share(run: &RunContext, commit: &Envelope, extend: &Envelope) -> Evidence {
    let messages = [commit, extend].map(|envelope| envelope.as_bytes().to_vec());
    Evidence::new(Claim::EcdsaZeroShare, run.encode(), messages.into())
}

/// Evidence of an opening that does not match its commitment.
pub(super) fn opening<'a>(
    run: &RunContext,
    commits: impl Iterator<Item = &'a Envelope>,
    opening: &Envelope,
) -> Evidence {
    let mut messages: Vec<_> = commits.map(|envelope| envelope.as_bytes().to_vec()).collect();
    messages.push(opening.as_bytes().to_vec());
    Evidence::new(Claim::EcdsaOpening, run.encode(), messages)
}
