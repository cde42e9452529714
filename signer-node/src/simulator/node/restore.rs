//! Backup and restore. A restored node signs nothing until peers have confirmed its sharing.
//!
//! A backup holds the active shares and their public lineage. It omits prepared shares,
//! reservations and first-seen times, so for one full window a restored node reserves nothing and
//! signs only what others have reserved.

use std::collections::BTreeSet;

use quorate_core::id::KeyId;
use quorate_core::lineage::Sharing;

use super::reshare::row_of;
use super::{AfterSync, Context, Memory, Node, NodeEffect};
use crate::simulator::disk::{DiskImage, Table};
use crate::simulator::memo;
use crate::simulator::wire::{Address, Body};

/// Returns the disk contents that restoring a backup of this disk would produce.
pub(crate) fn backup(disk: &DiskImage) -> DiskImage {
    let mut image = DiskImage::default();
    for (request, bytes) in disk.rows(Table::Pending) {
        let Some(certificate) = disk.get(Table::Certified, request) else {
            continue;
        };
        let pending =
            quorate_core::dkg::Pending::dangerous_from_bytes(bytes).expect("a stored row decodes");
        let key = pending.key_id();
        let is_active = disk
            .get(Table::Lineage, key.as_bytes())
            .is_none_or(|row| memo::lineage(row).2.chain().is_empty());
        if !is_active {
            continue;
        }
        let share = memo::generated_share(bytes, certificate);
        let lineage = quorate_core::lineage::Lineage::new(share.public().clone(), true);
        let mut row = request.to_vec();
        row.push(1);
        row.extend(lineage.encode());
        image.put(Table::Pending, request, bytes);
        image.put(Table::Certified, request, certificate);
        image.put(Table::Lineage, key.as_bytes(), &row);
    }
    for (key, row) in disk.rows(Table::Lineage) {
        let (request, _, mut lineage) = (*memo::lineage(row)).clone();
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
        let mut row = request.to_vec();
        row.push(1);
        row.extend(lineage.encode());
        image.put(Table::Lineage, key, &row);
    }
    image
}

impl Node {
    /// Asks peers to confirm each unconfirmed key.
    pub(super) fn ask_peers(&mut self, context: &mut Context<'_>) {
        let cluster = std::rc::Rc::clone(&self.cluster);
        self.memory().asked += 1;
        let (me, memory) = (self.place, self.memory.as_ref().expect("a running node"));
        for (id, key) in memory.keys.iter().filter(|(_, key)| key.unconfirmed) {
            for peer in
                cluster.members_of(key.lineage.active()).into_iter().filter(|peer| *peer != me)
            {
                let body = Body::Attest { key: *id, challenge: memory.boot };
                context.out.push(NodeEffect::Send(Address::Node(peer), body));
            }
        }
    }

    /// Reports this node's active sharing and its certificates to a restored peer.
    pub(super) fn on_attest(
        &mut self,
        from: usize,
        key: KeyId,
        challenge: [u8; 16],
        context: &mut Context<'_>,
    ) {
        let Some(known) = self.memory().keys.get(&key).filter(|key| !key.unconfirmed) else {
            return;
        };
        let body = Body::Attested { key, challenge, sharing: known.lineage.sharing() };
        let ahead = known
            .lineage
            .chain()
            .iter()
            .map(|certificate| Body::Activate { key, certificate: certificate.encode() });
        for body in std::iter::once(body).chain(ahead) {
            context.out.push(NodeEffect::Send(Address::Node(from), body));
        }
    }

    /// Handles a peer's report. A threshold of other members, or all of them if there are fewer,
    /// must report the same sharing. A claim of a higher sharing proves nothing; the certificate
    /// sent with it does.
    pub(super) fn on_attested(
        &mut self,
        from: usize,
        (key_id, challenge): (KeyId, [u8; 16]),
        sharing: Sharing,
        context: &mut Context<'_>,
    ) {
        let peer = self.cluster.nodes[from];
        let memory = self.memory();
        if challenge != memory.boot {
            return;
        }
        let Some(key) = memory.keys.get_mut(&key_id).filter(|key| key.unconfirmed) else {
            return;
        };
        let active = key.lineage.active();
        key.said.insert(peer, sharing);
        let own = Sharing::of(active);
        let agree = |said: &(&quorate_core::id::NodeId, &Sharing)| {
            *said.1 == own && active.index_of(said.0).is_some()
        };
        let agreeing: BTreeSet<_> = key.said.iter().filter(agree).map(|(node, _)| *node).collect();
        let needed = usize::from(active.params().threshold()).min(active.nodes().len() - 1);
        if agreeing.len() < needed {
            return;
        }
        key.unconfirmed = false;
        let changes = vec![key.change()];
        context.say("peers have confirmed the restored sharing");
        self.submit(changes, None, AfterSync::Nothing);
    }
}

impl Memory {
    /// Returns whether any key still needs confirmation by peers.
    pub(super) fn is_catching_up(&self) -> bool {
        self.keys.values().any(|key| key.unconfirmed)
    }
}
