//! A whole committee in one process, for tests and experiments.
//!
//! It runs the same sessions as real nodes, with signed messages. But all shares are in one process
//! and none is stored, so it offers no protection. A key that holds funds needs one process per
//! member: see [`crate::party`].
//!
//! # Examples
//! ```rust
//! use quorate_core::frost::{SigningRequest, Tweak};
//! use quorate_core::{id::Purpose, local::Committee, os_rng};
//!
//! fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let rng = &mut os_rng();
//!     let mut committee = Committee::generate(Purpose::Ed25519, 2, 3, rng)?;
//!     let key = ed25519_dalek::VerifyingKey::try_from(&committee.public().public_key()[..])?;
//!
//!     let request = SigningRequest::new(Purpose::Ed25519, b"hello".to_vec(), Tweak::None)?;
//!     let signature = committee.sign(&[1, 3], &request, rng)?;
//!     key.verify_strict(b"hello", &signature.as_bytes().into())?;
//!
//!     // Refresh the shares, then reshare to 3 of 5. The public key is unchanged.
//!     committee.refresh(rng)?;
//!     committee.reshare(3, 5, rng)?;
//!     let signature = committee.sign(&[2, 4, 5], &request, rng)?;
//!     key.verify_strict(b"hello", &signature.as_bytes().into())?;
//!     Ok(())
//! }
//! ```
//!
//! ECDSA's preprocessing computes a presignature, most of the work, before the message is known.
//!
//! ```rust
//! use k256::ecdsa::{Signature, VerifyingKey, signature::Verifier};
//! use quorate_core::{ecdsa::Payload, id::Purpose, local::Committee, os_rng};
//!
//! fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let rng = &mut os_rng();
//!     let committee = Committee::generate(Purpose::Ecdsa, 2, 3, rng)?;
//!     let presignature = committee.preprocess(&[1, 2], rng)?;
//!
//!     let path = "m/0/7".parse()?;
//!     let signature = committee.sign_ecdsa(presignature, &path, &Payload::Sha256(b"hello"), rng)?;
//!     let key = VerifyingKey::from_sec1_bytes(&committee.public().derive(&path)?.public_key)?;
//!     key.verify(b"hello", &Signature::from_slice(&signature.to_bytes())?)?;
//!     Ok(())
//! }
//! ```

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use rand_core::CryptoRng;

use crate::dkg::{self, KeyGeneration, PairStatus};
use crate::ecdsa::{self, EcdsaSignature, Payload, PoolEntry, Preprocessing};
use crate::hd::DerivationPath;
use crate::id::{Attempt, NodeId, Params, PartyIndex, PoolId, Purpose, RequestId};
use crate::identity::{ExchangeKey, IdentityKey};
use crate::keys::{KeyShare, PublicKeyPackage};
use crate::pair::PairRecord;
use crate::reshare::{self, Proposal, Resharing};
use crate::roster::{Member, Roster};
use crate::session::{Inbound, Ready, Recipient, Session, Step};
use crate::{Error, Misuse, frost};

/// No time passes, so nothing ever times out.
const NOW_MS: u64 = 0;
const TIMEOUT_MS: u64 = 1;

const UNFINISHED: Error = Error::Unreachable("a session among honest members did not finish");

/// The holders of one key, numbered from 1. A call that fails leaves them as they were.
#[derive(Debug)]
pub struct Committee {
    roster: Roster,
    public: PublicKeyPackage,
    holders: BTreeMap<NodeId, Holder>,
}

#[derive(Debug)]
struct Holder {
    identity: Arc<IdentityKey>,
    share: Arc<KeyShare>,
    pairs: BTreeMap<NodeId, Arc<PairRecord>>,
}

impl Holder {
    fn new(identity: Arc<IdentityKey>, share: KeyShare, pairs: Vec<PairRecord>) -> Self {
        let pairs = pairs.into_iter().map(|pair| (pair.peer(), Arc::new(pair)));
        Self { identity, share: Arc::new(share), pairs: pairs.collect() }
    }

