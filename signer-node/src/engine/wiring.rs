//! Builds the components, each from the ones below it.

use parking_lot::RwLock;
use std::path::PathBuf;
use std::sync::Arc;

use quorate_host::evidence_files::EvidenceFiles;

use crate::config::Config;
use crate::engine::announcements::Announcements;
use crate::engine::audit::AuditLog;
use crate::engine::audit::imported::left_entries_folder;
use crate::engine::backup::source::BackupSource;
use crate::engine::ceremonies::dkg::KeyGenerator;
use crate::engine::ceremonies::reshare::Resharer;
use crate::engine::ceremonies::restore::RestoreConfirmation;
use crate::engine::ceremonies::session::SessionRunner;
use crate::engine::clock::ClockSettlements;
use crate::engine::clone_detection::CloneDetector;
use crate::engine::dialer::Dialer;
use crate::engine::evidence::EvidenceLog;
use crate::engine::export::{ExportConsents, ShareExporter};
use crate::engine::governance::GovernanceService;
use crate::engine::governance::replication::Replication;
use crate::engine::host::HostSubmissions;
use crate::engine::idempotency::IdempotencySync;
use crate::engine::identity::NodeIdentity;
use crate::engine::inbox::folder;
use crate::engine::metrics::MetricsReporter;
use crate::engine::metrics::calls::CallMetrics;
use crate::engine::pairs::Pairs;
use crate::engine::peers::Peers;
use crate::engine::pools::Pools;
use crate::engine::recovery::Recovery;
use crate::engine::reservations::Reservations;
use crate::engine::revert::RevertGuard;
use crate::engine::shared::{LockedState, SharedState};
use crate::engine::signing::batch::BatchSigner;
use crate::engine::signing::ecdsa::EcdsaSigner;
use crate::engine::signing::frost::FrostSigner;
use crate::engine::signing::preprocessing::Preprocessor;
use crate::engine::startup::{Loaded, OpenError, load};
use crate::engine::status::StatusReporter;
use crate::engine::time::{HostTime, TimeSource};
use crate::seal::Watch;

/// The components that calls, peer messages and ticks are dispatched to.
pub(super) struct Components {
    pub(super) local: Arc<NodeIdentity>,
    pub(super) seals: Watch,
    pub(super) metrics: Arc<CallMetrics>,
    pub(super) audit: Arc<AuditLog>,
    pub(super) peers: Arc<Peers>,
    pub(super) pools: Arc<Pools>,
    pub(super) evidence: Arc<EvidenceLog>,
    pub(super) pairs: Arc<Pairs>,
    pub(super) status: Arc<StatusReporter>,
    pub(super) reporter: Arc<MetricsReporter>,
    pub(super) revert: Arc<RevertGuard>,
    pub(super) dialer: Arc<Dialer>,
    pub(super) announcements: Arc<Announcements>,
    pub(super) reservations: Arc<Reservations>,
    pub(super) idempotency: Arc<IdempotencySync>,
    pub(super) governance: Arc<GovernanceService>,
    pub(super) replication: Arc<Replication>,
    pub(super) recovery: Arc<Recovery>,
    pub(super) submissions: Arc<HostSubmissions>,
    pub(super) settlements: Arc<ClockSettlements>,
    pub(super) frost: Arc<FrostSigner>,
    pub(super) ecdsa: Arc<EcdsaSigner>,
    pub(super) signer: Arc<BatchSigner>,
    pub(super) preprocessor: Arc<Preprocessor>,
    pub(super) sessions: Arc<SessionRunner>,
    pub(super) key_generator: Arc<KeyGenerator>,
    pub(super) resharer: Arc<Resharer>,
    pub(super) exporter: Arc<ShareExporter>,
    pub(super) restorer: Arc<RestoreConfirmation>,
    pub(super) backup_source: Option<Arc<BackupSource>>,
    pub(super) store_path: PathBuf,
    /// Declared last, here and in every component, so that the audit log is released before the
    /// store.
    pub(super) state: Arc<SharedState>,
}

impl Components {
    pub(super) fn open(config: &Config, source: TimeSource) -> Result<Self, OpenError> {
        let Loaded {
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
        } = load(config, &source)?;

        let limits = Arc::new(config.limits.clone());
        let consents = ExportConsents {
            operators: config.export_operators.clone(),
            folder: config.export_consents.clone(),
        };

        let metrics = Arc::new(CallMetrics::default());
        let time = HostTime::new(source, &local);
        let audit =
            AuditLog::new(recorder, store.position(), left_entries_folder(&config.store), &local);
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

        let revert = RevertGuard::new(&local, &time, &audit, &peers, &state);
        let dialer = Dialer::new(&local, &peers, &pools, &pairs, &revert, &state);
        let announcements = Announcements::new(&local, &limits, &audit, &state);
        let reservations = Reservations::new(&local, &limits, &audit, &announcements, &state);
        let idempotency = IdempotencySync::new(&local, &peers, &dialer, &state);
        let governance = GovernanceService::new(&local, &audit, &status, &idempotency, &state);
        let replication =
            Replication::new(&config.store, &local, &time, &peers, &dialer, &governance, &state);
        let recovery = Recovery::new(
            folder(&config.store),
            &local,
            &peers,
            &dialer,
            &governance,
            &revert,
            &state,
        );
        let submissions =
            HostSubmissions::new(folder(&config.store), &local, &governance, &replication, &state);
        let settlements = ClockSettlements::new(folder(&config.store), &local, &audit, &state);

        let frost = FrostSigner::new(&local, &limits, &time, &audit, &state);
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
        let backup_source = BackupSource::new(config, exchange, &local, &audit, &reporter, &state);

        Ok(Self {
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
            revert,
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
            backup_source,
            store_path: config.store.clone(),
            state,
        })
    }
}
