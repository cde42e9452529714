//! No FROST session repeats when the generator does. A session's id determines its nonces then.

use std::assert_matches;
use std::collections::BTreeSet;
use std::fs;

use quorate_core::id::Purpose;
use quorate_core::party::PartyError;

use super::cluster::{Cluster, Crash, FRAME_HEADER, KEY, envelope_of, now, sign};

const BOTH: &[usize] = &[0, 1];

/// The sessions in which node 0 has sent a commitment.
fn sessions(cluster: &Cluster) -> BTreeSet<Vec<u8>> {
    let network = cluster.network.borrow();
    let own = network.sent.iter().filter(|sent| sent.from == cluster.id(0));
    let commitments = own.filter(|sent| envelope_of(&sent.bytes, "FROST.C").is_some());
    commitments.map(|sent| sent.bytes[..FRAME_HEADER].to_vec()).collect()
}

#[test]
fn a_peer_that_repeats_its_hello_gets_a_new_session_after_each_restart() {
    let (cluster, key) = Cluster::two_of_two(Purpose::Ed25519);
    let signers = cluster.ids(BOTH);
    let forget_starts = |node| drop(fs::remove_file(cluster.path(node).join("starts")));
    let sign_twice = || {
        forget_starts(1);
        cluster.run(BOTH, async |node| {
            let mut party = cluster.open(node).dangerous_without_entropy();
            for _ in 0..2 {
                sign(&mut party, KEY, &key, &signers).await.unwrap();
            }
        });
    };

    for _ in 0..3 {
        sign_twice();
    }
    assert_eq!(sessions(&cluster).len(), 6);
    assert_eq!(fs::read(cluster.path(0).join("starts")).unwrap(), [1, 0, 0, 0, 0, 0, 0, 0, 3]);

    // The documented limit, a restored store, which also shows that the generator does repeat.
    forget_starts(0);
    sign_twice();
    assert_eq!(sessions(&cluster).len(), 6);
}

#[test]
fn nothing_is_sent_unless_the_start_is_stored() {
    let (cluster, key) = Cluster::two_of_two(Purpose::Ed25519);
    let sign_alone = || now(sign(&mut cluster.open(0), KEY, &key, &cluster.ids(BOTH)));
    cluster.network.borrow_mut().sent.clear();

    for applied in [false, true] {
        cluster.crashes[0].replace(Some(Crash { write: 0, applied }));
        assert_matches!(sign_alone(), Err(PartyError::Store(_)));
    }
    for record in [&[1][..], &[1, 255, 255, 255, 255, 255, 255, 255, 255]] {
        fs::write(cluster.path(0).join("starts"), record).unwrap();
        assert_matches!(sign_alone(), Err(PartyError::CorruptRecord { .. }));
    }
    assert!(cluster.network.borrow().sent.is_empty());
}
