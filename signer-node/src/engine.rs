//! What the node does with what a coordinator asks.
//!
//! Every call is decided here from this node's own state: its policy, its clock, its ledger, its keys. Nothing that the
//! coordinator claims is believed unless a person, an initiator or another node signed it. A call is a short step under
//! one lock, then, where something must survive a crash, a durable write, and only then an answer.

mod announce;
mod authority;
pub mod backup;
mod catch_up;
mod checks;
pub mod clock;
mod dkg;
mod ecdsa;
mod evidence;
pub mod export;
mod freeze;
mod governance;
mod handing_on;
pub mod host;
mod image;
mod inherit;
mod intents;
mod keepers;
pub(crate) mod keys;
pub(crate) mod ledger;
mod links;
mod load;
mod metrics;
pub(crate) mod names;
mod open;
mod pairs;
mod policy;
mod pools;
mod prepare;
mod reading;
mod record;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod records;
mod reshare;
pub mod retained;
mod retire;
mod session;
pub(crate) mod sharings;
mod sign;
mod snapshot;
mod status;
mod tunnels;
mod versions;
mod vouch;
mod watchdog;

pub use load::OpenError;
pub use status::SOFTWARE;

use core::fmt;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};

use quorate_core::id::{NodeId, PartyIndex};
use quorate_core::identity::IdentityKey;
use quorate_core::roster::Roster;
use quorate_policy::cluster::ClusterFile;
use quorate_policy::records::{Origin, Role};
use quorate_proto::channel::nested::TunnelIdentity;
use quorate_proto::evidence_files::EvidenceFiles;
use quorate_proto::link::hello_digest;
use quorate_proto::v1::{CoordinatorFrame, NodeFrame, coordinator_frame, node_frame};
use quorate_proto::versions::{GREETING, Versions};

use crate::clock::{Clock, ClockFault, Reading, Witnesses};
use crate::config::Limits;
use crate::failure::Refusal;
use crate::seal::Vault;
use crate::store::{Change, Pending, Store};

/// The version of frames that every build speaks.
pub const FRAME_VERSION: u32 = GREETING;

/// Where the time comes from: the system, or a test.
pub type TimeSource = Arc<dyn Fn() -> Result<Reading, ClockFault> + Send + Sync>;

/// Who this node is; never changes while it runs.
pub(crate) struct Who {
    pub(crate) cluster: ClusterFile,
    pub(crate) roster: Roster,
    pub(crate) node: NodeId,
    pub(crate) index: PartyIndex,
    pub(crate) identity: Arc<IdentityKey>,
    pub(crate) tunnel: TunnelIdentity,
    /// Fresh at every start; commitments of another start are dead.
    pub(crate) boot: [u8; 16],
}

/// What changes.
pub(crate) struct State {
    clock: Clock,
    image: image::Image,
    policies: authority::Authority,
    heard: handing_on::Heard,
    copying: names::Copying,
    intents: intents::Intents,
    ledger: ledger::Ledger,
    /// The nodes of the cluster file, and those that keep the limits, since each change of them.
    nodes: keepers::Nodes,
    keepers: quorate_policy::keepers::Keepers,
    /// Active shares of the highest certified sharings, to sign with.
    keys: BTreeMap<[u8; 32], Arc<keys::Key>>,
    /// Every key that is known here, with or without a share.
    sharings: sharings::Sharings,
    /// Who changes a key waits for its turn.
    turns: BTreeMap<[u8; 32], Arc<tokio::sync::Mutex<()>>>,
    ceremonies: dkg::Ceremonies,
    last_order: reshare::LastOrder,
    /// That the store came out of a backup.
    origin: Option<sharings::Origin>,
    /// Nodes that are lost for good, by the word of whoever restored this store.
    lost: std::collections::BTreeSet<NodeId>,
    /// What peers' attestations must answer; fresh at every start.
    challenge: [u8; 32],
    /// Pool entries that are spent, until that is on disk.
    spent: std::collections::BTreeSet<[u8; 32]>,
    /// What transactions say that need many signatures.
    decoded: quorate_policy::transaction::Memory,
}

