//! Reads a node's secrets for a backup, and restores them into a new store.
//!
//! A backup contains the node's identity and exchange keys and, for each key, the share and the
//! public record that activated it. It never contains nonces, pools or pair setups, which are
//! regenerated. Nor does it contain the ledger or announced intents: an old copy would roll them
//! back. The governance records are in a file of their own, and count only once somebody has
//! vouched for them.

pub mod records;
#[cfg(not(quorate_node_only))]
mod secrets_only;
pub mod source;
pub(crate) mod statement;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use quorate_audit::{AuditEntry, Kind};
use quorate_core::id::{NodeId, PartyIndex, RequestId};
use quorate_core::identity::{ExchangeKey, IdentityKey, IdentityPublic};
use quorate_core::keys::KeyShare;
use quorate_node_state::codec::Malformed;
use quorate_node_state::keyring::known_key::{DisableReason, KnownKey, position_of};
use quorate_node_state::keyring::record::{SharingRecord, append_sharing_record};
use quorate_policy::cluster::ClusterFile;

use crate::clock::ClockSample;
use crate::config::Config;
use crate::engine::audit::imported::leave_entry;
use crate::engine::key_store::load::load_keys;
use crate::engine::key_store::{seal_lineage, sealed_digest, share_label};
use crate::engine::startup::{OpenError, read_cluster};
use crate::init::{open_exchange, open_identity, seal_node};
use crate::seal::{self, Owner, SealError, Vault};
use crate::store::{Change, Contents, Store, StoreError};

#[cfg(not(quorate_node_only))]
pub use self::secrets_only::{export, restore, restore_at, restore_without};
pub use crate::engine::metrics::backups::note;

/// A key share and its metadata.
#[derive(Debug)]
pub struct Held {
    /// The operator's name for the key.
    pub name: String,
    /// The public record that made the share active, as the node stored it.
    pub history: Vec<u8>,
    /// The share. Secret.
    pub share: KeyShare,
}

/// The secrets of one node.
#[derive(Debug)]
pub struct Secrets {
    /// Identity key. Secret.
    pub identity: IdentityKey,
    /// Exchange key, to which other parties encrypt. Secret.
    pub exchange: ExchangeKey,
    /// One per key.
    pub keys: Vec<Held>,
}

/// Error of restoring a store.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreError {
    /// The history of a key is malformed or belongs to another key.
    #[error(
        "the backup's record of key {0} does not match its share; use the unmodified backup file"
    )]
    History(String),
    /// The backup's keys do not match this node's entry in the cluster file.
    #[error(
        "the backup is of another node than node {0} of the cluster file; restore it with that node's configuration"
    )]
    OtherNode(u16),
    /// The store could not be created.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The share of a key belongs to another node.
    #[error("the share of key {0} is not this node's; the files do not belong together")]
    OtherShare(String),
    /// A node declared lost is not another node of the cluster.
    #[error(
        "node {0} cannot be declared lost: it is the node being restored, or is not in the cluster file"
    )]
    NotLost(u16),
    /// A key appears twice.
    #[error("key {0} appears twice; pass only the newest backup of each key")]
    Twice(String),
}

impl From<StoreError> for RestoreError {
    fn from(error: StoreError) -> Self {
        Self::Open(error.into())
    }
}

impl From<SealError> for RestoreError {
    fn from(error: SealError) -> Self {
        Self::Open(error.into())
    }
}

fn read_secrets(config: &Config) -> Result<(Secrets, ClusterFile, Contents), OpenError> {
    let (cluster, node) = configured_node(config)?;
    let owner = Owner::new(cluster.cluster_id.as_str(), *node.as_bytes());
    let (contents, vault) = seal::look(config, &owner)?;
    let secrets = Secrets {
        identity: IdentityKey::from_seed(open_identity(&contents, &vault)?),
        exchange: open_exchange(&contents, &vault)?,
        keys: active(&contents, &vault)?,
    };
    audit_backup(&config.store, "read", &secrets);
    Ok((secrets, cluster, contents))
}

/// The active sharing of every key that this node has a share of.
pub(crate) fn active(contents: &Contents, vault: &Vault) -> Result<Vec<Held>, StoreError> {
    let (known, keys) = load_keys(contents, vault)?;
    let held = keys.into_iter().filter_map(|(key_id, key)| {
        let known = known.get(&key_id)?;
        // The share was loaded for this call, so there is no other reference.
        let share = Arc::into_inner(key).and_then(|key| Arc::into_inner(key.share))?;
        Some(Held { name: known.name.clone(), history: known.history(), share })
    });
    Ok(held.collect())
}

/// Reads the cluster file and finds the configured node in it.
pub(crate) fn configured_node(config: &Config) -> Result<(ClusterFile, NodeId), OpenError> {
    let (cluster, roster) = read_cluster(&config.cluster)?;
    let index = PartyIndex::new(config.index).ok();
    let node = index.and_then(|index| roster.node_id(index));
    let node = node.ok_or_else(|| OpenError::Cluster {
        path: config.cluster.display().to_string(),
        reason: format!("there is no node {}", config.index),
    })?;
    Ok((cluster, node))
}

