//! Budgets, priorities and pauses, on a paused clock.

use std::{sync::Arc, time::Duration};

use futures_util::{FutureExt as _, future::join_all};
use parking_lot::Mutex;
use serde_json::json;
use tokio::time::{Instant, sleep};

use crate::rpc::{
    Endpoint, Endpoints, ErrorClass, GRACE, Priority, RpcError,
    gate::{Gate, QueueRecord},
    scripted::{self, reply},
};

const SECOND: Duration = Duration::from_secs(1);

type CallLog = Arc<Mutex<Vec<(Instant, String)>>>;

/// Returns endpoints that answer with the status for their index and the number of earlier calls.
fn serve(chain: &str, rates: &[u32], status: fn(usize, usize) -> u16) -> (Endpoints, CallLog) {
    let log = CallLog::default();
    let shared = Arc::clone(&log);
    let (_, endpoints) = scripted::chain(chain, rates, move |index, method, _| {
        let mut log = shared.lock();
        let status = status(index, log.len());
        log.push((Instant::now(), method.to_owned()));
        reply(status, r#"{"result": 7}"#)
    });
    (endpoints, log)
}

async fn read(endpoint: Endpoint) -> Result<u64, RpcError> {
    endpoint.call("read", json!([])).await
}

#[tokio::test(start_paused = true)]
async fn no_second_exceeds_the_ceiling_and_queueing_is_no_timeout() {
    let (endpoints, log) = serve("tron:nile", &[10], |_, _| 200);
    let answers = join_all((0..200).map(|_| endpoints.agreed(read))).await;
    assert!(answers.iter().all(Result::is_ok));
    let log = log.lock();
    assert!(log.windows(11).all(|calls| calls[10].0.duration_since(calls[0].0) >= SECOND));
    assert!(log[0].0.elapsed() < SECOND * 22);
}

#[tokio::test(start_paused = true)]
async fn calls_go_by_priority_and_searches_keep_a_tenth() {
    use Priority::{Blocks, Broadcast, Search, Tracking};
    let (endpoints, log) = serve("ethereum:1", &[10], |_, _| 200);
    let kinds = [(Search, "s", 4), (Blocks, "b", 8), (Tracking, "t", 10), (Broadcast, "B", 2)];
    let calls = kinds.into_iter().flat_map(|(priority, name, count)| {
        vec![(endpoints.all[0].with_priority(priority), name); count]
    });
    join_all(calls.map(|(it, name)| async move { it.call::<u64>(name, json!([])).await })).await;
    let order = String::from_iter(log.lock().iter().map(|(_, name)| name.as_str()));
    assert_eq!(order, "sBBtttttttsbtttbbbbbsbbs");
}

#[tokio::test(start_paused = true)]
async fn searches_and_cancelled_calls_leave_connections_free() {
    let (gate, record) = (Gate::new(10_000, 2), QueueRecord::default());
    let enter = |priority| gate.enter(priority, &record).boxed();
    let _search = enter(Priority::Search).await.unwrap();
    assert!(enter(Priority::Search).now_or_never().is_none());
    let running = enter(Priority::Blocks).now_or_never().unwrap();
    let mut cancelled = enter(Priority::Broadcast);
    assert!((&mut cancelled).now_or_never().is_none());

    // The call is cancelled after it was woken, so it must wake the next one.
    let started = Instant::now();
    let (next, ()) =
        tokio::join!(biased; enter(Priority::Blocks), async { drop((running, cancelled)) });
    assert!(next.is_ok() && started.elapsed().is_zero() && !record.is_waiting());
}

#[tokio::test(start_paused = true)]
async fn a_refusal_halves_the_rate_and_quiet_minutes_restore_it() {
    let (endpoints, _) = serve("ethereum:1", &[40], |_, call| if call < 2 { 429 } else { 200 });
    assert_eq!(endpoints.agreed(read).await, Ok(7));
    for expected in [20, 24, 28, 32, 36, 40, 40] {
        assert_eq!(endpoints.all[0].stats().calls_per_second, expected);
        sleep(SECOND * 60).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_spent_quota_is_reported_and_rarely_probed() {
    let (endpoints, log) = serve("ethereum:1", &[40], |_, _| 402);
    for _ in 0..600 {
        assert_eq!(endpoints.agreed(read).await.unwrap_err().class(), ErrorClass::RateLimited);
        sleep(SECOND).await;
    }
    assert!(log.lock().len() < 30);
    assert_eq!(endpoints.all[0].stats().calls_per_second, 20);
}

#[tokio::test(start_paused = true)]
async fn http_403_after_a_success_is_a_ban_that_no_call_renews() {
    let (endpoints, log) = serve("tron:nile", &[10], |_, call| [403, 200][call % 2]);
    let mut classes = Vec::new();
    for pause in [1, 1, 29, 2, 0] {
        classes.push(endpoints.agreed(read).await.err().map(|it| it.class()));
        sleep(SECOND * pause).await;
    }
    let banned = Some(ErrorClass::RateLimited);
    assert_eq!(classes, [Some(ErrorClass::Unavailable), None, banned, banned, None]);
    assert_eq!(log.lock().len(), 4);
}

#[tokio::test(start_paused = true)]
async fn a_limited_minority_does_not_slow_a_quorum() {
    let paced = serve("ethereum:1", &[1, 1_000, 1_000], |_, _| 200).0;
    let refused = serve("ethereum:1", &[1_000; 3], |index, _| [429, 200, 200][index]).0;
    for endpoints in [&paced, &refused] {
        let started = Instant::now();
        for _ in 0..5 {
            assert_eq!(
                (endpoints.agreed(read).await, endpoints.ranked(read).await),
                (Ok(7), Ok(7))
            );
        }
        assert!(started.elapsed() < GRACE);
    }
    paced.all(read).await;
    assert_eq!(paced.all[0].stats().failures, 0, "queueing is not slowness");
}

#[tokio::test(start_paused = true)]
async fn a_failed_search_pauses_nothing() {
    let (endpoints, _) = serve("ethereum:1", &[10], |_, call| [504, 200][call]);
    assert!(endpoints.with_priority(Priority::Search).agreed(read).await.is_err());
    assert_eq!(endpoints.agreed(read).await, Ok(7));
}

#[tokio::test(start_paused = true)]
async fn constant_tracking_does_not_starve_block_downloads() {
    let (endpoints, _) = serve("ethereum:1", &[10], |_, _| 200);
    let blocks = endpoints.with_priority(Priority::Blocks);
    tokio::select! {
        biased;
        _ = join_all((0..20).map(|_| endpoints.agreed(read))) => panic!("the download was starved"),
        answer = blocks.agreed(read) => assert_eq!(answer, Ok(7)),
    }
}

#[tokio::test(start_paused = true)]
async fn a_method_that_is_always_refused_stops_slowing_the_others() {
    let bare = r#"{"error": {"code": -32005, "message": "limit exceeded"}}"#;
    let explicit = r#"{"error": {"code": -32005, "message": "rate limit"}}"#;
    for (status, body, rate) in [(200, bare, 40), (403, "", 40), (429, bare, 2), (200, explicit, 2)]
    {
        let (_, endpoints) = scripted::chain("ethereum:1", &[40], move |_, method, _| {
            if method == "read" { reply(200, r#"{"result": 7}"#) } else { reply(status, body) }
        });
        for _ in 0..30 {
            assert_eq!(endpoints.agreed(read).await, Ok(7));
            let refused = endpoints.all[0].call::<u64>("logs", json!([])).await;
            assert_eq!(refused.unwrap_err().class(), ErrorClass::RateLimited);
            sleep(SECOND * 30).await;
        }
        assert_eq!(endpoints.all[0].stats().calls_per_second, rate, "{status} {body}");
    }
}
