//! Combines the signers' responses into a signature. Needs no secret, so the party that relays the
//! messages can do it.
//!
//! In preprocessing, each signer commits to a nonce share and keeps a presignature, the *pool
//! entry*. To sign, it broadcasts an *opening* (its nonce point and masked secrets) and then a
//! *response* (its share of the signature). An *echo* is a hash of all broadcasts of a round, which
//! the parties compare to detect a sender that sent different versions.
//!
//! The responses sum to a denominator `u` and a numerator `w`, and the signature's `s` is `w / u`.
#![expect(
    clippy::arithmetic_side_effects,
    reason = "field and group operations wrap by definition"
)]

use std::collections::BTreeMap;

use super::accusation::{self, RunContext};
use super::openings::{check_broadcast, duplicate, nonce_sum, openings_echo, read_openings};
use super::request::SigningRequest;
use super::verifier::verify_evidence;
use super::wire::{Opening, Response, Signed};
use super::{Point, PointBytes, Scalar};
use crate::envelope::{Envelope, Kind};
use crate::id::{NodeId, SessionId};
use crate::roster::Roster;
use crate::{Abort, Error, Fault, Misuse, Rejection};

/// A verified low-`s` ECDSA signature with its recovery id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EcdsaSignature {
    r: [u8; 32],
    s: [u8; 32],
    recovery_id: u8,
}

impl EcdsaSignature {
    /// `r || s`, 64 bytes big-endian.
    #[must_use]
    pub fn to_bytes(&self) -> [u8; 64] {
        let mut out = [0; 64];
        let (r, s) = out.split_at_mut(32);
        r.copy_from_slice(&self.r);
        s.copy_from_slice(&self.s);
        out
    }

    /// 0 to 3: bit 0 is the parity of y of the nonce point, bit 1 is set when its x is above the
    /// group order.
    #[must_use]
    pub const fn recovery_id(&self) -> u8 {
        self.recovery_id
    }

    /// `r || s || recovery id`, 65 bytes.
    #[must_use]
    pub fn to_recoverable_bytes(&self) -> [u8; 65] {
        let mut out = [0; 65];
        let (front, last) = out.split_at_mut(64);
        front.copy_from_slice(&self.to_bytes());
        last.fill(self.recovery_id);
        out
    }
}

/// Combines the responses of all signers to a request, and verifies the result.
///
/// `entry` is the id of the pool entry; `openings` and `responses` are the envelopes of all
/// signers, in any order.
///
/// A valid signature for the request authenticates its inputs, because only the signers' responses
/// can produce it. The envelope signatures are therefore verified only after a failure, to
/// attribute it.
///
/// # Errors
/// [`Error::Aborted`]: [`Fault::InvalidSignature`] blames nobody; avoid this signer set for a while. [`Error::Rejected`] and [`Error::Misuse`] unless there is exactly one envelope per signer of this session in each list.
pub fn combine(
    roster: &Roster,
    request: &SigningRequest,
    entry: &SessionId,
    openings: &[Vec<u8>],
    responses: &[Vec<u8>],
) -> Result<EcdsaSignature, Error> {
    combine_with(Envelope::decode_unverified, request, entry, openings, responses).or_else(|_| {
        let open = |bytes: &[u8]| Envelope::open(roster, bytes);
        combine_with(open, request, entry, openings, responses).map_err(|error| {
            error.with_verified_evidence(|evidence| verify_evidence(roster, evidence))
        })
    })
}

fn combine_with(
    open: impl Fn(&[u8]) -> Result<Envelope, Rejection>,
    request: &SigningRequest,
    entry: &SessionId,
    openings: &[Vec<u8>],
    responses: &[Vec<u8>],
) -> Result<EcdsaSignature, Error> {
    let session = request.session(entry);
    let responses = read_responses(&open, request, session, responses)?;
    let openings = read_openings(&open, request, session, openings)?;
    let echo = openings_echo(session, &openings);
    if responses.values().any(|held| held.message.echo != echo) {
        let message = Kind::EcdsaOpen;
        return Err(Abort::unattributed(Fault::ViewsDiffer { message }).into());
    }

    match combine_responses(request, &responses) {
        Some(signature) => Ok(signature),
        None => Err(diagnose_failure(request, &openings, &responses)),
    }
}

/// Returns the signature if the responses agree on the nonce point and their sum verifies with it.
fn combine_responses(
    request: &SigningRequest,
    responses: &BTreeMap<NodeId, Signed<Response>>,
) -> Option<EcdsaSignature> {
    let mut messages = responses.values().map(|held| &held.message);
    let nonce = messages.clone().next()?.nonce;
    if messages.any(|message| message.nonce != nonce) {
        return None;
    }

    let mut denominator = Scalar::zero();
    let mut numerator = Scalar::zero();
    for held in responses.values() {
        denominator += Scalar::decode("u", &held.message.denominator).ok()?;
        numerator += Scalar::decode("w", &held.message.numerator).ok()?;
    }

    let key = request.public_point();
    let message = request.message_scalar();
    finish(key, message, &nonce, denominator, numerator)
}