fn create_store(
    config: &Config,
    secrets: &Secrets,
    lost: &BTreeSet<u16>,
    mut changes: Vec<Change>,
    now_ms: u64,
) -> Result<(), RestoreError> {
    let (cluster, node) = configured_node(config)?;
    let is_other = |number: &u16| *number != config.index && cluster.node(*number).is_some();
    if let Some(number) = lost.iter().find(|number| !is_other(number)) {
        return Err(RestoreError::NotLost(*number));
    }

    let entry = cluster.node(config.index);
    let is_node = |public: IdentityPublic| {
        entry.is_some_and(|entry| {
            entry.identity == *public.as_bytes() && entry.exchange == secrets.exchange.public()
        })
    };
    if !is_node(secrets.identity.public()) {
        return Err(RestoreError::OtherNode(config.index));
    }

    let owner = Owner::new(cluster.cluster_id.as_str(), *node.as_bytes());
    let (vault, wraps) = seal::create(config, owner)?;
    changes.extend(seal_node(&vault, &secrets.identity, &secrets.exchange)?);
    if !lost.is_empty() {
        let nodes = lost.iter().copied().collect();
        changes.push(append_sharing_record(&SharingRecord::Lost { nodes }));
    }
    changes.extend(restored_keys(&vault, &node, &secrets.keys, now_ms)?);

    Store::create_with(&config.store, &vault, &wraps, &changes)?;
    audit_backup(&config.store, "restored", secrets);
    Ok(())
}

/// Builds the rows of all keys of a backup, and records the restore even if there are none.
pub(crate) fn restored_keys(
    vault: &Vault,
    node: &NodeId,
    keys: &[Held],
    now_ms: u64,
) -> Result<Vec<Change>, RestoreError> {
    if keys.is_empty() {
        // `Blind` marks earlier requests as unknown. Even without keys, the node may have committed
        // not to sign requests for a key that it joins later.
        return Ok(vec![append_sharing_record(&SharingRecord::Blind { before_ms: now_ms })]);
    }

    let mut changes = Vec::new();
    let mut seen = BTreeSet::new();
    for held in keys {
        if !seen.insert(held.share.public().key_id()) {
            return Err(RestoreError::Twice(held.name.clone()));
        }
        changes.extend(restored(vault, node, held, now_ms)?);
    }
    Ok(changes)
}

/// Builds the rows of one key as the node would have written them, plus a marker that it was
/// restored.
pub(crate) fn restored(
    vault: &Vault,
    node: &NodeId,
    held: &Held,
    at_ms: u64,
) -> Result<Vec<Change>, RestoreError> {
    let public = held.share.public();
    if public.node(held.share.index()) != Some(*node) {
        return Err(RestoreError::OtherShare(held.name.clone()));
    }
    let history = || RestoreError::History(held.name.clone());
    let known = KnownKey::decode_history(&held.history, node).map_err(|_: Malformed| history())?;
    if known.lineage.active() != public || !known.lineage.holds_active() || known.name != held.name
    {
        return Err(history());
    }

    let key = public.key_id();
    let position = position_of(public);
    let label = share_label(key, position);
    let share = vault.seal_share(&label, &held.share)?;
    let (lineage, digest) = seal_lineage(vault, &known.lineage)?;
    let active = SharingRecord::Active {
        key,
        position,
        at_ms: known.active_since.as_ms(),
        sealed: sealed_digest(&share),
        lineage: digest,
    };

    let restore_marker = SharingRecord::Restored { key, position, at_ms };
    let at_ms = known.active_since.as_ms();
    // A backup says why a key is disabled, but lacks the order or certificates behind that.
    let statements = Vec::new();
    let stopped = known.stopped.map(|stop| match stop {
        DisableReason::Retired => SharingRecord::Retired { key, at_ms, statements },
        DisableReason::Exported => {
            let request = RequestId::from_bytes([0; 32]);
            SharingRecord::Exported { key, request, at_ms, statements }
        }
        DisableReason::Conflict => {
            SharingRecord::Conflict { key, at_ms, one: Vec::new(), other: Vec::new() }
        }
    });

    let mut changes = vec![
        lineage,
        Change::Seal { label, record: share },
        known.known_row(digest),
        append_sharing_record(&active),
        append_sharing_record(&restore_marker),
    ];
    changes.extend(stopped.iter().map(append_sharing_record));
    Ok(changes)
}

/// Queues an audit entry for a backup or restore. This is best effort, because a read-only store
/// can be backed up.
fn audit_backup(store: &Path, event: &str, secrets: &Secrets) {
    let now_ms = ClockSample::take(ClockSample::kernel_boot()).map_or(0, |reading| reading.wall_ms);
    let keys = secrets.keys.iter().map(|held| held.name.as_str());
    let entry = AuditEntry::new(Kind::BACKUP, now_ms)
        .with("event", event)
        .with("keys", keys.collect::<Vec<_>>());
    if let Err(error) = leave_entry(store, &entry) {
        tracing::warn!(%error, "failed to record this backup in the node's audit log");
    }
}
