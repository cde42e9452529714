//! Evidence: signed messages that prove a fault to anybody who has the roster.
//!
//! Evidence is self-contained. It carries the messages of the accused, as signed, and whatever else
//! is needed to evaluate them; [`verify`] trusts nothing but the roster. It never contains a
//! secret.
//!
//! ```text
//! u8 version = 1 | u8 claim | u32be length | context | u16be count | for each message: u32be length | envelope
//! ```
//! Each `Claim` defines its context and its messages; the protocol that the claim belongs to
//! verifies them. The context of a key generation names purpose, threshold, attempt, request and
//! committee, from which the verifier derives the session id.
//!
//! A session reports a fault as transferable only after the same verifier has accepted its evidence
//! (specification, 3.2). For a reshare pass a roster that contains the accused: the old roster, for
//! a dealer that leaves the committee.
//!
//! The *roster* lists the members with their indices and identity keys. A *transferable* fault is
//! one that third parties can verify.

use crate::ceremony::plan::Plan;
use crate::claim::verify_equivocation;
pub use crate::claim::{Claim, Evidence, EvidenceError};
use crate::codec::{DecodeError, Reader};
use crate::envelope::Envelope;
use crate::id::NodeId;
use crate::roster::Roster;
use crate::{Fault, ceremony, dkg, ecdsa, frost, import, reshare};

impl Evidence {
    /// Verifies the evidence and returns the culprit and its fault.
    ///
    /// # Errors
    /// [`EvidenceError`] when nothing is proven.
    #[doc(hidden)]
    pub fn judge(&self, roster: &Roster) -> Result<(NodeId, Fault), EvidenceError> {
        let context = self.context();
        let opened = || self.opened(|bytes| Envelope::open(roster, bytes));
        match self.claim() {
            Claim::Equivocation => verify_equivocation(context, &opened()?),
            Claim::DkgRound1 | Claim::DkgRound2 | Claim::DkgRound3 | Claim::DkgEcho => {
                ceremony::verifier::verify_evidence(&plan(roster, context)?, self)
            }
            Claim::EcdsaMalformed | Claim::EcdsaZeroShare | Claim::EcdsaOpening => {
                ecdsa::verifier::verify_evidence(roster, self)
            }
            Claim::EcdsaBlame => ecdsa::blame::verify_evidence(context, &opened()?),
            Claim::FrostCommitment => frost::wire::verify_commitment_claim(context, &opened()?),
            Claim::FrostShare => frost::wire::verify_share_claim(context, &opened()?),
        }
    }
}

/// Decodes and verifies evidence, and returns the culprit and its fault. Needs only the key's
/// roster.
///
/// # Errors
/// [`EvidenceError`] when nothing is proven.
pub fn verify(roster: &Roster, bytes: &[u8]) -> Result<(NodeId, Fault), EvidenceError> {
    Evidence::decode(bytes)?.judge(roster)
}

/// Rebuilds the plan from a context, which starts with the protocol name or, for a key generation,
/// the purpose.
fn plan(roster: &Roster, context: &[u8]) -> Result<Plan, DecodeError> {
    let protocol = Reader::new(context).var("purpose", ceremony::plan::MAX_NAME)?;
    if protocol == import::migration::PROTOCOL.as_bytes() {
        import::migration::read(roster, context)
    } else if protocol == reshare::plan::PROTOCOL.as_bytes() {
        reshare::plan::read(roster, context)
    } else if import::plan::protocol_by_name(protocol).is_some() {
        import::plan::read(roster, context)
    } else {
        dkg::plan::read(roster, context)
    }
}
