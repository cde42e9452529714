//! Round 3 messages: a participant's signatures over the outcome, or a complaint.
//!
//! A *ceremony* is a key generation, import or reshare. Its *dealers* commit to secret polynomials
//! in round 1 and send encrypted shares of them to its *receivers* in round 2. In round 3, all vote
//! on the result. An *echo* is a hash of all broadcasts of a round, which the parties compare to
//! detect a sender that sent different versions. A *seal* is one signature over a batch of
//! messages, with a Merkle path. A *bare* vote relies on its seal and has no inner signatures.
//!
//! `Certificate` here is one participant's approving vote, also called a *part*; the parts of all
//! participants activate the new shares. A *pair id* identifies a pair setup. A *proof of
//! possession* shows that a receiver knows its new share.
#![expect(clippy::arithmetic_side_effects, reason = "sums of a few small lengths cannot overflow")]

use super::complaint::Complaint;
use super::plan::{MessageType, Plan, Role};
use crate::Rejection;
use crate::codec::{DecodeError, Problem, Reader, Writer};
use crate::envelope::{Envelope, Recipient, Seal};
use crate::id::{Attempt, Epoch, NodeId, PairId, SessionId, Suite};
use crate::identity::IdentityKey;
use crate::possession::PossessionProof;
use crate::sharing::HoldingSignature;

const FORM_CERTIFICATE: u8 = 1;
const FORM_COMPLAINT: u8 = 2;
const FORM_BARE: u8 = 3;

/// The length of the fields that start every certificate: form, echo, transcript, epoch, attempt.
const PREFIX_BYTES: usize = 1 + 32 + 32 + 4 + 4;

/// The length of a vote that complains: form, echo, complaint.
const COMPLAINT_BYTES: usize = 1 + 32 + 160;

/// One participant's signatures over the outcome. A receiver attests that it holds its share; a
/// dealer of an existing key approves the outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Certificate {
    /// The transcript hash `T`, which identifies the sharing.
    pub(crate) transcript: [u8; 32],
    /// A receiver's signature that it has stored its share.
    pub(crate) holding: Option<HoldingSignature>,
    /// A dealer's signature that it approves the outcome.
    pub(crate) dealing: Option<[u8; 64]>,
    /// The author's pair ids, in a bare certificate: one whose batch seal replaces both signatures.
    pub(crate) bare: Option<Box<[PairId]>>,
    /// A receiver's proof of possession, if the request asks for proofs.
    pub(crate) possession: Option<PossessionProof>,
}

impl Certificate {
    pub(super) fn bare(transcript: [u8; 32], pairs: Vec<PairId>) -> Self {
        Self {
            transcript,
            holding: None,
            dealing: None,
            bare: Some(pairs.into()),
            possession: None,
        }
    }

    /// The ids of the author's pair setups.
    pub(super) fn pairs(&self) -> &[PairId] {
        let signed = self.holding.as_ref().map(|holding| &holding.pairs[..]);
        signed.or(self.bare.as_deref()).unwrap_or_default()
    }

    pub(super) fn sign(
        plan: &Plan,
        role: &Role,
        identity: &IdentityKey,
        transcript: [u8; 32],
        pairs: Vec<PairId>,
    ) -> Self {
        let outcome = plan.outcome(transcript);
        let node = identity.public().node_id();
        let holding = role.receiver.map(|_| HoldingSignature {
            signature: identity.sign(&outcome.receiver_digest(&plan.roster, &node, &pairs)),
            pairs,
        });
        let deals = plan.votes_as_dealer(role);
        Self {
            transcript,
            holding,
            dealing: deals.then(|| identity.sign(&outcome.dealer_digest())),
            bare: None,
            possession: None,
        }
    }

    /// Returns whether every signature present is a valid signature of `node`.
    pub(super) fn verify(&self, plan: &Plan, node: &NodeId) -> bool {
        let outcome = plan.outcome(self.transcript);
        let holds = |holding: &HoldingSignature| holding.verify(&outcome, &plan.roster, node);
        let deals = |signature: &[u8; 64]| {
            let role = plan.roles.get(node);
            role.is_some_and(|role| role.identity.verify(&outcome.dealer_digest(), signature))
        };
        self.holding.as_ref().is_none_or(holds) && self.dealing.as_ref().is_none_or(deals)
    }
}

