//! Two coordinators that share a database.

use std::time::Duration;

use quorate_cluster_testkit::pooler::Pooler;
use quorate_policy::approval::Decision;
use quorate_proto::v1::{self, RequestQuery, RequestState};
use quorate_testkit::postgres::{database, query};
use quorate_testkit::wait::{Deadline, eventually};
use quorate_tls::identity::Role;
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};

use super::{
    cluster::{Cluster, LOOKS, Running, freeze, submission, vote},
    node::{Node, Script, connect_all},
};

/// Starts two coordinators and three nodes linked to both. Returns `None` without a database
/// server.
async fn pair(options: &'static str) -> Option<(Cluster, [Running; 2], [Vec<Node>; 2])> {
    Some(pair_on(database()?, options).await)
}

async fn pair_on(
    database: String,
    options: &'static str,
) -> (Cluster, [Running; 2], [Vec<Node>; 2]) {
    let (cluster, one, two) = tokio::task::spawn_blocking(move || {
        let cluster = Cluster::new(options);
        cluster.share_keys(&database);
        let one = cluster.start_shared("one", &database);
        let two = cluster.start_shared("two", &database);
        (cluster, one, two)
    })
    .await
    .expect("starts");
    let nodes = [
        connect_all(&cluster, &one, [Script::Honest; 3]).await,
        connect_all(&cluster, &two, [Script::Honest; 3]).await,
    ];
    (cluster, [one, two], nodes)
}

pub(crate) async fn until_policy(cluster: &Cluster, running: &Running, version: u64) {
    let mut client = cluster.client(running).await;
    let deadline = Deadline::start();
    loop {
        let info = client.get_cluster(v1::ClusterQuery {}).await;
        let policy = info.expect("answers").into_inner().policy;
        if policy.is_some_and(|policy| policy.version == version) {
            return;
        }
        deadline.pause("the policy is not known there").await;
    }
}

