//! A channel answers only approved items with a current share, whatever its peer sends.

use std::future::{pending, ready};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::cluster::{Cluster, ECDSA, ED25519, deliver, has_kind, is_reply, item, settle};
use super::crashes::{exhaust_descriptors, free_descriptors};
use crate::message::{
    Body, CHANNEL_CLOSED, ChannelRequest, ChannelStep, ItemPosition, STALE_SHARING, Step,
};
use crate::node::Callback;
use crate::{Action, Batch, ErrorKind, Item, Request, Scheme, lock};

const PAIRS: [(u16, u16); 6] = [(1, 2), (1, 3), (2, 1), (2, 3), (3, 1), (3, 2)];
/// The item of a proposal that [`Cluster::inject`] has sent.
const INJECTED: ItemPosition = ItemPosition { approval: [0; 16], index: 0 };

fn is_hello(body: &Body) -> bool {
    matches!(body, Body::Channel(ChannelRequest { step: ChannelStep::Open(_), .. }))
}

fn is_second_request(body: &Body) -> bool {
    matches!(body, Body::Channel(ChannelRequest { step: ChannelStep::Continue, .. }))
}

fn approval_request(cluster: &Cluster, proposer: u16, key: &str, action: Action) -> Body {
    let request = Request::new(proposer, key, action).unwrap();
    Body::Approve(Box::new(cluster.node(proposer).proposal(request)))
}

async fn channels(cluster: &Cluster, host: u16, peer: u16) -> usize {
    cluster.node(host).signers.count_channels(peer).await
}

#[tokio::test(start_paused = true)]
async fn every_pair_signs_without_a_turn_or_the_store() {
    let cluster = Cluster::new().await;
    let mut turns = Vec::new();
    for index in 1..=3 {
        turns.push(cluster.node(index).turn(index).await.unwrap());
        exhaust_descriptors(&cluster.path(index), "");
    }

    let started = Instant::now();
    for (proposer, peer) in PAIRS {
        for key in [ECDSA, ED25519, ECDSA, ED25519] {
            cluster.attempt(proposer, peer, key).await.unwrap();
        }
    }
    assert_eq!(started.elapsed(), Duration::ZERO);
    assert_eq!(cluster.sent(1, is_hello), 4, "one channel for each key and peer");
}

