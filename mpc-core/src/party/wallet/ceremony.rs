//! Runs a wallet's key generation or reshare one turn at a time, without I/O.
//!
//! A turn's writes and messages are returned together, because the server holds its vote beyond
//! the write of its share. The callers keep the order: the replay record precedes the first
//! envelopes, and the share precedes those of its turn.

use std::collections::BTreeMap;
use std::sync::Arc;

use zeroize::Zeroizing;

use super::escrow::Escrow;
use super::message::Envelopes;
use super::record::{DEVICE_INDEX, roster};
use super::rules::{RecoveryState, ensure};
use super::seal::Contact;
use super::wire::{Opaque, Wire as _};
use super::{Guardians, RecoveryRequest, RecoverySetup, Wallet, WalletError};
use crate::ceremony::plan::PairMode;
use crate::dkg::{self, KeyGeneration, Pending};
use crate::driver::advance;
use crate::group::{Ed25519, Secp256k1};
use crate::id::{Attempt, NodeId, Params, PartyIndex, Purpose, RequestId, Suite};
use crate::identity::{IdentityKey, IdentityPublic, check_exchange};
use crate::keys::{KeyGroup, KeyShare, PublicKeyPackage};
use crate::party::{PartyError, rng};
use crate::reshare::{self, Prepared, Proposal, Request, Resharing};
use crate::secret::SecretScalar;
use crate::session::{Inbound, Ready, Session, Step, Write, WriteKind};
use crate::{Error, Misuse, transcript};

/// The exchange enforces timeouts, so the sessions' clock stands still.
const NOW_MS: u64 = 0;
const TIMEOUT_MS: u64 = 60_000;

/// The wallet's name and its two ends after a ceremony.
#[derive(Clone)]
pub(super) struct WalletEnds {
    pub(super) name: String,
    pub(super) device: Contact,
    pub(super) server: Contact,
    /// Whether the other end's hello had the [marker](super::negotiation).
    pub(super) peer_skips_pairs: bool,
}

pub(super) enum EscrowPlan {
    Keep(Box<Escrow>),
    Replace(Guardians),
}

/// The recovery settings after a ceremony. Each end derives them from its own state.
pub(super) struct RecoveryTerms {
    pub(super) escrow: EscrowPlan,
    pub(super) origin: [u8; 32],
    exit_key: Option<[u8; 32]>,
}

impl RecoveryTerms {
    /// The terms of a generation, or of a conversion if there is no `purpose`.
    pub(super) fn of_creation(
        purpose: Option<Purpose>,
        setup: &RecoverySetup,
        holders: [IdentityPublic; 2],
    ) -> Result<Self, WalletError> {
        ensure(purpose != Some(Purpose::EcdsaRaw), WalletError::UnsupportedPurpose)?;
        setup.guardians.check_excludes(holders)?;
        if setup.exit_key.is_some_and(|key| check_exchange(&key).is_err()) {
            return Err(WalletError::InvalidExitKey);
        }

        Ok(Self {
            escrow: EscrowPlan::Replace(setup.guardians.clone()),
            origin: transcript::body_digest(&(purpose, setup.clone()).to_wire()),
            exit_key: setup.exit_key,
        })
    }

    pub(super) fn of_refresh(wallet: &Wallet) -> Result<Self, PartyError> {
        let escrow = EscrowPlan::Keep(Box::new(wallet.escrow()?));
        Ok(Self { escrow, origin: wallet.origin, exit_key: None })
    }

    pub(super) fn of_request(request: &RecoveryRequest) -> Self {
        let escrow = EscrowPlan::Replace(request.guardians.clone());
        Self { escrow, origin: request.digest(), exit_key: None }
    }

    /// The wallet record of a new sharing, without its certificate.
    pub(super) fn candidate(
        &self,
        ends: &WalletEnds,
        public: &PublicKeyPackage,
        escrow: &Escrow,
    ) -> Result<Wallet, PartyError> {
        let WalletEnds { name, device, server, .. } = ends.clone();
        Ok(Wallet {
            name,
            public: public.clone(),
            roster: roster(&device, &server)?,
            device,
            server,
            escrow: Opaque(escrow.to_wire()),
            origin: self.origin,
            exit_key: self.exit_key,
            certificate: Opaque::default(),
            recovery: RecoveryState::default(),
        })
    }
}

/// One end's input to a ceremony.
#[expect(clippy::large_enum_variant, reason = "there is one for each ceremony")]
pub(super) enum KeySource {
    New(Purpose),
    /// This end's share, and the other dealer.
    Held(KeyShare, IdentityPublic),
}

impl KeySource {
    fn purpose(&self) -> Purpose {
        match self {
            Self::New(purpose) => *purpose,
            Self::Held(share, _) => share.public().purpose(),
        }
    }
}

/// Copies a share, with `device` at the device's index of its package. A reshare takes only dealers
/// that the package names, so this lets a new device deal a restored share. Never store the copy.
pub(super) fn with_device(share: &KeyShare, device: IdentityPublic) -> Result<KeyShare, Misuse> {
    match share.public().purpose().suite() {
        Suite::Ed25519 => with_device_on::<Ed25519>(share, device),
        Suite::Secp256k1 => with_device_on::<Secp256k1>(share, device),
    }
}

fn with_device_on<G: KeyGroup>(
    share: &KeyShare,
    device: IdentityPublic,
) -> Result<KeyShare, Misuse> {
    let (points, secret) = share.view::<G>().ok_or(Misuse::WrongKey)?;
    let mut nodes = share.public().nodes().clone();
    nodes.insert(PartyIndex::new(DEVICE_INDEX)?, device.node_id());

    let public = PublicKeyPackage::new(*share.public().facts(), nodes, points.clone())?;
    KeyShare::new(public, share.index(), SecretScalar::boxed(*secret.expose_secret()))
}

