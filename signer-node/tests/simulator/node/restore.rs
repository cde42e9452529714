//! Backups of a node, and coming back from one: nothing is signed before peers have confirmed the sharing.
//!
//! A backup has the active shares and what is public of their history. What was only prepared, what was booked and what was seen is
//! not in it, so for a whole window the node books nothing and signs only what others have booked.

use std::collections::BTreeSet;

use quorate_core::id::KeyId;
use quorate_core::lineage::Sharing;

use super::reshare::row_of;
use super::{Context, Memory, Node, Out, Then};
use crate::disk::{Image, Table};
use crate::memo;
use crate::wire::{Address, Body};

/// What a backup of this disk has: a disk that a node comes back with.
pub(crate) fn backup(disk: &Image) -> Image {
    let mut image = Image::default();
    for (request, bytes) in disk.rows(Table::Pending) {
        let Some(certificate) = disk.get(Table::Certified, request) else {
            continue;
        };
        let pending =
            quorate_core::dkg::Pending::dangerous_from_bytes(bytes).expect("what was written");
        let key = pending.key_id();
        let is_active = disk
            .get(Table::Lineage, key.as_bytes())
            .is_none_or(|row| memo::lineage(row).2.chain().is_empty());
        if !is_active {
            continue;
        }
        let share = memo::born(bytes, certificate);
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
    /// Asks the peers, as long as there is a key that they have not confirmed.
    pub(super) fn ask_peers(&mut self, context: &mut Context<'_>) {
        let cluster = std::rc::Rc::clone(&self.cluster);
        self.memory().asked += 1;
        let (me, memory) = (self.place, self.memory.as_ref().expect("a running node"));
        for (id, key) in memory.keys.iter().filter(|(_, key)| key.unconfirmed) {
            for peer in
                cluster.members_of(key.lineage.active()).into_iter().filter(|peer| *peer != me)
            {
                let body = Body::Attest { key: *id, challenge: memory.boot };
                context.out.push(Out::Send(Address::Node(peer), body));
            }
        }
    }

    /// Says to a peer that came back what this node knows.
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
            context.out.push(Out::Send(Address::Node(from), body));
        }
    }

    /// A peer's word: as many others as sign must know the same sharing. That one claims to know a higher one proves nothing; its
    /// certificate, which it sends along, does.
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
        context.say("peers have confirmed what came out of the backup");
        self.submit(changes, None, Then::Nothing);
    }
}

impl Memory {
    /// Whether peers have to be asked.
    pub(super) fn is_catching_up(&self) -> bool {
        self.keys.values().any(|key| key.unconfirmed)
    }
}
