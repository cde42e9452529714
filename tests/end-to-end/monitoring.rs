//! Causes failures in a real cluster and evaluates the shipped alert rules against its metrics.

mod names;
mod replay;

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use cli::people;
use quorate_core::identity::ExchangeKey;
use quorate_demo::{
    demo::rogue::Reaction,
    local::{MetricsPorts, free_address},
};
use quorate_founding::sample;
use quorate_policy::statement::{Freeze, Statement};
use quorate_testkit::skip;

use self::replay::{COSIGNING, MetricsSnapshot, SINK, assert_alerts, assert_all_alerts, promtool};
use crate::{
    hostile::take_over,
    verbs::run,
    world::{TestCluster, poll, stopped_cluster},
};

/// The daily limit in lamports.
const LIMIT: u64 = 10_000_000;

/// The largest amount in lamports that needs no approvals.
const LARGE: u64 = LIMIT / 3;

const SPENT: &str = "QuorateLimitNearlySpent";

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// A cluster with a key, and its metrics ports.
struct MonitoredCluster {
    world: TestCluster,
    ports: MetricsPorts,
}

impl MonitoredCluster {
    async fn start() -> Self {
        let (mut cluster, dir) = stopped_cluster();
        let ports = cluster.serve_metrics().expect("ports");
        // The last table is `[metrics]`. The port is reserved for this test, and nothing listens on
        // it.
        let receiver = free_address().expect("a port");
        let push = format!("otlp_url = \"http://{receiver}/v1/metrics\"\notlp_interval = \"1h\"\n");
        cluster.configure_coordinator(&push).expect("written");
        let sink = "[sink.copy]\nkind = \"file\"\npath = \"copy.jsonl\"\n";
        cluster.configure_coordinator(sink).expect("written");
        cluster.start().await.expect("all services come up");
        let world = TestCluster::of(cluster, dir, (LIMIT, LARGE)).await;
        Self { world, ports }
    }

    /// Returns the first snapshot that satisfies `holds`.
    async fn when(&self, holds: impl Fn(&MetricsSnapshot) -> bool) -> MetricsSnapshot {
        poll(async || MetricsSnapshot::take(&self.ports).await, holds).await
    }

    /// The exit code and the output of `cluster status`.
    fn status(&self, flags: &str) -> (Option<i32>, String) {
        let output = run(self.world.root(), &format!("cluster status {flags}"));
        let said = String::from_utf8(output.stdout).expect("text");
        (output.status.code(), said)
    }

    fn back_up(&self) {
        let recovery = ExchangeKey::generate(&mut rand_core::UnwrapErr(getrandom::SysRng));
        let create = format!("backup create --recipient {}", hex::encode(recovery.public()));
        for node in 1..=3 {
            let line = format!("{create} --config node-{node}/node.toml --out backups");
            let output = run(self.world.root(), &line);
            assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
        }
    }
}

/// Returns, for each witness of a service's log, the number of entries that it has not cosigned.
fn uncosigned(now: &MetricsSnapshot, instance: &str) -> Vec<f64> {
    let own = format!("instance=\"{instance}\"");
    let entries = now.sum("quorate_audit_entries", &[&own]);
    let witnesses = ["1", "2", "3"].into_iter().filter(|node| *node != instance);
    let by = |node| now.sum("quorate_audit_cosigned_entries", &[&own, &format!("node=\"{node}\"")]);
    witnesses.map(|node| entries - by(node)).collect()
}

/// Returns whether all three witnesses of each log report holding all of its entries.
fn is_held(now: &MetricsSnapshot) -> bool {
    let series = now.series.keys();
    let mut logs = series.filter(|series| replay::name_of(series) == "quorate_audit_own_log");
    logs.all(|series| {
        let label = |name| series.split([',', '}']).find(|it| it.starts_with(name));
        let [instance, log] = ["instance=", "log="].map(|name| label(name).expect("a label"));
        now.sum("quorate_audit_held_entries", &[log])
            == 3.0 * now.sum("quorate_audit_entries", &[instance])
    })
}

