//! Backup and restore. A restored node signs nothing until peers have confirmed its sharing.
//!
//! A backup holds the active shares and their public lineage. It omits prepared shares,
//! reservations and first-seen times, so for one full window a restored node reserves nothing and
//! signs only what others have reserved.

use quorate_core::id::{KeyId, NodeId};
use quorate_core::lineage::Sharing;
use quorate_node_state::keyring::restore::RestoreAttestation;

use super::reshare::{encode_lineage, row_of};
use super::{AfterSync, Context, Memory, Node, NodeEffect};
use crate::engine::backup;
use crate::simulator::disk::{DiskImage, Table};
use crate::simulator::key_change::KeyChange;
use crate::simulator::memo;
use crate::simulator::state_node::VAULT;
use crate::simulator::wire::{Address, Body};

/// Returns a backup of a disk. The rows of the real state are copied in full; [`restored`] selects
/// among them.
pub(crate) fn backup(disk: &DiskImage) -> DiskImage {
    let mut image = DiskImage::default();
    image.state.clone_from(&disk.state);
    for (request, bytes) in disk.rows(Table::Pending) {
        let Some(certificate) = disk.get(Table::Certified, request) else {
            continue;
        };
        let pending =
            quorate_core::dkg::Pending::dangerous_from_bytes(bytes).expect("a stored row decodes");
        let key = pending.key_id();
        let is_active = disk
            .get(Table::Lineage, key.as_bytes())
            .is_none_or(|row| memo::lineage(row).1.chain().is_empty());
        if !is_active {
            continue;
        }
        let share = memo::generated_share(bytes, certificate);
        let lineage = quorate_core::lineage::Lineage::new(share.public().clone(), true);
        image.put(Table::Pending, request, bytes);
        image.put(Table::Certified, request, certificate);
        image.put(Table::Lineage, key.as_bytes(), &encode_lineage(request, &lineage));
    }
    for (key, row) in disk.rows(Table::Lineage) {
        let (request, mut lineage) = (*memo::lineage(row)).clone();
        let active = lineage.sharing();
        if lineage.chain().is_empty() || !lineage.holds_active() {
            continue;
        }
        let others: Vec<Sharing> =
            lineage.held().iter().filter(|held| **held != active).copied().collect();
        others.iter().for_each(|other| lineage.lose(other));
        let name = row_of(&lineage.key_id(), &active);
        let Some(share) = disk.get(Table::Shares, &name) else {
            continue;
        };
        image.put(Table::Shares, &name, share);
        image.put(Table::Lineage, key, &encode_lineage(request.as_bytes(), &lineage));
    }
    image
}

/// Returns the disk contents that restoring a backup produces. The rows of the real state come from
/// the engine's backup and restore.
pub(super) fn restored(mut image: DiskImage, node: &NodeId, now_ms: u64) -> DiskImage {
    let contents = core::mem::take(&mut image.state).contents();
    for held in backup::active(&contents, &VAULT).expect("the keys load") {
        let rows = backup::restored(&VAULT, node, &held, now_ms).expect("a valid backup");
        image.state.commit(rows, None).unwrap();
    }
    image
}

impl Node {
    /// Asks peers to confirm each unconfirmed key.
    pub(super) fn ask_peers(&mut self, context: &mut Context<'_>) {
        self.memory().asked += 1;
        if self.trusts_backups() {
            return;
        }
        let keyring = &self.memory.as_ref().expect("a running node").real.state.keyring;
        for known in keyring.values().filter(|known| known.unconfirmed) {
            let members = self.cluster.members_of(known.lineage.active());
            for peer in members.into_iter().filter(|peer| *peer != self.place) {
                let (key, challenge) = (known.lineage.key_id(), keyring.challenge());
                context
                    .out
                    .push(NodeEffect::Send(Address::Node(peer), Body::Attest { key, challenge }));
            }
        }
    }

    /// Sends a restored peer this node's active sharings, and the certificates of one key.
    pub(super) fn on_attest(
        &mut self,
        from: usize,
        key: KeyId,
        challenge: [u8; 32],
        context: &mut Context<'_>,
    ) {
        let about = self.cluster.nodes[from];
        let memory = self.memory();
        let Some(known) = memory.keys.get(&key) else {
            return;
        };
        let attestation = memory.real.state.keyring.attest(about, challenge);
        let certificates = known.lineage.chain().iter();
        let certificates =
            certificates.map(|one| Body::Activate { key, certificate: one.encode() });
        for body in std::iter::once(Body::Attested { challenge, attestation }).chain(certificates) {
            context.out.push(NodeEffect::Send(Address::Node(from), body));
        }
    }

    /// Stores the confirmation of the restored keys for which enough peers have now attested.
    pub(super) fn on_attested(
        &mut self,
        from: usize,
        challenge: [u8; 32],
        attestation: RestoreAttestation,
        context: &mut Context<'_>,
    ) {
        let memory = self.memory();
        if challenge != memory.real.state.keyring.challenge() {
            return;
        }
        memory.attestations.insert(from, attestation);
        let attestations: Vec<_> = memory.attestations.values().cloned().collect();
        let (real, now) = self.real();
        if let Some((change, rows)) =
            KeyChange::confirmation(&real.state.keyring, &attestations, now)
        {
            context.say("peers have confirmed the restored sharing");
            let ticket = self.commit(rows, AfterSync::Nothing);
            self.memory().key_changes.insert(ticket, change);
        }
    }
}

impl Memory {
    /// Returns whether any key still needs confirmation by peers.
    pub(super) fn is_catching_up(&self) -> bool {
        self.real.state.keyring.values().any(|known| known.unconfirmed)
    }

    pub(super) fn is_unconfirmed(&self, key: &KeyId) -> bool {
        self.real.state.keyring.get(key).is_some_and(|known| known.unconfirmed)
    }
}