/// The content of a party's round 3 vote.
#[derive(Clone, Debug)]
pub(crate) enum VoteContent {
    Certificate(Box<Certificate>),
    Complaint(Box<Complaint>),
}

/// The fields expected in a given author's certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct VoteLayout {
    pub(super) epoch: Epoch,
    pub(super) attempt: Attempt,
    /// Number of pair ids that a receiver lists; `None` for a party that gets no share.
    pub(super) holding: Option<usize>,
    pub(super) dealing: bool,
    /// The curve of the proof of possession, if there is one.
    possession: Option<Suite>,
    /// Whether the certificate may be bare. Only a vote in a batched envelope allows that.
    batched: bool,
}

impl VoteLayout {
    pub(super) fn of(plan: &Plan, message: &Envelope) -> Self {
        let node = &message.header().from;
        let role = plan.roles.get(node);
        let receives = role.is_some_and(|role| role.receiver.is_some());
        Self {
            epoch: plan.epoch(),
            attempt: plan.certified_attempt(),
            holding: receives.then(|| plan.paired_peers(node)),
            dealing: role.is_some_and(|role| plan.votes_as_dealer(role)),
            possession: (receives && plan.has_possession_proofs()).then(|| plan.purpose.suite()),
            batched: message.is_batched(),
        }
    }

    /// The layout for a member of a new key that lists `pairs` pair ids.
    pub(crate) const fn of_new_key(pairs: usize) -> Self {
        Self {
            epoch: Epoch(0),
            attempt: Attempt(0),
            holding: Some(pairs),
            dealing: false,
            possession: None,
            batched: false,
        }
    }

    fn len(&self) -> usize {
        let holding = self.holding.map_or(0, |pairs| 64 + 32 * pairs);
        PREFIX_BYTES + holding + if self.dealing { 64 } else { 0 } + self.proof_len()
    }

    fn bare_len(&self) -> usize {
        PREFIX_BYTES + 32 * self.holding.unwrap_or(0) + self.proof_len()
    }

    fn proof_len(&self) -> usize {
        self.possession.map_or(0, PossessionProof::length)
    }
}

/// A round 3 message, `form || E_2 || ..`.
///
/// A certificate takes 137 bytes, plus 32 per peer for keys with pair setups; a complaint
/// takes 193. A dealer's signature adds 64 bytes, or replaces the receiver's if the dealer gets no
/// share. A bare certificate has no signatures. A proof of possession comes last.
#[derive(Clone, Debug)]
pub(crate) struct Vote {
    /// `E_2`: echo of round 2.
    pub(super) echo: [u8; 32],
    pub(crate) verdict: VoteContent,
}

impl Vote {
    pub(super) fn encode(&self, plan: &Plan) -> Vec<u8> {
        let mut out = Writer::default();
        match &self.verdict {
            VoteContent::Certificate(certificate) => {
                let proof = certificate.possession.as_ref();
                if let Some(pairs) = &certificate.bare {
                    return bare_body(
                        &self.echo,
                        &certificate.transcript,
                        plan.epoch(),
                        plan.certified_attempt(),
                        pairs,
                        proof,
                    );
                }

                out.u8(FORM_CERTIFICATE)
                    .bytes(&self.echo)
                    .bytes(&certificate.transcript)
                    .u32(plan.epoch().0)
                    .u32(plan.certified_attempt().0);
                if let Some(holding) = &certificate.holding {
                    for pair in &holding.pairs {
                        out.bytes(pair.as_bytes());
                    }
                    out.bytes(&holding.signature);
                }
                if let Some(signature) = &certificate.dealing {
                    out.bytes(signature);
                }
                out.bytes(proof.map_or(&[], PossessionProof::as_bytes));
            }
            VoteContent::Complaint(complaint) => {
                out.u8(FORM_COMPLAINT).bytes(&self.echo);
                complaint.write(&mut out);
            }
        }
        out.finish()
    }