/// Returns whether all entries are cosigned and delivered to the working sink.
fn is_cosigned_and_delivered(now: &MetricsSnapshot) -> bool {
    let services = ["coordinator", "1", "2", "3"].into_iter();
    let mut all = services.flat_map(|instance| uncosigned(now, instance));
    all.all(|entries| entries == 0.0)
        && is_held(now)
        && now.sum("quorate_audit_sink_lag_entries", &["copy"]) == 0.0
}

/// Returns whether all nodes are connected and up to date with the coordinator.
fn is_settled(now: &MetricsSnapshot) -> bool {
    now.sum("quorate_spare_nodes", &[]) == 1.0
        && now.sum("quorate_policy_version", &[]) == 4.0
        && now.sum("quorate_coordinators_connected", &[]) == 3.0
        && now.sum("quorate_node_behind", &[]) == 0.0
        && now.sum("quorate_otlp_push_failures_total", &[]) == 1.0
}

#[tokio::test(flavor = "multi_thread")]
async fn each_failure_fires_exactly_its_alerts() {
    if Command::new("promtool").arg("--version").output().is_err() {
        skip::report("promtool", "install the package prometheus");
        return;
    }
    let mut watched = MonitoredCluster::start().await;
    let said = run(watched.world.root(), "check-config node-1/node.toml").stdout;
    assert!(String::from_utf8_lossy(&said).contains("a valid node configuration"));
    let fresh = watched.when(is_settled).await;
    watched.world.pay("first", 1_000).await;
    let released = |now: &MetricsSnapshot| now.sum("quorate_requests_ended_total", &["released"]);
    let shares = |now: &MetricsSnapshot| now.sum("quorate_sign_calls_total", &["\"ok\""]);
    let paid = watched.when(|now| released(now) == 1.0 && shares(now) >= 2.0).await;
    assert_eq!(paid.sum("quorate_signer_turns_total", &["signed"]), 2.0);
    assert_alerts(&fresh, &paid, &[]);
    for text in &paid.texts {
        promtool(&["check", "metrics"], text);
    }

    assert_alerts(&paid, &paid.hours_later(2), &["QuorateBackupMissing"]);
    watched.back_up();
    let saved = watched
        .when(|now| {
            now.sum("quorate_shares_without_backup", &[]) == 0.0 && is_cosigned_and_delivered(now)
        })
        .await;
    assert_all_alerts(&saved, &saved.hours_later(2), &[]);
    // The certificates are valid for a week.
    assert_alerts(&saved, &saved.hours_later(5 * 24), &["QuorateCertificateEndsSoon"]);
    names::check(&[&paid, &saved]);

    a_coordinator_asks_without_approvals(&mut watched, &saved).await;
    let calm = watched.when(is_settled).await;
    for name in ["second", "third", "fourth"] {
        watched.world.pay(name, LARGE / 100 * 95).await;
    }
    let used =
        |now: &MetricsSnapshot| now.sum("quorate_limit_used_ratio", &["wallet/hot/native"]) / 3.0;
    let spent = watched.when(|now| used(now) > 0.94).await;
    assert_alerts(&calm, &spent, &[SPENT]);
    let (code, said) = watched.status("--nagios");
    assert_eq!(code, Some(1), "{said}");
    assert!(said.starts_with("QUORATE WARNING - node 1: its certificate expires in 6 days"));
    assert!(said.contains(" | connected=3 spare=1 waiting=0\n"), "{said}");

    a_freeze_and_a_crash(watched, &spent).await;
}

async fn a_coordinator_asks_without_approvals(
    watched: &mut MonitoredCluster,
    before: &MetricsSnapshot,
) {
    let large = watched.world.order("large", LARGE + 1).await;
    let rogue = take_over(&mut watched.world).await;
    let key = (&watched.world.key.id, 0);
    let reactions = rogue.sign(&[1, 2], key, large.as_bytes(), &[], &[]).await;
    assert!(reactions.expect("answers").values().all(Reaction::is_refusal));
    let refused = |now: &MetricsSnapshot| {
        now.sum("quorate_sign_calls_total", &["unapproved"]) == 2.0
            && uncosigned(now, "1").iter().all(|entries| *entries > 0.0)
            && now.sum("quorate_coordinators_connected", &[]) == 3.0
    };
    let after = watched.when(refused).await;
    rogue.stop().await;
    // The rogue coordinator does not relay cosignatures either.
    let alerts = [&["QuorateHostDown", "QuorateNodeRefused"][..], &COSIGNING].concat();
    assert_all_alerts(before, &after, &alerts);
    watched.world.cluster.start_coordinator().expect("it starts");
    watched.world.cluster.connected(3).await.expect("all nodes reconnect");
}

