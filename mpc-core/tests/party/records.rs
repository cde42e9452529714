//! The cached active sharing, and the pruning of spend records.

use std::{assert_matches, fs, io};

use quorate_core::id::{Epoch, Purpose};
use quorate_core::party::{PartyError, RecordStore as _};

use super::cluster::{Cluster, Crash, KEY, now, sign};
use super::crashes::persist;

const BOTH: &[usize] = &[0, 1];

#[test]
fn signing_decodes_no_old_certificate_and_reads_the_key_record_once() {
    let (cluster, key) = Cluster::two_of_two(Purpose::Ed25519);
    for epoch in 1..=2 {
        cluster.agree(BOTH, async |party| party.refresh(KEY, Epoch(epoch)).await);
    }
    let old = now(cluster.open(0).lineage(KEY)).unwrap().chain()[0].encode();
    let mut record = now(cluster.load(0).1.get("key.wallet")).unwrap().unwrap();
    let start = record.windows(old.len()).position(|bytes| bytes == old).unwrap();
    record[start..][..old.len()].fill(0);
    now(cluster.load(0).1.put("key.wallet", &record)).unwrap();
    assert_matches!(now(cluster.open(0).lineage(KEY)), Err(PartyError::CorruptRecord { .. }));

    let signers = cluster.ids(BOTH);
    cluster.run(BOTH, async |node| {
        let mut party = cluster.open(node);
        sign(&mut party, KEY, &key, &signers).await.unwrap();
        fs::remove_file(cluster.path(node).join("key.wallet")).unwrap();
        sign(&mut party, KEY, &key, &signers).await.unwrap();
    });
}

#[test]
fn signing_reads_the_share_once_and_a_refresh_replaces_it() {
    for purpose in [Purpose::Ed25519, Purpose::Ecdsa] {
        let (cluster, key) = Cluster::two_of_two(purpose);
        let signers = cluster.ids(BOTH);
        let shares = [0, 1].map(|node| cluster.records(node, "share.").remove(0));
        cluster.run(BOTH, async |node| {
            let mut party = cluster.open(node);
            sign(&mut party, KEY, &key, &signers).await.unwrap();

            let path = cluster.path(node).join(&shares[node]);
            let intact = fs::read(&path).unwrap();
            fs::write(&path, [1]).unwrap();
            sign(&mut party, KEY, &key, &signers).await.unwrap();

            fs::write(&path, intact).unwrap();
            party.refresh(KEY, Epoch(1)).await.unwrap();
            sign(&mut party, KEY, &key, &signers).await.unwrap();
        });
    }
}

#[test]
fn a_failed_call_rereads_no_other_key() {
    let (cluster, key) = Cluster::two_of_two(Purpose::Ed25519);
    let roster = cluster.roster(BOTH);
    cluster.agree(BOTH, async |party| party.generate("other", Purpose::Ed25519, &roster, 2).await);

    let signers = cluster.ids(BOTH);
    cluster.run(BOTH, async |node| {
        let mut party = cluster.open(node);
        // Every read of the other key now fails.
        let other = cluster.path(node).join("key.other");
        fs::remove_file(&other).unwrap();
        fs::create_dir(&other).unwrap();

        sign(&mut party, KEY, &key, &signers[..1]).await.unwrap_err();
        sign(&mut party, KEY, &key, &signers).await.unwrap();
    });
}

#[test]
fn a_file_error_keeps_its_number() {
    let cluster = Cluster::new(1);
    let path = cluster.path(0).join("directory");
    fs::create_dir(&path).unwrap();

    let error = now(cluster.load(0).1.get("directory")).unwrap_err();
    let source = std::error::Error::source(&error).unwrap().downcast_ref::<io::Error>().unwrap();
    assert_eq!(source.raw_os_error(), fs::read(&path).unwrap_err().raw_os_error());
    assert!(error.to_string().contains("directory: "), "{error}");
}

#[test]
fn a_handle_signs_with_the_stored_sharing_after_any_failed_write_of_a_refresh() {
    let (cluster, key) = Cluster::two_of_two(Purpose::Ed25519);
    let signers = cluster.ids(BOTH);
    for (write, applied) in (0..=5).flat_map(|write| [(write, false), (write, true)]) {
        cluster.agree(BOTH, async |party| {
            let epoch = party.share(KEY).await?.public().epoch();
            if party.node_id() == signers[0] {
                cluster.crashes[0].replace(Some(Crash { write, applied }));
            }
            let refreshed = party.refresh(KEY, Epoch(epoch.0 + 1)).await;
            assert!(party.node_id() != signers[0] || refreshed.is_ok() == (write == 5));
            if party.node_id() == signers[0] {
                cluster.crashes[0].take();
            }
            sign(party, KEY, &key, &signers).await?;
            let active = party.lineage(KEY).await?.sharing();
            assert_eq!(active.epoch > epoch, write >= 3);
            Ok(active)
        });
    }
}

#[test]
fn spend_records_are_erased_only_after_their_period_has_ended() {
    let (cluster, key) = Cluster::two_of_two(Purpose::Ecdsa);
    let (signers, permanent) = (cluster.ids(BOTH), cluster.records(0, "replay."));
    let count = |period: u8| {
        ["replay", "entry"]
            .map(|kind| cluster.records(0, &format!("{kind}.p{period}.")).len())
            .iter()
            .sum::<usize>()
    };
    let call_alone =
        || cluster.call(&[0], async |party| sign(party, KEY, &key, &signers).await.unwrap_err());
    for id in 0..126 {
        fs::write(cluster.path(0).join(format!("entry.p0.{id}")), []).unwrap();
    }
    cluster.agree(BOTH, async |party| sign(party, KEY, &key, &signers).await);
    for applied in [false, true] {
        cluster.crashes[0].replace(Some(Crash { write: 0, applied }));
        call_alone();
        assert_eq!((count(0), cluster.records(0, "period").len()), (128, applied.into()));
    }
    persist(&cluster, BOTH, async |party| sign(party, KEY, &key, &signers).await);
    assert_eq!((count(0), count(1)), (124, 2));
    (0..32).for_each(|_| drop(call_alone()));
    assert_eq!((count(0), count(1)), (0, 2));
    assert!(cluster.records(0, "replay.").contains(&permanent[0]));
}

#[test]
fn a_session_of_an_ended_period_sends_nothing() {
    let (cluster, key) = Cluster::two_of_two(Purpose::Ecdsa);
    let (signers, path) = (cluster.ids(BOTH), cluster.path(0).join("period"));
    // The store moves on during the handshake, as it has for a snapshot that is resumed late.
    cluster.network.borrow_mut().tamper = Some(Box::new(move |_, _| {
        fs::write(&path, [1, 0, 0, 0, 0, 0, 0, 0, 1]).unwrap();
    }));
    let results = cluster.call(BOTH, async |party| sign(party, KEY, &key, &signers).await);
    assert_matches!(results[0], Err(PartyError::Reused(_)));
    assert!(cluster.sent(0, "SIG/").is_empty());
}

#[test]
fn a_signature_is_spent_in_the_stored_period() {
    let (cluster, key) = Cluster::two_of_two(Purpose::Ecdsa);
    fs::write(cluster.path(0).join("period"), [1, 0, 0, 0, 0, 0, 0, 1, 2]).unwrap();
    cluster.agree(BOTH, async |party| sign(party, KEY, &key, &cluster.ids(BOTH)).await);
    assert_eq!(cluster.records(0, "entry.p258.").len(), 1);
}
