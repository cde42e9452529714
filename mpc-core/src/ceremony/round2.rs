//! Round 2: reveal the polynomial in the exponent, prove knowledge of it, and send every share
//! encrypted.
//!
//! A *ceremony* is a key generation, import or reshare. Its *dealers* commit to secret polynomials
//! in round 1 and send encrypted shares of them to its *receivers* in round 2. In round 3, all vote
//! on the result. An *echo* is a hash of all broadcasts of a round, which the parties compare to
//! detect a sender that sent different versions.
//!
//! `t` is the threshold, `n` the number of receivers, `i` a dealer and `j` a receiver. `D_j` is the
//! receiver's one-time public key from round 1. A share is encrypted by adding a *pad*. `Hs` hashes
//! to a scalar, and `ssid` is the session id.
#![expect(
    clippy::arithmetic_side_effects,
    reason = "field and group operations wrap by definition"
)]

use super::collect::CompleteRound;
use super::plan::{Plan, Role};
use super::round1::{self, Opening};
use crate::codec::{DecodeError, Problem, Reader, Writer};
use crate::group::{EncodedPoint, Group, Point, Ristretto255, Scalar};
use crate::id::{NodeId, PartyIndex, SessionId};
use crate::keys::KeyGroup;
use crate::polynomial::{Commitment, SecretPolynomial};
use crate::proof::{Context, LogEquation, LogProof};
use crate::secret::{SecretBytes, SecretScalar};
use crate::transcript::{self, Tag};
use crate::{Error, Fault};

/// A dealer's round 2 values: `t*P + 64 + t*(P + 32) + 64 + 32n` bytes, where `P` is the length of
/// a point, plus 32 if a new chain code is generated.
#[derive(Clone, Debug)]
pub(super) struct Deal<G: Group> {
    /// `C_i`: each of the polynomial's `t` coefficients times the generator.
    pub(super) commitment: Commitment<G>,
    /// `E_i`: the dealer's one-time key for encrypting shares.
    pub(super) sending_key: EncodedPoint<Ristretto255>,
    /// `cc_i`: contribution to the chain code; zero and not sent if the key already has one.
    pub(super) chain_code: [u8; 32],
    /// `rho_i`: blinds the commitment of round 1.
    pub(super) blind: [u8; 32],
    /// `pop_ik`: a proof of knowledge for every coefficient.
    pub(super) coefficient_proofs: Vec<LogProof<G>>,
    /// `poe_i`: proof of knowledge of the sending key.
    pub(super) sending_proof: LogProof<Ristretto255>,
    /// `ct_ij`: the encrypted share of every receiver, by index.
    pub(super) shares: Vec<Scalar<G>>,
}

/// A round 2 message: the echo of round 1 and, from a dealer, its deal.
#[derive(Clone, Debug)]
pub(super) struct Reveal<G: Group> {
    /// `E_1`: echo of round 1.
    pub(super) echo: [u8; 32],
    pub(super) deal: Option<Deal<G>>,
}

impl<G: Group> Reveal<G> {
    pub(super) fn encode(&self, plan: &Plan) -> Vec<u8> {
        let mut out = Writer::default();
        out.bytes(&self.echo);
        let Some(deal) = &self.deal else {
            return out.finish();
        };

        out.bytes(&deal.commitment.encode()).bytes(deal.sending_key.as_slice());
        if plan.draws_chain_code() {
            out.bytes(&deal.chain_code);
        }

        out.bytes(&deal.blind);
        for proof in &deal.coefficient_proofs {
            proof.write(&mut out);
        }

        deal.sending_proof.write(&mut out);
        out.bytes(&deal.share_bytes());
        out.finish()
    }

    fn length(plan: &Plan, deals: bool) -> usize {
        if !deals {
            return 32;
        }
        let per_coefficient = G::POINT_BYTES + LogProof::<G>::BYTES;
        let fixed = if plan.draws_chain_code() { 4 * 32 } else { 3 * 32 };
        fixed
            + plan.threshold() * per_coefficient
            + LogProof::<Ristretto255>::BYTES
            + plan.parties() * 32
    }

