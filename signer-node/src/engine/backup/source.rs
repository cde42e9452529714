//! A running node's shares and governance records, as the automatic backup reads them.
//!
//! The backup's thread only reads the state, and holds no lock while it writes. No ceremony waits
//! for it.

use core::fmt;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Instant;

use quorate_audit::Kind;
use quorate_core::id::KeyId;
use quorate_core::identity::{ExchangeKey, IdentityKey};
use quorate_core::keys::KeyShare;
use quorate_node_state::keyring::known_key::{DisableReason, position_of};
use quorate_policy::cluster::ClusterFile;
use quorate_policy::document::PolicyHash;
use quorate_policy::records::Moment;
use quorate_proto::v1;

use super::records::records_file;
use crate::config::Config;
use crate::config::backup::BackupSettings;
use crate::engine::audit::AuditLog;
use crate::engine::identity::NodeIdentity;
use crate::engine::metrics::MetricsReporter;
use crate::engine::metrics::backups::note_positions;
use crate::engine::shared::SharedState;

/// The properties of a share whose change needs a new backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareVersion {
    pub(super) position: (u32, u32),
    /// A restore must not make a retired or exported key usable again.
    stopped: Option<DisableReason>,
}

/// Share versions by key id.
pub type ShareVersions = BTreeMap<KeyId, ShareVersion>;

/// The digest of the governance records, and the policy in force among them.
pub type RecordsVersion = ([u8; 32], PolicyHash);

/// The backups that were found intact or written since the latest check of the folder began.
#[derive(Clone, Debug, Default)]
pub(super) struct VerifiedBackups {
    pub(super) shares: ShareVersions,
    pub(super) policy: Option<PolicyHash>,
    pub(super) checked: Option<Instant>,
    pub(super) is_beside_store: bool,
}

/// The contents of one backup file, before encryption.
#[derive(Debug)]
pub struct ShareSnapshot {
    /// The operator's name for the key.
    pub name: String,
    /// The epoch and attempt of the sharing.
    pub position: (u32, u32),
    /// The key's public history.
    pub history: Vec<u8>,
    /// Weak, so that a hanging volume does not keep a replaced share in memory.
    pub share: Weak<KeyShare>,
}

/// The automatic backup's access to a running node.
pub struct BackupSource {
    settings: BackupSettings,
    store: PathBuf,
    exchange: ExchangeKey,
    verified: Mutex<VerifiedBackups>,
    local: Arc<NodeIdentity>,
    audit: Arc<AuditLog>,
    reporter: Arc<MetricsReporter>,
    state: Arc<SharedState>,
}

impl fmt::Debug for BackupSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BackupSource").field("settings", &self.settings).finish_non_exhaustive()
    }
}

impl BackupSource {
    /// Returns `None` unless an automatic backup is configured.
    pub(crate) fn new(
        config: &Config,
        exchange: Option<ExchangeKey>,
        local: &Arc<NodeIdentity>,
        audit: &Arc<AuditLog>,
        reporter: &Arc<MetricsReporter>,
        state: &Arc<SharedState>,
    ) -> Option<Arc<Self>> {
        Some(Arc::new(Self {
            settings: config.backup.clone()?,
            store: config.store.clone(),
            exchange: exchange?,
            verified: Mutex::default(),
            local: Arc::clone(local),
            audit: Arc::clone(audit),
            reporter: Arc::clone(reporter),
            state: Arc::clone(state),
        }))
    }

    /// The folder and the recovery keys.
    #[must_use]
    pub const fn settings(&self) -> &BackupSettings {
        &self.settings
    }

    /// The cluster, and this node's index in it.
    #[must_use]
    pub fn node(&self) -> (&ClusterFile, u16) {
        (&self.local.cluster, self.local.index.get())
    }

    /// The node's own keys. Secret.
    #[must_use]
    pub fn node_keys(&self) -> (&IdentityKey, &ExchangeKey) {
        (self.local.identity.as_ref(), &self.exchange)
    }

    /// Lists the shares to back up. A restored share is left out until its peers confirm it: it may
    /// be outdated, and its new file would hide better ones.
    #[must_use]
    pub fn share_versions(&self) -> ShareVersions {
        let state = self.state.lock();
        let mut versions = ShareVersions::new();
        for (key, known) in state.keyring.iter() {
            if !known.unconfirmed && state.keyring.share(key).is_some() {
                let position = position_of(known.lineage.active());
                versions.insert(*key, ShareVersion { position, stopped: known.stopped });
            }
        }
        versions
    }

    /// Returns the active share of a key, if this node has one.
    #[must_use]
    pub fn share(&self, key: &KeyId) -> Option<ShareSnapshot> {
        let state = self.state.lock();
        let known = state.keyring.get(key)?.clone();
        let share = Arc::downgrade(&state.keyring.share(key)?.share);
        drop(state);

        let position = position_of(known.lineage.active());
        let history = known.history();
        Some(ShareSnapshot { name: known.name, position, history, share })
    }

    /// Returns the version and the contents of the records file, unless the version is `saved`.
    /// There is no file without a trusted clock and a policy for which somebody has vouched.
    #[must_use]
    pub fn changed_records(
        &self,
        saved: Option<RecordsVersion>,
    ) -> Option<(RecordsVersion, v1::Records)> {
        let mut state = self.state.lock();
        let now = state.now().ok()?;
        let policy = *state.governance.active(&now).ok()?.hash();
        let book = state.governance.shared();
        drop(state);

        let now = Moment::from(now);
        let version = (book.digest(&now), policy);
        let identity = self.local.identity.as_ref();
        if saved == Some(version) {
            return None;
        }
        let (cluster, node) = self.node();
        Some((version, records_file(&book, &now, cluster, node, identity)))
    }

    /// Records in the audit log that a share has left the store.
    pub fn note_written(&self, key: &KeyId, position: (u32, u32)) {
        self.audit.note_key(Kind::BACKUP, "read", key, Some(position));
    }

    /// Records for the metrics that the folder has these shares.
    pub fn note_saved(&self, versions: &ShareVersions) {
        let positions = versions.iter().map(|(key, version)| (*key, version.position));
        let now = self.state.lock().last_wall_time();
        if let Err(error) = note_positions(&self.store, positions, now) {
            tracing::warn!(%error, "failed to record a backup for the metrics; check the store's disk");
        }
    }

    /// Records for the backup statement all that the folder is known to have. `checked` is the
    /// start of the latest check of the whole folder.
    pub fn set_verified(
        &self,
        shares: ShareVersions,
        policy: Option<PolicyHash>,
        checked: Instant,
    ) {
        let device = |path: &Path| path.metadata().ok().map(|metadata| metadata.dev());
        let is_beside_store = device(&self.settings.folder) == device(&self.store);
        let verified = VerifiedBackups { shares, policy, checked: Some(checked), is_beside_store };
        *self.verified.lock() = verified;
    }

    pub(super) fn verified(&self) -> VerifiedBackups {
        self.verified.lock().clone()
    }

    /// Sets the metric `backup_pending`.
    pub fn set_pending(&self, is_pending: bool) {
        self.reporter.set_backup_pending(is_pending);
    }

    /// Logs a failed attempt.
    pub fn log_failure(&self, error: &dyn fmt::Display) {
        let folder = self.settings.folder.display();
        tracing::error!(%error, %folder, "alert: the automatic backup failed; check backup.folder and its volume");
    }
}
