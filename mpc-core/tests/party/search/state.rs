//! The durable state of the parties, and its fingerprint, which omits all random values.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use quorate_core::codec::{DecodeError, Reader};
use quorate_core::dkg::Pending;
use quorate_core::id::{Attempt, Epoch, KeyId, NodeId, SharingId};
use quorate_core::lineage::{Lineage, Sharing};
use quorate_core::reshare::{Certificate, Prepared, Request};

use super::{ALL, CHEATER, Nodes};
use crate::party::channel::loopback::Disk;
use crate::party::cluster::KEY;

const PERMUTATIONS: [Nodes; 6] =
    [&[0, 1, 2], &[1, 0, 2], &[0, 2, 1], &[2, 0, 1], &[1, 2, 0], &[2, 1, 0]];

pub(super) type Stores = [Rc<Snapshot>; 3];

/// The parameters of the ceremony that made a sharing.
#[derive(Clone, Copy)]
pub(super) struct Ceremony {
    pub(super) key: KeyId,
    parent: Option<Sharing>,
    pub(super) is_dealer: [bool; 3],
    pub(super) is_member: [bool; 3],
}

impl Ceremony {
    fn generation(key: KeyId) -> Self {
        Self { key, parent: None, is_dealer: [true; 3], is_member: [true; 3] }
    }

    fn reshare(request: &Request, ids: &[NodeId]) -> Self {
        Self {
            key: request.key_id(),
            parent: Some(Sharing::of(request.active())),
            is_dealer: std::array::from_fn(|node| request.is_dealer(&ids[node])),
            is_member: std::array::from_fn(|node| request.is_member(&ids[node])),
        }
    }
}

/// One party's records, decoded.
#[derive(Default)]
pub(super) struct Snapshot {
    pub(super) disk: Disk,
    pub(super) lineage: Option<Lineage>,
    pub(super) certified: BTreeMap<Sharing, Ceremony>,
    /// Decoding has checked each stored share against its verifying share.
    pub(super) shares: BTreeMap<Sharing, Ceremony>,
    signed: BTreeSet<Sharing>,
}

impl Snapshot {
    /// Shares that `previous` has are not decoded again.
    pub(super) fn new(
        disk: Disk,
        lineage: Option<Lineage>,
        previous: &Self,
        ids: &[NodeId],
    ) -> Self {
        let mut snapshot = Self::default();
        for (record, bytes) in disk.iter().filter(|(record, _)| record.starts_with("share.")) {
            let id = hex::decode(record.rsplit('.').next().unwrap()).unwrap();
            let id = SharingId::from_bytes(id.try_into().unwrap());
            if previous.disk.get(record) == Some(bytes) {
                snapshot.shares.extend(previous.shares.iter().find(|(old, _)| old.id == id));
            } else if record.starts_with(&format!("share.{KEY}.0.")) {
                let key = Pending::dangerous_from_bytes(bytes).unwrap().key_id();
                let sharing = Sharing { epoch: Epoch(0), attempt: Attempt(0), id };
                snapshot.shares.insert(sharing, Ceremony::generation(key));
            } else {
                let share = Prepared::dangerous_from_bytes(bytes).unwrap();
                assert!(share.holds_share());
                snapshot.shares.insert(share.sharing(), Ceremony::reshare(share.request(), ids));
            }
        }
        if let Some(lineage) = &lineage {
            snapshot.read_lineage(lineage, ids).unwrap();
        }
        Self { disk, lineage, ..snapshot }
    }

    /// Only the encoding of a lineage lists its side branches and votes.
    fn read_lineage(&mut self, lineage: &Lineage, ids: &[NodeId]) -> Result<(), DecodeError> {
        self.certified.insert(Sharing::of(lineage.base()), Ceremony::generation(lineage.key_id()));
        let entry = |it: &Certificate| (it.sharing(), Ceremony::reshare(it.request(), ids));
        self.certified.extend(lineage.chain().iter().map(entry));
        let bytes = lineage.encode();
        let mut reader = Reader::new(&bytes[1..]);
        reader.var("base", bytes.len())?;
        for _ in 0..reader.u32("chain")? {
            reader.var("certificate", bytes.len())?;
        }
        for _ in 0..reader.u16("side branches")? {
            let certificate = Certificate::decode(reader.var("certificate", bytes.len())?);
            self.certified.extend([entry(&certificate.unwrap())]);
        }
        for _ in 0..reader.u16("held")? {
            reader.array::<40>("sharing")?;
        }
        for _ in 0..reader.u16("signed")? {
            self.signed.insert(Sharing {
                epoch: Epoch(reader.u32("epoch")?),
                attempt: Attempt(reader.u32("attempt")?),
                id: SharingId::from_bytes(reader.array("id")?),
            });
        }
        reader.finish("lineage")
    }

