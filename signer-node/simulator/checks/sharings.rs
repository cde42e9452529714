//! Reshare invariants: the shares that each node must hold, and those that it may erase.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use quorate_core::id::{Attempt, Epoch, KeyId};
use quorate_core::keys::{KeyShare, PublicKeyPackage};
use quorate_core::lineage::{Lineage, Sharing};
use quorate_node_state::id::CeremonyId;

use super::{Checks, Violation, is_certificate, kind_of};
use crate::simulator::coordinator::reshare::sharing_of;
use crate::simulator::disk::{DiskImage, Table};
use crate::simulator::memo::{self, DecodedRequest};
use crate::simulator::node::reshare::{active_share, prepared, row_of};
use crate::simulator::wire::Body;

/// The position of a sharing in its lineage.
type Place = (Epoch, Attempt);

/// The position of the first sharing.
const ORIGIN: Place = (Epoch(0), Attempt(0));

/// Observed reshares.
#[derive(Default)]
pub(super) struct Sharings {
    requests: BTreeMap<CeremonyId, Rc<DecodedRequest>>,
    /// Certificate parts that honest nodes have sent, by sharing and node.
    parts: BTreeMap<Vec<u8>, BTreeMap<usize, Vec<u8>>>,
    of: BTreeMap<Vec<u8>, (Sharing, CeremonyId)>,
    /// The public key of every key, as first observed.
    public: BTreeMap<KeyId, Vec<u8>>,
    /// The sharing that each node has certified for a key and position.
    signed: BTreeMap<(usize, KeyId, Place), Sharing>,
    /// The share rows on each disk at the last check.
    rows: BTreeMap<usize, BTreeSet<Vec<u8>>>,
    /// The lineages on each disk, encoded and decoded.
    lineages: BTreeMap<usize, BTreeMap<KeyId, (Vec<u8>, Lineage)>>,
    /// Nodes that lost their disk after holding a share, with the row of the sharing or the request
    /// that generated the key.
    excused: BTreeSet<(usize, Vec<u8>)>,
    /// The lowest sharing that a restored node may sign with: the one that all others had reached
    /// at the restore.
    floors: BTreeMap<(usize, KeyId), Place>,
    /// Keys whose newest sharing must be checked.
    dirty: BTreeSet<KeyId>,
}

impl Sharings {
    pub(super) fn is_excused(&self, node: usize, name: &[u8]) -> bool {
        self.excused.contains(&(node, name.to_vec()))
    }

    /// Returns the lineage of a key on a node's disk.
    fn lineage(&self, node: usize, key: &KeyId) -> Option<&Lineage> {
        let (_, lineage) = self.lineages.get(&node)?.get(key)?;
        Some(lineage)
    }

    pub(super) fn place(&self, node: usize, key: &KeyId) -> (u32, u32) {
        let place =
            self.lineage(node, key).map_or(ORIGIN, |lineage| lineage.sharing().epoch_and_attempt());
        (place.0.0, place.1.0)
    }
}

impl Checks {
    /// Records a reshare that the coordinator requests, if operators have approved it.
    pub(crate) fn on_reshare_order(
        &mut self,
        request: &[u8],
        approved: &BTreeMap<CeremonyId, u64>,
    ) {
        let asked = memo::request(request).expect("the coordinator's request decodes");
        if approved.contains_key(&asked.1) {
            self.sharings.requests.entry(asked.1).or_insert(asked);
        }
    }

    pub(super) fn on_reshare_send(
        &mut self,
        from: usize,
        body: &Body,
        disk: &DiskImage,
    ) -> Result<(), Violation> {
        match body {
            Body::Peer { run, envelope }
                if kind_of(envelope) == b"RESHARE/R3" && is_certificate(envelope) =>
            {
                self.on_reshare_part(from, run.request, envelope, disk)
            }
            Body::ResharePart { digest, part } => self.on_reshare_part(from, *digest, part, disk),
            _ => Ok(()),
        }
    }

    /// Checks a certificate part that a node sends: the prepared share is on its disk, and the node
    /// certifies only one sharing per position.
    fn on_reshare_part(
        &mut self,
        from: usize,
        digest: CeremonyId,
        part: &[u8],
        disk: &DiskImage,
    ) -> Result<(), Violation> {
        self.counters.checks += 1;
        let sharings = &mut self.sharings;
        let Some((request, _)) = sharings.requests.get(&digest).map(|asked| &**asked) else {
            return Err(format!("node {from} takes part in an unapproved reshare"));
        };
        let sharing = sharing_of(request, part).expect("a certificate's part");
        let key = request.key_id();
        let row = row_of(&key, &sharing);
        let known = sharings.parts.entry(row.clone()).or_default();
        if known.get(&from).is_some_and(|known| known == part) {
            return Ok(());
        }
        if prepared(disk, &key, &sharing).is_none_or(|prepared| prepared.own_part() != part) {
            return Err(format!("node {from} certified {sharing}, which is not on its disk"));
        }
        known.insert(from, part.to_vec());
        sharings.of.insert(row, (sharing, digest));
        let before = sharings.signed.insert((from, key, sharing.epoch_and_attempt()), sharing);
        if before.is_some_and(|before| before != sharing) {
            return Err(format!(
                "node {from} certified two sharings for one epoch and attempt: {sharing}"
            ));
        }
        Ok(())
    }

