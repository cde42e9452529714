//! Preprocessing: two rounds among a signer set, independent of key and message.
//!
//! Every signer commits to its nonce share (and, with three or more signers, to one-time zero
//! shares) and runs a multiplication with every other signer in both directions. Every input of a
//! check whose failure poisons a pair setup is signed by one of that pair's nodes. The values that
//! a third node could equivocate on, the session id and the commitments, are compared first; a
//! mismatch there ends the session without blame or poisoning.
//!
//! A *pair setup* holds the oblivious transfer (OT) seeds with which two nodes multiply secrets for
//! ECDSA. Each multiplication takes two messages: the receiver sends an *OT extension*, and the
//! sender answers it. Both end with additive shares of the products of their random *factors*. The
//! *session seed* (`ssid0`) is a hash of the session's parameters. The *session id* (`ssid`) also
//! covers every party's random contribution from round 1. With three or more signers, *zero shares*
//! mask each part of the key; they cancel in the sum.
//!
//! The result is a presignature, the *pool entry*. A *poisoned* setup may have leaked a secret bit,
//! and is never used again. *Hedged* randomness is hashed with a secret, so a predictable generator
//! alone does not reveal it.

mod checks;
mod multiply;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rand_core::CryptoRng;
use zeroize::Zeroizing;

pub use self::checks::recheck;
use super::accusation::RunContext;
use super::entry::{PoolEntry, ZeroShare};
use super::hashes::{nonce_commitment, session_id, session_seed, zero_commitment};
use super::verifier::verify_evidence;
use super::wire::{Commit, Extend, Signed, header};
use super::{PointBytes, SecretScalar, has_zero_shares, peers};
use crate::echo::echo;
use crate::envelope::{Envelope, Kind, Recipient};
use crate::group::{EncodedPoint, Secp256k1};
use crate::id::{NodeId, PoolId, SessionId};
use crate::identity::IdentityKey;
use crate::pair::extension::{self, Direction};
use crate::pair::{PairRecord, vole};
use crate::roster::Roster;
use crate::secret::SecretBytes;
use crate::secret::hedge::HedgedRng;
use crate::session::{self, Effects, Inbound, Outbound, Step, Write, WriteKind};
use crate::{Error, Rejection};

/// The signers and pair setups of a preprocessing run.
#[derive(Clone, Debug)]
pub struct Setup {
    /// All nodes; the signers are among them.
    pub roster: Roster,
    /// This node.
    pub me: NodeId,
    /// The signers, this node included: exactly as many as the threshold of the keys that the entry
    /// is for.
    pub signers: BTreeSet<NodeId>,
    /// 32 fresh bytes chosen for this run, never used before by any of the signers.
    pub pool_id: PoolId,
    /// The active setup with every other signer. Concurrent runs must share each record, so that a
    /// failed check in one ends the others: see [`PairRecord::is_poisoned`].
    pub pairs: BTreeMap<NodeId, Arc<PairRecord>>,
}

impl Setup {
    /// Creates the hedged generator of this run.
    fn hedge(&self, identity: &IdentityKey, rng: &mut impl CryptoRng) -> HedgedRng {
        let seed = session_seed(&self.signers, &self.pool_id);
        let pairs = self.pairs.values().flat_map(|pair| *pair.name().as_bytes());
        let pairs: Vec<u8> = pairs.collect();
        let fresh = SecretBytes::random(rng);
        let secret = identity.dangerous_to_seed();
        // The specification's third field is always empty.
        HedgedRng::new("ecdsa/run", &fresh, secret.as_slice(), &[seed.as_bytes(), &pairs, &[]])
    }
}

/// This node's secrets for the run.
struct LocalSecrets {
    nonce: SecretScalar,
    nonce_point: EncodedPoint<Secp256k1>,
    blind: [u8; 32],
    peers: BTreeMap<NodeId, PeerSecrets>,
}

/// This node's secrets for one peer.
struct PeerSecrets {
    pair: Arc<PairRecord>,
    receiver: Option<extension::Receiver>,
    factors: Option<vole::Factors>,
    zero: Option<(SecretScalar, PointBytes)>,
}

/// The result of answering one peer's round 1 messages.
struct Extended {
    sent: vole::SenderOutput,
    /// This node's shares of the nonce product and the key product, times the generator.
    sent_points: [PointBytes; 2],
    zero: Option<ZeroShare>,
}

enum Phase {
    Running(Box<LocalSecrets>),
    Failed(Error),
    Finished,
}

