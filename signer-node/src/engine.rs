//! Handles coordinator requests.
//!
//! Every call is decided from this node's own state: its policy, clock, ledger and keys. A
//! coordinator's claim is trusted only if an approver, an initiator or another node signed it. A
//! call takes a short step under one lock, then durably writes anything that must survive a crash,
//! and only then answers.
//!
//! [`Engine`] only wires the components, dispatches calls and peer messages to them, and ticks.
//! Each component holds the components below it that it uses, and none knows the engine.
//! `tests/structure.rs` lists the allowed imports.
//!
//! # Lock order
//!
//! A task takes locks in this order, and may skip any. It never holds a synchronous lock across an
//! `await`.
//!
//! | | lock | owner | guards |
//! |---|---|---|---|
//! | 1 | `starting` (async, two) | `SessionRunner` | the queues to start a key generation and a reshare |
//! | 2 | key locks (async, one per key) | `SharedState` | a change of one key |
//! | 3 | `activation` (async) | `SessionRunner` | the activation of a key with pair setups |
//! | 4 | `round` (async) | `Recovery` | one round of catching up |
//! | 5 | `deciding` (async) | `GovernanceService` | a governance decision, until it is durable |
//! | 6 | `archiving` (async) | `Reservations` | one run of archiving |
//! | 7 | `merging` (async) | `IdempotencySync` | one page of copied idempotency keys |
//! | 8 | `cached_limits` | `MetricsReporter` | the limits of the policy in force |
//! | 9 | state | `SharedState` | the decision state, the clock, clone detection, the ceremony table |
//! | 10 | pairs (read-write) | `Pairs` | pair setups and their failures |
//! | 11 | pools | `Pools` | ECDSA pool entries, runs and open signatures |
//! | 12 | `tunnels` | `Peers` | the sessions with other nodes |
//! | 13 | `outboxes` | `Peers` | the queues to coordinators |
//!
//! No other lock is taken while one of these is held: `HostTime`'s witnesses, an `ActiveShare`'s
//! nonces, the archive's cache, the store's queue, `Resharer`'s statement cache and `Recovery`'s
//! progress.

pub(crate) mod active_share;
mod announcements;
mod audit;
pub mod backup;
mod ceremonies;
mod ceremony_table;
pub mod clock;
mod clone_detection;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod decoders;
mod dialer;
mod evidence;
pub mod export;
mod governance;
pub mod host;
mod idempotency;
pub(crate) mod identity;
mod inbox;
pub(crate) mod key_store;
mod metrics;
mod pairs;
mod peers;
mod pools;
pub(crate) mod recovery;
mod reservations;
pub mod retained;
mod shared;
mod signing;
pub(crate) mod startup;
pub(crate) mod state;
mod status;
pub(crate) mod time;

use core::fmt;
use std::convert::Infallible;
use std::sync::{Arc, RwLock};
use std::time::Instant;

use quorate_core::id::{NodeId, PartyIndex};
use quorate_policy::cluster::ClusterFile;
use quorate_policy::internal::SummaryVersion;
use quorate_policy::records::{Origin, Role};
use quorate_proto::evidence_files::EvidenceFiles;
use quorate_proto::internal::link::{self as wire, transfer_call};
use quorate_proto::internal::waivers::WaiverSubject;
use quorate_proto::link::hello_digest;
use quorate_proto::v1::{
    CoordinatorFrame, NodeFrame, NodeStatus, ReadingCall, RecoveryWait, SignedReading, Tunnel,
    coordinator_frame, node_frame,
};
use quorate_proto::versions::{GREETING, Versions};
use quorate_service::metrics::{Exporter, Scrape};
use quorate_service::record::Recorder;
use tokio::sync::mpsc;

