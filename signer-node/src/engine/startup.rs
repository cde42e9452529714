//! Rebuilds the node's state from the store. Any inconsistency prevents the start.

use std::path::Path;
use std::sync::Arc;

use quorate_core::id::PartyIndex;
use quorate_core::identity::{ExchangeKey, IdentityKey, IdentityPublic};
use quorate_core::roster::{Member, Roster};
use quorate_node_state::State;
use quorate_node_state::identity::LocalNode;
use quorate_node_state::keyring::Keyring;
use quorate_node_state::load::{CatchUpRows, load_state, resume_catch_up, resume_history};
use quorate_node_state::rows::RowError;
use quorate_node_state::time::{WallTime, WitnessedTime};
use quorate_policy::cluster::ClusterFile;
use quorate_service::record::Recorder;
use quorate_tls::nested::TunnelIdentity;

use crate::clock::{Clock, ClockCheckpoint, ClockFault};
use crate::config::Config;
use crate::engine::active_share::ActiveShare;
use crate::engine::audit::open_recorder;
use crate::engine::ceremony_table::CeremonyTable;
use crate::engine::ceremony_table::load::load_ceremonies;
use crate::engine::clone_detection::{SnapshotDetector, check_confirmations};
use crate::engine::identity::NodeIdentity;
use crate::engine::key_store::load::{load_backup_origin, load_keys, load_lost_nodes};
use crate::engine::pairs::failure_file::FailureFile;
use crate::engine::pairs::load::{forget_pairs, restore_pairs};
use crate::engine::pairs::table::PairTable;
use crate::engine::time::TimeSource;
use crate::init::{open_exchange, open_identity};
use crate::seal::{self, Owner, SealError, Vault, random};
use crate::store::{Change, Contents, Store, StoreError, writer_stopped};

