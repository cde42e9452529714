//! Pregenerated keys, one per committee shape, from the same key generation protocol run without
//! faults.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use quorate_core::dkg::Pending;
use quorate_core::id::Purpose;
use quorate_core::identity::IdentityKey;
use quorate_core::keys::PublicKeyPackage;
use quorate_core::session::WriteKind;
use quorate_core::testing::Simulator;
use quorate_node_state::id::CeremonyId;

use crate::simulator::calls::KEY_NAME;
use crate::simulator::disk::{DiskImage, Table};
use crate::simulator::state_node::key_rows;
use crate::simulator::treasury::{GENESIS_MS, Treasury};

/// A key and its members' disk contents.
pub(crate) struct PregeneratedKey {
    pub(crate) identities: Vec<Arc<IdentityKey>>,
    pub(crate) request: CeremonyId,
    pub(crate) package: PublicKeyPackage,
    pub(crate) disks: Vec<DiskImage>,
    pub(crate) parts: Vec<Vec<u8>>,
    pub(crate) treasury: Rc<Treasury>,
}

thread_local! {
    static KEYS: RefCell<BTreeMap<(u8, u16, u16), Rc<PregeneratedKey>>> = const { RefCell::new(BTreeMap::new()) };
}

/// Returns the key of this shape, generating it on first use.
pub(crate) fn key(purpose: Purpose, threshold: u16, parties: u16) -> Rc<PregeneratedKey> {
    let kind = (purpose.as_str().len() as u8, threshold, parties);
    let known = KEYS.with_borrow(|keys| keys.get(&kind).cloned());
    known.unwrap_or_else(|| {
        let made = Rc::new(make(purpose, threshold, parties));
        KEYS.with_borrow_mut(|keys| keys.insert(kind, Rc::clone(&made)));
        made
    })
}

fn make(purpose: Purpose, threshold: u16, parties: u16) -> PregeneratedKey {
    let seed = u64::from(threshold) * 100 + u64::from(parties);
    let mut simulator = Simulator::start(purpose, threshold, parties, seed);
    simulator.run();
    let request = CeremonyId::from_bytes([parties as u8; 32]);
    let (mut disks, mut parts) = (Vec::new(), Vec::new());
    for index in 1..=parties {
        let node = simulator.committee.node(index);
        let mut disk = DiskImage::default();
        for stored in &simulator.stores[&node] {
            match stored.kind {
                WriteKind::Share => {
                    let pending = Pending::dangerous_from_bytes(&stored.bytes).expect("a share");
                    parts.push(pending.own_part().to_vec());
                    disk.put(Table::Pending, request.as_bytes(), &stored.bytes);
                }
                WriteKind::Certificate => {
                    disk.put(Table::Certified, request.as_bytes(), &stored.bytes);
                }
                _ => disk.put(Table::Replay, &stored.bytes, &[]),
            }
        }
        disk.state
            .commit(key_rows(KEY_NAME, &simulator.output(index).share, GENESIS_MS), None)
            .unwrap();
        disks.push(disk);
    }
    let package = simulator.output(1).share.public().clone();
    PregeneratedKey {
        identities: simulator.committee.identities.clone(),
        request,
        treasury: Rc::new(Treasury::new(&package.key_id(), purpose)),
        package,
        disks,
        parts,
    }
}