use self::announcements::Announcements;
use self::audit::imported::left_entries_folder;
use self::audit::{AuditLog, CallSummary};
use self::ceremonies::dkg::KeyGenerator;
use self::ceremonies::reshare::Resharer;
use self::ceremonies::restore::RestoreConfirmation;
use self::ceremonies::session::SessionRunner;
use self::ceremony_table::wire::CEREMONY;
use self::clock::ClockSettlements;
use self::clone_detection::CloneDetector;
use self::clone_detection::wire::{MARKERS, MarkerMessage};
use self::dialer::Dialer;
use self::evidence::EvidenceLog;
use self::export::{ExportConsents, ShareExporter};
use self::governance::GovernanceService;
use self::governance::replication::Replication;
use self::host::HostSubmissions;
use self::idempotency::IdempotencySync;
use self::identity::NodeIdentity;
use self::inbox::folder;
use self::metrics::MetricsReporter;
use self::metrics::calls::{CallMetrics, TimedCall};
use self::pairs::Pairs;
use self::peers::versions::VERSIONS;
use self::peers::{Peers, Received};
use self::pools::Pools;
use self::pools::wire::{BOOT, BULK_RUN, Greeting, RUN};
use self::recovery::Recovery;
use self::recovery::wire::HISTORY;
use self::reservations::Reservations;
use self::shared::{LockedState, SharedState};
use self::signing::batch::BatchSigner;
use self::signing::ecdsa::EcdsaSigner;
use self::signing::frost::FrostSigner;
use self::signing::preprocessing::Preprocessor;
use self::startup::{Loaded, load};
use self::state::governance::replication::RECORDS;
use self::state::requests::sync::wire::{is_key_page, is_key_query};
use self::status::StatusReporter;
use self::time::HostTime;
use crate::config::Config;
use crate::failure::Refusal;
use crate::seal::Watch;

pub use self::startup::OpenError;
pub use self::time::TimeSource;
pub use status::SOFTWARE;

/// The frame version that every build supports.
pub const FRAME_VERSION: u32 = GREETING;

/// The components that calls, peer messages and ticks are dispatched to.
struct Components {
    local: Arc<NodeIdentity>,
    seals: Watch,
    metrics: Arc<CallMetrics>,
    audit: Arc<AuditLog>,
    peers: Arc<Peers>,
    pools: Arc<Pools>,
    evidence: Arc<EvidenceLog>,
    pairs: Arc<Pairs>,
    status: Arc<StatusReporter>,
    reporter: Arc<MetricsReporter>,
    dialer: Arc<Dialer>,
    announcements: Arc<Announcements>,
    reservations: Arc<Reservations>,
    idempotency: Arc<IdempotencySync>,
    governance: Arc<GovernanceService>,
    replication: Arc<Replication>,
    recovery: Arc<Recovery>,
    submissions: Arc<HostSubmissions>,
    settlements: Arc<ClockSettlements>,
    frost: Arc<FrostSigner>,
    ecdsa: Arc<EcdsaSigner>,
    signer: Arc<BatchSigner>,
    preprocessor: Arc<Preprocessor>,
    sessions: Arc<SessionRunner>,
    key_generator: Arc<KeyGenerator>,
    resharer: Arc<Resharer>,
    exporter: Arc<ShareExporter>,
    restorer: Arc<RestoreConfirmation>,
    /// Declared last, here and in every component, so that the audit log is released before the
    /// store.
    state: Arc<SharedState>,
}

/// The data of a call that is needed once it has been handled.
struct OpenCall {
    call_id: u64,
    /// The version of the response.
    version: u32,
    begun: Option<(TimedCall, Instant)>,
    summary: CallSummary,
}

impl OpenCall {
    /// Also returns the frame's content, unless the frame is refused.
    fn of(frame: wire::CoordinatorFrame) -> (Self, Result<wire::Call, Refusal>) {
        let (version, is_supported) = (frame.version, Versions::OURS.include(frame.version));
        let summary = match frame.transfer_call.as_ref().and_then(|call| call.kind.as_ref()) {
            Some(transfer_call::Kind::Close(call)) => {
                CallSummary::of_transfer("close", &call.signed_transfer)
            }
            Some(transfer_call::Kind::WaiveRound(call)) => {
                CallSummary::of_transfer("waive", &call.signed_transfer)
            }
            None => CallSummary::of(frame.body.as_ref()),
        };
        let call = Self {
            call_id: frame.call_id,
            version: if is_supported { version } else { FRAME_VERSION },
            begun: TimedCall::begin(frame.body.as_ref()),
            summary,
        };
        let content = match frame.into_call() {
            _ if !is_supported => Err(Refusal::version(version)),
            content => content.ok_or_else(|| Refusal::malformed("a frame without a body")),
        };
        (call, content)
    }
}

/// A signer node without its connection; cheap to clone.
#[derive(Clone)]
pub struct Engine(Arc<Components>);

