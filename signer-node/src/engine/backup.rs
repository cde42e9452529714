//! Taking a node's secrets out of its store for a backup, and putting restored ones into a new store.
//!
//! What travels: the node's two keys, and per key the share with the public record that made it active. What never does:
//! nonces, pools and pair setups, which are made anew; the ledger, the announced intents and the policy, which an old copy
//! would roll back and which come from peers and people.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use quorate_audit::{Entry, Kind};
use quorate_core::id::{NodeId, PartyIndex};
use quorate_core::identity::{ExchangeKey, IdentityKey, IdentityPublic};
use quorate_core::keys::KeyShare;
use quorate_policy::cluster::ClusterFile;

use crate::clock::Reading;
use crate::codec::Malformed;
use crate::config::Config;
use crate::engine::audit::imported::leave_entry;
use crate::engine::key_store::load::load_keys;
use crate::engine::key_store::{seal_lineage, sealed_digest, share_label};
use crate::engine::startup::{OpenError, read_cluster};
use crate::engine::state::keyring::known_key::{DisableReason, KnownKey, place_of};
use crate::engine::state::keyring::record::{SharingRecord, append_sharing_record};
use crate::init::{open_exchange, open_identity, seal_node};
use crate::seal::{self, Owner, SealError, Vault};
use crate::store::{Change, Contents, Store, StoreError};

pub use crate::engine::metrics::backups::note;

/// A share, with what else a node keeps about its key.
#[derive(Debug)]
pub struct Held {
    /// What the operator called the key.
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
    /// Export key. Secret.
    pub exchange: ExchangeKey,
    /// One per key.
    pub keys: Vec<Held>,
}

/// Why a restored store was not made.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreError {
    /// The history of a key does not decode, or is another key's.
    #[error(
        "the record of key {0} in the backup is not one of this share; use the file as it was written"
    )]
    History(String),
    /// The keys are not those that the cluster file has for this node.
    #[error(
        "the backup is of another node than node {0} of the cluster file; restore it with that node's configuration"
    )]
    OtherNode(u16),
    /// The store was not made.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The share of a key belongs to another node.
    #[error("the share of key {0} is not this node's; the files do not belong together")]
    OtherShare(String),
    /// A node is said to be lost that is none of the others.
    #[error(
        "node {0} cannot be lost: it is the one that is restored, or the cluster file has no such node"
    )]
    NotLost(u16),
    /// The same key twice.
    #[error("key {0} is there twice; give one backup per key, the newest")]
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

/// Reads the secrets of a node from its sealed store. The node may be running; the store is not changed, and the node's audit log is told.
///
/// # Errors
/// [`OpenError`]: the cluster file, the secret that unlocks the store, or the store is not in order.
pub fn export(config: &Config) -> Result<Secrets, OpenError> {
    let (cluster, node) = place(config)?;
    let owner = Owner::new(cluster.cluster_id.as_str(), *node.as_bytes());
    let (contents, vault) = seal::look(config, &owner)?;
    let secrets = Secrets {
        identity: IdentityKey::from_seed(open_identity(&contents, &vault)?),
        exchange: open_exchange(&contents, &vault)?,
        keys: active(&contents, &vault)?,
    };
    leave_backup(&config.store, "read", &secrets);
    Ok(secrets)
}

/// The active sharing of every key that this node has a share of.
fn active(contents: &Contents, vault: &Vault) -> Result<Vec<Held>, StoreError> {
    let (known, keys) = load_keys(contents, vault)?;
    let held = keys.into_iter().filter_map(|(key_id, key)| {
        let known = known.get(&key_id)?;
        // Nobody else has the share: it was read for this.
        let share = Arc::into_inner(key).and_then(|key| Arc::into_inner(key.share))?;
        Some(Held { name: known.name.clone(), history: known.history(), share })
    });
    Ok(held.collect())
}

/// The cluster, and which node of it the configuration is for.
pub(crate) fn place(config: &Config) -> Result<(ClusterFile, NodeId), OpenError> {
    let (cluster, roster) = read_cluster(&config.cluster)?;
    let index = PartyIndex::new(config.index).ok();
    let node = index.and_then(|index| roster.node_id(index));
    let node = node.ok_or_else(|| OpenError::Cluster {
        path: config.cluster.display().to_string(),
        reason: format!("there is no node {}", config.index),
    })?;
    Ok((cluster, node))
}