    /// This holder's pair setups with the members of `roster`.
    fn pairs_with(&self, roster: &Roster) -> BTreeMap<NodeId, PairStatus> {
        let status = |peer| {
            let pair = self.pairs.get(&peer)?;
            let status =
                PairStatus { last_generation: pair.generation(), live: Some(Arc::clone(pair)) };
            Some((peer, status))
        };
        roster.nodes().filter_map(status).collect()
    }
}

/// The presignatures of a signer set for one ECDSA signature. Secret; consumed by
/// [`Committee::sign_ecdsa`].
#[derive(Debug)]
pub struct Preprocessed(BTreeMap<NodeId, PoolEntry>);

impl Committee {
    /// Generates a key among `members` new nodes, of which any `threshold` can sign.
    ///
    /// # Errors
    /// [`Misuse::InvalidParams`] unless `2 <= threshold <= members <= 32`.
    pub fn generate(
        purpose: Purpose,
        threshold: u16,
        members: u16,
        rng: &mut impl CryptoRng,
    ) -> Result<Self, Error> {
        let params = Params::new(threshold, members)?;
        let mut identities = BTreeMap::new();
        let roster = enrol(Vec::new(), members, &mut identities, rng)?;
        let request_id = RequestId::from_bytes(fresh(rng));
        let outputs = run(identities, |me, identity| {
            let setup = dkg::Setup {
                roster: roster.clone(),
                me,
                purpose,
                params,
                request_id,
                attempt: Attempt(0),
                pairs: BTreeMap::new(),
            };
            KeyGeneration::start(setup, identity, rng, NOW_MS, TIMEOUT_MS)
        })?;
        let holders =
            outputs.into_iter().map(|(key, made)| Holder::new(key, made.share, made.pairs));
        Self::of(roster, holders)
    }

    fn of(roster: Roster, holders: impl Iterator<Item = Holder>) -> Result<Self, Error> {
        let named = holders.map(|holder| (holder.identity.public().node_id(), holder));
        let holders: BTreeMap<_, _> = named.collect();
        let public = holders.values().next().ok_or(UNFINISHED)?.share.public().clone();
        Ok(Self { roster, public, holders })
    }

    /// The key and its active sharing.
    #[must_use]
    pub const fn public(&self) -> &PublicKeyPackage {
        &self.public
    }

    /// The members.
    #[must_use]
    pub const fn roster(&self) -> &Roster {
        &self.roster
    }

    /// The share of a member.
    ///
    /// # Errors
    /// [`Misuse`] for a number that no member has.
    pub fn share(&self, member: u16) -> Result<&KeyShare, Error> {
        Ok(&self.holder(&self.node(member)?)?.share)
    }

    /// Signs with an Ed25519 or BIP 340 key.
    ///
    /// # Errors
    /// [`Misuse`] for too few signers, or a request with another purpose than the key's.
    pub fn sign(
        &self,
        signers: &[u16],
        request: &frost::SigningRequest,
        rng: &mut impl CryptoRng,
    ) -> Result<frost::Signature, Error> {
        let mut secrets = Vec::new();
        let mut commitments = BTreeMap::new();
        for node in self.signers(signers)? {
            let share = &self.holder(&node)?.share;
            let (nonces, commitment) = frost::commit(share, rng)?;
            commitments.insert(share.index(), commitment);
            secrets.push((nonces, share));
        }
        let package = frost::Package::new(&self.public, commitments, request)?;
        let mut responses = BTreeMap::new();
        for (nonces, share) in secrets {
            responses.insert(share.index(), frost::sign(nonces, share, &package)?);
        }
        frost::aggregate(&package, &responses)
    }