    pub(super) fn decode(plan: &Plan, from: &NodeId, bytes: &[u8]) -> Result<Self, DecodeError>
    where
        G: KeyGroup,
    {
        let role = plan.roles.get(from);
        let role = role.ok_or_else(|| DecodeError::new("body", Problem::Unknown))?;
        let deals = role.dealer.is_some();
        // All lengths follow from t and n, so the total length is checked before anything is
        // parsed.
        let mut reader = Reader::measured("body", bytes, Self::length(plan, deals))?;
        let echo = reader.array("echo")?;
        if !deals {
            reader.finish("body")?;
            return Ok(Self { echo, deal: None });
        }
        let commitment = (0..plan.threshold())
            .map(|_| reader.bytes("coefficients", G::POINT_BYTES))
            .collect::<Result<Vec<_>, _>>()?;
        let sending_key = reader.bytes("sending_key", Ristretto255::POINT_BYTES)?;
        let chain_code =
            if plan.draws_chain_code() { reader.array("chain_code")? } else { [0; 32] };
        let blind = reader.array("blind")?;
        let coefficient_proofs = (0..plan.threshold())
            .map(|_| LogProof::read("coefficient_proofs", &mut reader))
            .collect::<Result<_, _>>()?;
        let sending_proof = LogProof::read("sending_proof", &mut reader)?;
        let shares = (0..plan.parties())
            .map(|_| reader.bytes("shares", 32))
            .collect::<Result<Vec<_>, _>>()?;
        reader.finish("body")?;

        let commitment = commitment
            .into_iter()
            .map(|bytes| match plan.known_constant(from, bytes) {
                Some(point) => Ok(point),
                None => EncodedPoint::decode("coefficients", bytes),
            })
            .collect::<Result<_, _>>()?;
        let shares = shares
            .into_iter()
            .map(|bytes| Scalar::decode("shares", bytes))
            .collect::<Result<_, _>>()?;
        let deal = Deal {
            commitment: Commitment::new(commitment),
            sending_key: EncodedPoint::decode("sending_key", sending_key)?,
            chain_code,
            blind,
            coefficient_proofs,
            sending_proof,
            shares,
        };
        Ok(Self { echo, deal: Some(deal) })
    }

    /// The deal of a dealer's message.
    pub(super) fn deal(&self) -> Result<&Deal<G>, Error> {
        let deal = self.deal.as_ref();
        deal.ok_or(Error::Unreachable("a dealer's message has no deal"))
    }

    /// Runs the publicly verifiable checks on a dealer: [`Self::check_opening`], then each proof.
    pub(super) fn check(
        &self,
        plan: &Plan,
        session: SessionId,
        node: &NodeId,
        role: &Role,
        first: &round1::Commit,
    ) -> Result<(), Fault> {
        self.check_opening(plan, node, role, first)?;
        match (&self.deal, role.dealer) {
            (Some(deal), Some(index)) => deal.check_proofs(session, index),
            _ => Ok(()),
        }
    }

    /// Checks the opening of a dealer's commitment, and its constant term if prescribed.
    pub(super) fn check_opening(
        &self,
        plan: &Plan,
        node: &NodeId,
        role: &Role,
        first: &round1::Commit,
    ) -> Result<(), Fault> {
        let (Some(deal), Some(index)) = (&self.deal, role.dealer) else {
            return Ok(());
        };
        let opening = Opening {
            commitment: &deal.commitment,
            sending_key: &deal.sending_key,
            chain_code: &deal.chain_code,
            blind: &deal.blind,
        };
        let committed = opening.commit(plan, index, &first.nonce, first.receiving.as_ref());
        if first.commitment != Some(committed) {
            return Err(Fault::CommitmentMismatch);
        }

        let points = deal.commitment.points();
        // Any other constant term would change an existing key (specification, 9.1).
        if let Some(dealer) = plan.dealer(node)
            && points.first().map(EncodedPoint::as_slice) != Some(&dealer.constant)
        {
            return Err(Fault::WrongConstant);
        }
        Ok(())
    }
}