/// [`restore_at`] the time that the system tells.
///
/// # Errors
/// [`RestoreError`].
pub fn restore(config: &Config, secrets: &Secrets) -> Result<(), RestoreError> {
    let reading = Reading::take(Reading::kernel_boot()).map_err(OpenError::from)?;
    restore_at(config, secrets, reading.wall_ms)
}

/// Makes a new store at the place that the configuration names, with a data key of its own, and puts the secrets into it.
///
/// The node has no policy, no ledger and no setups then; it takes part in nothing before its peers have brought it up to
/// date. A store that exists is never touched.
///
/// `now_ms`, in unix milliseconds, is written down with every key: whatever was ordered up to then the node refuses, because
/// it may have begun it before. Take it from the clock that [`Engine::open`](super::Engine::open) is given afterwards.
///
/// # Errors
/// [`RestoreError`].
pub fn restore_at(config: &Config, secrets: &Secrets, now_ms: u64) -> Result<(), RestoreError> {
    restore_without(config, secrets, &BTreeSet::new(), now_ms)
}

/// As [`restore_at`], where other nodes are lost for good and no backup brings them back. This node does not wait for what they would say about
/// its shares. Name a node only if it is certain that it does not run any more: while it does, the others may have gone on to newer shares.
///
/// # Errors
/// [`RestoreError`].
pub fn restore_without(
    config: &Config,
    secrets: &Secrets,
    lost: &BTreeSet<u16>,
    now_ms: u64,
) -> Result<(), RestoreError> {
    let (cluster, node) = place(config)?;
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
    let mut changes = seal_node(&vault, &secrets.identity, &secrets.exchange)?;
    if !lost.is_empty() {
        let nodes = lost.iter().copied().collect();
        changes.push(append_sharing_record(&SharingRecord::Lost { nodes }));
    }
    let mut seen = BTreeSet::new();
    for held in &secrets.keys {
        if !seen.insert(held.share.public().key_id()) {
            return Err(RestoreError::Twice(held.name.clone()));
        }
        changes.extend(restored(&vault, &node, held, now_ms)?);
    }
    Store::create_with(&config.store, &vault, &wraps, &changes)?;
    leave_backup(&config.store, "restored", secrets);
    Ok(())
}

/// The records of one key, as the node itself would have written them, and the mark that it came out of a backup.
fn restored(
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
    let (key, place) = (*public.key_id().as_bytes(), place_of(public));
    let label = share_label(key, place);
    let share = vault.seal_share(&label, &held.share)?;
    let (lineage, digest) = seal_lineage(vault, &known.lineage)?;
    let active = SharingRecord::Active {
        key,
        place,
        at_ms: known.since_ms,
        sealed: sealed_digest(&share),
        lineage: digest,
    };
    let mark = SharingRecord::Restored { key, place, at_ms };
    let (at_ms, statements) = (known.since_ms, Vec::new());
    let stopped = known.stopped.map(|stop| match stop {
        DisableReason::Retired => SharingRecord::Retired { key, at_ms, statements },
        DisableReason::Exported => {
            SharingRecord::Exported { key, request: [0; 32], at_ms, statements }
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
        append_sharing_record(&mark),
    ];
    changes.extend(stopped.iter().map(append_sharing_record));
    Ok(changes)
}

/// Says that secrets were read out of a store or put into one. A backup can be made of a store that is read-only, so this may fail.
fn leave_backup(store: &Path, event: &str, secrets: &Secrets) {
    let now_ms = Reading::take(Reading::kernel_boot()).map_or(0, |reading| reading.wall_ms);
    let keys = secrets.keys.iter().map(|held| held.name.as_str());
    let entry = Entry::new(Kind::BACKUP, now_ms)
        .with("event", event)
        .with("keys", keys.collect::<Vec<_>>());
    if let Err(error) = leave_entry(store, &entry) {
        tracing::warn!(%error, "the node's audit log is not told of this backup");
    }
}
