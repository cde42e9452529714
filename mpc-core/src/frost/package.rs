//! The signing package: everything about one signature that is public before round two.
//!
//! In FROST, each signer first publishes a *commitment* to two single-use nonces. The *package*
//! holds the key, the request and the commitments of all signers. `AnySuite` wraps a value for
//! either Ed25519 or BIP 340.
//!
//! A signer has the hiding and binding nonces `d` and `e`, the key share `s` and the Lagrange
//! coefficient `lambda`. Its *binding factor*, `factor`, is a hash that ties its nonces to this
//! package. `R` is the signature's nonce point, `z` its scalar or a share of that, `G` the
//! generator, and `Q` the key after path and tweak. A *verifying share* is a share times the
//! generator.
#![expect(
    clippy::arithmetic_side_effects,
    reason = "field and group operations wrap by definition"
)]

use core::fmt;
use std::collections::BTreeMap;

use zeroize::Zeroizing;

use super::AnySuite;
use super::commitment::{Commitment, CommitmentPair};
use super::nonces::SecretPair;
use super::request::SigningRequest;
use super::suite::{Ed25519Sha512, Secp256k1Sha256Tr, Suite, x_only};
use super::taproot::OutputKey;
use crate::group::{Point, PointBytes, Scalar};
use crate::id::{Epoch, KeyId, NodeId, PartyIndex, Purpose};
use crate::keys::{KeyFacts, PublicKeyPackage, PublicPoints};
use crate::polynomial::lagrange_vartime;
use crate::secret::SecretScalar;
use crate::{Abort, Error, Fault, Misuse};

/// One signer's part of a session.
#[derive(Clone)]
struct Signer<S: Suite> {
    index: PartyIndex,
    pair: CommitmentPair<S>,
    factor: Scalar<S::Group>,
}

/// The arithmetic of one signature, over any suite.
#[derive(Clone)]
#[cfg_attr(quorate_node_only, expect(dead_code, reason = "only an aggregator reads R"))]
pub(crate) struct BoundCommitments<S: Suite> {
    key: OutputKey<S>,
    signers: Vec<Signer<S>>,
    /// R in the form that verifiers use.
    nonce: Point<S::Group>,
    nonce_encoded: PointBytes<S::Group>,
    /// Whether R is the negative of the group commitment, in which case every nonce is negated.
    flipped: bool,
    challenge: Scalar<S::Group>,
}

impl<S: Suite> BoundCommitments<S> {
    /// Binding factors, group commitment and challenge (RFC 9591, sections 4.3 to 4.6). `pairs` are
    /// in the order of indices.
    ///
    /// Aborts if the group commitment is the identity, which no signer can cause alone.
    pub(crate) fn new_vartime(
        key: OutputKey<S>,
        pairs: impl IntoIterator<Item = (PartyIndex, CommitmentPair<S>)>,
        message: &[u8],
    ) -> Result<Self, Error> {
        let mut signers: Vec<_> = pairs
            .into_iter()
            .map(|(index, pair)| Signer { index, pair, factor: Scalar::zero() })
            .collect();
        let mut input = Self::factor_input(&key, &signers, message);
        for signer in &mut signers {
            let common = input.len();
            input.extend_from_slice(&Scalar::<S::Group>::from_index(signer.index).encode());
            signer.factor = S::h1(&input)?;
            input.truncate(common);
        }

        let terms: Vec<_> =
            signers.iter().map(|signer| (signer.factor, signer.pair.binding)).collect();
        let hiding: Point<S::Group> = signers.iter().map(|signer| signer.pair.hiding).sum();
        let sum = hiding + Point::multi_mul_vartime(&terms);
        if sum.is_identity() {
            return Err(Abort::unattributed(Fault::IdentityResult).into());
        }
        let (nonce, nonce_encoded, flipped) = S::normalize(&sum, sum.encode());
        let challenge = S::h2(&nonce_encoded, &key.encoded, message);
        Ok(Self { key, signers, nonce, nonce_encoded, flipped, challenge })
    }

    /// The common prefix of all binding factor inputs: the key, the message hash and the commitment
    /// list hash.
    fn factor_input(key: &OutputKey<S>, signers: &[Signer<S>], message: &[u8]) -> Vec<u8> {
        let mut list = Vec::with_capacity(signers.len().saturating_mul(100));
        for signer in signers {
            list.extend_from_slice(&Scalar::<S::Group>::from_index(signer.index).encode());
            signer.pair.encoded().for_each(|point| list.extend_from_slice(point));
        }
        [key.encoded.as_slice(), S::h4(message).as_ref(), S::h5(&list).as_ref()].concat()
    }

    /// The input of the binding factor of one signer, and the factor.
    #[cfg(test)]
    pub(crate) fn factor(&self, index: PartyIndex, message: &[u8]) -> (Vec<u8>, Scalar<S::Group>) {
        let mut input = Self::factor_input(&self.key, &self.signers, message);
        input.extend_from_slice(&Scalar::<S::Group>::from_index(index).encode());
        (input, self.signer(index).unwrap().factor)
    }