/// Diagnoses responses that carry the right echo but yield no signature.
fn diagnose_failure(
    request: &SigningRequest,
    openings: &BTreeMap<NodeId, Signed<Opening>>,
    responses: &BTreeMap<NodeId, Signed<Response>>,
) -> Error {
    let invalid = || Abort::unattributed(Fault::InvalidSignature).into();
    let Some((_, encoded)) = nonce_sum(openings) else {
        return invalid();
    };

    for (node, held) in responses {
        // All signers echoed the same openings, so each must have computed the same sum.
        if held.message.nonce != encoded {
            return Abort::local(*node, Fault::NonceMismatch).into();
        }
    }

    let signers = request.signer_set();
    for held in responses.values() {
        let parts = [("u", &held.message.denominator), ("w", &held.message.numerator)];
        for (field, bytes) in parts {
            if let Err(error) = Scalar::decode(field, bytes) {
                return accusation::malformed(
                    &RunContext::new(&signers, None),
                    &held.envelope,
                    error,
                );
            }
        }
    }
    invalid()
}

pub(super) fn read_responses(
    open: impl Fn(&[u8]) -> Result<Envelope, Rejection>,
    request: &SigningRequest,
    session: SessionId,
    envelopes: &[Vec<u8>],
) -> Result<BTreeMap<NodeId, Signed<Response>>, Error> {
    let signers = request.signer_set();
    let mut responses = BTreeMap::new();
    for bytes in envelopes {
        let envelope = check_broadcast(open(bytes)?, request, Kind::EcdsaRespond)?;
        let from = envelope.header().from;
        if envelope.header().session != session {
            return Err(Abort::unattributed(Fault::RequestMismatch { node: from }).into());
        }

        let message = Response::decode(envelope.body()).map_err(|error| {
            accusation::malformed(&RunContext::new(&signers, None), &envelope, error)
        })?;
        if let Some(held) = responses.get(&from) {
            let held: &Signed<Response> = held;
            return Err(duplicate(&held.envelope, &envelope));
        }
        responses.insert(from, Signed { envelope, message });
    }

    if responses.len() == signers.len() {
        Ok(responses)
    } else {
        Err(Misuse::InvalidSigners("exactly one message per signer is required").into())
    }
}

/// Computes `s`, checks that verification yields exactly the agreed nonce point, and normalises to
/// low `s`.
fn finish(
    key: &Point,
    message: Scalar,
    nonce: &PointBytes,
    denominator: Scalar,
    numerator: Scalar,
) -> Option<EcdsaSignature> {
    let x = nonce.x_bytes();
    let r = Scalar::from_be_reduced(&x);
    // One inversion for s = w / u and for 1 / s; there is none if either is zero.
    let both = (numerator * denominator).invert_vartime()?;
    let s = numerator * numerator * both;
    let inverse = denominator * denominator * both;

    let message = message * inverse;
    // Checks the verification equation, including the sign of the point, which ECDSA ignores.
    let point = Point::key_mul_vartime(&(r * inverse), key, &key.encode(), &message);
    if point.encode() != *nonce || r.is_zero() {
        return None;
    }

    let above_order = r.encode() != x;
    let odd = nonce.has_odd_y();
    let negated = -s;
    let low = s.encode() <= negated.encode();
    // Taking -s for s mirrors the nonce point.
    let parity = odd ^ !low;
    let recovery_id = u8::from(parity) | (u8::from(above_order) << 1);
    Some(EcdsaSignature { r: r.encode(), s: if low { s } else { negated }.encode(), recovery_id })
}

/// No real run produces a nonce point with x at or above the group order, so the test derives a key
/// from such a point.
#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use bitcoin::secp256k1::ecdsa::{RecoverableSignature, RecoveryId};
    use bitcoin::secp256k1::{Message, Secp256k1, constants};

    use super::*;

    /// The point with even y whose x is the group order plus `by`.
    fn above_order(by: u8) -> Option<Point> {
        let mut bytes = [&[2][..], &constants::CURVE_ORDER].concat();
        bytes[32] += by;
        Point::decode("R", &bytes).ok()
    }

    #[test]
    fn a37_libsecp256k1_recovers_the_key_from_a_nonce_above_the_order() {
        let even = (1..20).find_map(above_order).unwrap();
        let message = Scalar::from_u64(1234);
        let s = Scalar::from_u64(99);
        let inverse = Scalar::from_be_reduced(&even.x_bytes()).invert_vartime().unwrap();
        let mut ids = BTreeSet::new();
        for (nonce, s) in [(even, s), (even, -s), (-even, s), (-even, -s)] {
            let key = Point::double_mul_vartime(&(s * inverse), &nonce, &-(message * inverse));
            let ours = finish(&key, message, &nonce.encode(), Scalar::one(), s).unwrap();
            let id = RecoveryId::from_i32(ours.recovery_id().into()).unwrap();
            let theirs = RecoverableSignature::from_compact(&ours.to_bytes(), id).unwrap();
            let digest = Message::from_digest(message.encode());
            let recovered = Secp256k1::new().recover_ecdsa(&digest, &theirs).unwrap();
            assert_eq!(recovered.serialize(), key.encode().as_slice());
            ids.insert(ours.recovery_id());
        }
        assert_eq!(ids, BTreeSet::from([2, 3]));
    }
}
