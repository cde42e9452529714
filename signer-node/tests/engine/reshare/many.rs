//! Orders that cover many keys, whose reshares run in lockstep.

use super::*;

pub(super) const KEYS: [&str; 5] = ["hot", "k1", "k2", "k3", "k4"];
pub(super) const NODES: [usize; 3] = [0, 1, 2];

/// A cluster of so many nodes, of which the first three have [`KEYS`].
pub(super) async fn with_keys(count: usize) -> (Cluster, String) {
    let (mut cluster, policy) = ready(count).await;
    for name in &KEYS[1..] {
        cluster.generate(name, "ed25519").await;
    }
    (cluster, policy)
}

impl Cluster {
    /// The calls for one order about all of [`KEYS`], under which sessions wait for each other as
    /// long as they may.
    pub(super) fn draft_many(&self, wish: &Wish) -> Vec<v1::StartReshare> {
        let patient = |(call, _)| v1::StartReshare { deadline_ms: 600_000, ..call };
        let drafts = self.draft_all(&KEYS, wish);
        drafts.into_iter().map(patient).collect()
    }

    /// Starts the nodes one after another: no key passes round 2 before all have begun everywhere.
    pub(super) async fn begin_many(&self, nodes: &[usize], calls: &[v1::StartReshare]) {
        for node in nodes {
            for call in calls {
                self.begin(*node, call).await.unwrap();
            }
        }
    }

    pub(super) async fn all_reached(&mut self, nodes: &[usize], names: &[&str], place: (u32, u32)) {
        for name in names {
            for node in nodes {
                self.reached(*node, name, place).await;
            }
            self.follow(nodes[0], name).await;
        }
    }
}

#[tokio::test]
async fn a_key_that_one_node_never_begins_keeps_no_other_from_its_new_shares() {
    let (mut cluster, policy) = with_keys(3).await;
    let mut calls = cluster.draft_many(&Wish::refresh(&NODES));
    // The others stop waiting for it by the real clock. The test clock never times out a round.
    calls.iter_mut().for_each(|call| call.deadline_ms = 1_000);
    cluster.begin_many(&[0, 1], &calls).await;
    cluster.begin_many(&[2], &calls[..4]).await;
    cluster.all_reached(&NODES, &KEYS[..4], (1, 1)).await;
    assert_eq!(cluster.place(0, KEYS[4]), (0, 0));
    cluster.every_quorum_signs(&policy, &NODES, 2).await;
    cluster.begin_many(&[2], &calls[4..]).await;
    cluster.all_reached(&NODES, &KEYS[4..], (1, 1)).await;
}

#[tokio::test]
async fn a_restored_node_takes_new_shares_of_many_keys_at_once() {
    let (mut cluster, _) = with_keys(3).await;
    let secrets = cluster.secrets(0);
    cluster.rebuild(0, &secrets).await;
    let calls = cluster.draft_many(&Wish::refresh(&NODES));
    cluster.begin_many(&NODES, &calls).await;
    cluster.all_reached(&NODES, &KEYS, (1, 1)).await;
    cluster.restart(0).await;
    assert!(cluster.asking().is_empty());
}
