//! Health checks, `cluster status` and the metrics are green only while a payment could be signed.

mod postgres;
mod postgres_tls;
mod snapshots;
mod transfers;

use std::{
    fs,
    io::{Read as _, Write as _},
    net::{SocketAddr, TcpStream},
    path::{Path, PathBuf},
};

use quorate_core::identity::ExchangeKey;
use quorate_demo::local::{LocalCluster, free_address, scrape};
use quorate_testkit::{disk::SmallDisk, wait::eventually};
use rand_core::UnwrapErr;
use serde_json::Value;

use self::postgres::Instance;
use crate::{
    verbs::{quorate, run_ok},
    world::{ClusterBuilder, TestCluster, WAIT_TIMEOUT, poll, stopped_cluster},
};

const LIMITS: (u64, u64) = (1_000_000_000, 1_000_000);

/// The interfaces through which an operator or a load balancer sees a cluster's health.
struct Checks {
    root: PathBuf,
    http: SocketAddr,
    metrics: SocketAddr,
}

impl Checks {
    /// Configures a cluster that has not started yet.
    fn enable(cluster: &LocalCluster) -> Self {
        let (http, metrics) = (free_address(), free_address());
        let (http, metrics) = (http.expect("a port"), metrics.expect("a port"));
        let tables = format!(
            "[http]\nlisten = \"{http}\"\ntls = \"none\"\n[metrics]\nlisten = \"{metrics}\"\n"
        );
        cluster.configure_coordinator(&tables).expect("written");
        let root = cluster.layout().root().to_owned();
        Self { root, http, metrics }
    }

    #[track_caller]
    fn run(&self, line: &str) -> Value {
        run_ok(&self.root, line)
    }

    fn status(&self) -> Value {
        let output = quorate(&self.root, &["cluster", "status", "--json"]);
        serde_json::from_slice(&output.stdout).expect("JSON")
    }

    fn http_status(&self, path: &str) -> u16 {
        let mut stream = TcpStream::connect(self.http).expect("it listens");
        let request = format!("GET {path} HTTP/1.0\r\n\r\n");
        stream.write_all(request.as_bytes()).expect("sent");
        let mut answer = String::new();
        stream.read_to_string(&mut answer).expect("an answer");
        let status = answer.split(' ').nth(1).expect("a status line");
        status.parse().expect("a status")
    }

    async fn is_positive(&self, series: &str) -> bool {
        // The metrics' port is closed for a moment while a coordinator restarts.
        let text = poll(async || scrape(self.metrics).await, Result::is_ok).await.expect("metrics");
        let value = text.lines().find_map(|line| line.strip_prefix(series));
        value.expect(series).trim().parse::<f64>().expect(series) > 0.0
    }

    /// Waits until every check reports exactly this blocker, or none.
    async fn until_blocked_by(&self, reason: Option<&str>) {
        let is_ready = reason.is_none();
        let expected = (
            if is_ready { 200 } else { 503 },
            if reason == Some("store") { 503 } else { 200 },
            true,
        );
        let series = reason.map_or_else(
            || "quorate_payments_ready".to_owned(),
            |reason| format!("quorate_payments_blocked{{reason=\"{reason}\"}}"),
        );
        let observe = async || {
            let health = self.http_status("/v1/health");
            let admin_health = self.http_status("/v1/health/admin");
            (health, admin_health, self.is_positive(&series).await)
        };
        poll(observe, |found| *found == expected && self.cli_agrees(reason)).await;
    }

    fn cli_agrees(&self, reason: Option<&str>) -> bool {
        let status = self.status();
        // A restart of the coordinator ends the call.
        let Some(blockers) = status["blockers"].as_array() else { return false };
        let blockers = blockers.iter();
        let reasons = blockers.filter_map(|blocker| blocker["reason"].as_str());
        let text = quorate(&self.root, &["cluster", "status"]).stdout;
        let nagios = quorate(&self.root, &["cluster", "status", "--nagios"]);
        reasons.eq(reason)
            && status["ready"] == reason.is_none()
            && String::from_utf8_lossy(&text).contains("BLOCKED") == reason.is_some()
            && (nagios.status.code() == Some(2)) == reason.is_some()
    }
}