async fn a_freeze_and_a_crash(mut watched: MonitoredCluster, before: &MetricsSnapshot) {
    let cluster = &watched.world.cluster;
    let common = people::common(cluster.id(), "alice", sample::CREDENTIAL).expect("a nonce");
    let freeze = cluster.sign("alice", &Statement::Freeze(Freeze { common }));
    let operator = cluster.client("operator").await.expect("a client");
    operator.freeze(&freeze.expect("signed")).await.expect("frozen");
    let is_frozen =
        |now: &MetricsSnapshot| now.sum("quorate_frozen", &[]) == 4.0 && is_settled(now);
    let frozen = watched.when(is_frozen).await;
    assert_alerts(before, &frozen, &["QuorateFrozen", SPENT]);
    let (code, said) = watched.status("--nagios");
    assert_eq!(code, Some(2), "{said}");
    assert!(said.starts_with("QUORATE CRITICAL - signing is frozen"), "{said}");
    assert_eq!(watched.status("").0, Some(0), "scripts rely on it");

    watched.world.cluster.crash_node(3).expect("the process was running");
    let short = watched.when(|now| now.sum("quorate_spare_nodes", &[]) == 0.0).await;
    let alerts =
        ["QuorateFrozen", "QuorateHostDown", "QuorateNoNodeToSpare", "QuorateNodeAway", SPENT];
    assert_alerts(&frozen, &short, &alerts);

    // The node restarts without its audit log, with an unreachable sink and seal, and with a
    // free-space minimum larger than any disk.
    let cluster = &mut watched.world.cluster;
    std::fs::remove_dir_all(cluster.layout().node(3).join("audit")).expect("removed");
    cluster.configure_nodes("[limits]\nfree_space = \"1000000GiB\"\n").expect("written");
    let nobody = free_address().expect("a port");
    let authority = cluster.layout().root().join("ca/ca.pem");
    let sink =
        format!("[sink.central]\nkind = \"syslog\"\naddress = \"{nobody}\"\nca = {authority:?}\n");
    cluster.configure_nodes(&sink).expect("written");
    people::write_secret(&cluster.layout().node(3).join("token"), b"t").expect("written");
    let seal = format!(
        "[seal.bao]\nkind = \"transit\"\nurl = \"http://{nobody}\"\nkey = \"k\"\ntoken_file = \"token\"\n"
    );
    let seal = format!("[seal]\nprobe_interval = \"1s\"\n{seal}");
    cluster.configure_nodes(&seal).expect("written");
    cluster.start_node(3).expect("it starts");
    cluster.connected(3).await.expect("all nodes reconnect");
    let is_known = |now: &MetricsSnapshot| {
        now.sum("quorate_coordinators_connected", &[]) == 3.0
            && now.sum("quorate_node_round_trip_seconds", &["node=\"3\""]) > 0.0
            && now.sum("quorate_audit_new_logs_total", &[]) >= 1.0
            && now.sum("quorate_audit_sink_failures_total", &["central"]) >= 1.0
            && now.sum("quorate_seal_failures_total", &["bao"]) >= 1.0
            && is_cosigned_and_delivered(now)
            && now.sum("quorate_audit_sink_lag_entries", &["central"]) >= 1.0
    };
    let full = watched.when(is_known).await;
    let alerts =
        ["QuorateDiskFull", "QuorateFrozen", "QuorateLogReplaced", "QuorateNoNodeToSpare", SPENT];
    assert_all_alerts(&frozen, &full, &[&alerts[..], &[SINK, "QuorateSealAway"]].concat());

    std::fs::remove_file(watched.world.cluster.layout().cluster()).expect("removed");
    assert_eq!(watched.status("--nagios").0, Some(3));
}
