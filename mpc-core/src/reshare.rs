//! Refresh and reshare: new shares of an existing key, for the same committee or another one, with
//! the same or another threshold.
//!
//! A *sharing* is one set of shares of a key; every reshare creates another. Its *epoch* counts the
//! reshares so far. A *verifying share* is a share times the generator.
//!
//! # Protocol
//! (Specification, 9.1 and 9.2.) The protocol is that of key generation, with different roles.
//! Dealers, at least as many holders of the active sharing as its threshold, deal polynomials whose
//! constant terms are their shares times their Lagrange coefficients; since everybody knows the
//! verifying shares, a dealer that would change the key is identified. The members of the new
//! committee sum the subshares that they receive. Nobody needs to be online but the dealers and the
//! new members.
//!
//! ```text
//! RESHARE/R1   n 32 | D 32 (member) | com 32 (dealer) | n' - 1 times (last generation 4 | reuse 1 | A 32) (member, ECDSA)
//! RESHARE/R2   E_1 32 | (dealer:) C t' points | E 32 | rho 32 | pop t' times (point, scalar) | poe 64 | ct n' times 32, by index
//! RESHARE/R3   1 | E_2 32 | T' 32 | epoch 4 | attempt 4 | (member:) n' - 1 times pid 32 (ECDSA) | signature 64 | (dealer:) signature 64
//!              2 | complaint as in a key generation
//! ```
//!
//! `t'` and `n'` are the new threshold and committee size, and `T'` is the hash that identifies the
//! new sharing. Round 1 has a contribution `n` to the session id, a one-time receiving key `D`, a
//! commitment `com` and pair setup offers `A`. Round 2 has the polynomial in the exponent `C`, a
//! one-time sending key `E`, proofs of knowledge `pop` and `poe` for both, the blinding value `rho`
//! and the encrypted subshares `ct`. `E_1` and `E_2` hash all broadcasts of rounds 1 and 2. Round 3
//! is the *vote*; `pid` identifies a pair setup.
//!
//! With [`Request::with_possession_proofs`], a member's vote ends with a proof that it knows its
//! new share.
//!
//! # Batches
//! Sessions of many keys can share one signature in each round, and with it the signatures of their
//! certificates: see [`Resharing::start_batched`]. (Specification, 9.1.1.)
//!
//! # Activation
//! A new sharing becomes valid with its [`Certificate`]: the signatures of all new members, each
//! given after its share was durable, and of all dealers, each given after it had checked the
//! request. Until then the old sharing stays active; a holder erases its share only when it durably
//! holds a certificate that it has signed, or that descends from that share. [`crate::lineage`] has
//! these rules.
//!
//! # Security
//! Fewer than the threshold of the old committee cannot learn the key or move it to others: at
//! least one honest holder has signed as a dealer. A dealer outside the new committee stores the
//! session, without a share, before it signs, because it may sign only one result for one epoch and
//! attempt.

mod certificate;
pub(crate) mod plan;
mod prepared;
mod request;
#[cfg(test)]
mod rigged;
mod votes;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rand_core::CryptoRng;
use zeroize::Zeroizing;

pub use self::certificate::Certificate;
pub(crate) use self::certificate::{CertificateContent, MAX_CERTIFICATE, ParticipantSignatures};
pub use self::prepared::Prepared;
pub use self::request::{Proposal, Request};
use crate::ceremony::frontend::{Candidate, Certified, Frontend, Uncertified};
use crate::ceremony::pairing::PairStatus;
use crate::ceremony::plan::PairMode;
use crate::ceremony::{Ceremony, LocalInputs};
use crate::envelope::Envelope;
use crate::id::{NodeId, SessionId};
use crate::identity::IdentityKey;
use crate::keys::{KeyShare, PublicKeyPackage};
use crate::pair::PairRecord;
use crate::secret::SecretBytes;
use crate::session::{self, Inbound, Step};
use crate::{Error, Misuse};

/// One node's inputs to a reshare.
#[derive(Debug)]
pub struct Setup {
    /// The request, equal at all participants.
    pub request: Request,
    /// This node.
    pub me: NodeId,
    /// Its share of the active sharing, if it deals.
    pub share: Option<Arc<KeyShare>>,
    /// This node's pair setups with the other members of the new committee, as in
    /// [`crate::dkg::Setup::pairs`]. Live setups are not reused if the request asks for fresh ones.
    pub pairs: BTreeMap<NodeId, PairStatus>,
}

/// The result of a reshare.
#[derive(Debug)]
pub struct Output {
    /// Activates the new sharing at any node that receives it.
    pub certificate: Certificate,
    /// This node's new share; none at a dealer that is not a member of the new committee. Secret.
    pub share: Option<KeyShare>,
    /// The pair setups created in this session, active with the certificate. Secret.
    pub pairs: Vec<PairRecord>,
}

/// One node's session of a reshare.
#[derive(Debug)]
pub struct Resharing(Ceremony<Participant>);

impl Resharing {
    /// Starts a reshare. The first step waits for the write of the session seed, as in a key
    /// generation ([`crate::dkg::KeyGeneration::start`]). Every round may take `timeout_ms`. All
    /// randomness is drawn here.
    ///
    /// The request must have been approved at this node, by its operator or its policy, before this
    /// call.
    ///
    /// # Errors
    /// [`Misuse`] when the setup contradicts the request; [`Misuse::SharingMismatch`] if a dealer's
    /// share is of another sharing than the request replaces.
    pub fn start(
        setup: Setup,
        identity: Arc<IdentityKey>,
        rng: &mut impl CryptoRng,
        now_ms: u64,
        timeout_ms: u64,
    ) -> Result<(Self, Step<Output>), Error> {
        Self::enter(setup, identity, rng, now_ms, timeout_ms, false, PairMode::Required)
    }

