//! The sharings of every key that this node knows. It signs only with the highest certified one.
//!
//! Each key has one [`Lineage`], which applies the activation rules and holds no secrets, and its
//! shares: the active one, and those prepared for uncertified sharings. A share is erased only for
//! a durable certificate that descends from its sharing or that this node has signed. Any other
//! share stays on disk as a retained share, unused, until an operator resumes or erases it.
//!
//! A *sharing* is one split of a key into shares among a *committee* of nodes. Each reshare makes a
//! new one at a higher *position*: epoch, then attempt. It is *prepared* once this node has stored
//! it, and *certified* once its participants have signed that they have too.

pub mod known_key;
pub mod record;
pub mod restore;
pub mod retirement;

use std::collections::{BTreeMap, BTreeSet, btree_map};
use std::sync::Arc;

use quorate_core::id::{KeyId, NodeId};
use quorate_core::keys::PublicKeyPackage;
use quorate_core::lineage::Lineage;
use quorate_policy::intent::SignedIntent;
use quorate_proto::link;
use quorate_proto::v1::{self, FailureCode};

use self::known_key::{
    BackupOrigin, DisableReason, FORK_HINT, KnownKey, PreparedSharing, Sharings, position_of,
    sharing_of,
};
use self::record::SharingPosition;
use self::restore::RestoreAttestation;
use crate::id::key_id_of;
use crate::identity::LocalNode;
use crate::refusal::NodeRefusal;
use crate::time::WallTime;

/// An owning handle to an active share and its nonces.
///
/// `S` is the node's type for them. It has no trait bounds here, so the state can only keep,
/// compare, hand out and drop a handle. The secrets are wiped when the last handle is dropped.
pub type ShareHandle<S> = Arc<S>;

/// The keys that this node knows, and its active shares.
pub struct Keyring<S> {
    local: Arc<LocalNode>,
    /// Every key that is known here, with or without a share.
    keys: Sharings,
    /// The shares used for signing: those of each key's highest certified sharing.
    shares: BTreeMap<KeyId, ShareHandle<S>>,
    /// Set if the store was restored from a backup.
    origin: Option<BackupOrigin>,
    /// Nodes that the operator declared permanently lost when restoring this store.
    lost: BTreeSet<NodeId>,
    /// Nodes that the operator's latest `node recover` has declared lost.
    discounted: BTreeSet<NodeId>,
    /// The peers' latest attestations of their sharings, for the status.
    attestations: Vec<RestoreAttestation>,
    /// The challenge that peers' attestations must answer. Random at every start.
    challenge: [u8; 32],
}

impl<S> Keyring<S> {
    /// Assembles the keyring from the keys and shares that the node has loaded.
    pub fn new(
        local: Arc<LocalNode>,
        keys: Sharings,
        shares: BTreeMap<KeyId, ShareHandle<S>>,
        origin: Option<BackupOrigin>,
        lost: BTreeSet<NodeId>,
        challenge: [u8; 32],
    ) -> Self {
        let discounted = BTreeSet::new();
        let attestations = Vec::new();
        Self { local, keys, shares, origin, lost, discounted, attestations, challenge }
    }

    /// Returns the record of a key.
    pub fn get(&self, key: &KeyId) -> Option<&KnownKey> {
        self.keys.get(key)
    }

    /// Returns whether the key is known, with or without a share.
    pub fn contains_key(&self, key: &KeyId) -> bool {
        self.keys.contains_key(key)
    }

    /// Iterates over the known keys and their ids.
    pub fn iter(&self) -> impl Iterator<Item = (&KeyId, &KnownKey)> {
        self.keys.iter()
    }

