//! Tests a node that learns of retirements through replication.

use std::collections::BTreeSet;

use quorate_core::id::KeyId;
use quorate_policy::records::Origin;
use quorate_policy::statement::KeyRef;

use super::governors::{self, Draft, GOVERNORS};
use super::host::Host;
use super::keys::ClusterKeys;
use super::{MINUTE_MS, START_MS};

#[test]
fn two_retirements_of_one_key_in_one_batch_disable_it() {
    let cluster = ClusterKeys::of(3);
    let [retired, other] = &cluster.keys[..] else {
        panic!("the cluster has two keys");
    };
    let now_ms = START_MS + MINUTE_MS;
    let draft = Draft { number: 0, version: 1, before: None, most: 1_000, reinstates: Vec::new() };
    let policy = draft.sign(&GOVERNORS, now_ms);
    let orders = [1, 2].map(|nonce| governors::retire(retired, &GOVERNORS[..2], nonce, now_ms));
    let mut late = Host::new(cluster, 2, 0);
    let can_sign = |host: &Host, key: &KeyRef| {
        host.node.state.keyring.signing_share(&KeyId::from_bytes(key.key), 0, None).is_ok()
    };
    // The second peer's attestation completes the threshold for both orders at once.
    for index in [0, 1] {
        assert!(can_sign(&late, retired));
        let mut peer = Host::new(cluster, index, 0);
        let now = peer.now(now_ms).unwrap();
        for record in core::iter::once(&policy).chain(&orders) {
            peer.node.submit(record, Origin::Coordinator, now).unwrap();
        }
        let batch = peer.node.records_for(&BTreeSet::new(), now);
        let now = late.now(now_ms).unwrap();
        late.node.accept_records(&batch, now).unwrap();
    }
    let check = |host: &Host| {
        assert!(orders.iter().all(|order| host.book().follows(&order.id())));
        assert!(!can_sign(host, retired));
        assert!(can_sign(host, other));
    };
    check(&late);
    late.restart(now_ms, false);
    check(&late);
}
