//! Two timely honest members finish their turns.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_testkit::size::sample;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::cluster::{Cluster, ED25519, advance, is_frame, settle};
use crate::message::{Body, Step};
use crate::{Action, Error, Request, lock};

const ORDERS: [[u16; 3]; 6] = [[1, 2, 3], [1, 3, 2], [2, 1, 3], [2, 3, 1], [3, 1, 2], [3, 2, 1]];

/// Covers every choice of peers, order of arrival, and order in which the turns become free.
#[tokio::test(start_paused = true)]
async fn three_proposers_never_deadlock() {
    let cluster = Cluster::new().await;
    for case in sample(0..8 * 6 * 6, 37) {
        let mut turns = BTreeMap::new();
        for index in 1..=3 {
            turns.insert(index, cluster.node(index).turn(index).await.unwrap());
        }

        let mut attempts = JoinSet::new();
        for proposer in ORDERS[case / 8 % 6] {
            let peer = cluster.node(proposer).peers()[(case >> (proposer - 1)) & 1];
            attempts.spawn(cluster.catch_up(proposer, peer));
            settle().await;
        }
        for index in ORDERS[case / 48] {
            turns.remove(&index);
            settle().await;
        }

        let results = timeout(Duration::from_secs(1), attempts.join_all()).await.unwrap();
        assert!(results.iter().all(Result::is_ok), "case {case}: {results:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn reserving_backwards_does_not_starve_the_honest_pair() {
    for [hostile, proposer, peer] in ORDERS {
        let cluster = Cluster::new().await;
        // The honest attempt gets the lower turn just after the higher one was taken again.
        cluster.occupy(hostile, proposer.min(peer)).await;
        let attempt = tokio::spawn(cluster.catch_up(proposer, peer));
        settle().await;
        cluster.occupy(hostile, proposer.max(peer)).await;
        cluster.occupy(hostile, proposer.min(peer)).await;

        let started = Instant::now();
        attempt.await.unwrap().unwrap();
        assert!(started.elapsed() > Duration::from_secs(4), "the hostile turn had to expire");
    }
}

#[tokio::test(start_paused = true)]
async fn a_turn_that_stalls_in_the_protocol_expires() {
    let cluster = Cluster::new().await;
    cluster.occupy(3, 2).await;
    cluster.inject(3, 2, 3, Body::Step(Step::Start));
    advance(17).await;
    cluster.catch_up(1, 2).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_flood_delays_nobody_and_ends_its_attempt() {
    let cluster = Cluster::new().await;
    let started = Instant::now();
    let proposal = cluster.proposal(3);
    for _ in 0..500 {
        cluster.inject(3, 1, 3, proposal.clone());
        cluster.inject(3, 2, 3, proposal.clone());
    }
    cluster.catch_up(1, 2).await.unwrap();
    settle().await;

    cluster.occupy(3, 1).await;
    for _ in 0..9 {
        cluster.inject(3, 1, 3, Body::Frame(vec![0; 1 << 20]));
        settle().await;
    }

    cluster.catch_up(1, 2).await.unwrap();
    assert!(started.elapsed() < Duration::from_secs(1));
}

#[tokio::test(start_paused = true)]
async fn a_dropped_call_frees_its_turns() {
    let cluster = Cluster::new().await;
    let turn = cluster.node(3).turn(3).await.unwrap();
    timeout(Duration::from_secs(1), cluster.host(2).refresh(ED25519)).await.unwrap_err();
    timeout(Duration::from_secs(1), cluster.catch_up(1, 2)).await.unwrap().unwrap();
    drop(turn);
}

#[tokio::test(start_paused = true)]
async fn a_hostile_ceremony_cannot_fill_the_honest_connection() {
    let cluster = Cluster::new().await;
    let request = Request::new(1, ED25519, Action::Replace).unwrap();
    cluster.inject(1, 3, 1, Body::Propose(Box::new(cluster.node(1).proposal(request))));
    for _ in 0..3 {
        settle().await;
        for _ in 0..1000 {
            cluster.inject(2, 3, 1, Body::Frame(Vec::new()));
        }
    }
    cluster.catch_up(2, 3).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_turn_sends_a_bounded_number_of_frames() {
    let cluster = Cluster::new().await;
    cluster.catch_up(3, 2).await.unwrap();
    settle().await;
    let log = std::mem::take(&mut lock(&cluster.wire).log);
    let Some((_, _, Body::Frame(mut hello))) = log.into_iter().find(|entry| is_frame(&entry.2))
    else {
        panic!("no hello")
    };

    cluster.occupy(3, 2).await;
    cluster.inject(3, 2, 3, Body::Step(Step::Start));
    let nonce_offset = 6 + ED25519.len() + 32;
    for nonce in 0..400_u16 {
        hello[nonce_offset..][..2].copy_from_slice(&nonce.to_be_bytes());
        cluster.inject(3, 2, 3, Body::Frame(hello.clone()));
    }
    cluster.inject(3, 2, 3, Body::cancel(None));
    settle().await;
    assert_eq!(cluster.sent(2, is_frame), 256);
}

#[tokio::test(start_paused = true)]
async fn an_abandoned_ceremony_is_counted_and_does_not_affect_a_catch_up() {
    let cluster = Cluster::new().await;
    let request = Request::new(3, ED25519, Action::Replace).unwrap();
    let proposal = Body::Propose(Box::new(cluster.node(3).proposal(request)));
    for _ in 0..12 {
        cluster.inject(3, 1, 3, proposal.clone());
        settle().await;
        cluster.inject(3, 1, 3, Body::Step(Step::Reserve));
        sleep(Duration::from_secs(51)).await;
    }
    assert_eq!(cluster.sent(1, |body| *body == Body::Step(Step::Reserved)), 10);
    cluster.catch_up(3, 1).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn one_call_counts_as_at_most_one_ceremony() {
    let cluster = Cluster::new().await;
    cluster.filter(|from, _, body| {
        if from == 3 && *body == Body::Step(Step::Reserved) {
            *body = Body::cancel(Some(&Error::unavailable(1)));
        }
        true
    });
    cluster.host(2).refresh(ED25519).await.unwrap_err();
    settle().await;
    assert_eq!(lock(&cluster.node(1).failed_ceremonies).len(), 1);
}
