//! Only operators change members or blocks, and returned keys agree.

use std::collections::BTreeMap;
use std::fs;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::cluster::{
    Cluster, ECDSA, ED25519, advance, deliver, has_kind, is_frame, is_reply, item, policy, settle,
};
use crate::message::{Body, STALE_SHARING, Step};
use crate::refresh_limit::HistoryCheckpoint;
use crate::store::HostStore;
use crate::{ErrorKind, Purpose, StoreKey, lock};

/// Member 3 withholds its part of the certificate from `victims`, or member 1 from member 3. The
/// proposer cancels once every member has stored a share.
async fn withhold_certificate<T>(
    cluster: &Cluster,
    victims: &[u16],
    ceremony: impl Future<Output = T>,
) {
    let is_last = |body: &Body| has_kind(body, "DKG/R3") || has_kind(body, "RESHARE/R3");
    let withholder = |victim| if victim == 3 { 1 } else { 3 };
    let victims = victims.to_vec();
    let mut parts = 0;
    let all_sent = Arc::new(Notify::new());
    let notify = all_sent.clone();
    cluster.filter(move |from, to, body| {
        parts += usize::from(is_last(body));
        if parts == 6 {
            notify.notify_one();
        }
        // Later frames are dropped too: they would bring the certificate, or end the wait for it.
        let is_handshake =
            is_frame(body) && parts > 0 && !has_kind(body, "DKG/") && !has_kind(body, "RESHARE/");
        !(is_handshake || from == withholder(to) && victims.contains(&to) && is_last(body))
    });
    tokio::select! {
        _ = ceremony => panic!("the ceremony ended before its last round"),
        () = async { all_sent.notified().await; deliver().await } => {}
    }
    settle().await;
    lock(&cluster.wire).filter = None;
}

/// Puts a member's store back to an earlier state.
async fn roll_back(cluster: &mut Cluster, index: u16, records: &BTreeMap<String, Vec<u8>>) {
    cluster.stop(index).await;
    for name in cluster.records(index).keys() {
        fs::remove_file(cluster.path(index).join(name)).unwrap();
    }
    for (name, bytes) in records {
        fs::write(cluster.path(index).join(name), bytes).unwrap();
    }
    cluster.restart(index).await;
}