    /// Runs the ECDSA rounds that do not depend on the message to be signed.
    ///
    /// # Errors
    /// [`Misuse`] unless the key is for ECDSA and there are exactly as many signers as its
    /// threshold.
    pub fn preprocess(
        &self,
        signers: &[u16],
        rng: &mut impl CryptoRng,
    ) -> Result<Preprocessed, Error> {
        let signers = self.signers(signers)?;
        let key = self.public.purpose();
        if !key.needs_pairs() {
            let request = Purpose::Ecdsa;
            return Err(Misuse::WrongPurpose { key, request }.into());
        }
        if signers.len() != usize::from(self.public.params().threshold()) {
            return Err(
                Misuse::InvalidSigners("the number of signers must equal the threshold").into()
            );
        }

        let mut identities = self.identities();
        identities.retain(|node, _| signers.contains(node));
        let pool_id = PoolId::from_bytes(fresh(rng));
        let entries = run(identities, |me, identity| {
            let mut pairs = self.holder(&me)?.pairs.clone();
            pairs.retain(|peer, _| signers.contains(peer));
            let setup = ecdsa::Setup {
                roster: self.roster.clone(),
                me,
                signers: signers.clone(),
                pool_id,
                pairs,
            };
            Preprocessing::start(setup, identity, rng, NOW_MS, TIMEOUT_MS)
        })?;

        let entries = entries.into_iter().map(|(key, entry)| (key.public().node_id(), entry));
        Ok(Preprocessed(entries.collect()))
    }

    /// Signs with the child at `path` of an ECDSA key.
    ///
    /// # Errors
    /// [`Misuse`] for a payload that does not fit the key's purpose, or if the preprocessing
    /// signers cannot sign with the active sharing.
    pub fn sign_ecdsa(
        &self,
        preprocessed: Preprocessed,
        path: &DerivationPath,
        payload: &Payload<'_>,
        rng: &mut impl CryptoRng,
    ) -> Result<EcdsaSignature, Error> {
        let first = preprocessed.0.values().next().ok_or(UNFINISHED)?;
        let name = first.name();
        let id = RequestId::from_bytes(fresh(rng));
        let request = ecdsa::SigningRequest::new(&self.public, first.signers(), path, payload, id)?;
        let mut states = Vec::new();
        let mut openings = Vec::new();
        for (node, entry) in preprocessed.0 {
            let Holder { identity, share, .. } = self.holder(&node)?;
            let (write, held) = ecdsa::open(entry, share, request.clone(), identity, rng)?;
            let (state, opening) = held.release(write.stored())?;
            states.push((state, identity));
            openings.push(opening);
        }
        let responses = states
            .into_iter()
            .map(|(state, identity)| state.respond(&self.roster, identity, &openings))
            .collect::<Result<Vec<_>, _>>()?;
        ecdsa::combine(&self.roster, &request, &name, &openings, &responses)
    }

    /// Gives every member a new share of the same key.
    ///
    /// # Errors
    /// As [`Self::reshare`].
    pub fn refresh(&mut self, rng: &mut impl CryptoRng) -> Result<reshare::Certificate, Error> {
        let params = self.public.params();
        self.reshare(params.threshold(), params.parties(), rng)
    }

    /// Reshares the key as `threshold` of `members`. Members keep their numbers; the highest
    /// numbers are added or removed.
    ///
    /// # Errors
    /// [`Misuse::InvalidParams`] unless `2 <= threshold <= members <= 32`.
    pub fn reshare(
        &mut self,
        threshold: u16,
        members: u16,
        rng: &mut impl CryptoRng,
    ) -> Result<reshare::Certificate, Error> {
        Params::new(threshold, members)?;
        let mut identities = self.identities();
        let staying = self.roster.members().filter(|member| member.index.get() <= members);
        let roster = enrol(staying.copied().collect(), members, &mut identities, rng)?;

        let request = reshare::Request::new(Proposal {
            active: self.public.clone(),
            dealers: self.roster.members().map(|member| member.identity).collect(),
            roster: roster.clone(),
            threshold,
            attempt: Attempt(0),
            fresh_pairs: true,
            request_id: RequestId::from_bytes(fresh(rng)),
        })?
        .with_possession_proofs();

        let outputs = run(identities, |me, identity| {
            let holder = self.holders.get(&me);
            let setup = reshare::Setup {
                request: request.clone(),
                me,
                share: holder.map(|holder| Arc::clone(&holder.share)),
                pairs: holder.map(|holder| holder.pairs_with(&roster)).unwrap_or_default(),
            };
            Resharing::start(setup, identity, rng, NOW_MS, TIMEOUT_MS)
        })?;

        let certificate = outputs.first().ok_or(UNFINISHED)?.1.certificate.clone();
        let holders = outputs
            .into_iter()
            .filter_map(|(key, made)| Some(Holder::new(key, made.share?, made.pairs)));
        *self = Self::of(roster, holders)?;
        Ok(certificate)
    }