/// The results of one turn.
#[derive(Default)]
pub(super) struct CeremonyTurn {
    pub(super) replay: Option<Write>,
    /// If set, `envelopes` contains this end's vote.
    pub(super) share: Option<KeyShare>,
    pub(super) certificate: Option<Opaque>,
    pub(super) envelopes: Envelopes,
}

/// A key generation or reshare session.
trait SharingSession: Session {
    /// Takes the share out of a share write.
    fn decode_share(bytes: &[u8]) -> Result<Option<KeyShare>, Error>;

    /// Handles the other end's envelopes.
    fn deliver(&mut self, me: NodeId, envelopes: Envelopes) -> Result<CeremonyTurn, Error>
    where
        Self: Sized,
    {
        let mut turn = CeremonyTurn::default();
        for (from, Opaque(bytes)) in envelopes.into_iter().filter(|(from, _)| *from != me) {
            let step = advance(self, Some(Inbound { from, bytes }), NOW_MS)?;
            self.collect(me, step, &mut turn)?;
        }
        Ok(turn)
    }

    /// Adds a step to `turn`, and then the steps that are due at once.
    fn collect(
        &mut self,
        node: NodeId,
        mut step: Step<Self::Output>,
        turn: &mut CeremonyTurn,
    ) -> Result<(), Error> {
        loop {
            let effects = match step.split() {
                Ready::Now(effects) => effects,
                Ready::AfterWrite(write, held) => {
                    let bytes = write.bytes();
                    match write.kind() {
                        kind @ (WriteKind::Replay | WriteKind::Entry) => {
                            turn.replay = Some(Write::new(kind, Zeroizing::new(bytes.to_vec())));
                        }
                        WriteKind::Share => {
                            if let Some(share) = Self::decode_share(bytes)? {
                                turn.share = Some(share);
                            }
                        }
                        WriteKind::Certificate => turn.certificate = Some(Opaque(bytes.to_vec())),
                    }
                    held.release(write.stored())?
                }
            };

            turn.envelopes.extend(effects.send.into_iter().map(|sent| (node, Opaque(sent.bytes))));
            if self.deadline_ms() != Some(NOW_MS) {
                return Ok(());
            }
            step = self.tick(NOW_MS)?;
        }
    }
}

impl SharingSession for KeyGeneration {
    fn decode_share(bytes: &[u8]) -> Result<Option<KeyShare>, Error> {
        Ok(Some(Pending::dangerous_from_bytes(bytes).map_err(|_| UNDECODABLE)?.into_share()))
    }
}

impl SharingSession for Resharing {
    fn decode_share(bytes: &[u8]) -> Result<Option<KeyShare>, Error> {
        Ok(Prepared::dangerous_from_bytes(bytes).map_err(|_| UNDECODABLE)?.into_share())
    }
}

const UNDECODABLE: Error = Error::Unreachable("a session wrote a share that does not decode");

/// The session at one end, and that end's node.
pub(super) enum WalletCeremony {
    Generation(NodeId, Box<KeyGeneration>),
    Reshare(NodeId, Box<Resharing>),
}

impl WalletCeremony {
    pub(super) fn start(
        identity: &Arc<IdentityKey>,
        ends: &WalletEnds,
        source: KeySource,
        request_id: RequestId,
    ) -> Result<(Self, CeremonyTurn), PartyError> {
        // Only the ceremony is refused, so that an outdated device can still sign and veto.
        let needs_marker = source.purpose().needs_pairs();
        ensure(ends.peer_skips_pairs || !needs_marker, WalletError::OutdatedPeer)?;

        let roster = roster(&ends.device, &ends.server)?;
        let attempt = Attempt(0);
        let identity = Arc::clone(identity);
        let mut turn = CeremonyTurn::default();
        let me = identity.public().node_id();
        let (share, other_dealer) = match source {
            KeySource::Held(share, other) => (share, other),
            KeySource::New(purpose) => {
                let params = Params::new(2, 2)?;
                let pairs = BTreeMap::new();
                let setup = dkg::Setup { roster, me, purpose, params, request_id, attempt, pairs };
                let (mut session, step) = KeyGeneration::start_with(
                    setup,
                    identity,
                    &mut rng(),
                    NOW_MS,
                    TIMEOUT_MS,
                    PairMode::Skipped,
                )?;
                session.collect(me, step, &mut turn)?;
                return Ok((Self::Generation(me, Box::new(session)), turn));
            }
        };

        let request = Request::new(Proposal {
            active: share.public().clone(),
            dealers: vec![identity.public(), other_dealer],
            roster,
            threshold: 2,
            attempt,
            fresh_pairs: true,
            request_id,
        })?;
        let request = request.with_possession_proofs();
        let share = Some(Arc::new(share));
        let pairs = BTreeMap::new();
        let setup = reshare::Setup { request, me, share, pairs };

        let (mut session, step) = Resharing::enter(
            setup,
            identity,
            &mut rng(),
            NOW_MS,
            TIMEOUT_MS,
            false,
            PairMode::Skipped,
        )?;
        session.collect(me, step, &mut turn)?;
        Ok((Self::Reshare(me, Box::new(session)), turn))
    }

    /// Handles the other end's envelopes. Each turn of an honest peer causes an answer.
    pub(super) fn answer(&mut self, envelopes: Envelopes) -> Result<CeremonyTurn, PartyError> {
        let turn = match self {
            Self::Generation(me, session) => session.deliver(*me, envelopes),
            Self::Reshare(me, session) => session.deliver(*me, envelopes),
        }?;
        if turn.envelopes.is_empty() {
            return Err(WalletError::InvalidFrame.into());
        }
        Ok(turn)
    }
}