#[tokio::test(start_paused = true)]
async fn a_new_member_runs_the_same_program_and_gets_the_same_key() {
    let mut cluster = Cluster::new().await.with_new_member(2).await;
    let before = cluster.host(1).key(ECDSA).unwrap();
    cluster.sign(1, ED25519).await.unwrap();
    let error = cluster.host(1).refresh(ECDSA).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::ReplacementPending);

    let joining = cluster.host(2);
    assert_eq!(joining.replace(ECDSA).await.unwrap_err().kind(), ErrorKind::UnknownKey);
    let joined = tokio::spawn(async move { joining.generate(ECDSA, Purpose::Ecdsa).await });
    advance(5).await;
    let after = cluster.host(3).replace(ECDSA).await.unwrap();
    assert_eq!((after.public_key(), after.epoch().0), (before.public_key(), 1));
    assert_eq!(joined.await.unwrap().unwrap(), after);
    assert_eq!(cluster.host(1).replace(ECDSA).await.unwrap(), after);

    // A dealer that dies before the confirmation does not keep the new member from starting.
    cluster.stop(1).await;
    fs::remove_file(cluster.path(2).join("confirmed.ecdsa")).unwrap();
    cluster.restart(2).await;
    assert_eq!(cluster.host(2).generate(ECDSA, Purpose::Ecdsa).await.unwrap(), after);
    cluster.sign(2, ECDSA).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_dealer_that_missed_a_refresh_still_replaces() {
    for proposer in [1, 2] {
        let cluster = Cluster::new().await;
        withhold_certificate(&cluster, &[1], cluster.host(3).refresh(ED25519)).await;
        assert_eq!([1, 2].map(|index| cluster.host(index).key(ED25519).unwrap().epoch().0), [0, 1]);

        let cluster = cluster.with_new_member(3).await;
        assert_eq!(cluster.host(proposer).replace(ED25519).await.unwrap().epoch().0, 2);
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_cannot_reshare_to_its_own_members_file() {
    let mut cluster = Cluster::new().await;
    let key = cluster.host(1).key(ED25519).unwrap();
    let fingerprint = cluster.members().fingerprint();
    cluster.cards.insert(2, cluster.open(4).await.unwrap().card());
    cluster.restart(3).await;
    let hostile = cluster.host(3);
    assert_eq!(hostile.replace(ED25519).await.unwrap_err().kind(), ErrorKind::MembersMismatch);

    cluster.filter(move |_, _, body| {
        if let Body::Propose(proposal) = body {
            proposal.fingerprint = fingerprint;
        }
        true
    });
    let replace = tokio::spawn(async move { hostile.replace(ED25519).await });
    // Two frames state the key's origin, two open the handshake, and two answer the peers.
    while cluster.sent(1, is_frame) < 6 {
        tokio::task::yield_now().await;
    }
    replace.abort();
    settle().await;
    assert_eq!(cluster.sent(1, |body| has_kind(body, "RESHARE/")), 0);
    assert_eq!(cluster.host(1).key(ED25519).unwrap(), key);
}

#[tokio::test(start_paused = true)]
async fn aborted_refreshes_are_limited_and_do_not_prevent_eviction() {
    let mut cluster = Cluster::new().await;
    let records = cluster.records(3);
    for aborts in [10, 5] {
        for _ in 0..aborts {
            withhold_certificate(&cluster, &[1, 2], cluster.host(3).refresh(ED25519)).await;
            roll_back(&mut cluster, 3, &records).await;
        }
        let error = cluster.host(3).refresh(ED25519).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::LimitReached, "{error}");
        cluster = cluster.start_all().await;
    }
    let error = cluster.host(1).refresh(ED25519).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::LimitReached, "{error}");

    let cluster = cluster.with_new_member(3).await;
    cluster.host(1).replace(ED25519).await.unwrap();
    cluster.host(3).refresh(ED25519).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn only_a_local_call_unblocks_a_member() {
    let mut cluster = Cluster::new().await;
    cluster.corrupt_extensions(2).await;
    cluster.sign(1, ECDSA).await.expect("the third member signs");

    cluster.reconnect(1, 2).await;
    assert_eq!(cluster.attempt(2, 1, ECDSA).await.unwrap_err().kind(), ErrorKind::Blocked);

    cluster.restart(1).await;
    *lock(&cluster.wire) = Default::default();
    assert_eq!(cluster.attempt(2, 1, ECDSA).await.unwrap_err().kind(), ErrorKind::Blocked);
    assert_eq!(cluster.host(2).refresh(ECDSA).await.unwrap_err().kind(), ErrorKind::Blocked);
    cluster.host(2).replace(ECDSA).await.unwrap();
    assert_eq!(cluster.attempt(2, 1, ECDSA).await.unwrap_err().kind(), ErrorKind::Blocked);
    assert_eq!(cluster.sent(1, is_reply), 0);

    cluster.host(1).unblock(2).await.unwrap();
    cluster.host(2).refresh(ECDSA).await.unwrap();
    cluster.attempt(2, 1, ECDSA).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_generation_that_only_some_finish_returns_no_key() {
    let mut cluster = Cluster::empty().start_all().await;
    withhold_certificate(&cluster, &[2], cluster.host(3).generate(ED25519, Purpose::Ed25519)).await;
    cluster.stop(3).await;
    cluster.restart(1).await;
    assert!(cluster.node(1).key(ED25519).is_some() && cluster.node(2).key(ED25519).is_none());
    cluster.host(1).key(ED25519).unwrap_err();
    assert!(!cluster.sign(1, ED25519).await.unwrap_err().may_be_signed());
    cluster.host(1).generate(ED25519, Purpose::Ed25519).await.unwrap_err();

    cluster.restart(3).await;
    let key = cluster.host(2).generate(ED25519, Purpose::Ed25519).await.unwrap();
    cluster.stop(3).await;
    cluster.restart(1).await;
    assert_eq!(cluster.host(1).generate(ED25519, Purpose::Ed25519).await.unwrap(), key);
    cluster.sign(1, ED25519).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn ceremonies_that_succeed_are_not_limited() {
    let cluster = Cluster::new().await;
    for number in 0..11 {
        cluster.host(3).generate(&format!("key-{number}"), Purpose::Ed25519).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn the_lowest_refresh_limit_applies() {
    let mut cluster = Cluster::new().await;
    cluster.refresh_limit = Some(1);
    cluster.restart(2).await;
    cluster.host(1).refresh(ED25519).await.unwrap();
    assert_eq!(cluster.host(2).refresh(ED25519).await.unwrap_err().kind(), ErrorKind::LimitReached);

    cluster.refresh_limit = Some(9);
    let cluster = cluster.start_all().await;
    for _ in 0..8 {
        cluster.host(1).refresh(ED25519).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn after_an_aborted_refresh_damage_shows_and_a_signature_catches_up() {
    let mut cluster = Cluster::new().await;
    let mut records = cluster.records(1).into_iter();
    let (share, bytes) = records.find(|(name, _)| name.starts_with("share.ed25519.")).unwrap();
    withhold_certificate(&cluster, &[1], cluster.host(3).refresh(ED25519)).await;
    fs::write(cluster.path(1).join(&share), []).unwrap();
    cluster.restart_with(1, policy(|_| true)).await.unwrap_err();

    fs::write(cluster.path(1).join(share), bytes).unwrap();
    cluster.restart(1).await;
    cluster.sign(1, ED25519).await.unwrap();
    assert_eq!(cluster.host(1).key(ED25519).unwrap().epoch().0, 1);
}

#[tokio::test(start_paused = true)]
async fn a_split_generation_returns_neither_key() {
    let mut cluster = Cluster::empty().start_all().await;
    let blank = [1, 2, 3].map(|index| (index, cluster.records(index)));
    withhold_certificate(&cluster, &[], cluster.host(3).generate(ED25519, Purpose::Ed25519)).await;
    let with_first_key = cluster.records(1);
    for (index, records) in &blank {
        roll_back(&mut cluster, *index, records).await;
    }
    withhold_certificate(&cluster, &[], cluster.host(3).generate(ED25519, Purpose::Ed25519)).await;
    roll_back(&mut cluster, 1, &with_first_key).await;
    let stored = |index| cluster.node(index).key(ED25519).unwrap().outline().key_id;
    assert_ne!(stored(1), stored(2));

    lock(&cluster.wire).log.clear();
    let host = cluster.host(2);
    let generation = tokio::spawn(async move { host.generate(ED25519, Purpose::Ed25519).await });
    while cluster.sent(2, is_frame) < 4 {
        tokio::task::yield_now().await;
    }
    advance(6).await;
    generation.await.unwrap().unwrap_err();
    assert!([1, 2].iter().all(|index| cluster.host(*index).key(ED25519).is_err()));
}

#[tokio::test(start_paused = true)]
async fn refreshes_are_limited_across_restarts_until_a_replacement() {
    let mut cluster = Cluster::new().await;
    for _ in 0..8 {
        cluster.host(3).refresh(ED25519).await.unwrap();
    }
    // The hostile member ignores its own limit.
    drop(fs::remove_file(cluster.path(3).join("refreshes.ed25519")));
    cluster = cluster.start_all().await;
    assert_eq!(cluster.host(3).refresh(ED25519).await.unwrap_err().kind(), ErrorKind::LimitReached);

    let cluster = cluster.with_new_member(3).await;
    cluster.host(1).replace(ED25519).await.unwrap();
    assert_eq!(cluster.host(1).refresh(ED25519).await.unwrap().epoch().0, 10);
}

#[tokio::test(start_paused = true)]
async fn each_week_allows_one_more_refresh() {
    let cluster = Cluster::empty().start_all().await;
    let mut store = HostStore::open(&cluster.path(4), &StoreKey::take(&mut [7; 32])).await.unwrap();
    let cases =
        [(100, 5, true), (106, 13, false), (107, 13, true), (107, 14, false), (0, 13, false)];
    for (day, certificates, is_allowed) in cases {
        let time = SystemTime::UNIX_EPOCH + Duration::from_hours(24 * day);
        let checkpoint = HistoryCheckpoint::new(&cluster.members(), certificates, time);
        let result = checkpoint.admit_refresh(&mut store, ED25519, 8).await;
        assert_eq!(result.is_ok(), is_allowed, "day {day}, {certificates} certificates");
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_member_without_the_certificate_starts_and_signs() {
    for name in [ED25519, ECDSA] {
        let mut cluster = Cluster::new().await.with_new_member(2).await;
        withhold_certificate(&cluster, &[2], cluster.host(3).replace(name)).await;
        cluster.stop(3).await;
        cluster.restart(2).await;
        let key = cluster.host(1).key(name).unwrap();
        assert_ne!(cluster.node(2).key(name).unwrap().public().unwrap(), &key);

        let generated = cluster.host(2).generate(name, key.purpose()).await.unwrap();
        assert_eq!(generated.public_key(), key.public_key());
        cluster.sign(2, name).await.unwrap();
        assert_eq!(cluster.host(2).key(name).unwrap(), key);
    }
}

#[tokio::test(start_paused = true)]
async fn a_remaining_member_without_the_certificate_signs_with_the_new_one() {
    for proposer in [1, 2] {
        let mut cluster = Cluster::new().await.with_new_member(2).await;
        withhold_certificate(&cluster, &[1], cluster.host(3).replace(ED25519)).await;
        cluster.stop(3).await;
        assert_eq!([1, 2].map(|index| cluster.host(index).key(ED25519).unwrap().epoch().0), [0, 1]);
        cluster.sign(proposer, ED25519).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_that_stalls_its_catch_up_cannot_prevent_that_of_another() {
    let cluster = Cluster::new().await;
    withhold_certificate(&cluster, &[3], cluster.host(1).refresh(ED25519)).await;
    assert_eq!([2, 3].map(|index| cluster.host(index).key(ED25519).unwrap().epoch().0), [1, 0]);
    cluster.filter(|from, _, body| {
        if from == 1 && is_reply(body) {
            *body = Body::Cancel { code: STALE_SHARING, reason: String::new() };
        }
        from != 1 || *body != Body::Step(Step::Reserved)
    });

    let mut calls = JoinSet::new();
    for _ in 0..150 {
        let host = cluster.host(2);
        let call = async move { host.sign(ED25519, item(ED25519)).await };
        calls.spawn(timeout(Duration::from_secs(6), call));
        sleep(Duration::from_secs(1)).await;
    }
    assert!(calls.join_all().await.iter().any(|result| matches!(result, Ok(Ok(_)))));
}
