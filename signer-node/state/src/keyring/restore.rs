//! Catching up after a restore. A restored share does not sign until peers confirm, against this
//! start's challenge, that its sharing is the active one.
//!
//! The coordinator only relays the peers' signed attestations. A threshold of other members must
//! confirm, so at least one of them is honest and this node is no worse than a member that is
//! merely behind. Restored peers do not count unless all other members that are neither
//! lost nor retired agree; this lets a cluster recover from backups alone.
//!
//! Backups do not contain spending. Once the node may sign again, limit windows that reach back
//! before that moment count as exhausted.
//!
//! A *sharing* is one split of a key into shares, and each reshare makes one at a higher
//! *position*: epoch, then attempt. The *challenge* is random at every start, so that old
//! attestations cannot be replayed.

use std::collections::{BTreeMap, BTreeSet};

use quorate_clock::Now;
use quorate_core::id::{KeyId, NodeId, PartyIndex};
use quorate_core::keys::PublicKeyPackage;
use quorate_proto::v1::FailureCode;
use sha2::{Digest as _, Sha256};

use super::Keyring;
use super::known_key::{KnownKey, position_of, sharing_of};
use super::record::{SharingPosition, SharingRecord, append_sharing_record};
use crate::codec::{Malformed, Reader, Writer};
use crate::effects::Effects;
use crate::identity::LocalNode;
use crate::refusal::NodeRefusal;
use crate::time::WitnessedTime;

/// Attestation format 2. Its spending fields are unused and written empty.
const VERSION: u8 = 2;

/// The unused spending field of each key: absent.
const NO_SPENDING: u8 = 0;

/// The unused spending field of the attestation: an empty list.
const NO_TOTALS: [u8; 4] = [0; 4];

const TAG: &[u8] = b"quorate/attestation/v1";

/// A peer's view of one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct AttestedSharing {
    position: SharingPosition,
    /// Hash of the public record of the sharing.
    record: [u8; 32],
    /// Whether the peer may sign with it itself.
    confirmed: bool,
}

fn hash_of(public: &PublicKeyPackage) -> [u8; 32] {
    Sha256::digest(public.encode()).into()
}

/// A peer's attestation of the cluster's state to a restored node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoreAttestation {
    /// The id of the attesting peer.
    from: NodeId,
    /// The id of the restored node.
    about: NodeId,
    challenge: [u8; 32],
    keys: BTreeMap<KeyId, AttestedSharing>,
}

impl RestoreAttestation {
    /// The node that signed it.
    pub fn signer(&self) -> NodeId {
        self.from
    }

    /// Encodes the body that [`Self::digest`] covers.
    pub fn encode(&self) -> Vec<u8> {
        let keys: Vec<Vec<u8>> = self
            .keys
            .iter()
            .map(|(key, attested)| {
                Writer::new()
                    .fixed(key.as_bytes())
                    .u32(attested.position.0)
                    .u32(attested.position.1)
                    .fixed(&attested.record)
                    .u8(u8::from(attested.confirmed))
                    .u8(NO_SPENDING)
                    .finish()
            })
            .collect();

        Writer::new()
            .u8(VERSION)
            .fixed(self.from.as_bytes())
            .fixed(self.about.as_bytes())
            .fixed(&self.challenge)
            .list(&keys)
            .bytes(&NO_TOTALS)
            .finish()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        const BAD: Malformed = Malformed("attestation");
        let mut reader = Reader::new("attestation", bytes);
        if reader.u8()? != VERSION {
            return Err(BAD);
        }
        let from = NodeId::from_bytes(reader.array()?);
        let about = NodeId::from_bytes(reader.array()?);
        let challenge = reader.array()?;

        let mut keys = BTreeMap::new();
        let listed = reader.list()?;
        if !listed.is_sorted() {
            return Err(BAD);
        }
        for bytes in listed {
            let mut reader = Reader::new("attestation", bytes);
            let key = KeyId::from_bytes(reader.array()?);
            let attested = AttestedSharing {
                position: (reader.u32()?, reader.u32()?),
                record: reader.array()?,
                confirmed: match reader.u8()? {
                    0 => false,
                    1 => true,
                    _ => return Err(BAD),
                },
            };
            if reader.u8()? != NO_SPENDING {
                return Err(BAD);
            }
            reader.finish()?;
            if keys.insert(key, attested).is_some() {
                return Err(BAD);
            }
        }

        if reader.bytes()? != NO_TOTALS {
            return Err(BAD);
        }
        reader.finish()?;
        Ok(Self { from, about, challenge, keys })
    }

    /// The digest that the identity key signs.
    pub fn digest(cluster: &str, body: &[u8]) -> [u8; 32] {
        let bytes = Writer::new().bytes(TAG).bytes(cluster.as_bytes()).bytes(body).finish();
        Sha256::digest(bytes).into()
    }