fn edit(path: &Path, change: impl FnOnce(String) -> String) {
    let text = fs::read_to_string(path).expect("a configuration");
    fs::write(path, change(text)).expect("written");
}

#[tokio::test(flavor = "multi_thread")]
async fn payments_are_blocked_while_administration_stays_reachable() {
    let (mut cluster, dir) = stopped_cluster();
    let checks = Checks::enable(&cluster);
    let limit = "[limits]\nlive_requests = 1\n";
    cluster.configure_coordinator(limit).expect("written");
    cluster.start().await.expect("all services come up");
    checks.until_blocked_by(Some("no_policy")).await;
    let mut world = TestCluster::of(cluster, dir, LIMITS).await;
    checks.until_blocked_by(None).await;

    checks.run("node drain 1");
    world.cluster.crash_node(2).expect("the process was running");
    checks.until_blocked_by(Some("no_quorum")).await;
    checks.run("node resume 1");
    checks.until_blocked_by(None).await;
    world.cluster.start_node(2).expect("it starts");
    world.cluster.connected(3).await.expect("all nodes reconnect");

    let signed_by =
        |name| format!("--person {name} --credential key --signing-key people/{name}.key");
    checks.run(&format!("freeze {}", signed_by("alice")));
    checks.until_blocked_by(Some("frozen")).await;
    for name in ["alice", "bob"] {
        checks.run(&format!("unfreeze {} --out {name}", signed_by(name)));
    }
    checks.run("unfreeze --statement alice --statement bob");
    checks.until_blocked_by(None).await;

    let waiting = world.order("needs approvals", LIMITS.1 + 1).await;
    world.client.submit(&waiting).await.expect("accepted");
    checks.until_blocked_by(Some("request_limit")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_node_without_quota_is_no_spare() {
    let (mut cluster, dir) = stopped_cluster();
    let checks = Checks::enable(&cluster);
    cluster.start().await.expect("all services come up");
    let mut world = TestCluster::of(cluster, dir, LIMITS).await;
    checks.until_blocked_by(None).await;
    assert!(checks.is_positive("quorate_spare_nodes").await);

    let (cluster, recovery) =
        (&mut world.cluster, ExchangeKey::generate(&mut UnwrapErr(getrandom::SysRng)));
    cluster.crash_node(3).expect("the process was running");
    let files = cluster.back_up(3, recovery.public()).expect("a backup");
    cluster.lose_store(3).expect("a store");
    cluster.restore(3, &files, &recovery).expect("a new store");
    cluster.start_node(3).expect("it starts");
    cluster.connected(3).await.expect("all nodes reconnect");
    cluster.caught_up().await.expect("the node catches up");
    world.pay("with the other two", 1_000).await;
    assert!(!checks.is_positive("quorate_spare_nodes").await);

    world.cluster.crash_node(1).expect("the process was running");
    checks.until_blocked_by(Some("no_quorum")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn full_disks_under_audit_logs_or_the_sqlite_store_block_payments() {
    let mount = || SmallDisk::mount(tempfile::tempdir().expect("a temporary directory"));
    let Some((logs, store)) = mount().zip(mount()) else {
        return;
    };
    let (mut cluster, dir) = stopped_cluster();
    let checks = Checks::enable(&cluster);
    for node in [2, 3] {
        let folder = logs.path().join(node.to_string());
        let table = format!("\n[audit]\nfolder = \"{}\"\n", folder.display());
        edit(&cluster.layout().node_config(node), |text| text + &table);
    }
    let moved = format!("\"{}/coordinator.db\"", store.path().display());
    edit(&cluster.layout().coordinator_config(), |text| text.replace("\"coordinator.db\"", &moved));
    cluster.start().await.expect("all services come up");
    let mut world = TestCluster::of(cluster, dir, LIMITS).await;
    checks.until_blocked_by(None).await;

    // Both failures are reported, and clear again, without any payment attempt.
    logs.fill();
    checks.until_blocked_by(Some("no_quorum")).await;
    let warnings = checks.run("cluster status")["nodes"][1]["warnings"].to_string();
    assert!(warnings.contains("audit log"), "{warnings}");
    logs.clear();
    store.fill();
    checks.until_blocked_by(Some("store")).await;
    assert!(checks.is_positive("quorate_store_write_failures_total").await);
    store.clear();
    checks.until_blocked_by(None).await;
    world.pay("after", 1_000).await;
}

/// A cluster on two servers. The standby comes first in the URL.
async fn on_postgres(primary: &Instance, standby: &Instance) -> (TestCluster, Checks) {
    let hosts = format!("127.0.0.1:{},127.0.0.1:{}", standby.port, primary.port);
    let url = format!("postgres://quorate@{hosts}/postgres");
    let (mut cluster, dir) =
        ClusterBuilder::new().init(|args| args.coordinators.postgres = Some(url)).stopped();
    let checks = Checks::enable(&cluster);
    cluster.start().await.expect("all services come up");
    (TestCluster::of(cluster, dir, LIMITS).await, checks)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: waits for outages and a failover"]
async fn a_coordinator_reports_database_outages_and_follows_a_failover() {
    let Some(primary) = Instance::primary() else {
        return;
    };
    let standby = primary.standby();
    let (mut world, checks) = on_postgres(&primary, &standby).await;
    world.pay("before", 1_000).await;
    checks.until_blocked_by(None).await;

    // Commits hang without an error while the synchronous standby is missing.
    primary.set("synchronous_standby_names", "missing");
    checks.until_blocked_by(Some("store")).await;
    primary.set("synchronous_standby_names", "*");
    checks.until_blocked_by(None).await;

    // A demoted primary keeps its connections open and answers writes with SQLSTATE 25006.
    primary.set("default_transaction_read_only", "on");
    checks.until_blocked_by(Some("store")).await;
    let refused = world.order("during", 1_000).await;
    assert!(world.client.submit(&refused).await.is_err());
    standby.run("pg_ctl", "-w promote");
    checks.until_blocked_by(None).await;
    world.client.submit(&refused).await.expect("accepted");
    let end = world.client.wait(refused.id(), WAIT_TIMEOUT).await;
    world.assert_signed(&end.expect("signed"));
    // The former primary does not have this request, so readers must have moved too.
    world.client.fetch(refused.id()).await.expect("stored");
    let requests = [&primary, &standby].map(|it| it.sql("SELECT count(*) FROM request"));
    assert_eq!(requests, ["1", "2"]);

    standby.run("pg_ctl", "-w -m fast stop");
    checks.until_blocked_by(Some("store")).await;
    standby.start();
    checks.until_blocked_by(None).await;
    world.pay("after", 1_000).await;
}

/// Resumes a stopped server, which could otherwise not be shut down.
struct Hung<'a>(&'a Instance);

impl Drop for Hung<'_> {
    fn drop(&mut self) {
        self.0.signal("CONT");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_coordinator_leaves_a_hung_primary_and_restarts_in_place() {
    let Some(primary) = Instance::primary() else {
        return;
    };
    let standby = primary.standby();
    let (mut world, checks) = on_postgres(&primary, &standby).await;
    world.pay("before", 1_000).await;
    let position = primary.sql("SELECT pg_current_wal_lsn()");
    let has_replayed = format!("SELECT pg_last_wal_replay_lsn() >= '{position}'");
    eventually("the standby has the payment", || standby.sql(&has_replayed) == "t").await;

    primary.signal("STOP");
    let _hung = Hung(&primary);
    checks.until_blocked_by(Some("store")).await;
    standby.run("pg_ctl", "-w promote");
    let log = world.cluster.layout().coordinator().join("log");
    let read_log = || fs::read_to_string(&log).expect("a log");
    eventually("the coordinator restarts", || read_log().matches("coordinator ready").count() == 2)
        .await;
    checks.until_blocked_by(None).await;
    world.pay("after", 1_000).await;

    let hung_host = format!("127.0.0.1:{}: no answer", primary.port);
    assert!(read_log().contains(&hung_host), "{}", read_log());
    // The first run must leave nothing behind, such as its store's writer.
    let coordinator = *world.cluster.process_ids().last().expect("a process");
    eventually("one store is open", || count_threads(coordinator, "store") == 1).await;
}

fn count_threads(process: u32, name: &str) -> usize {
    let threads = fs::read_dir(format!("/proc/{process}/task")).expect("it runs").flatten();
    let names = threads.filter_map(|thread| fs::read_to_string(thread.path().join("comm")).ok());
    names.filter(|found| found.trim() == name).count()
}