    /// Iterates over the known keys.
    pub fn values(&self) -> btree_map::Values<'_, KeyId, KnownKey> {
        self.keys.values()
    }

    /// The number of known keys.
    pub fn key_count(&self) -> usize {
        self.keys.len()
    }

    /// Returns the active share of a key, whether or not it may sign; see [`Self::signing_share`].
    pub fn share(&self, key: &KeyId) -> Option<&ShareHandle<S>> {
        self.shares.get(key)
    }

    /// Iterates over the active shares, whether or not they may sign.
    pub fn shares(&self) -> impl Iterator<Item = &ShareHandle<S>> {
        self.shares.values()
    }

    /// Returns whether this node has any active share.
    pub fn has_shares(&self) -> bool {
        !self.shares.is_empty()
    }

    /// Describes the restore, if the store came from a backup.
    pub const fn origin(&self) -> Option<BackupOrigin> {
        self.origin
    }

    /// The nodes that the operator has declared lost, at the restore or since.
    pub fn lost_nodes(&self) -> BTreeSet<NodeId> {
        &self.lost | &self.discounted
    }

    /// Adds a newly generated key, once it is durable.
    pub fn insert(&mut self, key: KeyId, known: KnownKey, share: S) {
        self.shares.insert(key, Arc::new(share));
        self.keys.insert(key, known);
    }

    /// Stops a key from signing.
    pub fn disable(&mut self, key: &KeyId, reason: DisableReason) {
        if let Some(known) = self.keys.get_mut(key) {
            known.stop(reason);
        }
    }

    /// Replaces a key's lineage with one that has the same active sharing.
    pub fn set_lineage(&mut self, key: &KeyId, lineage: Lineage) {
        if let Some(known) = self.keys.get_mut(key) {
            known.lineage = lineage;
        }
    }

    /// Adds a prepared sharing, once it is durable. `newcomer` describes a key that may be unknown
    /// here.
    pub fn add_prepared(
        &mut self,
        key: KeyId,
        newcomer: Option<&KnownKey>,
        lineage: Lineage,
        position: SharingPosition,
        prepared: PreparedSharing,
    ) {
        if let Some(newcomer) = newcomer {
            self.keys.entry(key).or_insert_with(|| newcomer.clone());
        }
        if let Some(known) = self.keys.get_mut(&key) {
            known.lineage = lineage;
            known.prepared.insert(position, prepared);
        }
    }

    /// Switches a key to a certified sharing, once it is durable. This drops the old share's
    /// nonces.
    pub fn activate(
        &mut self,
        key: &KeyId,
        lineage: Lineage,
        position: SharingPosition,
        activated_at: WallTime,
        share: Option<S>,
    ) {
        match share {
            Some(share) => self.shares.insert(*key, Arc::new(share)),
            None => self.shares.remove(key),
        };

        if let Some(known) = self.keys.get_mut(key) {
            known.lineage = lineage;
            known.active_since = activated_at;
            known.activations.push((position, activated_at));
            known.unconfirmed = false;
            known.prepared.retain(|prepared, _| *prepared > position);
        }
    }

    /// Returns the share to sign with, for a call that names its sharing.
    ///
    /// # Errors
    /// `Unknown`; the errors of `check_same_sharing`; `Denied` if this node has left the key's
    /// committee; `CatchingUp`; `ShareLost`.
    pub fn signing_share(
        &self,
        key_id: &KeyId,
        epoch: u32,
        requested: Option<&v1::Sharing>,
    ) -> Result<ShareHandle<S>, NodeRefusal> {
        let known = self.get(key_id).ok_or_else(|| NodeRefusal::unknown("the key"))?;
        check_same_sharing(known, epoch, requested)?;

        let public = known.lineage.active();
        let refuse = |code, message: &str, hint: &str| {
            Err(NodeRefusal::new(code, message, hint).with_sharing(sharing_of(public)))
        };
        if known.unconfirmed {
            return refuse(
                FailureCode::CatchingUp,
                "the share was restored from a backup and no peer has confirmed it",
                "have the other nodes attest their state to this one",
            );
        }

        match self.share(key_id) {
            Some(key) => Ok(Arc::clone(key)),
            None if public.index_of(&self.local.node).is_none() => {
                Err(NodeRefusal::denied("this node is no longer a member of the key's committee"))
            }
            None => refuse(
                FailureCode::ShareLost,
                "this node has no share of the active sharing",
                "refresh the key with the other members as dealers",
            ),
        }
    }

    /// Returns the public record of a request's key: this node's own, or one that enough members
    /// have signed who are not `retired`.
    pub(crate) fn public_key_of(
        &self,
        signed: &SignedIntent,
        sharing: Option<&v1::Sharing>,
        shown: Option<&v1::KeyRecord>,
        retired: &BTreeSet<u16>,
    ) -> Result<PublicKeyPackage, NodeRefusal> {
        let key_id = key_id_of(signed.intent());
        if let Some(known) = self.get(&key_id) {
            let epoch = known.lineage.active().epoch().0;
            let epoch = sharing.map_or(epoch, |requested| requested.epoch);
            check_same_sharing(known, epoch, sharing)?;
            return Ok(known.lineage.active().clone());
        }

        let record =
            shown.ok_or_else(|| NodeRefusal::unknown("the key, whose record was not shown,"))?;
        let package = PublicKeyPackage::decode(&record.package).map_err(NodeRefusal::malformed)?;
        if package.key_id() != key_id {
            return Err(NodeRefusal::malformed("the record is another key's"));
        }

        let local = &self.local;
        let statement = link::KeyRecord {
            cluster_id: local.cluster.cluster_id.as_str(),
            name: &record.name,
            package: &package,
        };
        let confirmations = record.confirmations.iter().take(MAX_CONFIRMATIONS);
        let signers = confirmations.filter_map(|confirmation| {
            let mut nodes = local.cluster.nodes.iter();
            let node = nodes.find(|node| u32::from(node.index) == confirmation.node)?;
            statement.is_signed(&node.identity, &confirmation.signature).then_some(node.index)
        });
        let signers: BTreeSet<u16> = signers.filter(|node| !retired.contains(node)).collect();

        // The confirmations do not cover the record's threshold, so its presenter could lower it.
        let needed = package.params().threshold().max(local.cluster.threshold);
        if signers.len() < usize::from(needed) {
            return Err(NodeRefusal::new(
                FailureCode::NotAuthorised,
                format!("{} of {needed} nodes confirm the record of the key", signers.len()),
                "show the confirmations of more of its members",
            ));
        }
        Ok(package)
    }

    /// Returns the peers that this node had setups with before its restore. The backup does not
    /// record which of those pairs had failed.
    pub fn peers_before_restore(&self) -> BTreeSet<NodeId> {
        if self.origin.is_none() {
            return BTreeSet::new();
        }

        let me = self.local.node;
        let active = self.values().filter(|known| known.stopped.is_none());
        active
            .map(|known| known.lineage.active())
            .filter(|public| public.purpose().needs_pairs() && public.index_of(&me).is_some())
            .flat_map(|public| public.nodes().values().copied())
            .filter(|peer| *peer != me)
            .collect()
    }
}

