//! A signer's two online rounds. Each round consumes its state, so it cannot be answered twice.
//!
//! In preprocessing, each signer commits to a nonce share and keeps a presignature, the *pool
//! entry*. To sign, it broadcasts an *opening* (its nonce point and masked secrets) and then a
//! *response* (its share of the signature). With three or more signers, *zero shares* mask each
//! part of the key; they cancel in the sum. *Hedged* randomness is hashed with a secret, so a
//! predictable generator alone does not reveal it.
//!
//! The signers blind the numerator and denominator of the signature's `s` with a random *common
//! factor*. `beta` is a signer's random input to its preprocessed multiplication with one peer.
#![expect(
    clippy::arithmetic_side_effects,
    reason = "field and group operations wrap by definition"
)]

mod arithmetic;
mod checks;

use core::fmt;
#[cfg(feature = "blame")]
use std::collections::BTreeMap;

use rand_core::CryptoRng;
use zeroize::Zeroizing;

use self::arithmetic::{key_part, mask};
use super::SecretScalar;
use super::entry::{PeerProducts, PoolEntry};
use super::openings::{openings_echo, read_openings};
use super::request::SigningRequest;
use super::verifier::verify_evidence;
use super::wire::{Opening, Signed, header};
use crate::envelope::{Envelope, Kind, Recipient};
use crate::id::{NodeId, SessionId};
use crate::identity::IdentityKey;
use crate::keys::KeyShare;
use crate::roster::Roster;
use crate::secret::SecretBytes;
use crate::secret::hedge::HedgedRng;
use crate::session::{Held, Write, WriteKind};
use crate::{Error, Misuse, Rejection};

/// A signer that has opened its part of the nonce, and can respond once.
pub struct Opened {
    session: SessionId,
    request: SigningRequest,
    entry: PoolEntry,
    /// `x_i`: this signer's part of the key.
    key: SecretScalar,
    /// `phi_i`: this signer's part of the common factor.
    factor: SecretScalar,
    own: Signed<Opening>,
}

/// A signer that has responded, and can explain its response once.
#[cfg(feature = "blame")]
pub struct Responded {
    pub(super) me: NodeId,
    pub(super) entry: SessionId,
    pub(super) request: SigningRequest,
    /// `phi_i`
    pub(super) factor: SecretScalar,
    /// This signer's factor `be_ij` in the multiplication with each peer.
    pub(super) betas: BTreeMap<NodeId, SecretScalar>,
    /// The envelope digest of the response.
    pub(super) response: [u8; 32],
}

#[cfg(feature = "blame")]
impl fmt::Debug for Responded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Responded").field("entry", &self.entry).finish_non_exhaustive()
    }
}

impl fmt::Debug for Opened {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Opened").field("session", &self.session).finish_non_exhaustive()
    }
}

/// The state and the message that wait for the write of [`open`].
pub type HeldOpening = Held<(Opened, Vec<u8>)>;

/// Spends an entry on a request. The message ("S1", an envelope for all signers) and the next state
/// are released once the write is durable: the entry id and the request hash, 64 bytes
/// ([`WriteKind::Entry`]). A store that already holds the entry id must refuse the write.
///
/// Constant time in all secrets. The caller has approved the request.
///
/// # Errors
/// [`Misuse::InvalidSigners`] if entry and request are not for the same signers,
/// [`Misuse::SharingMismatch`] if the request is for another sharing of the share's key,
/// [`Misuse::WrongKey`] if it is for another key. The entry is spent in every case, so compare
/// sharings first with [`crate::keys::Sharing::ensure_matches`].
pub fn open(
    entry: PoolEntry,
    share: &KeyShare,
    request: SigningRequest,
    identity: &IdentityKey,
    rng: &mut impl CryptoRng,
) -> Result<(Write, HeldOpening), Error> {
    let fresh = SecretBytes::random(rng);
    let secret = entry.nonce.dangerous_to_bytes();
    let context = [&entry.session_id.as_bytes()[..], request.name()];
    let rng = &mut HedgedRng::new("ecdsa/mask", &fresh, secret.as_slice(), &context);
    open_unhedged(entry, share, request, identity, rng)
}

/// As [`open`], with this signer's part of the common factor drawn directly from `rng`.
pub(crate) fn open_unhedged(
    entry: PoolEntry,
    share: &KeyShare,
    request: SigningRequest,
    identity: &IdentityKey,
    rng: &mut impl CryptoRng,
) -> Result<(Write, HeldOpening), Error> {
    if identity.public().node_id() != entry.me {
        return Err(Misuse::IdentityMismatch.into());
    }
    if !entry.signers.iter().eq(request.signers().keys()) {
        return Err(Misuse::InvalidSigners("the entry is for other signers").into());
    }

    let mut key = key_part(share, &request, &entry.me)?;
    for zero in entry.peers.values().filter_map(|peer_products| peer_products.zero.as_ref()) {
        key = SecretScalar::boxed(*key.expose_secret() + *zero.difference.expose_secret());
    }
    // With two signers, `beta` is the part of the common factor (specification, 7.1).
    let factor = match only_peer(&entry) {
        Some(peer) => SecretScalar::boxed(*peer.received.beta.expose_secret()),
        None => SecretScalar::random(rng),
    };

    let masked = entry
        .peers
        .iter()
        .map(|(peer, peer_products)| (*peer, mask(&entry.nonce, &key, &factor, peer_products)))
        .collect();
    let opening = Opening {
        request: *request.name(),
        echo: entry.echo,
        nonce: *entry.nonce_point.bytes(),
        blind: entry.blind,
        masked,
    };
    let session = request.session(&entry.session_id);
    let own = seal_opening(session, entry.me, identity, opening);
    let bytes = own.envelope.as_bytes().to_vec();

    // The entry is durably spent before its opening is sent (specification, 7.2).
    let write = spend_entry(&entry.session_id, &request);
    let opened = Opened { session, request, entry, key, factor, own };
    let held = write.hold((opened, bytes));
    Ok((write, held))
}