#[tokio::test(start_paused = true)]
async fn an_item_that_differs_from_the_approved_one_is_not_signed() {
    let changes: [fn(&mut Item); 3] = [
        |item| item.preimage = b"harmless".to_vec(),
        |item| item.path = "m/0/8".parse().unwrap(),
        |item| item.scheme = Scheme::EcdsaKeccak256,
    ];
    for (key, change) in
        changes.map(|change| (ECDSA, change)).into_iter().chain([(ED25519, changes[0])])
    {
        let cluster = Cluster::new().await;
        cluster.filter(move |_, _, body| {
            if let Body::Approve(proposal) = body {
                let mut approved = item(key);
                change(&mut approved);
                proposal.request = Request::new(3, key, Action::Sign(approved)).unwrap();
            }
            true
        });

        assert_eq!(cluster.attempt(3, 1, key).await.unwrap_err().kind(), ErrorKind::Failed);
        let replies_without_shares = if key == ECDSA { 2 } else { 1 };
        assert_eq!(cluster.sent(1, is_reply), replies_without_shares);
        assert_eq!([channels(&cluster, 1, 3).await, channels(&cluster, 3, 1).await], [0, 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn an_approval_serves_one_connection_once_until_it_ends() {
    let cluster = Cluster::new().await;
    let approve = async || {
        cluster.inject(3, 1, 3, Body::cancel(None));
        cluster.inject(
            3,
            1,
            3,
            approval_request(&cluster, 3, ED25519, Action::Sign(item(ED25519))),
        );
        settle().await;
    };
    let take = |peer, positions: &[ItemPosition]| {
        let link = lock(&cluster.node(1).router).pair_link(peer).unwrap();
        link.approvals.take(positions).is_some()
    };

    approve().await;
    assert!(!take(2, &[INJECTED]), "another peer");
    assert!(!take(3, &[ItemPosition { index: 1, ..INJECTED }]), "no such item");
    assert!(take(3, &[INJECTED]));
    assert!(!take(3, &[INJECTED]), "used");

    approve().await;
    assert!(!take(3, &[INJECTED, INJECTED]), "twice in one round");

    approve().await;
    cluster.inject(3, 1, 3, Body::cancel(None));
    settle().await;
    assert!(!take(3, &[INJECTED]), "withdrawn");

    approve().await;
    sleep(Duration::from_secs(161)).await;
    assert!(!take(3, &[INJECTED]), "expired");

    approve().await;
    cluster.reconnect(1, 3).await;
    assert!(!take(3, &[INJECTED]), "another connection");
}

#[tokio::test(start_paused = true)]
async fn a_claimed_approval_opens_no_channel_and_signs_nothing() {
    let mut cluster = Cluster::new().await;
    let callback: Callback = Arc::new(|request| {
        Box::pin(async move { if request.key() == ECDSA { Ok(()) } else { pending().await } })
    });
    cluster.restart_with(1, callback).await.unwrap();
    // Member 3 goes on as if it had the approval, while it has one for another key.
    cluster.inject(3, 1, 3, approval_request(&cluster, 3, ECDSA, Action::Sign(item(ECDSA))));
    cluster.filter(|from, _, body| {
        if from == 1 && matches!(body, Body::Cancel { code: 2, .. }) {
            *body = Body::Step(Step::Approved);
        }
        true
    });

    cluster.attempt(3, 1, ED25519).await.unwrap_err();
    assert!(cluster.sent(3, is_hello) > 0);
    assert_eq!(cluster.sent(1, is_reply), 0);
}

#[tokio::test(start_paused = true)]
async fn an_approval_for_another_key_is_refused_on_an_open_channel() {
    let cluster = Cluster::new().await;
    cluster.inject(3, 1, 3, approval_request(&cluster, 3, ECDSA, Action::Sign(item(ECDSA))));
    let mut is_first_round = true;
    cluster.filter(move |_, _, body| {
        if let Body::Channel(ChannelRequest { step: ChannelStep::Begin(positions), .. }) = body
            && std::mem::take(&mut is_first_round)
        {
            positions[0] = INJECTED;
        }
        true
    });

    cluster.attempt(3, 1, ED25519).await.expect("the second proposal succeeds");
    assert_eq!(
        cluster.sent(1, |body| matches!(body, Body::Cancel { code: CHANNEL_CLOSED, .. })),
        1
    );
    assert_eq!(cluster.sent(3, is_hello), 2);
}

#[tokio::test(start_paused = true)]
async fn no_nonce_outlives_a_stalled_round() {
    let cluster = Cluster::new().await;
    cluster.filter(|_, _, body| !is_second_request(body));
    let attempt = tokio::spawn(cluster.attempt(3, 1, ECDSA));
    sleep(Duration::from_secs(4)).await;
    assert_eq!([channels(&cluster, 1, 3).await, channels(&cluster, 3, 1).await], [1, 1]);

    sleep(Duration::from_secs(2)).await;
    assert_eq!([channels(&cluster, 1, 3).await, channels(&cluster, 3, 1).await], [0, 0]);
    assert_eq!(attempt.await.unwrap().unwrap_err().kind(), ErrorKind::TimedOut);
}

#[tokio::test(start_paused = true)]
async fn channels_end_with_their_connection() {
    let mut cluster = Cluster::new().await;
    cluster.attempt(1, 3, ED25519).await.unwrap();
    cluster.attempt(3, 1, ED25519).await.unwrap();
    assert_eq!(channels(&cluster, 1, 3).await, 2);
    cluster.stop(3).await;
    assert_eq!(channels(&cluster, 1, 3).await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_failed_check_at_either_end_blocks_the_peer_for_good() {
    for (proposer, peer) in [(1, 2), (2, 1)] {
        let mut cluster = Cluster::new().await;
        cluster.corrupt_extensions(2).await;
        let error = cluster.attempt(proposer, peer, ECDSA).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Blocked, "{error}");
        lock(&cluster.wire).filter = None;

        cluster.attempt(3, 1, ECDSA).await.unwrap();
        cluster.attempt(2, 1, ED25519).await.unwrap();
        cluster.reconnect(1, 2).await;
        assert_eq!(cluster.attempt(2, 1, ECDSA).await.unwrap_err().kind(), ErrorKind::Blocked);

        let cluster = cluster.start_all().await;
        for (proposer, peer) in [(1, 2), (2, 1)] {
            let error = cluster.attempt(proposer, peer, ECDSA).await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Blocked);
        }
        cluster.host(1).unblock(2).await.unwrap();
        cluster.attempt(2, 1, ECDSA).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_block_that_cannot_be_stored_stops_the_host() {
    let mut cluster = Cluster::new().await;
    cluster.corrupt_extensions(2).await;
    exhaust_descriptors(&cluster.path(1), "poison.");
    cluster.attempt(2, 1, ECDSA).await.unwrap_err();
    assert_eq!(cluster.host(1).stopped().await.kind(), ErrorKind::Store);
}

#[tokio::test(start_paused = true)]
async fn a_refresh_wipes_the_idle_channels_of_its_key() {
    let cluster = Cluster::new().await;
    for (proposer, peer) in PAIRS {
        cluster.attempt(proposer, peer, ED25519).await.unwrap();
    }
    cluster.attempt(1, 2, ECDSA).await.unwrap();

    cluster.host(3).refresh(ED25519).await.unwrap();
    for (host, peer) in PAIRS {
        assert_eq!(channels(&cluster, host, peer).await, usize::from(host + peer == 3));
    }
    for (proposer, peer) in PAIRS {
        cluster.attempt(proposer, peer, ED25519).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn calls_sign_during_refreshes() {
    let cluster = Cluster::new().await;
    let mut callers = JoinSet::new();
    for index in [1, 1, 2, 2, 3, 3] {
        let host = cluster.host(index);
        callers.spawn(async move {
            while host.key(ED25519).unwrap().epoch().0 < 2 {
                host.sign(ED25519, item(ED25519)).await.unwrap();
            }
        });
    }
    for index in [1, 3] {
        cluster.host(index).refresh(ED25519).await.unwrap();
    }
    callers.join_all().await;
}

#[tokio::test(start_paused = true)]
async fn a_shortage_of_descriptors_revokes_the_signer_until_it_ends() {
    let cluster = Cluster::new().await;
    cluster.attempt(2, 1, ED25519).await.unwrap();
    exhaust_descriptors(&cluster.path(1), "");
    let error = cluster.host(1).refresh(ED25519).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Busy, "{error}");
    assert_eq!(channels(&cluster, 1, 2).await, 0, "the host cannot tell what its store has");
    cluster.attempt(2, 1, ECDSA).await.unwrap();

    free_descriptors(&cluster.path(1));
    cluster.attempt(2, 1, ED25519).await.unwrap();
    cluster.host(1).refresh(ED25519).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_refresh_that_fails_after_its_activation_publishes_the_new_share() {
    let cluster = Cluster::new().await;
    cluster.attempt(2, 1, ED25519).await.unwrap();
    let node = cluster.node(1);
    // The frames after the certificate belong to the final comparison of the keys.
    let mut certificate_parts = 0;
    cluster.filter(move |from, to, body| {
        if certificate_parts == 6 && (from, to) == (3, 1) {
            *body = Body::cancel(None);
        }
        certificate_parts += usize::from(has_kind(body, "RESHARE/R3"));
        true
    });
    cluster.host(1).refresh(ED25519).await.unwrap_err();
    settle().await;

    assert_eq!(node.key(ED25519).unwrap().outline().sharing.epoch.0, 1);
    assert_eq!(channels(&cluster, 1, 2).await, 0);
    cluster.attempt(2, 1, ED25519).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_false_claim_of_a_stale_sharing_costs_one_turn_and_revokes_nothing() {
    let cluster = Cluster::new().await;
    cluster.attempt(1, 2, ED25519).await.unwrap();
    cluster.filter(|from, _, body| {
        if from == 3 && is_reply(body) {
            *body = Body::Cancel { code: STALE_SHARING, reason: String::new() };
        }
        true
    });

    cluster.attempt(1, 3, ED25519).await.unwrap_err();
    assert_eq!(cluster.sent(1, |body| *body == Body::Step(Step::Start)), 1);
    assert_eq!(channels(&cluster, 1, 2).await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_member_that_floods_and_holds_the_turns_delays_nobody() {
    let cluster = Cluster::new().await;
    let started = Instant::now();
    let hostile = lock(&cluster.node(3).router).pair_link(1).unwrap();
    cluster.occupy(3, 1).await;
    cluster.occupy(3, 2).await;

    let proposal = approval_request(&cluster, 3, ED25519, Action::Sign(item(ED25519)));
    let step = ChannelStep::Open(ED25519.to_owned());
    let hello = Body::Channel(ChannelRequest { slot: 0, step, frames: vec![vec![0; 200]] });
    let honest = tokio::spawn(cluster.attempt(2, 1, ECDSA));
    for _ in 0..50 {
        for _ in 0..100 {
            hostile.ask(proposal.clone());
            hostile.ask(hello.clone());
        }
        deliver().await;
    }
    honest.await.unwrap().unwrap();
    settle().await;

    assert_eq!(cluster.host(1).connected(), [2], "unused approvals have filled the buffer");
    cluster.sign(1, ECDSA).await.unwrap();
    assert!(started.elapsed() < Duration::from_secs(1));
}

#[tokio::test(start_paused = true)]
async fn one_peer_runs_a_bounded_number_of_callbacks() {
    let mut cluster = Cluster::new().await;
    let hostile_calls = Arc::new(AtomicUsize::new(0));
    let calls = Arc::clone(&hostile_calls);
    let callback: Callback = Arc::new(move |request| {
        if request.proposer() != 3 {
            return Box::pin(ready(Ok(())));
        }
        calls.fetch_add(1, Ordering::Relaxed);
        Box::pin(pending())
    });
    cluster.restart_with(1, callback).await.unwrap();

    let hostile = lock(&cluster.node(3).router).pair_link(1).unwrap();
    for _ in 0..1000 {
        hostile.ask(approval_request(&cluster, 3, ED25519, Action::Sign(item(ED25519))));
    }
    settle().await;
    cluster.attempt(2, 1, ED25519).await.unwrap();
    assert_eq!(hostile_calls.load(Ordering::Relaxed), 64);
}

#[tokio::test(start_paused = true)]
async fn an_invalid_request_for_approval_ends_the_connection() {
    let cluster = Cluster::new().await;
    let signing = approval_request(&cluster, 3, ED25519, Action::Sign(item(ED25519)));
    let ceremony = approval_request(&cluster, 3, ED25519, Action::Refresh);
    let cases = [(3, vec![ceremony]), (2, vec![signing.clone()]), (3, vec![signing; 2])];
    for (claimed_proposer, bodies) in cases {
        cluster.reconnect(1, 3).await;
        for body in bodies {
            cluster.inject(3, 1, claimed_proposer, body);
        }
        settle().await;
        assert_eq!(cluster.host(1).connected(), [2]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_batch_needs_two_hosts_that_accept_batches() {
    let batch = Batch::new(vec![item(ED25519)], []).unwrap();
    let mut cluster = Cluster::new().await;
    cluster.stop(3).await;
    cluster.accepts_batches = false;
    cluster.restart(2).await;
    for (index, is_sent) in [(1, true), (2, false)] {
        let error = cluster.host(index).sign_batch(ED25519, batch.clone()).await.unwrap_err();
        assert_eq!((error.kind(), error.may_be_signed()), (ErrorKind::Declined, is_sent));
    }
}

#[tokio::test(start_paused = true)]
async fn the_largest_requests_share_a_connection() {
    let cluster = Cluster::new().await;
    let mut large = item(ECDSA);
    large.preimage = vec![1; 256 << 10];
    let batch = Batch::new(vec![large, item(ECDSA)], vec![2; 700_000]).unwrap();

    let mut calls = JoinSet::new();
    for index in [1, 2].repeat(6) {
        let (host, batch) = (cluster.host(index), batch.clone());
        calls.spawn(async move { host.sign_batch(ECDSA, batch).await.unwrap() });
    }
    timeout(Duration::from_secs(1), calls.join_all()).await.unwrap();
    assert_eq!(cluster.host(1).connected(), [2, 3]);
}