impl fmt::Debug for Engine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Engine").field("node", &self.0.local.node).finish_non_exhaustive()
    }
}

impl Engine {
    /// Opens the store and restores the node's state. Nonces and sessions do not survive a restart.
    ///
    /// # Errors
    /// [`OpenError`].
    pub fn open(config: &Config, time: TimeSource) -> Result<Self, OpenError> {
        let source = time;
        let Loaded {
            local,
            tunnel,
            recorder,
            store,
            vault,
            seals,
            clock,
            detector,
            state,
            ceremonies,
            pair_table,
            failure_file,
        } = load(config, &source)?;
        let limits = Arc::new(config.limits.clone());
        let consents = ExportConsents {
            operators: config.export_operators.clone(),
            folder: config.export_consents.clone(),
        };
        let metrics = Arc::new(CallMetrics::default());
        let time = HostTime::new(source, &local);
        let audit = AuditLog::new(recorder, left_entries_folder(&config.store), &local);
        let peers = Arc::new(Peers::new(&local, tunnel));
        let pools = Pools::new(&local, &limits, &peers);
        let clones = CloneDetector::new(detector, &local, &time, &audit, &peers, &pools);
        let locked = LockedState::new(state, clock, clones, ceremonies, &time, &audit);
        let state = Arc::new(SharedState::new(locked, store, limits.free_bytes));
        let evidence =
            EvidenceLog::new(EvidenceFiles::beside(&config.store), &local, &audit, &peers);
        let pairs = Pairs::new(
            RwLock::new(pair_table),
            failure_file,
            &local,
            &vault,
            &audit,
            &peers,
            &pools,
            &evidence,
            &state,
        );
        let status = StatusReporter::new(
            config.tls.cert.clone(),
            &local,
            &limits,
            &time,
            &audit,
            &peers,
            &pools,
            &pairs,
            &state,
        );
        let reporter = MetricsReporter::new(
            &local, &limits, &metrics, &audit, &peers, &pools, &evidence, &pairs, &state,
        );
        let dialer = Dialer::new(&local, &peers, &pools, &pairs, &state);
        let announcements = Announcements::new(&local, &limits, &audit, &state);
        let reservations = Reservations::new(&local, &limits, &audit, &announcements, &state);
        let idempotency = IdempotencySync::new(&local, &peers, &dialer, &state);
        let governance = GovernanceService::new(&local, &audit, &status, &idempotency, &state);
        let replication = Replication::new(&local, &time, &peers, &dialer, &governance, &state);
        let recovery =
            Recovery::new(folder(&config.store), &local, &peers, &dialer, &governance, &state);
        let submissions =
            HostSubmissions::new(folder(&config.store), &local, &governance, &replication, &state);
        let settlements = ClockSettlements::new(folder(&config.store), &local, &audit, &state);
        let frost = FrostSigner::new(&local, &limits, &time, &audit, &peers, &state);
        let ecdsa = EcdsaSigner::new(&local, &time, &audit, &pools, &pairs, &state);
        let signer = BatchSigner::new(&audit, &pools, &frost, &ecdsa, &state);
        let preprocessor = Preprocessor::new(
            &local, &limits, &vault, &time, &peers, &pools, &pairs, &dialer, &state,
        );
        let sessions =
            SessionRunner::new(&local, &limits, &time, &peers, &evidence, &pairs, &dialer, &state);
        let key_generator = KeyGenerator::new(
            config.import.to_ascii_lowercase(),
            &local,
            &limits,
            &vault,
            &time,
            &audit,
            &peers,
            &pairs,
            &sessions,
            &state,
        );
        let resharer = Resharer::new(
            &local, &limits, &vault, &time, &metrics, &audit, &peers, &pools, &pairs, &status,
            &sessions, &state,
        );
        let exporter = ShareExporter::new(consents, &local, &audit, &state);
        let restorer = RestoreConfirmation::new(&local, &audit, &status, &state);
        Ok(Self(Arc::new(Components {
            local,
            seals,
            metrics,
            audit,
            peers,
            pools,
            evidence,
            pairs,
            status,
            reporter,
            dialer,
            announcements,
            reservations,
            idempotency,
            governance,
            replication,
            recovery,
            submissions,
            settlements,
            frost,
            ecdsa,
            signer,
            preprocessor,
            sessions,
            key_generator,
            resharer,
            exporter,
            restorer,
            state,
        })))
    }

