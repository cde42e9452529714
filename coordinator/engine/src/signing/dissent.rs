//! Nodes that have signed a different transaction summary than the coordinator's. They are asked to
//! sign last.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use crate::links::Link;

/// The boot id with which each node dissented: a node that has restarted may have been repaired.
#[derive(Debug, Default)]
pub(crate) struct Dissenters(Mutex<BTreeMap<u16, [u8; 16]>>);

impl Dissenters {
    pub(crate) fn insert(&self, link: &Link) {
        self.0.lock().insert(link.index(), *link.boot_id());
    }

    pub(super) fn contains(&self, link: &Link) -> bool {
        self.0.lock().get(&link.index()) == Some(link.boot_id())
    }
}