/// Verifies the proofs of all dealers but `me`, as one batch for each group. A failure names nobody;
/// [`Reveal::check`] does.
pub(super) fn all_proofs_hold<G: Group>(
    session: SessionId,
    round: &CompleteRound<'_, Reveal<G>>,
    me: &NodeId,
    hedge: &SecretBytes<32>,
) -> Result<bool, Error> {
    let mut coefficients = Vec::new();
    let mut sending_keys = Vec::new();
    for (index, entry) in round.dealers().filter(|(_, entry)| entry.node != *me) {
        let deal = entry.message().deal()?;
        for (_, equation) in deal.coefficient_equations(session, index) {
            coefficients.push(equation.ok_or(Error::Unreachable("a coefficient without a proof"))?);
        }
        sending_keys.push(deal.sending_equation(session, index));
    }
    Ok(LogEquation::all_hold(&coefficients, hedge) && LogEquation::all_hold(&sending_keys, hedge))
}

impl<G: Group> Deal<G> {
    /// `ct_i1 || .. || ct_in`.
    pub(super) fn share_bytes(&self) -> Vec<u8> {
        self.shares.iter().flat_map(Scalar::encode).collect()
    }

    /// The encrypted share for a party.
    pub(super) fn share_for(&self, receiver: PartyIndex) -> Result<Scalar<G>, Error> {
        let at = usize::from(receiver.get()) - 1;
        self.shares
            .get(at)
            .copied()
            .ok_or(Error::Unreachable("a share vector is shorter than the committee"))
    }

    /// The number of each coefficient, with the equation of its proof if it has one.
    fn coefficient_equations(
        &self,
        session: SessionId,
        index: PartyIndex,
    ) -> impl Iterator<Item = (u16, Option<LogEquation<G>>)> {
        (0_u16..).zip(self.commitment.points()).map(move |(number, point)| {
            let fields: [&[u8]; 2] = [session.as_bytes(), &number.to_be_bytes()];
            let context = coefficient_context(&fields, index);
            let proof = self.coefficient_proofs.get(usize::from(number));
            (number, proof.map(|proof| proof.equation(&context, point)))
        })
    }

    fn sending_equation(&self, session: SessionId, index: PartyIndex) -> LogEquation<Ristretto255> {
        let fields: [&[u8]; 1] = [session.as_bytes()];
        self.sending_proof.equation(&sending_context(&fields, index), &self.sending_key)
    }

    fn check_proofs(&self, session: SessionId, index: PartyIndex) -> Result<(), Fault> {
        for (number, equation) in self.coefficient_equations(session, index) {
            if !equation.is_some_and(|equation| equation.holds()) {
                return Err(Fault::InvalidProof { proof: "coefficient", number });
            }
        }
        if !self.sending_equation(session, index).holds() {
            return Err(Fault::InvalidProof { proof: "sending key", number: 0 });
        }
        Ok(())
    }
}

const fn coefficient_context<'a>(fields: &'a [&'a [u8]; 2], prover: PartyIndex) -> Context<'a> {
    Context { tag: Tag::DKG_POP, fields, prover }
}

const fn sending_context<'a>(fields: &'a [&'a [u8]; 1], prover: PartyIndex) -> Context<'a> {
    Context { tag: Tag::DKG_EPH, fields, prover }
}

/// The dealer, the receiver and the one-time keys of one encrypted share.
#[derive(Clone, Copy, Debug)]
pub(super) struct ShareChannel<'a> {
    pub(super) session: SessionId,
    pub(super) dealer: PartyIndex,
    pub(super) receiver: PartyIndex,
    pub(super) sending_key: &'a EncodedPoint<Ristretto255>,
    pub(super) receiving_key: &'a EncodedPoint<Ristretto255>,
}

impl ShareChannel<'_> {
    /// `Hs("dkg/pad"; ssid, i, j, E_i, D_j, K)`, where `K` is the shared point of both one-time
    /// keys.
    pub(super) fn pad<G: Group>(&self, shared: &Point<Ristretto255>) -> SecretScalar<G> {
        let transcript = transcript::wide(Tag::DKG_PAD).field(self.session);
        let transcript = transcript.u16(self.dealer.get()).u16(self.receiver.get());
        SecretScalar::boxed(
            transcript.field(self.sending_key).field(self.receiving_key).point(shared).scalar(),
        )
    }
}

