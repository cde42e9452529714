//! A coordinator that does not trust its host's clock.

use quorate_clock::{Clock, ClockLimits, ClockSample};
use quorate_cluster_testkit::cluster::now_ms;
use quorate_proto::v1::{ClusterQuery, FailureCode, RequestState};
use quorate_testkit::process::passed_in_child;

use super::{
    cluster::{start, start_again, submission},
    node::{Script, connect_all},
};

const HOUR: u64 = 3_600_000;

/// The clock state is global to a process, so this test runs itself again as a child process.
#[tokio::test(flavor = "multi_thread")]
async fn a_clock_that_went_back_stops_the_coordinator_until_it_is_corrected() {
    if passed_in_child() {
        return;
    }
    let (cluster, running) = start("");
    cluster.install_policy(&running).await;
    let nodes = connect_all(&cluster, &running, [Script::Honest; 3]).await;
    let mut client = cluster.client(&running).await;
    let status = client.get_cluster(ClusterQuery {}).await.expect("answers");
    assert_eq!(status.into_inner().clock, None);
    drop(nodes);
    running.stop().await;

    // The machine reboots with its clock eight hours behind.
    let later = ClockSample::new(now_ms() + 8 * HOUR, 1_000, [7; 16]);
    let mark = Clock::resume(ClockLimits::default(), None, later).mark();
    std::fs::write(cluster.clock_file(), mark.encode()).expect("writes");
    let running = start_again(&cluster);
    let _nodes = connect_all(&cluster, &running, [Script::Honest; 3]).await;
    let mut client = cluster.client(&running).await;
    let status = client.get_cluster(ClusterQuery {}).await.expect("answers");
    let clock = status.into_inner().clock.expect("it waits");
    assert!(clock.fault.contains("8 h behind"), "{}", clock.fault);
    assert!(clock.until_ms > now_ms() + 7 * HOUR, "{clock:?}");
    let request = submission(cluster.intent(1, 1_000));
    let refused = client.submit(request.clone()).await.expect_err("refused");
    assert_eq!(refused.code(), tonic::Code::Unavailable);
    assert!(refused.message().contains("8 h behind"), "{refused}");
    let failure = quorate_proto::v1::Failure::from(&refused);
    assert_eq!(failure.code(), FailureCode::Unavailable);
    running.stop().await;

    // Nothing was stored, so the same bytes are signed once the clock is trusted again.
    std::fs::remove_file(cluster.clock_file()).expect("removed");
    let running = start_again(&cluster);
    let _nodes = connect_all(&cluster, &running, [Script::Honest; 3]).await;
    let mut client = cluster.client(&running).await;
    let status = client.submit(request).await.expect("answers").into_inner();
    assert_eq!(status.state(), RequestState::Released, "{status:?}");
    running.stop().await;
}