/// The write that spends an entry on a request.
fn spend_entry(entry: &SessionId, request: &SigningRequest) -> Write {
    let record = [&entry.as_bytes()[..], request.name()].concat();
    Write::new(WriteKind::Entry, Zeroizing::new(record))
}

fn seal_opening(
    session: SessionId,
    me: NodeId,
    identity: &IdentityKey,
    message: Opening,
) -> Signed<Opening> {
    let message_header = header(Kind::EcdsaOpen, session, me, Recipient::Everyone);
    let envelope = Envelope::sealed(identity, message_header, &message.encode());
    #[cfg(quorate_constant_time)]
    crate::constant_time::declassify("message", envelope.body());
    Signed { envelope, message }
}

/// The one peer of a set of two signers.
fn only_peer(entry: &PoolEntry) -> Option<&PeerProducts> {
    if entry.peers.len() == 1 { entry.peers.values().next() } else { None }
}

impl Opened {
    /// Checks everybody's openings and responds ("S2", an envelope for all). `openings` are the
    /// envelopes of all signers, this one's included, in any order.
    ///
    /// Constant time in all secrets.
    ///
    /// # Errors
    /// [`Error::Aborted`]: check [`crate::Abort::poisons`] first. [`Error::Rejected`] and [`Error::Misuse`] for envelopes that are not one
    /// of every signer of this session; nobody is accused. The entry is spent in every case.
    pub fn respond(
        self,
        roster: &Roster,
        identity: &IdentityKey,
        openings: &[Vec<u8>],
    ) -> Result<Vec<u8>, Error> {
        let envelope = self.check_and_answer(roster, identity, openings).map_err(|error| {
            error.with_verified_evidence(|evidence| verify_evidence(roster, evidence))
        })?;
        Ok(envelope.into_bytes())
    }

    /// As [`Self::respond`], and also returns the state needed to explain the response if the
    /// signature does not verify.
    ///
    /// # Errors
    /// Those of [`Self::respond`].
    #[cfg(feature = "blame")]
    pub fn respond_accountably(
        self,
        roster: &Roster,
        identity: &IdentityKey,
        openings: &[Vec<u8>],
    ) -> Result<(Vec<u8>, Responded), Error> {
        let envelope = self.check_and_answer(roster, identity, openings).map_err(|error| {
            error.with_verified_evidence(|evidence| verify_evidence(roster, evidence))
        })?;
        let peers = self.entry.peers.into_iter();
        let betas = peers.map(|(peer, peer_products)| (peer, peer_products.received.beta));
        let bytes = envelope.as_bytes().to_vec();
        let responded = Responded {
            me: self.entry.me,
            entry: self.entry.session_id,
            request: self.request,
            factor: self.factor,
            betas: betas.collect(),
            response: *envelope.digest(),
        };
        Ok((bytes, responded))
    }

    /// Authenticates an envelope, skipping the signature check for this signer's own opening.
    fn open_unless_own(&self, roster: &Roster, bytes: &[u8]) -> Result<Envelope, Rejection> {
        let ours = &self.own.envelope;
        if bytes == ours.as_bytes() { Ok(ours.clone()) } else { Envelope::open(roster, bytes) }
    }

    fn check_and_answer(
        &self,
        roster: &Roster,
        identity: &IdentityKey,
        openings: &[Vec<u8>],
    ) -> Result<Envelope, Error> {
        if identity.public().node_id() != self.entry.me {
            return Err(Misuse::IdentityMismatch.into());
        }

        let open = |bytes: &[u8]| self.open_unless_own(roster, bytes);
        let openings = read_openings(open, &self.request, self.session, openings)?;
        let own = openings.get(&self.entry.me).map(|held| held.envelope.digest());
        if own != Some(self.own.envelope.digest()) {
            return Err(Misuse::InvalidSigners("this signer's own message was changed").into());
        }

        let verified = self.verify(&openings)?;
        let response = self.answer(&verified, openings_echo(self.session, &openings));
        let message_header =
            header(Kind::EcdsaRespond, self.session, self.entry.me, Recipient::Everyone);
        #[cfg(quorate_constant_time)]
        let response = crate::constant_time::declassified("message field", response);
        Ok(Envelope::sealed(identity, message_header, &response.encode()))
    }
}