struct Inner {
    who: Who,
    /// The certificate of the outer channel, to say when it ends.
    certificate: std::path::PathBuf,
    limits: Limits,
    /// The name and the public key whose import this node's operator has allowed; empty for none.
    import: String,
    /// Who lets a share out of this node.
    export: export::Consents,
    /// Before the store, so that the log is free by the time the store is.
    recorder: quorate_service::record::Recorder,
    store: Store,
    /// Where this node's own operator hands in records.
    orders: std::path::PathBuf,
    /// Where commands leave entries for the audit log.
    left_entries: std::path::PathBuf,
    /// What convicts other nodes.
    evidence: EvidenceFiles,
    vault: Arc<Vault>,
    seals: crate::seal::Watch,
    /// Where a failed check is noted if the store takes nothing.
    stops: pairs::Stops,
    time: TimeSource,
    // Locked in this order: state, pairs, pools, tunnels, witnesses.
    state: Mutex<State>,
    pairs: RwLock<pairs::Pairs>,
    pools: Mutex<pools::Pools>,
    tunnels: Mutex<tunnels::Tunnels>,
    /// The times that other nodes have said.
    witnesses: Mutex<Witnesses>,
    /// Held while a policy or an order is judged and stored.
    governance: tokio::sync::Mutex<()>,
    /// Held by whoever is next to start a key generation, and by whoever is next to start a reshare.
    starting: [tokio::sync::Mutex<()>; 2],
    /// Held while a key and its pair setups become active.
    activation: tokio::sync::Mutex<()>,
    /// Held while requests that are over leave the ledger.
    putting_away: tokio::sync::Mutex<()>,
    outboxes: Mutex<links::Outboxes>,
    figures: metrics::Figures,
}

/// A signer node without its connection; cheap to clone.
#[derive(Clone)]
pub struct Engine(Arc<Inner>);

impl fmt::Debug for Engine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Engine").field("node", &self.0.who.node).finish_non_exhaustive()
    }
}

impl Engine {
    /// This node's id.
    #[must_use]
    pub fn node(&self) -> NodeId {
        self.0.who.node
    }

    /// Identifies this start of the node; 16 random bytes.
    #[must_use]
    pub fn boot(&self) -> [u8; 16] {
        self.0.who.boot
    }

    /// This node's party index.
    #[must_use]
    pub fn index(&self) -> PartyIndex {
        self.0.who.index
    }

    /// The cluster this node belongs to.
    #[must_use]
    pub fn cluster(&self) -> &ClusterFile {
        &self.0.who.cluster
    }

    /// Proves to a coordinator which node dialled: 64 bytes over the coordinator's fresh nonce.
    #[must_use]
    pub fn prove(&self, nonce: &[u8; 32]) -> [u8; 64] {
        let who = &self.0.who;
        who.identity.sign(&hello_digest(
            who.cluster.cluster_id.as_str(),
            who.node.as_bytes(),
            &who.boot,
            nonce,
        ))
    }

    /// Works on one frame; the answer, if it has one, carries the call's number and version.
    pub async fn call(&self, frame: CoordinatorFrame) -> Option<NodeFrame> {
        self.call_over(0, frame).await
    }

    /// As [`Self::call`], for a frame that came over this link.
    pub async fn call_over(&self, link: u32, frame: CoordinatorFrame) -> Option<NodeFrame> {
        let (call_id, asked) = (frame.call_id, frame.version);
        let spoken = Versions::OURS.include(asked);
        let begun = metrics::Call::begin(frame.body.as_ref());
        let called = record::Called::of(frame.body.as_ref());
        let outcome = match frame.body {
            _ if !spoken => Err(Refusal::version(asked)),
            Some(body) => self.dispatch(link, body).await,
            None => Err(Refusal::malformed("a frame without a body")),
        };
        self.0.figures.end_call(begun, outcome.as_ref().err());
        let body = match outcome {
            Ok(body) => body,
            Err(refusal) => {
                tracing::info!(call_id, code = ?refusal.code(), reason = ?refusal.to_string(), "call refused");
                self.note_refusal(&called, &refusal);
                Some(node_frame::Body::Failure(refusal.into()))
            }
        };
        body.filter(|_| call_id != 0).map(|body| NodeFrame {
            version: if spoken { asked } else { FRAME_VERSION },
            call_id,
            body: Some(body),
        })
    }