    /// This node's id.
    #[must_use]
    pub fn node(&self) -> NodeId {
        self.0.local.node
    }

    /// Identifies this start of the node; 16 random bytes.
    #[must_use]
    pub fn boot(&self) -> [u8; 16] {
        self.0.local.boot
    }

    /// This node's party index.
    #[must_use]
    pub fn index(&self) -> PartyIndex {
        self.0.local.index
    }

    /// The cluster this node belongs to.
    #[must_use]
    pub fn cluster(&self) -> &ClusterFile {
        &self.0.local.cluster
    }

    /// Signs the coordinator's fresh nonce to prove this node's identity. Returns a 64-byte
    /// signature.
    #[must_use]
    pub fn prove(&self, nonce: &[u8; 32]) -> [u8; 64] {
        let local = &self.0.local;
        local.identity.sign(&hello_digest(
            local.cluster.cluster_id.as_str(),
            local.node.as_bytes(),
            &local.boot,
            nonce,
        ))
    }

    /// The store's seals and their health.
    #[must_use]
    pub fn seals(&self) -> &Watch {
        &self.0.seals
    }

    /// The writer of this node's audit log.
    #[must_use]
    pub fn recorder(&self) -> &Recorder {
        self.0.audit.recorder()
    }

    /// Returns the node's status. If the clock is not trusted, policy and freeze are omitted and
    /// `clock_ms` is 0.
    #[must_use]
    pub fn status(&self) -> NodeStatus {
        self.0.status.status()
    }

    /// Decodes a request under this node's own policy and key record, and signs the transaction
    /// summary.
    ///
    /// # Errors
    /// [`Refusal`] if the policy does not know the request's initiator or wallet, or the request
    /// does not decode.
    pub fn read(&self, call: &ReadingCall) -> Result<SignedReading, Refusal> {
        self.summarize(call, SummaryVersion::V1)
    }

    /// Like [`Self::read`], for either version of the summary.
    pub(crate) fn summarize(
        &self,
        call: &ReadingCall,
        version: SummaryVersion,
    ) -> Result<SignedReading, Refusal> {
        self.0.announcements.summarize(call, version)
    }

    /// Returns a receiver for the node's unsolicited frames, in [`FRAME_VERSION`]. It replaces any
    /// earlier receiver.
    #[must_use]
    pub fn attach(&self) -> mpsc::Receiver<NodeFrame> {
        self.attach_in(FRAME_VERSION)
    }

    /// Like [`Self::attach`], with frames in the version negotiated with the coordinator.
    #[must_use]
    pub fn attach_in(&self, version: u32) -> mpsc::Receiver<NodeFrame> {
        self.attach_link(0, version)
    }

    /// Like [`Self::attach_in`], for one of several links. Replaces only an earlier receiver of the
    /// same link. Sessions with nodes that have not been reached yet are tried over the
    /// lowest-numbered links first.
    #[must_use]
    pub fn attach_link(&self, link: u32, version: u32) -> mpsc::Receiver<NodeFrame> {
        let receiver = self.0.peers.attach(link, version);
        self.0.dialer.restart_tunnels(link);
        self.0.pools.announce_all();
        receiver
    }

    /// Removes a link that has ended. Peer sessions that used it restart over another link.
    pub fn detach_link(&self, link: u32) {
        self.0.peers.detach(link);
        self.0.dialer.restart_tunnels(link);
    }

    /// Returns the frame version negotiated with the coordinator, which determines its
    /// capabilities: the lowest one with several coordinators, and [`FRAME_VERSION`] with none.
    #[must_use]
    pub fn version(&self) -> u32 {
        self.0.peers.version()
    }

    /// Returns the version of the session with a peer, which determines the peer's capabilities.
    /// `None` without a session, or if the builds have no version in common.
    #[must_use]
    pub fn peer_version(&self, node: &NodeId) -> Option<u32> {
        self.0.peers.peer_version(node)
    }

    /// Returns whether a coordinator is connected.
    pub(crate) fn is_connected(&self) -> bool {
        !self.0.peers.links_up().is_empty()
    }

    /// Handles one frame. The response, if there is one, carries the call's id and version.
    pub async fn call(&self, frame: CoordinatorFrame) -> Option<NodeFrame> {
        self.call_over(0, frame).await
    }