/// Error of starting a node.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The clock cannot be read.
    #[error(transparent)]
    Clock(#[from] ClockFault),
    /// The cluster file is unreadable, or does not name this node.
    #[error("{path}: {reason}")]
    Cluster {
        /// The file.
        path: String,
        /// A description of the problem.
        reason: String,
    },
    /// The store is damaged, locked, or belongs to another owner.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The audit log was modified or truncated, or cannot be written.
    #[error(transparent)]
    Record(#[from] quorate_service::record::OpenError),
}

impl From<SealError> for OpenError {
    fn from(error: SealError) -> Self {
        Self::Store(error.into())
    }
}

impl From<RowError> for OpenError {
    fn from(error: RowError) -> Self {
        Self::Store(error.into())
    }
}

/// The node's components, as restored from its store and audit log.
pub(crate) struct Loaded {
    pub(crate) local: Arc<NodeIdentity>,
    pub(crate) tunnel: TunnelIdentity,
    /// Opened only for the automatic backup.
    pub(crate) exchange: Option<ExchangeKey>,
    pub(crate) recorder: Recorder,
    pub(crate) store: Store,
    pub(crate) vault: Arc<Vault>,
    pub(crate) seals: seal::Watch,
    pub(crate) clock: Clock,
    pub(crate) detector: SnapshotDetector,
    pub(crate) state: State<ActiveShare>,
    pub(crate) ceremonies: CeremonyTable,
    pub(crate) pair_table: PairTable,
    pub(crate) failure_file: FailureFile,
}

/// Opens the store and the audit log, and rebuilds the state.
pub(crate) fn load(config: &Config, time: &TimeSource) -> Result<Loaded, OpenError> {
    let (cluster, roster) = read_cluster(&config.cluster)?;
    let refuse =
        |reason: String| OpenError::Cluster { path: config.cluster.display().to_string(), reason };
    let index = PartyIndex::new(config.index).map_err(|error| refuse(error.to_string()))?;
    let node = roster.node_id(index).ok_or_else(|| refuse(format!("there is no node {index}")))?;
    check_confirmations(&config.snapshots, &cluster).map_err(refuse)?;

    let owner = Owner::new(cluster.cluster_id.as_str(), *node.as_bytes());
    let ((store, contents, vault), seals) = seal::start(config, &owner)?;
    let seed = open_identity(&contents, &vault)?;
    let tunnel = TunnelIdentity::from_seed(&seed).map_err(|error| refuse(error.to_string()))?;
    let identity = IdentityKey::from_seed(seed);
    if identity.public().node_id() != node {
        return Err(refuse(format!("node {index} has another identity than this store")));
    }
    let exchange = config.backup.as_ref().map(|_| open_exchange(&contents, &vault)).transpose()?;

    let mut boot = [0; 16];
    random(&mut boot)?;
    let mut challenge = [0; 32];
    random(&mut challenge)?;
    let public = Arc::new(LocalNode { cluster, roster, node, index });
    let local = Arc::new(NodeIdentity { public, identity: Arc::new(identity), boot });

    let clock = Clock::resume(config.clock, contents.mark, time()?);
    let checkpoint = clock.mark();
    let detector = SnapshotDetector::new(&config.snapshots)?;
    let keyring = load_keyring(&local, &contents, &vault, challenge)?;
    let ceremonies = load_ceremonies(&contents)?;

    let witnessed_time = WitnessedTime::from_ms(checkpoint.witnessed_ms);
    let wall_time = WallTime::from_ms(checkpoint.wall_ms);
    let disk = Arc::new(store.clone());
    let (mut state, mut first_rows) =
        load_state(&local.public, &contents, keyring, disk, witnessed_time)?;
    first_rows.extend(resume_catch_up(&mut state, &local.cluster, &contents, wall_time)?);
    first_rows.extend(resume_history(&mut state.requests, &contents)?);
    let revert = CatchUpRows::read(&contents)?.revert;
    if revert.is_some() {
        first_rows.extend(forget_pairs(&contents));
    }
    write_first(&store, first_rows, checkpoint)?;

    let (pair_table, failure_file) =
        restore_pairs(&local, &contents, &vault, &config.store, revert.is_some())?;
    let recorder = open_recorder(config, &local, time, revert)?;
    Ok(Loaded {
        local,
        tunnel,
        exchange,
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
    })
}

/// Opens the keys and shares. Peers must answer `challenge` to confirm a restored share.
pub(crate) fn load_keyring(
    local: &Arc<NodeIdentity>,
    contents: &Contents,
    vault: &Vault,
    challenge: [u8; 32],
) -> Result<Keyring<ActiveShare>, StoreError> {
    let origin = load_backup_origin(contents)?;
    let lost =
        load_lost_nodes(contents)?.into_iter().filter_map(|number| PartyIndex::new(number).ok());
    let lost = lost.filter_map(|index| local.roster.node_id(index)).collect();
    let (keys, shares) = load_keys(contents, vault)?;
    Ok(Keyring::new(Arc::clone(&local.public), keys, shares, origin, lost, challenge))
}

/// Writes the rows that must precede all others of this start. Otherwise a later start would
/// mistake the store for a new one.
fn write_first(
    store: &Store,
    changes: Vec<Change>,
    checkpoint: ClockCheckpoint,
) -> Result<(), StoreError> {
    if changes.is_empty() {
        return Ok(());
    }
    let pending = store.commit(changes, checkpoint);
    // The caller may be a task of the runtime, which must not block on a channel.
    let written =
        std::thread::scope(|scope| scope.spawn(|| pending.durable_blocking().map(|_| ())).join());
    written.unwrap_or_else(|_| Err(writer_stopped()))
}

pub(crate) fn read_cluster(path: &Path) -> Result<(ClusterFile, Roster), OpenError> {
    let refuse = |reason: String| OpenError::Cluster { path: path.display().to_string(), reason };
    let text =
        quorate_host::settings::read_text(path).map_err(|problem| refuse(problem.message))?;
    let cluster = ClusterFile::parse(text.as_bytes()).map_err(|error| refuse(error.to_string()))?;

    let members = cluster.nodes.iter().map(|entry| {
        let index = PartyIndex::new(entry.index).map_err(|error| refuse(error.to_string()))?;
        let identity = IdentityPublic::from_bytes(&entry.identity)
            .map_err(|error| refuse(error.to_string()))?;
        Ok(Member { index, identity, exchange: entry.exchange })
    });
    let members = members.collect::<Result<Vec<_>, OpenError>>()?;
    let roster = Roster::new(members).map_err(|error| refuse(error.to_string()))?;
    Ok((cluster, roster))
}
