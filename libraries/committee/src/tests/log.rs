//! Operators see every outcome, and which peer is slow or blocked.

use std::future::pending;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::cluster::{Cluster, ECDSA, ED25519, item, policy, settle};
use crate::{Purpose, lock};

const KEY: &str = "logged";

/// The lines about [`KEY`]. The subscriber is global, because ceremonies run on other threads.
static LINES: Mutex<Vec<String>> = Mutex::new(Vec::new());

struct Recorder;

impl io::Write for Recorder {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let line = String::from_utf8_lossy(bytes);
        if line.contains(KEY) {
            lock(&LINES).push(line.into_owned());
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Takes the log, and expects each message that often in the span of member 1's `action`.
async fn expect(action: &str, events: &[(&str, usize)]) {
    settle().await;
    let span = format!(r#"request{{proposer=1 key="{KEY}" action="{action}""#);
    let lines = std::mem::take(&mut *lock(&LINES));
    for (message, count) in events {
        let matching = lines.iter().filter(|line| line.contains(&span) && line.contains(message));
        assert_eq!(matching.count(), *count, "{message} in {lines:#?}");
    }
}

#[tokio::test(start_paused = true)]
async fn every_outcome_is_an_event_in_the_span_of_its_request() {
    tracing_subscriber::fmt().with_writer(|| Recorder).init();
    let mut cluster = Cluster::empty().start_all().await;
    cluster.host(1).generate(KEY, Purpose::Ed25519).await.unwrap();
    expect("generate", &[("request approved", 3), ("ceremony completed", 3)]).await;

    cluster.sign(1, KEY).await.unwrap();
    expect("sign", &[("request approved", 2), ("share sent", 1), ("request signed", 1)]).await;

    cluster.stop(3).await;
    cluster.restart_with(2, policy(|_| false)).await.unwrap();
    cluster.sign(1, KEY).await.unwrap_err();
    expect("sign", &[("request refused", 1), ("attempt failed", 1), ("request failed", 1)]).await;

    cluster.stop(2).await;
    timeout(Duration::from_secs(1), cluster.host(1).sign(KEY, item(KEY))).await.unwrap_err();
    expect("sign", &[("request dropped", 1), ("request failed", 0)]).await;
}

#[tokio::test(start_paused = true)]
async fn a_host_reports_slow_blocked_and_missing_peers() {
    let mut cluster = Cluster::new().await;
    let report = |cluster: &Cluster| {
        let peers = cluster.host(1).peers().into_iter();
        peers.map(|it| (it.index, it.is_connected, it.is_slow, it.is_blocked)).collect::<Vec<_>>()
    };
    cluster.sign(1, ED25519).await.unwrap();
    assert_eq!(report(&cluster), [(2, true, false, false), (3, true, false, false)]);

    sleep(Duration::from_secs(1)).await;
    cluster.restart_with(2, Arc::new(|_| Box::pin(pending()))).await.unwrap();
    cluster.sign(1, ED25519).await.unwrap();
    cluster.corrupt_extensions(3).await;
    cluster.attempt(3, 1, ECDSA).await.unwrap_err();
    cluster.stop(3).await;
    assert_eq!(report(&cluster), [(2, true, true, false), (3, false, false, true)]);
}