/// The maximum number of confirmations of a key record that are read: more than one per node.
const MAX_CONFIRMATIONS: usize = 64;

/// Checks that the sharing named in a call is the key's active one.
///
/// # Errors
/// The errors of [`KnownKey::in_use`]; `NeedCertificate` or `StaleSharing`, with this node's own
/// sharing; `SecurityAbort` for a different sharing at the same position, which must never exist.
fn check_same_sharing(
    known: &KnownKey,
    epoch: u32,
    requested: Option<&v1::Sharing>,
) -> Result<(), NodeRefusal> {
    let public = known.lineage.active();
    let own = position_of(public);
    let (_, own_attempt) = own;
    let wanted = requested.map_or((epoch, own_attempt), |sharing| (sharing.epoch, sharing.attempt));
    let refuse = |code, message: &str, hint: &str| {
        Err(NodeRefusal::new(code, message, hint).with_sharing(sharing_of(public)))
    };

    if wanted.0 != epoch {
        return Err(NodeRefusal::malformed("the call names two epochs"));
    }
    known.in_use()?;
    if wanted > own {
        return refuse(
            FailureCode::NeedCertificate,
            "this node does not know that sharing",
            "send it the activation certificates above its own sharing, lowest first",
        );
    }
    if wanted < own {
        return refuse(
            FailureCode::StaleSharing,
            "a higher sharing is active",
            "ask this node for the chain of the key, and use the highest sharing",
        );
    }

    if let Some(requested) = requested.filter(|requested| !requested.id.is_empty())
        && requested.id.as_ref() != public.sharing().as_bytes().as_slice()
    {
        tracing::error!(key = %public.key_id(), "alert: two sharings with the same epoch and attempt are known in this cluster");
        return refuse(
            FailureCode::SecurityAbort,
            "this node knows another sharing of that epoch and attempt",
            FORK_HINT,
        );
    }
    Ok(())
}