/// One run of preprocessing at one node.
pub struct Preprocessing {
    roster: Roster,
    me: NodeId,
    signers: BTreeSet<NodeId>,
    pool: PoolId,
    identity: Arc<IdentityKey>,
    session_seed: SessionId,
    session_id: Option<SessionId>,
    /// The hash of all commitments, which the signers compare; zero until `session_id` is set.
    echo: [u8; 32],
    commits: BTreeMap<NodeId, Signed<Commit>>,
    /// Each peer's OT extension message.
    extends: BTreeMap<NodeId, Envelope>,
    /// The results of the extension messages that this node has answered.
    extended: BTreeMap<NodeId, Extended>,
    /// Each peer's multiplication message.
    multiplies: BTreeMap<NodeId, Envelope>,
    phase: Phase,
    deadline: u64,
}

impl core::fmt::Debug for Preprocessing {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Preprocessing")
            .field("session_seed", &self.session_seed)
            .field("signers", &self.signers)
            .finish_non_exhaustive()
    }
}

impl Preprocessing {
    /// Starts a run. The first step waits for the write of the session seed
    /// ([`WriteKind::Replay`]). A store that already holds that id must refuse the write, and the
    /// run is then abandoned.
    ///
    /// Both rounds together may take `timeout_ms`.
    ///
    /// # Security
    /// Takes 32 bytes from `rng` and hedges them with the identity key, the signers, the pool id
    /// and the pair setups. Runs that differ in any of these have unrelated secrets, even if `rng`
    /// repeats. The same setup with the same 32 bytes gives the same nonce, and two signatures with
    /// it reveal the key: only the refused [`WriteKind::Replay`] write prevents that. See the
    /// [module documentation](super#randomness).
    ///
    /// # Errors
    /// [`crate::Misuse`] if the setup is inconsistent.
    pub fn start(
        setup: Setup,
        identity: Arc<IdentityKey>,
        rng: &mut impl CryptoRng,
        now_ms: u64,
        timeout_ms: u64,
    ) -> Result<(Self, Step<PoolEntry>), Error> {
        let rng = &mut setup.hedge(&identity, rng);
        Self::start_unhedged(setup, identity, rng, now_ms, timeout_ms)
    }

    /// As [`Self::start`], but the messages of the first step are drafts. Once the step has released
    /// them, sign them with [`crate::envelope::sign_drafts`], together with those of other runs.
    ///
    /// # Errors
    /// Those of [`Self::start`].
    pub fn start_batched(
        setup: Setup,
        identity: Arc<IdentityKey>,
        rng: &mut impl CryptoRng,
        now_ms: u64,
        timeout_ms: u64,
    ) -> Result<(Self, Step<PoolEntry>), Error> {
        let rng = &mut setup.hedge(&identity, rng);
        Self::begin(setup, identity, rng, now_ms.saturating_add(timeout_ms), true)
    }

    /// Starts a run with values drawn directly from `rng`, in this order: contribution, nonce,
    /// blind, zero shares, choices of every extension, factors of every multiplication. Peers are
    /// taken in ascending order.
    pub(crate) fn start_unhedged(
        setup: Setup,
        identity: Arc<IdentityKey>,
        rng: &mut impl CryptoRng,
        now_ms: u64,
        timeout_ms: u64,
    ) -> Result<(Self, Step<PoolEntry>), Error> {
        Self::begin(setup, identity, rng, now_ms.saturating_add(timeout_ms), false)
    }