    /// Decodes a vote. `expected` is the layout of its author's certificate.
    pub(crate) fn decode(expected: VoteLayout, bytes: &[u8]) -> Result<Self, DecodeError> {
        let len = match bytes.first() {
            Some(&FORM_CERTIFICATE) => expected.len(),
            Some(&FORM_COMPLAINT) => COMPLAINT_BYTES,
            Some(&FORM_BARE) if expected.batched => expected.bare_len(),
            _ => return Err(DecodeError::new("form", Problem::Unknown)),
        };

        let mut reader = Reader::measured("body", bytes, len)?;
        let form = reader.u8("form")?;
        let echo = reader.array("echo")?;
        let verdict = match form {
            FORM_COMPLAINT => VoteContent::Complaint(Box::new(Complaint::read(&mut reader)?)),
            _ => {
                let mut certificate = read_certificate(expected, form, &mut reader)?;
                let proof = |suite| PossessionProof::read(suite, &mut reader);
                certificate.possession = expected.possession.map(proof).transpose()?;
                VoteContent::Certificate(Box::new(certificate))
            }
        };
        reader.finish("body")?;
        Ok(Self { echo, verdict })
    }
}

/// Encodes a bare vote: `3 || E_2 || T || epoch || attempt || pair ids || proof of possession`.
pub(crate) fn bare_body(
    echo: &[u8; 32],
    transcript: &[u8; 32],
    epoch: Epoch,
    attempt: Attempt,
    pairs: &[PairId],
    proof: Option<&PossessionProof>,
) -> Vec<u8> {
    let mut out = Writer::default();
    out.u8(FORM_BARE).bytes(echo).bytes(transcript);
    out.u32(epoch.0).u32(attempt.0);
    for pair in pairs {
        out.bytes(pair.as_bytes());
    }
    out.bytes(proof.map_or(&[], PossessionProof::as_bytes));
    out.finish()
}

fn read_certificate(
    expected: VoteLayout,
    form: u8,
    reader: &mut Reader<'_>,
) -> Result<Certificate, DecodeError> {
    let transcript = reader.array("transcript")?;
    let numbers = [("epoch", expected.epoch.0), ("attempt", expected.attempt.0)];
    for (field, number) in numbers {
        if reader.u32(field)? != number {
            return Err(DecodeError::new(field, Problem::Unknown));
        }
    }

    let pairs = (0..expected.holding.unwrap_or(0))
        .map(|_| reader.array("pid").map(PairId::from_bytes))
        .collect::<Result<_, _>>()?;
    if form == FORM_BARE {
        return Ok(Certificate::bare(transcript, pairs));
    }

    let holding = match expected.holding {
        Some(_) => Some(HoldingSignature { pairs, signature: reader.array("signature")? }),
        None => None,
    };
    let dealing = if expected.dealing { Some(reader.array("dealer_signature")?) } else { None };
    Ok(Certificate { transcript, holding, dealing, bare: None, possession: None })
}

/// The parts of a bare vote that an activation certificate stores.
#[derive(Clone, Debug)]
pub(crate) struct BareVote {
    pub(crate) session: SessionId,
    pub(crate) echo: [u8; 32],
    pub(crate) pairs: Vec<PairId>,
    pub(crate) seal: Seal,
}

impl BareVote {
    /// Extracts the bare vote from a round 3 message and its certificate; `None` if it is not bare.
    pub(crate) fn of(message: &Envelope, certificate: &Certificate) -> Option<Self> {
        Some(Self {
            pairs: certificate.bare.as_deref()?.to_vec(),
            session: message.header().session,
            echo: *message.body().get(1..)?.first_chunk()?,
            seal: message.batch_seal()?,
        })
    }
}

/// Authenticates and decodes a participant's round 3 message. The inner signatures are not
/// verified.
pub(crate) fn open_part(plan: &Plan, bytes: &[u8]) -> Result<(Envelope, Certificate), Rejection> {
    let envelope = plan.open(bytes)?;
    let header = *envelope.header();
    let expected = (plan.kind(MessageType::Round3), 3, Recipient::Everyone);
    if (header.kind, header.round, header.to) != expected {
        return Err(Rejection::Unexpected { kind: header.kind });
    }
    let message = Vote::decode(VoteLayout::of(plan, &envelope), envelope.body());
    let VoteContent::Certificate(certificate) = message.map_err(Rejection::Malformed)?.verdict
    else {
        return Err(Rejection::InvalidCertificate("a part is a complaint"));
    };
    Ok((envelope, *certificate))
}