/// Follows a request until it is in this state.
async fn until(
    cluster: &Cluster,
    running: &Running,
    id: &prost::bytes::Bytes,
    state: RequestState,
) {
    let mut client = cluster.client(running).await;
    let query = RequestQuery { request_id: id.clone() };
    let mut seen = client.watch_request(query).await.expect("known").into_inner();
    let end = async {
        while let Some(status) = seen.message().await.expect("goes on") {
            if status.state() == state {
                return true;
            }
        }
        false
    };
    let reached = tokio::time::timeout(Duration::from_secs(30), end).await;
    assert_eq!(reached, Ok(true), "it gets there");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_at_one_coordinator_reach_the_other() {
    if let Some(database) = database() {
        exchange_changes(database).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn coordinators_share_a_transaction_pool_and_leave_no_session_state() {
    let Some(pooler) = database().and_then(|database| Pooler::start(&database)) else {
        return;
    };
    let state = "SELECT pg_backend_pid(), nullif(current_setting('quorate.number', true), ''), \
         ARRAY(SELECT name FROM pg_settings WHERE source = 'session' AND name <> 'application_name'), \
         ARRAY(SELECT pg_listening_channels()), ARRAY(SELECT statement FROM pg_prepared_statements), \
         (SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid())";
    let before = query(&pooler.url, state);
    exchange_changes(pooler.url.clone()).await;
    assert_eq!(query(&pooler.url, state), before);
    // Number 1 stored the keys. The policy was installed at number 2, the freeze at number 3.
    let first =
        |kind| format!("SELECT author FROM event WHERE kind = '{kind}' ORDER BY seq LIMIT 1");
    assert_eq!([first("policy"), first("freeze")].map(|sql| query(&pooler.url, &sql)), ["2", "3"]);
}

/// Makes changes at each of two coordinators, and waits for them at the other.
async fn exchange_changes(database: String) {
    let (cluster, [one, two], _nodes) = pair_on(database, "").await;
    let policy = cluster.install_policy(&one).await;
    until_policy(&cluster, &two, 1).await;
    let intent = cluster.intent(1, 5_000_000);
    let mut at_one = cluster.client(&one).await;
    let announced = at_one.submit(submission(intent.clone())).await;
    let announced = announced.expect("taken in").into_inner();
    assert_eq!(announced.state(), RequestState::Announced);

    // The vote goes to the other coordinator, which then signs. Both report the result.
    let statement = vote("alice", &intent, &policy, Decision::Approve, &announced.intent_lines);
    let approve = v1::ApproveRequest {
        request_id: announced.request_id.clone(),
        signed_statement: statement,
    };
    let mut at_two = cluster.client(&two).await;
    at_two.approve(approve).await.expect("counts");
    for running in [&one, &two] {
        until(&cluster, running, &announced.request_id, RequestState::Released).await;
    }
    // Each copies the whole event table into its own log.
    for name in ["one", "two"] {
        let folder = cluster.folder().join(format!("{name}.db.audit"));
        let is_recorded = || {
            let log = quorate_audit::Reader::open(&folder).expect("a log");
            let mut entries = log.entries(0).map(|it| it.expect("an entry").entry);
            entries.any(|entry| entry.kind == quorate_audit::Kind::SIGNATURE)
        };
        for _ in (0..LOOKS).take_while(|_| !is_recorded()) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        assert!(is_recorded(), "{name}");
    }
    let again = at_two.submit(submission(intent)).await.expect("known");
    assert_eq!(again.into_inner().request_id, announced.request_id);

    let order = v1::OrderRequest { statements: vec![freeze("erin")] };
    at_two.freeze(order).await.expect("stops");
    for _ in 0..LOOKS {
        let info = at_one.get_cluster(v1::ClusterQuery {}).await;
        let freeze = info.expect("answers").into_inner().freeze;
        if freeze.is_some_and(|freeze| freeze.frozen) {
            return;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    panic!("the other one does not know of the freeze");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_of_a_coordinator_that_died_is_finished_by_the_other() {
    let options = "[limits]\nsubmit_wait = \"5s\"\n[signing]\nanswer_timeout = \"2s\"\nlate_after = \"400ms\"\n";
    let Some((cluster, [one, two], [at_one, at_two])) = pair(options).await else {
        return;
    };
    cluster.install_policy(&one).await;
    until_policy(&cluster, &two, 1).await;
    at_one.iter().for_each(|node| node.play(Script::Silent));
    let mut client = cluster.client(&one).await;
    let begun = client.submit(submission(cluster.intent(1, 1_000))).await;
    let begun = begun.expect("taken in").into_inner();
    assert_eq!(begun.state(), RequestState::Signing);
    let asked = |nodes: &[Node]| nodes.iter().map(Node::times_asked).sum::<usize>();
    assert_eq!(asked(&at_two), 0, "it is in the hands of the first");
    one.crash().await;
    until(&cluster, &two, &begun.request_id, RequestState::Released).await;
    assert!(asked(&at_two) >= 2);
}

/// `pg_restore --clean` recreates the tables while the server and its connections stay.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_coordinators_restart_on_restored_tables_also_behind_a_pooler() {
    let Some(url) = database() else { return };
    let Some(pooler) = Pooler::start(&url) else { return };
    let (cluster, running, _nodes) = pair_on(pooler.url.clone(), "").await;
    cluster.install_policy(&running[0]).await;
    let mut health = HealthClient::new(cluster.channel(Role::Client, &running[0]).await);
    let watch = health.watch(HealthCheckRequest::default()).await;
    let mut watch = watch.expect("answers").into_inner();

    let starts = || query(&url, "SELECT value FROM meta WHERE name = 'starts'");
    assert_eq!(starts(), "2");
    query(&url, "ALTER TABLE layout RENAME TO old; CREATE TABLE layout AS TABLE old");

    // A watcher of the stopped engine would never learn that the next one serves.
    while let Ok(Some(_status)) = watch.message().await {}
    eventually("both have restarted", || starts() == "4").await;
    for coordinator in &running {
        until_policy(&cluster, coordinator, 1).await;
    }
}