    fn pair(&self, index: PartyIndex) -> Option<CommitmentPair<S>> {
        self.signer(index).map(|signer| signer.pair)
    }

    fn signer(&self, index: PartyIndex) -> Option<&Signer<S>> {
        self.signers.iter().find(|signer| signer.index == index)
    }

    fn lagrange(&self, index: PartyIndex) -> Scalar<S::Group> {
        let indices = self.signers.iter().map(|signer| signer.index);
        lagrange_vartime(index, indices, Scalar::zero())
    }

    /// `z = d + factor * e + lambda * challenge * s`, with the signs that the suite asks for. In
    /// constant time.
    ///
    /// Returns `None` if `index` is not a signer.
    pub(crate) fn respond(
        &self,
        index: PartyIndex,
        secrets: SecretPair<S::Group>,
        share: &SecretScalar<S::Group>,
    ) -> Option<Scalar<S::Group>> {
        let signer = self.signer(index)?;
        let nonce = secrets.combine(&signer.factor);
        let share = Zeroizing::new(self.key.share(share.expose_secret()));
        let answer = self.lagrange(index) * self.challenge * *share;
        Some(if self.flipped { answer - *nonce } else { answer + *nonce })
    }

    /// Verifies the signature share of `index` against its stored verifying share.
    pub(crate) fn verifies_share_vartime(
        &self,
        index: PartyIndex,
        stored: &Point<S::Group>,
        share: &Scalar<S::Group>,
    ) -> bool {
        let Some(Signer { pair, factor, .. }) = self.signer(index) else {
            return false;
        };
        let verifying = self.key.verifying_share(stored);
        let answer =
            Point::double_mul_vartime(&-(self.lagrange(index) * self.challenge), &verifying, share);
        let nonce = pair.hiding + Point::multi_mul_vartime(&[(*factor, pair.binding)]);
        answer == if self.flipped { -nonce } else { nonce }
    }

    /// Whether (R, z) is a signature: `z * G == R + challenge * Q`.
    #[cfg(not(quorate_node_only))]
    pub(crate) fn verifies_vartime(&self, sum: &Scalar<S::Group>) -> bool {
        let key = &self.key;
        Point::key_mul_vartime(&-self.challenge, &key.point, &key.encoded, sum) == self.nonce
    }

    #[cfg(not(quorate_node_only))]
    pub(crate) const fn nonce_encoded(&self) -> &PointBytes<S::Group> {
        &self.nonce_encoded
    }
}

/// The bound commitments and the key's public points, for one ciphersuite.
#[derive(Clone)]
pub(crate) struct SuitePackage<S: Suite> {
    pub(crate) session: BoundCommitments<S>,
    pub(crate) points: PublicPoints<S::Group>,
}

/// The public inputs of one signature: the key, the request, and the signers with their
/// commitments.
///
/// # Security
/// Each signer and the coordinator build their own package from their own key record; it is never
/// sent as a whole. It binds the group key after the request's path and tweak, the message, and
/// every signer with its commitment. A change to any of them changes every binding factor.
#[derive(Clone)]
pub struct Package {
    facts: KeyFacts,
    request: SigningRequest,
    nodes: BTreeMap<PartyIndex, NodeId>,
    /// The encodings of the stored group key and of the signers' verifying shares. Computing one
    /// takes a field inversion.
    encoded_key: Vec<u8>,
    encoded_shares: BTreeMap<PartyIndex, Vec<u8>>,
    pub(crate) typed:
        AnySuite<Box<SuitePackage<Ed25519Sha512>>, Box<SuitePackage<Secp256k1Sha256Tr>>>,
}

