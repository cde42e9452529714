//! An operator's recovery from a forged reshare certificate: list a node's shares, resume one, or
//! erase a retained one.
//!
//! A *sharing* is one set of shares of a key, and its *position* is its epoch and attempt number. A
//! key's *lineage* is this node's record of its sharings and of the certificates that link them.
//! *Proofs of possession* show that a certificate's signers held shares, so stolen identity keys
//! alone cannot forge a certificate that has them.
//!
//! A share is retained when the active sharing does not descend from it. Changes need the store of
//! a stopped node.

use quorate_audit::{AuditEntry, Kind};
use quorate_core::id::KeyId;
use quorate_core::keys::KeyShare;
use quorate_core::known::Known;
use quorate_core::lineage::{self, Lineage, Sharing};
use quorate_core::reshare::Certificate;
use quorate_node_state::keyring::known_key::{KnownKey, sharing_position};
use quorate_node_state::keyring::record::{SharingRecord, append_sharing_record};
use quorate_node_state::time::WallTime;

use crate::clock::{Clock, ClockSample};
use crate::config::Config;
use crate::engine::audit::imported::leave_entry;
use crate::engine::backup::configured_node;
use crate::engine::key_store::load::load_keys;
use crate::engine::key_store::{
    erasures, prepared_label, seal_lineage, sealed_digest, share_label,
};
use crate::engine::startup::OpenError;
use crate::seal::{self, Owner, SealError, Vault};
use crate::store::{Change, Contents, StoreError, Table};

/// The sharings of one key at one node.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeySharings {
    /// The name of the key.
    pub name: String,
    /// The state of the key at this node, as in the node's status.
    pub state: &'static str,
    /// Set if this node refuses certificates without proofs of possession.
    pub requires_proofs: bool,
    /// The active sharing, then those of the retained shares.
    pub sharings: Vec<SharingSummary>,
}

/// A sharing that is active at a node, or whose share the node retains.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SharingSummary {
    /// Its epoch, attempt and id.
    pub sharing: Sharing,
    /// Whether it is the active sharing.
    pub is_active: bool,
    /// Whether this node has a share of it.
    pub is_held: bool,
    /// Whether it is the key's first sharing, or this node has its certificate.
    pub is_certified: bool,
    /// Whether its certificate has proofs of possession.
    pub has_proofs: bool,
}

/// The result of [`resume`] or [`erase`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShareChange {
    /// The sharing that was resumed, or whose share was erased.
    pub sharing: Sharing,
    /// The error, if the audit log entry could not be written.
    pub unrecorded: Option<String>,
}

/// An error of resuming or erasing a share. The store is unchanged.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ShareError {
    /// The store cannot be opened or written.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The node has no share of this sharing.
    #[error("this node has no share of sharing {0}")]
    NotHeld(String),
    /// The share is active, or prepared for a later sharing.
    #[error("the share of sharing {0} is not a retained share")]
    NotRetained(Sharing),
    /// The lineage does not allow it.
    #[error("sharing {0} cannot be resumed: {1}")]
    Refused(Sharing, lineage::LineageRefusal),
    /// The node holds a share of a later sharing that was active here.
    #[error("sharing {0} cannot be resumed: this node also holds the later sharing {1}")]
    Superseded(Sharing, Sharing),
    /// The conflict was not caused by identity keys alone.
    #[error(
        "the key was stopped by two conflicting certificates that both have proofs of possession"
    )]
    ProvenConflict,
}

impl From<StoreError> for ShareError {
    fn from(error: StoreError) -> Self {
        Self::Open(error.into())
    }
}

impl From<SealError> for ShareError {
    fn from(error: SealError) -> Self {
        Self::Open(error.into())
    }
}

/// Lists every key of a node with its active sharing and its retained shares. The node may be
/// running.
///
/// # Errors
/// [`OpenError`] if the store cannot be read.
pub fn list(config: &Config) -> Result<Vec<KeySharings>, OpenError> {
    let (cluster, node) = configured_node(config)?;
    let owner = Owner::new(cluster.cluster_id.as_str(), *node.as_bytes());
    let (contents, vault) = seal::look(config, &owner)?;
    let (keys, _) = load_keys(&contents, &vault)?;
    let describe = |held: &KnownKey| KeySharings {
        name: held.name.clone(),
        state: held.share_state(&node).as_str(),
        requires_proofs: held.lineage.requires_possession_proofs(),
        sharings: summaries(&held.lineage),
    };
    Ok(keys.values().map(describe).collect())
}