    fn begin(
        setup: Setup,
        identity: Arc<IdentityKey>,
        rng: &mut impl CryptoRng,
        deadline: u64,
        is_batched: bool,
    ) -> Result<(Self, Step<PoolEntry>), Error> {
        let me = setup.me;
        checks::check_setup(&setup, &identity)?;
        let session_seed = session_seed(&setup.signers, &setup.pool_id);

        let contribution = *SecretBytes::<32>::random(rng).expose_secret();
        #[cfg(quorate_constant_time)]
        let contribution = crate::constant_time::declassified("message field", contribution);
        let nonce = SecretScalar::random(rng);
        let mut blind = [0; 32];
        rng.fill_bytes(&mut blind);

        let mut zeros = BTreeMap::new();
        if has_zero_shares(&setup.signers) {
            for peer in peers(&setup.signers, &me) {
                let share = SecretScalar::random(rng);
                let point = share.mul_base().encode();
                zeros.insert(peer, (share, point));
            }
        }

        let nonce_point = EncodedPoint::new(nonce.mul_base());
        let commit = Commit {
            nonce: contribution,
            commitment: nonce_commitment(
                &session_seed,
                &me,
                &contribution,
                nonce_point.bytes(),
                &blind,
            ),
            zeros: zeros
                .iter()
                .map(|(peer, (_, point))| (*peer, zero_commitment(&session_seed, &me, peer, point)))
                .collect(),
        };
        #[cfg(quorate_constant_time)]
        crate::constant_time::declassify("message field", &commit.commitment);

        let mut run = Self {
            roster: setup.roster,
            me,
            signers: setup.signers,
            pool: setup.pool_id,
            identity,
            session_seed,
            session_id: None,
            echo: [0; 32],
            commits: BTreeMap::new(),
            extends: BTreeMap::new(),
            extended: BTreeMap::new(),
            multiplies: BTreeMap::new(),
            // A placeholder until the secrets are complete, below.
            phase: Phase::Finished,
            deadline,
        };

        let mut send = Vec::new();
        run.broadcast(&commit, is_batched, &mut send);

        let mut peer_secrets = BTreeMap::new();
        for (peer, pair) in setup.pairs {
            let direction = run.direction(me, peer, &pair);
            let nonce = extension::Nonce::new(&session_seed, &contribution, &direction);
            let (receiver, message) =
                extension::receive(pair.receiver_seeds(), &nonce, &direction, rng);
            let zero = zeros.remove(&peer);
            let body = Extend {
                pair: pair.name(),
                extension: message,
                zero: zero.as_ref().map(|(share, _)| share.dangerous_to_bytes()),
            };

            let to = Recipient::One(peer);
            let message_header = header(Kind::EcdsaExtend, session_seed, me, to);
            let bytes = if is_batched {
                message_header.draft(&body.encode())
            } else {
                Envelope::seal(&run.identity, &message_header, &body.encode())
            };
            send.push(Outbound { to, bytes });
            let kept = PeerSecrets { pair, receiver: Some(receiver), factors: None, zero };
            peer_secrets.insert(peer, kept);
        }

        for kept in peer_secrets.values_mut() {
            kept.factors = Some(vole::Factors::random(rng));
        }
        run.phase = Phase::Running(Box::new(LocalSecrets {
            nonce,
            nonce_point,
            blind,
            peers: peer_secrets,
        }));

        // The store refuses a repeated session id, so no nonce is used twice (specification, 4.2).
        let record = Zeroizing::new(session_seed.as_bytes().to_vec());
        let effects = Effects { send, output: None };
        Ok((run, Step::after(Write::new(WriteKind::Replay, record), effects)))
    }

    /// Redraws the factors of every multiplication that has not been sent. They are not yet
    /// committed to, so no peer can notice.
    ///
    /// # Security
    /// Call it before each message is handled wherever this memory may be resumed twice: three
    /// multiplications with the same factors reveal them, and with them the key share that they
    /// hide later. The nonce is committed to and stays (specification, 9.7).
    ///
    /// The factors are hedged, so they differ between runs and peers even if `rng` repeats. Two
    /// copies of one run get different factors only if `rng` gives them different bytes.
    pub fn redraw(&mut self, rng: &mut impl CryptoRng) {
        let Phase::Running(own) = &mut self.phase else {
            return;
        };

        let fresh = SecretBytes::random(rng);
        // The nonce is secret, and is itself hedged with everything that identifies the run.
        let secret = own.nonce.dangerous_to_bytes();
        for (peer, peer_secrets) in &mut own.peers {
            if let Some(factors) = &mut peer_secrets.factors {
                let rng = &mut HedgedRng::new(
                    "ecdsa/factors",
                    &fresh,
                    secret.as_slice(),
                    &[peer.as_bytes()],
                );
                *factors = vole::Factors::random(rng);
            }
        }
    }

    /// As [`Session::handle`](session::Session::handle), for a caller that has already opened the
    /// envelope, for example to store it. `from` is the authenticated sender on the channel.
    ///
    /// # Errors
    /// Those of [`Session::handle`](session::Session::handle).
    pub fn handle_opened(
        &mut self,
        from: NodeId,
        envelope: Envelope,
        now_ms: u64,
    ) -> Result<Step<PoolEntry>, Error> {
        self.check_running(now_ms)?;
        self.take(from, envelope).map(Step::now)
    }

    fn check_running(&mut self, now_ms: u64) -> Result<(), Error> {
        match &self.phase {
            Phase::Failed(error) => Err(error.clone()),
            Phase::Finished => Err(Rejection::Finished.into()),
            Phase::Running(_) if now_ms >= self.deadline => Err(self.time_out()),
            Phase::Running(_) => Ok(()),
        }
    }

    /// The session seed (`ssid0`), which the replay cache stores.
    #[must_use]
    pub const fn session_seed(&self) -> SessionId {
        self.session_seed
    }

    /// The description of this run for evidence.
    fn run(&self) -> RunContext {
        RunContext::new(&self.signers, Some(self.pool))
    }

    fn direction(&self, receiver: NodeId, sender: NodeId, pair: &PairRecord) -> Direction {
        Direction { receiver, sender, pair: pair.name() }
    }