    /// Verifies a signed attestation addressed to this node and this start.
    pub fn open(
        local: &LocalNode,
        challenge: &[u8; 32],
        signed: &[u8],
    ) -> Result<Self, NodeRefusal> {
        let mut reader = Reader::new("attestation", signed);
        let body = reader.bytes().map_err(NodeRefusal::malformed)?;
        let signature: [u8; 64] = reader.array().map_err(NodeRefusal::malformed)?;
        reader.finish().map_err(NodeRefusal::malformed)?;
        let attestation = Self::decode(body).map_err(NodeRefusal::malformed)?;

        let from = attestation.from;
        let peer = match local.roster.get(&from) {
            Some(peer) if from != local.node => peer,
            _ => return Err(NodeRefusal::malformed("attestation from an unknown node")),
        };
        let digest = Self::digest(local.cluster.cluster_id.as_str(), body);
        if !peer.identity.verify(&digest, &signature) {
            return Err(NodeRefusal::malformed("attestation has an invalid signature"));
        }

        if attestation.about != local.node || attestation.challenge != *challenge {
            return Err(NodeRefusal::new(
                FailureCode::Replayed,
                "an attestation for another node, or for another start of this one",
                "ask the peers again with the challenge in this node's status",
            ));
        }
        Ok(attestation)
    }
}

/// The restored keys that peers have confirmed.
pub struct RestoreOutcome {
    /// The ids of the confirmed keys.
    pub confirmed: Vec<KeyId>,
    /// The reason that the last unconfirmed key stays so.
    pub refused: Option<NodeRefusal>,
}

impl<S> Keyring<S> {
    /// Returns whether this node was restored and has not yet been cleared to sign.
    pub fn is_unsettled(&self) -> bool {
        self.origin.is_some_and(|origin| origin.settled.is_none())
    }

    /// Ends the unsettled period after a restore. Returns whether this call ended it.
    pub(crate) fn settle(&mut self, cleared_at: WitnessedTime) -> bool {
        match &mut self.origin {
            Some(origin) if origin.settled.is_none() => {
                origin.settled = Some(cleared_at);
                true
            }
            _ => false,
        }
    }

    /// The challenge that peers' attestations must answer.
    pub const fn challenge(&self) -> [u8; 32] {
        self.challenge
    }

    fn numbers(&self, nodes: impl Iterator<Item = NodeId>) -> BTreeSet<u16> {
        nodes.filter_map(|node| self.local.roster.index(&node)).map(PartyIndex::get).collect()
    }

    /// The nodes that the operator declared lost when restoring this store.
    pub fn lost_at_restore(&self) -> BTreeSet<u16> {
        self.numbers(self.lost.iter().copied())
    }

    /// Sets the nodes that the operator has declared lost since the restore.
    pub fn discount(&mut self, nodes: BTreeSet<u16>) {
        let indexes = nodes.into_iter().filter_map(|node| PartyIndex::new(node).ok());
        self.discounted = indexes.filter_map(|index| self.local.roster.node_id(index)).collect();
    }

    /// The members of each key in use; `None` unless the store was restored.
    pub fn committees(&self) -> Option<Vec<BTreeSet<u16>>> {
        self.origin?;
        let in_use = self.values().filter(|known| known.stopped.is_none());
        let members = in_use.map(|known| known.lineage.active().nodes().values().copied());
        Some(members.map(|nodes| self.numbers(nodes)).collect())
    }

    /// Keeps the peers' latest attestations for [`Self::unconfirmed_key`].
    pub fn note_attestations(&mut self, attestations: Vec<RestoreAttestation>) {
        self.attestations = attestations;
    }

    /// Returns the name of a restored key that may not sign yet, the members that have not
    /// confirmed it, and the reason.
    pub fn unconfirmed_key(
        &self,
        retired: &[NodeId],
    ) -> Option<(&str, BTreeSet<u16>, NodeRefusal)> {
        let gone = self.gone_nodes(retired);
        for (key, known) in self.iter().filter(|(_, known)| known.unconfirmed) {
            let Err(refusal) = check_confirmed(known, key, &self.attestations, &gone) else {
                continue;
            };
            let public = known.lineage.active();
            let members = || public.nodes().values().copied();

            let possible_holders = members().filter(|node| self.may_have_key(*node, key)).count();
            if refusal.code() != FailureCode::NeedCertificate
                && possible_holders < usize::from(public.params().threshold())
            {
                let message = "too few of its members have the key";
                let refusal =
                    NodeRefusal::new(FailureCode::Unknown, message, "restore more members");
                return Some((known.name.as_str(), BTreeSet::new(), refusal));
            }

            let peers = members().filter(|node| *node != self.local.node && !gone.contains(node));
            let awaited = peers.filter(|node| !self.has_attested(*node, key, public));
            return Some((known.name.as_str(), self.numbers(awaited), refusal));
        }
        None
    }

    fn attestations_of(&self, node: NodeId) -> impl Iterator<Item = &RestoreAttestation> {
        self.attestations.iter().filter(move |attestation| attestation.signer() == node)
    }

    /// Returns whether a node may have a key: none of its attestations omits the key.
    fn may_have_key(&self, node: NodeId, key: &KeyId) -> bool {
        self.attestations_of(node).all(|attestation| attestation.keys.contains_key(key))
    }