    pub(super) fn active(&self) -> Option<Sharing> {
        self.lineage.as_ref().map(Lineage::sharing)
    }

    /// Whether the committee of this store's active sharing has the party.
    pub(super) fn has_member(&self, node: usize) -> bool {
        self.active().is_some_and(|active| self.certified[&active].is_member[node])
    }

    pub(super) fn has_record(&self, prefix: &str) -> bool {
        self.disk.keys().any(|record| record.starts_with(prefix))
    }

    /// Ignores spend records: no session is agreed twice, so they affect no later call.
    pub(super) fn is_equivalent(&self, disk: &Disk) -> bool {
        let matters = |(record, _): &(&String, &Vec<u8>)| {
            !record.starts_with("replay.") && !record.starts_with("entry.")
        };
        self.disk.iter().filter(matters).eq(disk.iter().filter(matters))
    }
}

#[derive(Clone, Default)]
pub(super) struct State {
    pub(super) stores: Stores,
    /// If there is a cheater, these replace its entry in `stores`: the first copy of its store with
    /// each active sharing. It can make any call from any of them.
    pub(super) copies: BTreeMap<Option<Sharing>, Rc<Snapshot>>,
}

impl State {
    pub(super) fn honest(&self) -> Nodes {
        if self.copies.is_empty() { ALL } else { &ALL[..CHEATER] }
    }

    pub(super) fn honest_stores(&self) -> &[Rc<Snapshot>] {
        &self.stores[..self.honest().len()]
    }

    /// The sharings whose certificate any party has.
    pub(super) fn certified(&self) -> BTreeMap<Sharing, Ceremony> {
        let stores = self.honest_stores().iter().chain(self.copies.values());
        stores.flat_map(|store| store.certified.clone()).collect()
    }

    /// The same state with a cheater that knows nothing.
    pub(super) fn without_secrets(&self) -> Self {
        let copies = self.copies.keys().map(|_| (None, Rc::default())).collect();
        Self { stores: self.stores.clone(), copies }
    }

    /// Equal for states that differ only in random values and in the order of the honest parties.
    pub(super) fn fingerprint(&self) -> String {
        let orders = PERMUTATIONS.iter();
        let orders = orders.filter(|order| self.copies.is_empty() || order[CHEATER] == CHEATER);
        orders.map(|order| self.describe(order)).min().unwrap()
    }

    /// One line for each sharing, followed by its ancestors. For each party it says whether that is
    /// a `d`ealer or `m`ember, has `v`oted, `h`olds and `s`tores a share, has the `c`ertificate, and
    /// has the sharing `a`ctive.
    pub(super) fn describe(&self, order: Nodes) -> String {
        let mut ceremonies = self.certified();
        ceremonies.extend(self.honest_stores().iter().flat_map(|store| &store.shares));
        let signed = self.honest_stores().iter().flat_map(|store| &store.signed);
        let sharings: BTreeSet<&Sharing> = ceremonies.keys().chain(signed).collect();
        let mut lines: BTreeMap<Sharing, String> = BTreeMap::new();
        for sharing in sharings {
            let ceremony = ceremonies.get(sharing);
            let mut line = format!("{}.{}", sharing.epoch.0, sharing.attempt.0);
            for node in order {
                line.push('|');
                line.extend(self.flags(*node, sharing, ceremony));
            }
            if let Some(parent) = ceremony.and_then(|ceremony| lines.get(&ceremony.parent?)) {
                line = format!("{line} from {parent}");
            }
            lines.insert(*sharing, line);
        }
        let mut lines: Vec<String> = lines.into_values().collect();
        for (at, node) in order[..self.honest().len()].iter().enumerate() {
            let records = ["conflict", "poison"].into_iter();
            let records = records.filter(|record| self.stores[*node].has_record(record));
            lines.extend(records.map(|record| format!("{record} at party {at}")));
        }
        lines.sort();
        lines.join("\n")
    }

    fn flags(&self, node: usize, sharing: &Sharing, ceremony: Option<&Ceremony>) -> Vec<char> {
        let mut flags = vec![
            ('d', ceremony.is_some_and(|ceremony| ceremony.is_dealer[node])),
            ('m', ceremony.is_some_and(|ceremony| ceremony.is_member[node])),
        ];
        match self.honest_stores().get(node) {
            None => flags.push(('c', self.copies.contains_key(&Some(*sharing)))),
            Some(store) => flags.extend([
                ('v', store.signed.contains(sharing)),
                ('h', store.lineage.as_ref().is_some_and(|it| it.held().contains(sharing))),
                ('s', store.shares.contains_key(sharing)),
                ('c', store.certified.contains_key(sharing)),
                ('a', store.active() == Some(*sharing)),
            ]),
        }
        flags.into_iter().filter_map(|(flag, is_set)| is_set.then_some(flag)).collect()
    }
}