    fn node(&self, member: u16) -> Result<NodeId, Misuse> {
        self.roster.node_id(PartyIndex::new(member)?).ok_or(Misuse::NotAMember)
    }

    fn holder(&self, node: &NodeId) -> Result<&Holder, Misuse> {
        self.holders.get(node).ok_or(Misuse::NotAMember)
    }

    fn identities(&self) -> Identities {
        self.holders.iter().map(|(node, holder)| (*node, Arc::clone(&holder.identity))).collect()
    }

    fn signers(&self, members: &[u16]) -> Result<BTreeSet<NodeId>, Misuse> {
        let mut nodes = BTreeSet::new();
        for member in members {
            if !nodes.insert(self.node(*member)?) {
                return Err(Misuse::InvalidSigners("a signer is named twice"));
            }
        }
        Ok(nodes)
    }
}

type Identities = BTreeMap<NodeId, Arc<IdentityKey>>;
/// The output of each participant of a session.
type Outputs<O> = Vec<(Arc<IdentityKey>, O)>;

fn fresh(rng: &mut impl CryptoRng) -> [u8; 32] {
    let mut bytes = [0; 32];
    rng.fill_bytes(&mut bytes);
    bytes
}

/// Fills a committee up to `size` with new nodes, whose keys are added to `identities`.
fn enrol(
    mut members: Vec<Member>,
    size: u16,
    identities: &mut Identities,
    rng: &mut impl CryptoRng,
) -> Result<Roster, Misuse> {
    for number in (1..=size).skip(members.len()) {
        let identity = Arc::new(IdentityKey::generate(rng));
        members.push(Member {
            index: PartyIndex::new(number)?,
            identity: identity.public(),
            exchange: ExchangeKey::generate(rng).public(),
        });
        identities.insert(identity.public().node_id(), identity);
    }
    Roster::new(members)
}

/// Starts a session at every node and delivers messages until none is left.
fn run<S: Session>(
    nodes: Identities,
    mut start: impl FnMut(NodeId, Arc<IdentityKey>) -> Result<(S, Step<S::Output>), Error>,
) -> Result<Outputs<S::Output>, Error> {
    let mut sessions = Vec::new();
    let mut steps = VecDeque::new();
    let mut outputs = BTreeMap::new();
    for (node, identity) in &nodes {
        let (session, step) = start(*node, Arc::clone(identity))?;
        sessions.push((*node, session));
        steps.push_back((*node, step));
    }

    while let Some((from, step)) = steps.pop_front() {
        let effects = match step.split() {
            Ready::Now(effects) => effects,
            Ready::AfterWrite(write, held) => held.release(write.stored())?,
        };
        outputs.extend(effects.output.map(|output| (from, output)));
        for message in effects.send {
            for (to, session) in sessions.iter_mut().filter(|(to, _)| *to != from) {
                if [Recipient::Everyone, Recipient::One(*to)].contains(&message.to) {
                    let bytes = message.bytes.clone();
                    steps.push_back((*to, session.handle(Inbound { from, bytes }, NOW_MS)?));
                }
                while session.deadline_ms() == Some(NOW_MS) {
                    steps.push_back((*to, session.tick(NOW_MS)?));
                }
            }
        }
    }

    let output = |(node, identity)| Ok((identity, outputs.remove(&node).ok_or(UNFINISHED)?));
    nodes.into_iter().map(output).collect()
}