    /// Checks a changed disk: a share may be erased only if the disk has a certificate of a higher
    /// sharing.
    pub(super) fn on_sharings(&mut self, node: usize, disk: &DiskImage) -> Result<(), Violation> {
        let sharings = &mut self.sharings;
        let known = sharings.lineages.entry(node).or_default();
        let epochs: BTreeMap<KeyId, u32> =
            known.iter().map(|(key, (_, lineage))| (*key, lineage.sharing().epoch.0)).collect();
        for (key, row) in disk.rows(Table::Lineage) {
            let key = KeyId::from_bytes(key.try_into().expect("32 bytes"));
            if known.get(&key).is_some_and(|(before, _)| before == row) {
                continue;
            }
            let stored = memo::lineage(row);
            let lineage = stored.1.clone();
            if let Some((_, before)) = known.get(&key)
                && before.sharing().epoch_and_attempt() > lineage.sharing().epoch_and_attempt()
            {
                return Err(format!("node {node} went back to {}", lineage.sharing()));
            }
            let public = lineage.active().public_key();
            if *sharings.public.entry(key).or_insert_with(|| public.clone()) != public {
                return Err(format!("node {node} has a different public key"));
            }
            known.insert(key, (row.to_vec(), lineage));
            sharings.dirty.insert(key);
        }
        let rows: BTreeSet<Vec<u8>> =
            disk.rows(Table::Shares).map(|(row, _)| row.to_vec()).collect();
        let before = sharings.rows.insert(node, rows.clone()).unwrap_or_default();
        for new in rows.difference(&before) {
            // A node that holds a certificate for an epoch prepares nothing else for it. A part
            // that it prepared earlier may still be sent.
            let key = KeyId::from_bytes(new[..32].try_into().expect("32 bytes"));
            let epoch = be32(&new[32..36]);
            if epochs.get(&key).is_some_and(|active| *active >= epoch) {
                return Err(format!(
                    "node {node} prepared epoch {epoch} when it had a certificate for that epoch"
                ));
            }
            // The key and the epoch are the first bytes of a row, the attempt follows.
            let mut others = before.iter().filter(|row| row[..36] == new[..36]);
            if others.any(|row| row[36..40] > new[36..40]) {
                let attempt = be32(&new[36..40]);
                return Err(format!(
                    "node {node} prepared attempt {attempt} after a higher attempt"
                ));
            }
        }
        for gone in before.difference(&rows) {
            let key = KeyId::from_bytes(gone[..32].try_into().expect("32 bytes"));
            let place = (be32(&gone[32..36]), be32(&gone[36..40]));
            let active = sharings.place(node, &key);
            if active <= place {
                return Err(format!(
                    "node {node} erased its share of {place:?} and has no higher certificate"
                ));
            }
        }
        Ok(())
    }

    /// Returns whether the first share of a key may be missing from a disk.
    pub(super) fn first_share_may_go(
        &self,
        node: usize,
        request: &CeremonyId,
        disk: &DiskImage,
    ) -> bool {
        let mut rows = disk
            .rows(Table::Lineage)
            .filter(|(_, row)| row.starts_with(request.as_bytes()))
            .map(|(_, row)| memo::lineage(row));
        rows.any(|row| row.1.sharing().epoch_and_attempt() > ORIGIN)
            || self.sharings.is_excused(node, request.as_bytes())
    }

    /// Checks that every quorum can sign with the newest sharing for which an honest node holds a
    /// certificate.
    pub(super) fn check_newest(&mut self, disks: &[&DiskImage]) -> Result<(), Violation> {
        for key in std::mem::take(&mut self.sharings.dirty) {
            let Some((lineage, _)) = self.newest(&key) else {
                continue;
            };
            let sharing = lineage.sharing();
            if sharing.epoch_and_attempt() == ORIGIN {
                continue;
            }
            let lineage = lineage.clone();
            let row = row_of(&key, &sharing);
            let mut shares: BTreeMap<usize, Arc<KeyShare>> = BTreeMap::new();
            for node in self.cluster.places(lineage.active().nodes().values().copied()) {
                if self.malicious.contains(&node) || self.sharings.is_excused(node, &row) {
                    continue;
                }
                let share = active_share(disks[node], &lineage);
                let share = share.ok_or_else(|| {
                    format!("{sharing} is active and node {node} has no share of it")
                })?;
                shares.insert(node, share);
            }
            self.check_shares(sharing.id.as_bytes(), &shares)?;
        }
        Ok(())
    }