/// The inputs from which a dealer builds its [`Deal`].
pub(super) struct Dealer<'a, G: Group> {
    pub(super) session: SessionId,
    pub(super) index: PartyIndex,
    pub(super) hedge: &'a SecretBytes<32>,
    pub(super) polynomial: &'a SecretPolynomial<G>,
    pub(super) sending: &'a SecretScalar<Ristretto255>,
    pub(super) sending_key: EncodedPoint<Ristretto255>,
}

impl<G: Group> Dealer<'_, G> {
    pub(super) fn deal(
        &self,
        commitment: Commitment<G>,
        chain_code: [u8; 32],
        blind: [u8; 32],
        plan: &Plan,
        round: &CompleteRound<'_, round1::Commit>,
    ) -> Result<Deal<G>, Error> {
        let sending_key = self.sending_key;
        #[cfg(quorate_constant_time)]
        crate::constant_time::declassify("public key", sending_key.as_slice());
        #[cfg(quorate_constant_time)]
        crate::constant_time::declassify("public key", commitment.points());
        #[cfg(quorate_constant_time)]
        let chain_code = crate::constant_time::declassified("message field", chain_code);

        let prove = |((number, secret), public): ((u16, &SecretScalar<G>), &EncodedPoint<G>)| {
            let fields: [&[u8]; 2] = [self.session.as_bytes(), &number.to_be_bytes()];
            LogProof::prove(&coefficient_context(&fields, self.index), self.hedge, secret, public)
        };
        let secrets = (0_u16..).zip(self.polynomial.coefficients());
        let coefficient_proofs = secrets.zip(commitment.points()).map(prove).collect();
        let fields: [&[u8]; 1] = [self.session.as_bytes()];
        let sending_proof = LogProof::prove(
            &sending_context(&fields, self.index),
            self.hedge,
            self.sending,
            &sending_key,
        );

        let encrypt = |(receiver, _)| {
            let receiving_key = round.receiver(receiver)?.receiving_key()?;
            let channel = ShareChannel {
                session: self.session,
                dealer: self.index,
                receiver,
                sending_key: &sending_key,
                receiving_key,
            };
            let shared = *receiving_key.point() * self.sending.expose_secret();
            let pad = channel.pad::<G>(&shared);
            #[cfg(quorate_constant_time)]
            crate::constant_time::expect_secret("share pad", pad.expose_secret());
            Ok(*self.polynomial.evaluate(receiver).expose_secret() + *pad.expose_secret())
        };
        let shares = plan.roster.by_index().map(encrypt).collect::<Result<Vec<_>, Error>>()?;
        #[cfg(quorate_constant_time)]
        crate::constant_time::declassify("message field", shares.as_slice());

        Ok(Deal {
            commitment,
            sending_key,
            chain_code,
            blind,
            coefficient_proofs,
            sending_proof,
            shares,
        })
    }
}

/// State between rounds 2 and 3. Secret; wiped when dropped. The polynomial has already been
/// erased.
#[derive(Debug)]
pub(super) struct Dealt<G: Group> {
    /// A receiver's one-time secret key, which decrypts its shares.
    pub(super) receiving: Option<SecretScalar<Ristretto255>>,
    /// Randomness for the proofs of round 3, and for the weights that verify those of round 2.
    pub(super) hedge: SecretBytes<32>,
    /// The share that this party dealt to itself, if it is both dealer and receiver.
    pub(super) own: Option<SecretScalar<G>>,
}