    /// As [`Self::start`], for one of many reshares that go through their rounds together. Its
    /// messages are drafts: pass all that such sessions have released through
    /// [`crate::envelope::sign_drafts`] at once, send them, and pass each session its signed vote
    /// with [`Self::note_sent`].
    ///
    /// The certificate has the batched form only if every participant starts a batched session.
    /// Otherwise it is that of [`Self::start`].
    ///
    /// # Errors
    /// As [`Self::start`].
    pub fn start_batched(
        setup: Setup,
        identity: Arc<IdentityKey>,
        rng: &mut impl CryptoRng,
        now_ms: u64,
        timeout_ms: u64,
    ) -> Result<(Self, Step<Output>), Error> {
        Self::enter(setup, identity, rng, now_ms, timeout_ms, true, PairMode::Required)
    }

    pub(crate) fn enter(
        setup: Setup,
        identity: Arc<IdentityKey>,
        rng: &mut impl CryptoRng,
        now_ms: u64,
        timeout_ms: u64,
        batched: bool,
        pair_mode: PairMode,
    ) -> Result<(Self, Step<Output>), Error> {
        let Setup { request, me, share, mut pairs } = setup;
        if request.fresh_pairs() {
            pairs.values_mut().for_each(|pair| pair.live = None);
        }
        if !request.active().purpose().needs_pairs() || !request.is_member(&me) {
            pairs.clear();
        }

        if request.is_dealer(&me)
            && let Some(share) = &share
        {
            share.check_sharing(request.active().facts())?;
        }
        let constant = match (request.is_dealer(&me), share) {
            (true, Some(share)) if request.active().index_of(&me) == Some(share.index()) => {
                Some(plan::constant(&request, &share)?)
            }
            (true, _) => return Err(Misuse::WrongKey.into()),
            (false, _) => None,
        };

        let start = LocalInputs {
            me,
            identity,
            constant,
            pairs,
            fresh: SecretBytes::random(rng),
            now_ms,
            timeout_ms,
            batched,
        };
        let mut plan = plan::of(&request)?;
        plan.pair_mode = pair_mode;
        let (ceremony, step) = Ceremony::start(Participant(Box::new(request)), plan, start)?;
        Ok((Self(ceremony), step))
    }

    /// The session seed (`ssid0`), which the replay cache stores.
    #[must_use]
    pub const fn session_seed(&self) -> SessionId {
        self.0.session_seed()
    }

    /// The session id (`ssid`), once round 1 is complete.
    #[must_use]
    pub const fn session_id(&self) -> Option<SessionId> {
        self.0.session_id()
    }

    /// The public record of the new sharing, from the write of its share until its certificate is
    /// complete. It is not valid yet.
    #[must_use]
    pub fn candidate(&self) -> Option<&PublicKeyPackage> {
        self.0.candidate()
    }

    /// Records this node's round 3 message as signed in its batch; other messages are ignored.
    /// Without this call the session signs its vote again, and its copy of the certificate differs
    /// from the others' in that signature.
    pub fn note_sent(&mut self, message: &[u8]) {
        self.0.note_sent(message);
    }
}

/// A dealer or a new member, with the request that it approved.
#[derive(Debug)]
struct Participant(Box<Request>);

impl Participant {
    fn facts<'a>(&'a self, candidate: &'a Candidate) -> CertificateContent<'a> {
        CertificateContent {
            request: &self.0,
            package: &candidate.package,
            messages: &candidate.messages,
        }
    }
}

impl Frontend for Participant {
    type Output = Output;

    fn record(&self, uncertified: &Uncertified<'_>) -> Result<Zeroizing<Vec<u8>>, Error> {
        let candidate = uncertified.candidate;
        let pairs = uncertified.pairs.iter().copied();
        let facts = self.facts(candidate);
        let share = candidate.share.as_ref();
        Ok(Prepared::encode(&facts, uncertified.part, share, pairs))
    }

    fn finish(&self, certified: Certified) -> Result<(Vec<u8>, Output), Error> {
        let part = |(bytes, signed): (Vec<u8>, _)| {
            let message = Envelope::decode_unverified(&bytes);
            let message = message.map_err(|_| Error::Unreachable("a vote that does not decode"))?;
            Ok(ParticipantSignatures::of(&message, signed))
        };
        let parts = certified.parts.into_values().map(part);
        let parts = parts.collect::<Result<Vec<_>, Error>>()?;
        let output = Output {
            certificate: Certificate::collected(&self.facts(&certified.candidate), parts),
            share: certified.candidate.share,
            pairs: certified.pairs,
        };
        Ok((output.certificate.encode(), output))
    }
}

impl session::Session for Resharing {
    type Output = Output;

    fn handle(&mut self, input: Inbound, now_ms: u64) -> Result<Step<Output>, Error> {
        self.0.handle(&input, now_ms)
    }

    fn tick(&mut self, now_ms: u64) -> Result<Step<Output>, Error> {
        self.0.tick(now_ms)
    }

    fn deadline_ms(&self) -> Option<u64> {
        self.0.deadline_ms()
    }

    fn waiting_for(&self) -> BTreeSet<NodeId> {
        self.0.waiting_for()
    }
}