fn summaries(lineage: &Lineage) -> Vec<SharingSummary> {
    let summary = |sharing: Sharing| {
        let certificate = lineage.certificate_of(&sharing);
        SharingSummary {
            sharing,
            is_active: sharing == lineage.sharing(),
            is_held: lineage.held().contains(&sharing),
            is_certified: certificate.is_some() || sharing == Sharing::of(lineage.base()),
            has_proofs: certificate
                .is_some_and(|certificate| certificate.request().has_possession_proofs()),
        }
    };

    let all = core::iter::once(lineage.sharing()).chain(lineage.retained());
    all.map(summary).collect()
}

/// Makes the sharing with this id active again, forgets the certificates above it and lifts a
/// conflict. From then on the node requires proofs of possession for the key.
///
/// # Errors
/// [`ShareError`].
pub async fn resume(config: &Config, sharing_id: &[u8; 32]) -> Result<ShareChange, ShareError> {
    change(config, sharing_id, "sharing-resumed", plan_resumption).await
}

/// Erases the retained share of the sharing with this id.
///
/// # Errors
/// [`ShareError`].
pub async fn erase(config: &Config, sharing_id: &[u8; 32]) -> Result<ShareChange, ShareError> {
    change(config, sharing_id, "retained-share-erased", plan_erasure).await
}

/// A share in an open store.
struct StoredShare<'a> {
    contents: &'a Contents,
    vault: &'a Vault,
    key: KeyId,
    held: &'a KnownKey,
    sharing: Sharing,
    now: WallTime,
}

