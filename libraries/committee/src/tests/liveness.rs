//! Two timely honest members finish, whatever the third member and the callers do.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::cluster::{Cluster, ECDSA, ED25519, deliver, item, policy, settle};
use crate::message::{Body, Step};
use crate::node::Callback;
use crate::preference::PeerPreference;
use crate::{ErrorKind, Item, lock};

const SECOND: Duration = Duration::from_secs(1);
/// A wait that no reply of a healthy peer needs, because the clock stands still while hosts compute.
const PROMPT: Duration = Duration::from_millis(100);

fn marked_item(preimage: &str) -> Item {
    let mut item = item(ED25519);
    item.preimage = preimage.into();
    item
}

/// A callback that approves each request after the time that `delay` gives for its preimage.
fn delayed(delay: impl Fn(&[u8]) -> Duration + Send + Sync + 'static) -> Callback {
    Arc::new(move |request| {
        let delay = delay(&request.items()[0].preimage);
        Box::pin(async move {
            if !delay.is_zero() {
                sleep(delay).await;
            }
            Ok(())
        })
    })
}

/// Counts the signing proposals that a member has been sent.
fn proposals_to(cluster: &Cluster, member: u16) -> usize {
    let wire = lock(&cluster.wire);
    wire.log
        .iter()
        .filter(|(_, to, body)| *to == member && matches!(body, Body::Approve(_)))
        .count()
}

/// Lets member 2 send `count` more messages, and then only heartbeats.
fn hang_after(cluster: &Cluster, mut count: usize) {
    cluster.filter(move |from, _, _| {
        if from != 2 {
            return true;
        }
        let is_delivered = count > 0;
        count = count.saturating_sub(1);
        is_delivered
    });
}

#[tokio::test(start_paused = true)]
async fn healthy_load_asks_one_peer() {
    let cluster = Cluster::new().await;
    let mut calls = JoinSet::new();
    for _ in 0..40 {
        let host = cluster.host(1);
        calls.spawn(async move { host.sign(ED25519, item(ED25519)).await });
    }
    assert!(calls.join_all().await.iter().all(Result::is_ok));
    assert_eq!((proposals_to(&cluster, 2), proposals_to(&cluster, 3)), (40, 0));
}