impl Package {
    /// Builds a package and computes the values common to all signers (RFC 9591, sections 4.3 to
    /// 4.6).
    ///
    /// # Errors
    /// [`Misuse::WrongPurpose`] if key and request differ in purpose. [`Misuse::InvalidSigners`] if
    /// there are fewer signers than the threshold, one is not a member, or a commitment is for a
    /// key of another curve. [`Misuse::TweakUndefined`] for a tweak without an output key,
    /// [`Misuse::InvalidRequest`] for a path without a child key. [`Fault::IdentityResult`] without
    /// culprits if the commitments cancel out: get fresh ones.
    ///
    /// # Timing
    /// Variable in its inputs, which are public.
    pub fn new(
        key: &PublicKeyPackage,
        commitments: BTreeMap<PartyIndex, Commitment>,
        request: &SigningRequest,
    ) -> Result<Self, Error> {
        request.check_purpose(key)?;
        if commitments.len() < usize::from(key.params().threshold()) {
            return Err(Misuse::InvalidSigners("fewer than the threshold").into());
        }
        let member = |index: &PartyIndex| key.node(*index).map(|node| (*index, node));
        let nodes: BTreeMap<_, _> = commitments.keys().filter_map(member).collect();
        if nodes.len() != commitments.len() {
            return Err(Misuse::InvalidSigners("a signer is not a member").into());
        }

        // Type inference selects the curve: the first branch is Ed25519, the second secp256k1.
        let typed = if let (Some(points), Some(encoded)) = (key.view(), key.public_key_as()) {
            let output = OutputKey::unchanged(points.group_key, encoded)
                .child_vartime(key.chain_code(), request.path())?;
            let pair = |commitment| match commitment {
                Commitment(AnySuite::Ed25519(pair)) => Some(pair),
                Commitment(AnySuite::Taproot(_)) => None,
            };
            AnySuite::Ed25519(bind_commitments(points, output, commitments, pair, request)?)
        } else if let (Some(points), Some(encoded)) = (key.view(), key.public_key_as()) {
            let output = OutputKey::unchanged(points.group_key, encoded)
                .child_vartime(key.chain_code(), request.path())?
                .tweaked_vartime(request.tweak())?;
            let pair = |commitment| match commitment {
                Commitment(AnySuite::Taproot(pair)) => Some(pair),
                Commitment(AnySuite::Ed25519(_)) => None,
            };
            AnySuite::Taproot(bind_commitments(points, output, commitments, pair, request)?)
        } else {
            return Err(Error::Unreachable("a key of neither curve"));
        };

        let (encoded_key, shares) = key.encoded_points();
        let shares = key.nodes().keys().zip(shares).filter(|(index, _)| nodes.contains_key(index));
        Ok(Self {
            facts: *key.facts(),
            request: request.clone(),
            encoded_key: encoded_key.to_vec(),
            encoded_shares: shares.map(|(index, share)| (*index, share.clone())).collect(),
            nodes,
            typed,
        })
    }

    /// The encodings of the stored group key and of a signer's verifying share.
    pub(crate) fn encoded_points(&self, index: PartyIndex) -> Option<(&[u8], &[u8])> {
        Some((&self.encoded_key, self.encoded_shares.get(&index)?))
    }

    /// The signing request.
    #[doc(hidden)]
    #[must_use]
    pub const fn request(&self) -> &SigningRequest {
        &self.request
    }

    /// The key.
    #[doc(hidden)]
    #[must_use]
    pub const fn key_id(&self) -> KeyId {
        self.facts.key_id
    }

    pub(crate) const fn facts(&self) -> &KeyFacts {
        &self.facts
    }

    /// The epoch of the key's shares.
    #[doc(hidden)]
    #[must_use]
    pub const fn epoch(&self) -> Epoch {
        self.facts.epoch
    }

    /// The purpose of the key and the request.
    #[doc(hidden)]
    #[must_use]
    pub const fn purpose(&self) -> Purpose {
        self.facts.purpose
    }

    /// The signers and their nodes.
    #[doc(hidden)]
    #[must_use]
    pub const fn signers(&self) -> &BTreeMap<PartyIndex, NodeId> {
        &self.nodes
    }

    /// The index of a node that signs.
    #[doc(hidden)]
    #[must_use]
    pub fn index_of(&self, node: &NodeId) -> Option<PartyIndex> {
        self.nodes.iter().find_map(|(index, signer)| (signer == node).then_some(*index))
    }

    /// The commitment of one signer.
    #[doc(hidden)]
    #[must_use]
    pub fn commitment(&self, index: PartyIndex) -> Option<Commitment> {
        match &self.typed {
            AnySuite::Ed25519(typed) => {
                typed.session.pair(index).map(AnySuite::Ed25519).map(Commitment)
            }
            AnySuite::Taproot(typed) => {
                typed.session.pair(index).map(AnySuite::Taproot).map(Commitment)
            }
        }
    }

    /// The key that the signature verifies under, path and tweak included: 32 bytes, for BIP 340
    /// the x coordinate.
    #[doc(hidden)]
    #[must_use]
    pub fn output_key(&self) -> [u8; 32] {
        let mut bytes = [0; 32];
        let key = match &self.typed {
            AnySuite::Ed25519(typed) => typed.session.key.encoded.as_slice(),
            AnySuite::Taproot(typed) => x_only(&typed.session.key.encoded),
        };
        bytes.iter_mut().zip(key).for_each(|(out, byte)| *out = *byte);
        bytes
    }
}

fn bind_commitments<S: Suite>(
    points: &PublicPoints<S::Group>,
    output: OutputKey<S>,
    commitments: BTreeMap<PartyIndex, Commitment>,
    pair: impl Fn(Commitment) -> Option<CommitmentPair<S>>,
    request: &SigningRequest,
) -> Result<Box<SuitePackage<S>>, Error> {
    let mut pairs = Vec::with_capacity(commitments.len());
    for (index, commitment) in commitments {
        pairs.push((
            index,
            pair(commitment).ok_or(Misuse::InvalidSigners("a commitment is of another curve"))?,
        ));
    }

    let session = BoundCommitments::new_vartime(output, pairs, request.message())?;
    Ok(Box::new(SuitePackage { session, points: points.clone() }))
}

impl fmt::Debug for Package {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut out = f.debug_struct("Package");
        out.field("facts", &self.facts)
            .field("request", &self.request)
            .field("signers", &self.nodes);
        out.finish_non_exhaustive()
    }
}