/// Computes the writes of one change.
type Planner = fn(&StoredShare<'_>) -> Result<Vec<Change>, ShareError>;

async fn change(
    config: &Config,
    sharing_id: &[u8; 32],
    event: &str,
    plan: Planner,
) -> Result<ShareChange, ShareError> {
    let (cluster, node) = configured_node(config)?;
    let owner = Owner::new(cluster.cluster_id.as_str(), *node.as_bytes());
    let sample = ClockSample::take(ClockSample::kernel_boot()).map_err(OpenError::from)?;
    let ((store, contents, vault), _) = seal::start(config, &owner)?;

    let written = async {
        let (keys, _) = load_keys(&contents, &vault)?;
        let found = keys.iter().find_map(|(key, held)| {
            let mut shares = held.lineage.held().iter();
            let sharing = shares.find(|sharing| sharing.id.as_bytes() == sharing_id)?;
            Some(StoredShare {
                contents: &contents,
                vault: &vault,
                key: *key,
                held,
                sharing: *sharing,
                now: WallTime::from_ms(sample.wall_ms),
            })
        });
        let share = found.ok_or_else(|| ShareError::NotHeld(hex::encode(sharing_id)))?;

        // Keep the node's own clock checkpoint: this process has not checked the host's clock.
        let checkpoint =
            contents.mark.unwrap_or_else(|| Clock::resume(config.clock, None, sample).mark());
        store.commit(plan(&share)?, checkpoint).durable().await?;
        Ok::<_, ShareError>((share.key, share.sharing))
    };
    let written = written.await;
    store.close().await;
    let (key, sharing) = written?;

    let entry = AuditEntry::new(Kind::INCIDENT, sample.wall_ms)
        .with("event", event)
        .with("key", hex::encode(key))
        .with("epoch", sharing.epoch.0)
        .with("attempt", sharing.attempt.0)
        .with("sharing", hex::encode(sharing_id));
    let recorded = leave_entry(&config.store, &entry);
    let unrecorded = recorded.err().map(|error| error.to_string());
    Ok(ShareChange { sharing, unrecorded })
}

fn plan_erasure(share: &StoredShare<'_>) -> Result<Vec<Change>, ShareError> {
    let key = share.key;
    let position = sharing_position(&share.sharing);
    let mut lineage = share.held.lineage.clone();
    if !lineage.retained().contains(&share.sharing) {
        return Err(ShareError::NotRetained(share.sharing));
    }
    lineage.lose(&share.sharing);
    let (seal, lineage) = seal_lineage(share.vault, &lineage)?;
    let row = append_sharing_record(&SharingRecord::Noted { key, position, lineage });
    Ok([seal, row].into_iter().chain(erasures(key, position)).collect())
}

fn plan_resumption(share: &StoredShare<'_>) -> Result<Vec<Change>, ShareError> {
    let key = share.key;
    let position = sharing_position(&share.sharing);
    if has_proven_conflict(share) {
        return Err(ShareError::ProvenConflict);
    }

    let mut lineage = share.held.lineage.clone();
    // A share that was active here has no prepared record, so it could never become active again.
    let was_active = |other: &&Sharing| {
        let label = share_label(key, sharing_position(other));
        other.epoch_and_attempt() > share.sharing.epoch_and_attempt()
            && share.contents.sealed(&label).is_some()
    };
    if let Some(higher) = lineage.held().iter().rfind(was_active) {
        return Err(ShareError::Superseded(share.sharing, *higher));
    }

    let resumed = match chain_from_conflict(share) {
        Some(chain) => lineage.resume_chain(chain),
        None => lineage.resume(&share.sharing),
    };
    resumed.map_err(|refusal| ShareError::Refused(share.sharing, refusal))?;

    let label = share_label(key, position);
    let record = share.vault.seal_share(&label, &open_share(share, &lineage)?)?;
    let (seal, digest) = seal_lineage(share.vault, &lineage)?;
    let row = share.held.append_recurring(&SharingRecord::Resumed {
        key,
        position,
        at_ms: share.now.as_ms(),
        sealed: sealed_digest(&record),
        lineage: digest,
    });
    let prepared = Change::Erase { label: prepared_label(key, position) };
    Ok(vec![seal, row, Change::Seal { label, record }, prepared])
}

/// Returns the chain to a sharing whose certificate came after a forgery for the same position, and
/// so is stored only with the conflict.
fn chain_from_conflict(share: &StoredShare<'_>) -> Option<Vec<Certificate>> {
    let mut rows = share.contents.rows(Table::Sharings).iter();
    let last = rows.find_map(|row| match SharingRecord::decode(&row.body).ok()? {
        SharingRecord::Conflict { key, other, .. } if key == share.key => {
            let certificate = Certificate::decode(&other).ok();
            certificate.filter(|certificate| certificate.sharing() == share.sharing)
        }
        _ => None,
    })?;

    let parent = |child: &Certificate| {
        let parent = Sharing::of(child.request().active());
        share.held.lineage.certificate_of(&parent).cloned()
    };
    let mut chain: Vec<Certificate> = core::iter::successors(Some(last), parent).collect();
    chain.reverse();
    Some(chain)
}

/// Opens the share of the sharing that `resumed` has active. It is still in its prepared record if
/// it was never active here. The pair setups of that record are dropped, because later ones may
/// have replaced them.
fn open_share(share: &StoredShare<'_>, resumed: &Lineage) -> Result<KeyShare, ShareError> {
    let contents = share.contents;
    let vault = share.vault;
    let position = sharing_position(&share.sharing);
    let active = share_label(share.key, position);
    let prepared = prepared_label(share.key, position);

    let opened = match (contents.sealed(&active), contents.sealed(&prepared)) {
        (Some(sealed), _) => Some(vault.open_share(&active, sealed)?),
        (None, Some(sealed)) => {
            let record = vault.open_prepared(&prepared, sealed, &Known::NOTHING)?;
            let certificate = resumed.chain().last();
            certificate.and_then(|certificate| record.activate(certificate).ok()?.share)
        }
        (None, None) => None,
    };
    let opened = opened.filter(|opened| opened.public() == resumed.active());
    opened.ok_or_else(|| ShareError::NotHeld(share.sharing.to_string()))
}

/// Returns whether the key's last conflict is between two certificates with proofs. A backup does
/// not keep the certificates of a conflict; such a conflict counts as proven if the key requires
/// proofs.
fn has_proven_conflict(share: &StoredShare<'_>) -> bool {
    let is_proven = |bytes: &[u8]| match Certificate::decode(bytes) {
        Ok(certificate) => certificate.request().has_possession_proofs(),
        Err(_) => share.held.lineage.requires_possession_proofs(),
    };

    let mut rows = share.contents.rows(Table::Sharings).iter().rev();
    let last = rows.find_map(|row| match SharingRecord::decode(&row.body).ok()? {
        SharingRecord::Conflict { key, one: first, other, .. } if key == share.key => {
            Some(is_proven(&first) && is_proven(&other))
        }
        SharingRecord::Resumed { key, .. } if key == share.key => Some(false),
        _ => None,
    });
    last.unwrap_or(false)
}