/// The peer withholds its approval, its hello, or a reply of the round.
#[tokio::test(start_paused = true)]
async fn a_peer_that_hangs_at_any_message_delays_one_call_by_a_second() {
    for (key, replies) in [(ED25519, 3), (ECDSA, 4)] {
        for count in 0..replies {
            let cluster = Cluster::new().await;
            hang_after(&cluster, count);
            let started = Instant::now();
            timeout(SECOND + PROMPT, cluster.sign(1, key)).await.unwrap().unwrap();
            assert!(started.elapsed() >= SECOND, "{key} needs more than {count} replies");
            timeout(PROMPT, cluster.sign(1, key)).await.unwrap().unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn callers_with_short_timeouts_leave_a_hung_peer() {
    for count in 0..3 {
        let cluster = Cluster::new().await;
        hang_after(&cluster, count);
        let mut signed = Vec::new();
        for _ in 0..24 {
            let call = timeout(Duration::from_millis(300), cluster.sign(1, ED25519));
            signed.push(call.await.is_ok_and(|result| result.is_ok()));
        }
        assert!(!signed[0] && !signed[4..].contains(&false), "after {count} replies: {signed:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_dropped_call_starts_no_further_attempt() {
    let cluster = Cluster::new().await;
    hang_after(&cluster, 0);
    timeout(PROMPT, cluster.sign(1, ED25519)).await.unwrap_err();
    sleep(SECOND * 60).await;
    assert_eq!((proposals_to(&cluster, 2), proposals_to(&cluster, 3)), (1, 0));
}

#[tokio::test(start_paused = true)]
async fn a_call_dropped_at_any_message_does_not_delay_the_next() {
    for key in [ED25519, ECDSA] {
        let mut cluster = Cluster::new().await;
        cluster.stop(3).await;
        // The first call also opens the channel, so that later ones have fewer messages.
        for count in 1..=8 {
            let host = cluster.host(1);
            let call = tokio::spawn(async move { host.sign(key, item(key)).await });
            let handle = call.abort_handle();
            let mut seen = 0;
            cluster.filter(move |_, _, _| {
                seen += 1;
                if seen == count {
                    handle.abort();
                }
                true
            });
            let _signed_or_dropped = call.await;
            timeout(PROMPT, cluster.sign(1, key)).await.unwrap().unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_callback_delays_only_its_own_request() {
    let mut cluster = Cluster::new().await;
    for index in 2..=3 {
        let callback = delayed(|preimage| SECOND * if preimage == b"slow" { 9 } else { 0 });
        cluster.restart_with(index, callback).await.unwrap();
    }
    let host = cluster.host(1);
    let slow = tokio::spawn(async move { host.sign(ED25519, marked_item("slow")).await });
    for _ in 0..12 {
        sleep(SECOND / 2).await;
        timeout(PROMPT, cluster.sign(1, ED25519)).await.unwrap().unwrap();
    }

    assert!(!slow.is_finished());
    slow.await.unwrap().unwrap();
    assert_eq!(proposals_to(&cluster, 3), 1, "member 2 keeps its place");
}

#[tokio::test(start_paused = true)]
async fn a_decline_does_not_change_the_preferred_peer() {
    let mut cluster = Cluster::new().await;
    let callback = policy(|request| request.items()[0].preimage != b"refused");
    cluster.restart_with(2, callback).await.unwrap();
    let host = cluster.host(1);
    timeout(PROMPT, host.sign(ED25519, marked_item("refused"))).await.unwrap().unwrap();
    cluster.sign(1, ED25519).await.unwrap();
    assert_eq!((proposals_to(&cluster, 2), proposals_to(&cluster, 3)), (2, 1));
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_approves_just_in_time_loses_its_place() {
    let mut cluster = Cluster::new().await;
    cluster.restart_with(2, delayed(|_| Duration::from_millis(900))).await.unwrap();
    for _ in 0..2 {
        cluster.sign(1, ED25519).await.unwrap();
    }

    // Probes ask the slow peer again, but no call waits for it.
    for _ in 0..40 {
        timeout(PROMPT, cluster.sign(1, ED25519)).await.unwrap().unwrap();
        sleep(SECOND).await;
    }
    assert_eq!(proposals_to(&cluster, 2), 2 + 2);
}

#[tokio::test(start_paused = true)]
async fn probes_find_a_peer_that_has_recovered() {
    let mut cluster = Cluster::new().await;
    cluster.restart_with(3, delayed(|_| SECOND / 4)).await.unwrap();
    hang_after(&cluster, 0);
    cluster.sign(1, ED25519).await.unwrap();

    lock(&cluster.wire).filter = None;
    for _ in 0..20 {
        cluster.sign(1, ED25519).await.unwrap();
        sleep(SECOND).await;
    }
    timeout(PROMPT, cluster.sign(1, ED25519)).await.unwrap().unwrap();
}

#[test]
fn a_batch_leaves_a_peer_whose_rounds_are_slow_but_never_overdue() {
    let mut preference = PeerPreference::new(&[2, 3], SECOND);
    for _ in 0..16 {
        preference.record_round(2, Duration::from_millis(150));
        preference.record_round(3, Duration::from_millis(50));
    }
    assert!(!preference.is_lagging(2), "a busy peer's work is not done twice");

    for _ in 0..8 {
        preference.record_round(2, Duration::from_millis(900));
    }
    assert!(preference.is_lagging(2) && !preference.is_lagging(3));
    assert_eq!(preference.preferred(), 3);
}

#[test]
fn prompt_approvals_do_not_hide_slow_rounds() {
    let mut preference = PeerPreference::new(&[2, 3], SECOND);
    for _ in 0..16 {
        preference.record_approval(3, Duration::from_millis(50));
        preference.record_round(3, Duration::from_millis(50));
    }
    for _ in 0..5 {
        for _ in 0..16 {
            preference.record_approval(2, Duration::from_millis(1));
        }
        preference.record_round(2, Duration::from_millis(900));
    }
    assert_eq!(preference.preferred(), 3);
}

#[test]
fn one_outage_does_not_leave_a_slow_peer_preferred() {
    let mut preference = PeerPreference::new(&[2, 3], SECOND);
    for _ in 0..64 {
        preference.record_failure(2);
        preference.record_round(3, Duration::from_millis(400));
    }
    assert_eq!(preference.preferred(), 3);
    preference.record_signature(2);
    assert_eq!(preference.preferred(), 2);
}

#[tokio::test(start_paused = true)]
async fn the_error_names_both_peers_and_keeps_the_decline() {
    let mut cluster = Cluster::new().await;
    cluster.restart_with(3, policy(|_| false)).await.unwrap();
    hang_after(&cluster, 0);
    let error = cluster.sign(1, ED25519).await.unwrap_err();
    assert_eq!((error.kind(), error.may_be_signed()), (ErrorKind::Declined, true));
    let text = error.to_string();
    assert!(text.contains("members [2]") && text.contains("member 3"), "{text}");
}

#[tokio::test(start_paused = true)]
async fn a_waiting_call_asks_a_member_that_returns() {
    let mut cluster = Cluster::new().await;
    cluster.stop(3).await;
    cluster.filter(|from, _, body| from != 2 || *body == Body::Step(Step::Approved));
    let host = cluster.host(1);
    let call = tokio::spawn(async move { host.sign(ED25519, item(ED25519)).await });
    sleep(SECOND * 2).await;
    cluster.restart(3).await;
    timeout(SECOND / 2, call).await.unwrap().unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_call_that_a_shutdown_interrupts_may_be_signed() {
    let mut cluster = Cluster::new().await;
    hang_after(&cluster, 1);
    let host = cluster.host(1);
    let call = tokio::spawn(async move { host.sign(ED25519, item(ED25519)).await });
    settle().await;
    cluster.stop(1).await;
    let error = call.await.unwrap().unwrap_err();
    assert_eq!((error.kind(), error.may_be_signed()), (ErrorKind::Stopped, true));
}

#[tokio::test(start_paused = true)]
async fn a_ceremony_that_lacks_a_member_waits_aside() {
    let mut cluster = Cluster::new().await;
    cluster.stop(3).await;
    let host = cluster.host(1);
    assert_eq!(host.refresh(ED25519).await.unwrap_err().kind(), ErrorKind::Unavailable);

    let refresh = tokio::spawn(async move { host.refresh(ED25519).await });
    deliver().await;
    timeout(SECOND, cluster.sign(1, ED25519)).await.unwrap().unwrap();
    cluster.restart(3).await;
    assert_eq!(refresh.await.unwrap().unwrap().epoch().0, 1);
}