    async fn dispatch(
        &self,
        link: u32,
        body: coordinator_frame::Body,
    ) -> Result<Option<node_frame::Body>, Refusal> {
        use coordinator_frame::Body as Call;
        use node_frame::Body as Answer;
        // Boxed, or the task of every call would be as large as that of the largest one.
        Ok(Some(match body {
            Call::Announce(call) => Answer::Receipt(Box::pin(self.announce(&call)).await?),
            Call::Prepare(call) => Answer::Commitments(self.prepare(&call)?),
            Call::Sign(call) => Answer::Share(Box::pin(self.sign(&call)).await?),
            Call::StartDkg(call) => Answer::DkgProgress(Box::pin(self.start_dkg(call)).await?),
            Call::DkgCertificate(call) => Answer::DkgProgress(Box::pin(self.certify(call)).await?),
            Call::StartReshare(call) => {
                Answer::ReshareProgress(Box::pin(self.start_reshare(call)).await?)
            }
            Call::ImportMessage(call) => {
                self.on_import(&call)?;
                return Ok(None);
            }
            Call::StopReshare(call) => Answer::ReshareProgress(self.stop_reshare(&call)?),
            Call::Activate(call) => {
                Answer::ReshareProgress(Box::pin(self.activate_sharing(call)).await?)
            }
            Call::ChainQuery(call) => Answer::Chain(self.chain_of(&call)?),
            Call::Retire(call) => Answer::KeyState(Box::pin(self.retire(call)).await?),
            Call::AttestQuery(call) => Answer::Attestation(self.attest(&call)?),
            Call::CatchUp(call) => Answer::Status(Box::pin(self.catch_up(call)).await?),
            Call::InstallPolicy(call) => {
                Answer::PolicyState(Box::pin(self.install_policy(call, Origin::Coordinator)).await?)
            }
            Call::Order(call) => {
                Answer::FreezeState(Box::pin(self.order(call, Origin::Coordinator)).await?)
            }
            Call::StatusQuery(_) => Answer::Status(self.status()),
            Call::Withdraw(call) => {
                Box::pin(self.withdraw(&call)).await?;
                Answer::Status(self.status())
            }
            Call::Tunnel(frame) => {
                self.on_tunnel(link, &frame);
                return Ok(None);
            }
            Call::EcdsaOpen(call) => Answer::EcdsaRound1(Box::pin(self.ecdsa_open(&call)).await?),
            Call::EcdsaFinish(call) => {
                Answer::EcdsaRound2(Box::pin(self.ecdsa_finish(&call)).await?)
            }
            Call::EcdsaExplain(call) => Answer::EcdsaExplanation(self.ecdsa_explain(&call)?),
            Call::Evidence(call) => {
                self.take_evidence(&call);
                return Ok(None);
            }
            Call::Waive(call) => Answer::Waiver(Box::pin(self.waive(&call)).await?),
            Call::GiveBack(call) => Answer::Kept(Box::pin(self.give_back(&call)).await?),
            Call::RoomQuery(call) => Answer::Booked(self.booked(&call)?),
            Call::RecordsQuery(call) => Answer::Records(self.records_for(&call)?),
            Call::Records(call) => {
                Box::pin(self.take_records(&call, Role::Node)).await?;
                Answer::Status(self.status())
            }
            Call::FillPool(call) => Answer::PoolEntries(self.fill_pool(&call)?),
            Call::Export(call) => Answer::Exported(Box::pin(self.export(call)).await?),
            Call::Challenge(_) => return Err(Refusal::malformed("a challenge after the greeting")),
        }))
    }

    /// Stores the time, so that a restart cannot forget it. Call it every few seconds.
    ///
    /// # Errors
    /// [`Refusal`] with the reason the time is not believed or not stored.
    pub async fn tick(&self) -> Result<(), Refusal> {
        self.tend_record().await;
        self.settle_clock().await;
        let pending = {
            let mut state = self.state();
            let now = self.now(&mut state)?;
            self.leave_note(&mut state);
            state.intents.expire(now.certain_ms);
            state.ledger.compact(now.certain_ms, now.witnessed_ms);
            self.commit(&state, snapshot::outdated(now.witnessed_ms, state.policies.names_ms(now)))
        };
        pending.durable().await?;
        self.write_unwritten().await;
        self.write_orders().await?;
        self.take_from_host().await;
        {
            let _turn = self.0.governance.lock().await;
            self.retire_known().await?;
        }
        self.compare_records();
        self.copy_names().await?;
        self.put_away().await
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn commit(&self, state: &State, changes: Vec<Change>) -> Pending {
        self.0.store.commit(changes, state.clock.mark())
    }
}
