//! The nodes' identities, and the keys that governors may retire.

use std::sync::{Arc, OnceLock};

use quorate_core::id::Purpose;
use quorate_core::testing::{Committee, Simulator};
use quorate_policy::statement::KeyRef;
use quorate_proto::convert::reshare::key_ref;

use super::START_MS;
use super::governors::GOVERNORS;
use crate::engine::identity::NodeIdentity;
use crate::simulator::row_store::Rows;
use crate::simulator::state_node::{identities, key_rows};
use crate::simulator::treasury::cluster_file_with;

/// Number of keys.
const KEYS: u64 = 2;

/// A cluster after its key generations. It is built once and shared by all runs.
pub(super) struct ClusterKeys {
    pub(super) threshold: u16,
    pub(super) identities: Vec<Arc<NodeIdentity>>,
    /// Each node's store, with its shares and nothing else.
    pub(super) stores: Vec<Rows>,
    pub(super) keys: Vec<KeyRef>,
}

impl ClusterKeys {
    /// Returns the cluster of three or four nodes, of which a majority signs.
    pub(super) fn of(count: u16) -> &'static Self {
        static CLUSTERS: [OnceLock<ClusterKeys>; 2] = [const { OnceLock::new() }; 2];
        CLUSTERS[usize::from(count) - 3].get_or_init(|| Self::generate(count))
    }

    fn generate(count: u16) -> Self {
        let threshold = count / 2 + 1;
        let committee = || Committee::new(count, 0);
        let (mut stores, mut keys) = (vec![Rows::default(); count.into()], Vec::new());
        for seed in 1..=KEYS {
            let mut generation =
                Simulator::start_with(committee(), Purpose::Ed25519, threshold, seed);
            generation.run();
            let name = format!("key-{seed}");
            for (index, store) in (1..).zip(&mut stores) {
                store
                    .commit(key_rows(&name, &generation.output(index).share, START_MS), None)
                    .unwrap();
            }
            keys.push(key_ref(&name, generation.output(1).share.public()));
        }
        let identities =
            identities(&cluster_file_with(threshold, &GOVERNORS), &committee().identities);
        Self { threshold, identities, stores, keys }
    }
}