    /// Like [`Self::call`], for a frame received over the given link.
    pub async fn call_over(&self, link: u32, frame: CoordinatorFrame) -> Option<NodeFrame> {
        self.handle(link, frame.into()).await.map(NodeFrame::from)
    }

    /// Like [`Self::call_over`], with the fields that the released frames lack.
    pub(crate) async fn handle(
        &self,
        link: u32,
        frame: wire::CoordinatorFrame,
    ) -> Option<wire::NodeFrame> {
        let (call, content) = OpenCall::of(frame);
        let outcome = match content {
            Ok(wire::Call::Body(body)) => {
                self.dispatch(link, body).await.map(|body| body.map(wire::Answer::Body))
            }
            Ok(wire::Call::Transfer(call)) => {
                Box::pin(self.dispatch_transfer(call)).await.map(Some)
            }
            Err(refusal) => Err(refusal),
        };
        self.conclude(&call, outcome)
    }

    /// Handles signing calls as one batch. Returns the responses in the order of the calls.
    pub(crate) async fn call_batch(
        &self,
        frames: Vec<wire::CoordinatorFrame>,
    ) -> Vec<wire::NodeFrame> {
        let (calls, contents): (Vec<_>, Vec<_>) = frames.into_iter().map(OpenCall::of).unzip();
        let bodies = contents.into_iter().map(|content| match content? {
            wire::Call::Body(body) => Ok(body),
            wire::Call::Transfer(_) => Err(Refusal::malformed("only signing calls form a batch")),
        });
        let outcomes = self.0.signer.answer(bodies.collect()).await;
        let outcomes = outcomes.into_iter().map(|it| it.map(|body| Some(wire::Answer::Body(body))));
        calls.iter().zip(outcomes).filter_map(|(call, it)| self.conclude(call, it)).collect()
    }

    /// Records the outcome of a call, and builds its response if one is expected.
    fn conclude(
        &self,
        call: &OpenCall,
        outcome: Result<Option<wire::Answer>, Refusal>,
    ) -> Option<wire::NodeFrame> {
        let OpenCall { call_id, version, .. } = *call;
        self.0.metrics.end_call(call.begun, outcome.as_ref().err());
        let answer = outcome.unwrap_or_else(|refusal| {
            tracing::info!(call_id, code = ?refusal.code(), reason = ?refusal.to_string(), "call refused");
            self.0.audit.note_refusal(&call.summary, &refusal);
            Some(refusal.into())
        });
        answer.filter(|_| call_id != 0).map(|it| wire::NodeFrame::new(version, call_id, it))
    }

    async fn dispatch_transfer(&self, call: transfer_call::Kind) -> Result<wire::Answer, Refusal> {
        let reservations = &self.0.reservations;
        Ok(match call {
            transfer_call::Kind::Close(call) => {
                wire::Answer::Closing(reservations.close(&call).await?)
            }
            transfer_call::Kind::WaiveRound(call) => {
                let subject = WaiverSubject::of_round(&call.signed_transfer, call.round)
                    .map_err(Refusal::malformed)?;
                let waiver = reservations.waive(&subject, call.sharing.as_ref()).await?;
                wire::Answer::Body(node_frame::Body::Waiver(waiver))
            }
        })
    }