    /// Returns whether a node has attested this sharing of a key.
    fn has_attested(&self, node: NodeId, key: &KeyId, public: &PublicKeyPackage) -> bool {
        self.attestations_of(node)
            .filter_map(|attestation| attestation.keys.get(key))
            .any(|sharing| sharing.record == hash_of(public))
    }

    /// The nodes that will never attest.
    fn gone_nodes(&self, retired: &[NodeId]) -> BTreeSet<NodeId> {
        let mut gone = self.lost_nodes();
        gone.extend(retired.iter().filter(|node| **node != self.local.node));
        gone
    }

    /// Describes this node's active sharings to a restored node.
    pub fn attest(&self, about: NodeId, challenge: [u8; 32]) -> RestoreAttestation {
        let attested = |(key, known): (&KeyId, &KnownKey)| {
            let public = known.lineage.active();
            let attested = AttestedSharing {
                position: position_of(public),
                record: hash_of(public),
                confirmed: !known.unconfirmed,
            };
            (*key, attested)
        };
        let keys = self.iter().map(attested).collect();
        RestoreAttestation { from: self.local.node, about, challenge, keys }
    }

    /// Decides which restored keys the attestations confirm. Call [`Self::confirm`] for each of
    /// them once the effects are durable.
    pub fn evaluate_attestations(
        &self,
        attestations: &[RestoreAttestation],
        retired: &[NodeId],
        now: Now,
    ) -> (RestoreOutcome, Effects) {
        let challenge = self.challenge;
        let gone = self.gone_nodes(retired);
        let mut confirmed = Vec::new();
        let mut refused = None;
        for (key, known) in self.iter().filter(|(_, known)| known.unconfirmed) {
            match check_confirmed(known, key, attestations, &gone) {
                Ok(()) => confirmed.push(*key),
                Err(refusal) => refused = Some(refusal),
            }
        }

        let unknown_before_ms = now.witnessed_ms;
        let mut rows: Vec<_> = confirmed
            .iter()
            .map(|key| SharingRecord::Confirmed { key: *key, challenge, at_ms: now.wall_ms })
            .collect();
        if !confirmed.is_empty() && self.is_unsettled() {
            rows.push(SharingRecord::Blind { before_ms: unknown_before_ms });
        }
        let changes: Vec<_> = rows.iter().map(append_sharing_record).collect();
        (RestoreOutcome { confirmed, refused }, changes.into())
    }

    /// Lets a restored key sign again.
    pub fn confirm(&mut self, key: &KeyId) {
        if let Some(known) = self.keys.get_mut(key) {
            known.unconfirmed = false;
        }
    }
}

/// Checks that peers confirm the sharing of a restored key. A peer's claim of a higher sharing is
/// not proof; only its certificate is.
fn check_confirmed(
    known: &KnownKey,
    key: &KeyId,
    attestations: &[RestoreAttestation],
    lost: &BTreeSet<NodeId>,
) -> Result<(), NodeRefusal> {
    let public = known.lineage.active();
    let own = position_of(public);
    let record = hash_of(public);
    let refuse = |code, message: String, hint: &str| {
        Err(NodeRefusal::new(code, message, hint).with_sharing(sharing_of(public)))
    };

    // Members that attest this sharing are `confirming` if they may sign with it, and `restored` if
    // they await confirmation themselves. `higher` is the highest later position attested.
    let mut confirming = BTreeSet::new();
    let mut restored = BTreeSet::new();
    let mut higher = None;
    for attestation in attestations {
        let Some(attested) = attestation.keys.get(key) else {
            continue;
        };
        if attested.position > own {
            higher = higher.max(Some(attested.position));
        }
        let from = attestation.signer();
        // The holder of a lost node's keys must not count in place of a remaining node.
        let counts = public.index_of(&from).is_some() && !lost.contains(&from);
        if attested.position == own && attested.record == record && counts {
            if attested.confirmed {
                confirming.insert(from);
            } else {
                restored.insert(from);
            }
        }
    }

    let members = public.nodes().len().saturating_sub(1);
    let lost = public.nodes().values().filter(|node| lost.contains(node));
    let others = members.saturating_sub(lost.count());
    let threshold = usize::from(public.params().threshold());
    let needed = threshold.min(members);
    let agreeing = confirming.union(&restored).count();
    // All remaining members agree and, with this node, reach the threshold, so no newer sharing can
    // exist.
    let is_unanimous = agreeing >= others && agreeing.saturating_add(1) >= threshold;
    if confirming.len() >= needed || is_unanimous {
        return Ok(());
    }

    if let Some(position) = higher {
        let message = format!(
            "the backup is stale: a peer knows epoch {} attempt {}, the backup has epoch {} attempt {}",
            position.0, position.1, own.0, own.1
        );
        return refuse(
            FailureCode::NeedCertificate,
            message,
            "send the activation certificates; then refresh the key with the other members as dealers",
        );
    }
    refuse(
        FailureCode::CatchingUp,
        format!(
            "{} of {needed} members confirm the sharing, and {agreeing} of {others} agree",
            confirming.len()
        ),
        "have more members of the key attest their state, or order a reshare with this node as a dealer",
    )
}