    fn broadcast(&mut self, commit: &Commit, is_batched: bool, send: &mut Vec<Outbound>) {
        let message_header =
            header(Kind::EcdsaCommit, self.session_seed, self.me, Recipient::Everyone);
        let envelope = if is_batched {
            Envelope::draft(&self.identity, message_header, &commit.encode())
        } else {
            Envelope::sealed(&self.identity, message_header, &commit.encode())
        };
        for peer in peers(&self.signers, &self.me) {
            send.push(Outbound { to: Recipient::One(peer), bytes: envelope.outgoing().to_vec() });
        }
        let message = commit.clone();
        self.commits.insert(self.me, Signed { envelope, message });
    }

    /// Advances as far as the stored messages allow.
    fn advance(&mut self, send: &mut Vec<Outbound>) -> Result<Option<PoolEntry>, Error> {
        if self.commits.len() < self.signers.len() {
            return Ok(None);
        }

        let session_id = match self.session_id {
            Some(session_id) => session_id,
            None => self.derive_session_id(),
        };

        let due: Vec<NodeId> = self
            .extends
            .keys()
            .filter(|peer| !self.extended.contains_key(*peer))
            .copied()
            .collect();
        for peer in due {
            self.extend(session_id, peer, send)?;
        }

        let waiting = self.signers.len().saturating_sub(1);
        if self.extended.len() < waiting || self.multiplies.len() < waiting {
            return Ok(None);
        }
        self.finish(session_id).map(Some)
    }

    /// Derives the session id and the echo, once the commitments of all signers have arrived.
    fn derive_session_id(&mut self) -> SessionId {
        let contributions = self.commits.iter().map(|(node, held)| (node, &held.message.nonce));
        let session_id = session_id(&self.session_seed, contributions);
        let digests = self.commits.iter().map(|(node, held)| (*node, *held.envelope.digest()));
        self.echo = echo(session_id, 1, digests);
        self.session_id = Some(session_id);
        session_id
    }

    /// Processes an authenticated, timely message that arrived from `channel`.
    pub(super) fn take(
        &mut self,
        channel: NodeId,
        envelope: Envelope,
    ) -> Result<Effects<PoolEntry>, Error> {
        match &self.phase {
            Phase::Failed(error) => return Err(error.clone()),
            Phase::Finished => return Err(Rejection::Finished.into()),
            Phase::Running(_) => {}
        }

        let mut send = Vec::new();
        let result = self.accept(channel, envelope).and_then(|()| self.advance(&mut send));
        match result {
            Ok(output) => Ok(Effects { send, output }),
            Err(Error::Rejected(rejection)) => Err(rejection.into()),
            Err(error) => {
                let error = error
                    .with_verified_evidence(|evidence| verify_evidence(&self.roster, evidence));
                Err(self.fail(error))
            }
        }
    }

    fn fail(&mut self, error: Error) -> Error {
        self.extends.clear();
        self.extended.clear();
        self.multiplies.clear();
        self.phase = Phase::Failed(error.clone());
        error
    }

    fn time_out(&mut self) -> Error {
        let missing = session::Session::waiting_for(self);
        self.fail(Error::TimedOut { missing })
    }
}

impl session::Session for Preprocessing {
    type Output = PoolEntry;

    fn handle(&mut self, input: Inbound, now_ms: u64) -> Result<Step<PoolEntry>, Error> {
        self.check_running(now_ms)?;
        let envelope = Envelope::open_owned(&self.roster, input.bytes)?;
        self.take(input.from, envelope).map(Step::now)
    }

    fn tick(&mut self, now_ms: u64) -> Result<Step<PoolEntry>, Error> {
        match &self.phase {
            Phase::Failed(error) => Err(error.clone()),
            Phase::Running(_) if now_ms >= self.deadline => Err(self.time_out()),
            Phase::Running(_) | Phase::Finished => Ok(Step::idle()),
        }
    }

    fn deadline_ms(&self) -> Option<u64> {
        matches!(self.phase, Phase::Running(_)).then_some(self.deadline)
    }

    fn waiting_for(&self) -> BTreeSet<NodeId> {
        let arrived = |node: &NodeId| {
            self.commits.contains_key(node)
                && self.extends.contains_key(node)
                && self.multiplies.contains_key(node)
        };
        match &self.phase {
            Phase::Running(_) => {
                peers(&self.signers, &self.me).filter(|node| !arrived(node)).collect()
            }
            Phase::Failed(_) | Phase::Finished => BTreeSet::new(),
        }
    }

    fn poison_flags(&self) -> BTreeMap<NodeId, session::PoisonFlag> {
        let Phase::Running(own) = &self.phase else {
            return BTreeMap::new();
        };
        let flag = |(peer, peer_secrets): (&NodeId, &PeerSecrets)| {
            (*peer, peer_secrets.pair.poison.clone())
        };
        own.peers.iter().map(flag).collect()
    }
}