    async fn dispatch(
        &self,
        link: u32,
        body: coordinator_frame::Body,
    ) -> Result<Option<node_frame::Body>, Refusal> {
        use coordinator_frame::Body as Call;
        use node_frame::Body as Answer;
        // Boxed, or every call's future would be as large as the largest one.
        Ok(Some(match body {
            Call::Announce(call) if !call.parts.is_empty() => {
                Answer::Receipt(Box::pin(self.0.reservations.reserve_for_signers(&call)).await?)
            }
            Call::Announce(call) => {
                Answer::Receipt(Box::pin(self.0.announcements.announce(&call)).await?)
            }
            Call::Prepare(call) => Answer::Commitments(self.0.frost.prepare(&call)?),
            call @ (Call::Sign(_) | Call::EcdsaOpen(_) | Call::EcdsaFinish(_)) => {
                return Box::pin(self.0.signer.answer(vec![Ok(call)])).await.pop().transpose();
            }
            Call::StartDkg(call) => {
                Answer::DkgProgress(Box::pin(self.0.key_generator.start_dkg(call)).await?)
            }
            Call::DkgCertificate(call) => {
                Answer::DkgProgress(Box::pin(self.0.key_generator.certify(call)).await?)
            }
            Call::StartReshare(call) => {
                Answer::ReshareProgress(Box::pin(self.0.resharer.start_reshare(call)).await?)
            }
            Call::ImportMessage(call) => {
                self.0.key_generator.on_import(&call)?;
                return Ok(None);
            }
            Call::StopReshare(call) => {
                Answer::ReshareProgress(self.0.resharer.stop_reshare(&call)?)
            }
            Call::Activate(call) => {
                Answer::ReshareProgress(Box::pin(self.0.resharer.activate_sharing(call)).await?)
            }
            Call::ChainQuery(call) => Answer::Chain(self.0.resharer.chain_of(&call)?),
            Call::Retire(call) => Answer::KeyState(Box::pin(self.0.governance.retire(call)).await?),
            Call::AttestQuery(call) => Answer::Attestation(self.0.restorer.attest(&call)?),
            Call::CatchUp(call) => Answer::Status(Box::pin(self.0.restorer.catch_up(call)).await?),
            Call::InstallPolicy(call) => Answer::PolicyState(
                Box::pin(self.0.governance.install_policy(call, Origin::Coordinator)).await?,
            ),
            Call::Order(call) => Answer::FreezeState(
                Box::pin(self.0.governance.submit_action(call, Origin::Coordinator)).await?,
            ),
            Call::StatusQuery(_) => Answer::Status(self.0.status.status()),
            Call::Withdraw(call) => {
                Box::pin(self.0.announcements.withdraw(&call)).await?;
                Answer::Status(self.0.status.status())
            }
            Call::Tunnel(frame) => {
                self.on_tunnel(link, &frame);
                return Ok(None);
            }
            Call::EcdsaExplain(call) => {
                Answer::EcdsaExplanation(self.0.ecdsa.ecdsa_explain(&call)?)
            }
            Call::Evidence(call) => {
                self.0.evidence.receive(&call);
                return Ok(None);
            }
            Call::Waive(call) => {
                let subject =
                    WaiverSubject::decode(&call.signed_intent).map_err(Refusal::malformed)?;
                let waiver = Box::pin(self.0.reservations.waive(&subject, call.sharing.as_ref()));
                Answer::Waiver(waiver.await?)
            }
            Call::GiveBack(call) => {
                Answer::Kept(Box::pin(self.0.reservations.refund(&call)).await?)
            }
            Call::RoomQuery(call) => Answer::Booked(self.0.reservations.usage(&call)?),
            Call::RecordsQuery(call) => Answer::Records(self.0.replication.records_for(&call)?),
            Call::Records(call) => {
                Box::pin(self.0.replication.accept_records(&call, Role::Node)).await?;
                Answer::Status(self.0.status.status())
            }
            Call::FillPool(call) => Answer::PoolEntries(self.0.preprocessor.fill_pool(&call)?),
            Call::Export(call) => Answer::Exported(Box::pin(self.0.exporter.export(call)).await?),
            Call::Challenge(_) => {
                return Err(Refusal::malformed("unexpected challenge after the handshake"));
            }
        }))
    }

    /// Feeds a frame of another node to its session, and dispatches the messages that it completes.
    fn on_tunnel(&self, link: u32, frame: &Tunnel) {
        let Some(Received { from, is_new_session, messages }) = self.0.peers.receive(link, frame)
        else {
            return;
        };
        if is_new_session {
            self.0.dialer.resend_to(from);
        }
        for message in messages {
            self.dispatch_peer_message(from, &message);
            quorate_proto::channel::nested::discard(message);
        }
    }