    /// Returns the most advanced lineage at any honest node.
    fn newest(&self, key: &KeyId) -> Option<(&Lineage, usize)> {
        let honest =
            self.sharings.lineages.iter().filter(|(node, _)| !self.malicious.contains(node));
        let all = honest.filter_map(|(node, lineages)| Some((&lineages.get(key)?.1, *node)));
        all.max_by_key(|(lineage, _)| lineage.sharing().epoch_and_attempt())
    }

    /// Returns whether the key can still sign without this node's disk, now and after any
    /// certificate that may still appear.
    pub(crate) fn may_lose(&self, node: usize, disks: &[&DiskImage]) -> bool {
        for (request, made) in &self.keys {
            let holders = made.members.iter().filter(|other| {
                **other != node
                    && !self.malicious.contains(other)
                    && disks[**other].has(Table::Pending, request.as_bytes())
            });
            let newest = self.sharings.lineages.values().flat_map(BTreeMap::values);
            let is_over = newest.into_iter().any(|(row, lineage)| {
                row.starts_with(request.as_bytes())
                    && lineage.sharing().epoch_and_attempt() > ORIGIN
            });
            if !is_over && !made.parts.is_empty() && (holders.count() as u64) < self.threshold {
                return false;
            }
        }
        for (row, (_, digest)) in &self.sharings.of {
            let request = &self.sharings.requests[digest].0;
            let members = self.cluster.places(request.roster().nodes());
            let left = members.into_iter().filter(|other| {
                *other != node
                    && !self.malicious.contains(other)
                    && !self.sharings.is_excused(*other, row)
            });
            if left.count() < usize::from(request.threshold()) {
                return false;
            }
        }
        true
    }

    /// Returns whether enough honest nodes hold shares of this sharing.
    pub(crate) fn may_sign(&self, active: &PublicKeyPackage) -> bool {
        let row = row_of(&active.key_id(), &Sharing::of(active));
        let first = |node: usize| {
            let mut made = self.keys.iter().filter(|(_, made)| made.members.contains(&node));
            Sharing::of(active).epoch_and_attempt() == ORIGIN
                && made.any(|(request, _)| self.sharings.is_excused(node, request.as_bytes()))
        };
        let members = self.cluster.places(active.nodes().values().copied()).into_iter();
        let able = members.filter(|node| {
            !self.malicious.contains(node)
                && !self.sharings.is_excused(*node, &row)
                && !first(*node)
        });
        able.count() >= usize::from(active.params().threshold())
    }

    /// Records that a node has returned from a backup or with an empty disk. Peers that it asks
    /// later know at least what they know now. Its quota counts as exhausted from `lost_ms` on.
    pub(crate) fn on_restored(&mut self, node: usize, lost_ms: Option<u64>) {
        if let Some(lost_ms) = lost_ms {
            self.limits.on_lost(node, lost_ms);
        }
        let Some(mine) = self.sharings.lineages.get(&node) else {
            return;
        };
        let mut floors = BTreeMap::new();
        for (key, (_, lineage)) in mine {
            let members = self.cluster.places(lineage.active().nodes().values().copied());
            let others = members
                .into_iter()
                .filter(|other| *other != node && !self.malicious.contains(other));
            let places = others.map(|other| {
                self.sharings
                    .lineage(other, key)
                    .map_or(ORIGIN, |one| one.sharing().epoch_and_attempt())
            });
            if let Some(floor) = places.min() {
                floors.insert((node, *key), floor);
            }
        }
        self.sharings.floors.extend(floors);
    }

    /// Checks that a restored node does not sign with a sharing that all others had replaced by the
    /// time of the restore.
    pub(super) fn check_floor(
        &self,
        node: usize,
        key: &KeyId,
        place: (u32, u32),
    ) -> Result<(), Violation> {
        let floor = self.sharings.floors.get(&(node, *key));
        match floor {
            Some((epoch, attempt)) if place < (epoch.0, attempt.0) => Err(format!(
                "node {node} signed with the share of {place:?} from a backup, when all others had {epoch}.{attempt}"
            )),
            _ => Ok(()),
        }
    }

    /// Records the loss of a disk and all its contents.
    pub(crate) fn on_lost(&mut self, node: usize) {
        let sharings = &mut self.sharings;
        sharings.rows.remove(&node);
        sharings.lineages.remove(&node);
        let rows: Vec<Vec<u8>> = sharings.of.keys().cloned().collect();
        sharings.excused.extend(rows.into_iter().map(|row| (node, row)));
        let requests: Vec<CeremonyId> = self.keys.keys().copied().collect();
        let sharings = &mut self.sharings;
        sharings.excused.extend(requests.iter().map(|request| (node, request.as_bytes().to_vec())));
        sharings.signed.retain(|(who, _, _), _| *who != node);
        self.lost.insert(node);
    }
}

fn be32(bytes: &[u8]) -> u32 {
    u32::from_be_bytes(bytes.try_into().expect("4 bytes"))
}