    fn dispatch_peer_message(&self, from: NodeId, message: &[u8]) {
        let node = &self.0;
        match message.first() {
            Some(&CEREMONY) => node.sessions.on_message(from, message),
            Some(&(RUN | BULK_RUN)) => node.preprocessor.on_run_message(from, message),
            Some(&RECORDS) => {
                node.state.lock().governance.note_replicating_peer(from);
                match message {
                    [_, kind, ..] if is_key_query(*kind) => {
                        node.idempotency.on_query(from, message);
                    }
                    [_, kind, ..] if is_key_page(*kind) => node.idempotency.on_page(from, message),
                    _ => {
                        node.recovery.on_records(from, message);
                        node.replication.on_records(from, message);
                    }
                }
            }
            Some(&HISTORY) => node.recovery.on_message(from, message),
            Some(&BOOT) => {
                if let Ok(greeting) = Greeting::decode(message) {
                    node.pairs.on_greeting(from, greeting);
                }
            }
            Some(&MARKERS) => match MarkerMessage::decode(message) {
                Ok(marker) => node.state.lock().on_marker(from, marker),
                Err(error) => tracing::debug!(peer = %from, %error, "a peer's message was dropped"),
            },
            Some(&VERSIONS) => node.dialer.on_versions(from, message),
            kind => {
                tracing::debug!(peer = %from, ?kind, "dropped a peer message of an unknown kind");
            }
        }
    }

    /// Persists the clock so that a restart cannot roll it back, and runs periodic maintenance.
    /// Call it every few seconds.
    ///
    /// # Errors
    /// [`Refusal`] if the clock is not trusted or the write fails.
    pub async fn tick(&self) -> Result<(), Refusal> {
        self.0.audit.tick().await;
        self.0.settlements.process_submissions().await;
        let pending = {
            let mut state = self.0.state.lock();
            let now = state.now()?;
            state.publish_marker();
            // A provisional policy must not cut the node off from the peers that would correct it.
            if state.governance.base().is_none() {
                state.retired_nodes(now).iter().for_each(|node| self.0.peers.retire(node));
            }
            let effects = state.expire(now);
            self.0.state.commit(&state, effects)
        };
        pending.durable().await?;
        self.0.pairs.retry_writes().await;
        self.0.governance.retry_writes().await?;
        self.0.submissions.process_submissions().await;
        self.0.recovery.advance().await?;
        self.0.governance.reconcile_retirements().await?;
        self.0.replication.compare_records();
        self.0.idempotency.sync().await?;
        self.0.reservations.archive_finished_requests().await
    }

    /// Does the part of [`Self::tick`] that a restored or joining node needs more often. Returns
    /// whether the node is still waiting for anything.
    pub(crate) async fn catch_up(&self) -> Result<bool, Refusal> {
        self.0.recovery.advance().await?;
        Ok(!self.0.state.lock().open_challenge().is_empty())
    }

    /// Describes what this node waits for after a restore or after joining.
    pub(crate) fn recovery_waits(&self) -> Vec<RecoveryWait> {
        self.0.recovery.waits()
    }

    /// Writes the audit entries that are due, and those that CLI subcommands have queued.
    pub(crate) async fn tick_audit_log(&self) {
        self.0.audit.tick().await;
    }

    /// Starts preprocessing runs to fill the pools, and drops expired entries. Call it a few times
    /// a second, inside the node's runtime.
    pub fn fill_pools(&self) {
        self.0.preprocessor.fill_pools();
    }

    /// Starts the runs that the pools lack, without dialling peers or dropping old entries.
    pub(crate) fn refill_pools(&self) {
        self.0.preprocessor.refill_pools();
    }

    /// Resolves when [`Self::refill_pools`] may have something to start.
    pub(crate) async fn pools_changed(&self) {
        self.0.pools.changed().await;
    }

    /// Exports metrics until the future is dropped.
    pub(crate) async fn export_metrics(&self, exporter: Exporter, config: &Config) -> Infallible {
        let (engine, config) = (self.clone(), config.clone());
        let cluster = self.0.local.cluster.cluster_id.to_string();
        let party = format!("node-{}", config.index);
        let fill =
            move |scrape: &mut Scrape| engine.0.reporter.report(&config, engine.seals(), scrape);
        exporter.run(cluster, party, Box::new(fill)).await
    }

    /// Checks liveness by going through the same locks and store writer as a call. Returns false
    /// only if the writer is gone: a full disk, a wrong clock or a lost coordinator is no reason to
    /// restart.
    pub(crate) async fn answers(self) -> bool {
        drop(self.0.status.status());
        let pending = self.0.state.commit(&self.0.state.lock(), Vec::new());
        pending.answered().await
    }

    /// Flushes pending writes and closes the store, leaving it as a single file. The node does
    /// nothing afterwards.
    pub async fn close(&self) {
        self.0.audit.recorder().close().await;
        self.0.state.store().close().await;
    }
}
