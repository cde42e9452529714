//! Audit log retention in a running cluster.
//!
//! One payment per round is real. The others, `QUORATE_PAYMENTS` in all, are copies of the first
//! payment's entries under new request ids, appended with each service's own log key.

use std::{
    fs,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use quorate_audit::{AuditEntry, Log, LogKey, Options, Reader};
use quorate_client::RequestId;
use quorate_service::record::coordinator_seed;
use quorate_testkit::wait::Deadline;
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use crate::{
    verbs::{expect_exit, ok, run},
    world::{TestCluster, WAIT_TIMEOUT},
};

const ROUNDS: u64 = 4;
/// The services' folders and configuration files, indexed by node. Index 0 is the coordinator.
const SERVICES: [(&str, &str); 4] = [
    ("coordinator", "coordinator.toml"),
    ("node-1", "node.toml"),
    ("node-2", "node.toml"),
    ("node-3", "node.toml"),
];

fn log_folder(world: &TestCluster, service: &str) -> PathBuf {
    world.cluster.layout().root().join(service).join("audit")
}

/// Returns the bytes allocated to a file or folder.
fn disk_use(path: &Path) -> u64 {
    let inside = fs::read_dir(path).into_iter().flatten().flatten();
    let own = path.metadata().map_or(0, |file| file.blocks() * 512);
    own + inside.map(|file| disk_use(&file.path())).sum::<u64>()
}

/// Makes a payment, and waits until every log is cosigned up to its end.
async fn pay(world: &mut TestCluster, name: &str) -> RequestId {
    let request = world.order(name, 5).await;
    world.client.submit(&request).await.expect("accepted");
    world.client.wait(request.id(), WAIT_TIMEOUT).await.expect("signed");
    // This publishes the entries of the payment.
    ok(&run(world.root(), &format!("receipt get {} --out {name}.json --json", request.id())));
    let deadline = Deadline::start();
    for (service, _) in SERVICES {
        let log = Reader::open(&log_folder(world, service)).expect("a log");
        // The last element is the log's own checkpoint.
        let is_cosigned = || {
            let all = log.cosigned().expect("cosignatures");
            all.iter().rev().skip(1).any(|it| it.checkpoint().size() >= log.size())
        };
        while !is_cosigned() {
            deadline.pause(&format!("the log of {service} is not cosigned")).await;
        }
    }
    request.id()
}

/// Opens the log of a stopped service with that service's key.
fn open_log(world: &TestCluster, node: u16) -> Log {
    let (folder, cluster) = (log_folder(world, SERVICES[usize::from(node)].0), world.cluster.id());
    let key = if node == 0 {
        let seed = coordinator_seed(&folder.with_file_name("coordinator.db"), |_| Ok(()));
        LogKey::coordinator(&seed.expect("a seed"), cluster)
    } else {
        let config = world.cluster.config(node).expect("a configuration");
        let identity = quorate_signer_node::backup::export(&config).expect("a store").identity;
        LogKey::node(&identity.dangerous_to_seed(), cluster, node, |digest| identity.sign(digest))
    };
    let mut options = Options::default();
    options.patience = WAIT_TIMEOUT;
    Log::open(&folder, key.expect("a key"), options).expect("a log")
}

/// Stops the cluster, appends the entries of `payments` to each log, and starts it again.
async fn pad(
    world: &mut TestCluster,
    templates: &[Vec<AuditEntry>],
    payments: std::ops::Range<u64>,
) {
    world.cluster.crash_coordinator().expect("the process was running");
    for node in 1..=3 {
        world.cluster.crash_node(node).expect("the process was running");
    }
    for (node, template) in (0..=3).zip(templates) {
        let log = open_log(world, node);
        let now_ms = std::time::UNIX_EPOCH.elapsed().expect("a time").as_millis();
        for payment in payments.clone() {
            for mut entry in template.iter().cloned() {
                entry.at_ms = now_ms.try_into().expect("a time");
                log.append(entry.request(Sha256::digest(payment.to_be_bytes()).into()));
            }
            if payment % 1000 == 0 {
                log.flush().await.expect("published");
            }
        }
        assert_eq!(log.statistics().lost, 0);
        log.close().expect("closed");
    }
    world.cluster.start().await.expect("all services come up");
}

/// Restores a copy of the coordinator's store whose events are all in the log's archive.
async fn archived_events_are_not_logged_again(world: &mut TestCluster, copy: &Path) {
    world.cluster.crash_coordinator().expect("the process was running");
    world.cluster.lose_coordinator_store().expect("removed");
    fs::rename(copy, copy.with_file_name("coordinator.db")).expect("restored");
    world.cluster.start_coordinator().expect("it starts");
    world.cluster.connected(3).await.expect("all nodes reconnect");
    pay(world, "restored").await;
    let found =
        ok(&run(world.root(), "audit search --log coordinator/audit --kind evidence --json"));
    let details = &found["entries"][0]["details"];
    assert!(details["common"].as_u64() > Some(0), "{found}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: restarts a cluster five times"]
async fn archived_logs_take_bounded_space_and_an_old_payment_keeps_its_receipt() {
    let payments =
        std::env::var("QUORATE_PAYMENTS").map_or(8_000, |n| n.parse().expect("a number"));
    let mut world = TestCluster::new(1_000_000, 100_000).await;
    let old = pay(&mut world, "old").await;
    let root = world.cluster.layout().root().to_owned();
    let copy = root.join("coordinator/earlier.db");
    let store = root.join("coordinator/coordinator.db");
    quorate_coordinator::store::Store::copy_sqlite(&store, &copy).expect("a copy");
    let mut templates = SERVICES.map(|(service, _)| {
        let log = Reader::open(&log_folder(&world, service)).expect("a log");
        let records = log.request(old.as_bytes()).expect("entries");
        Vec::from_iter(records.into_iter().map(|record| record.entry))
    });
    // Treat every node as a signer of every payment.
    let signer = templates[1..].iter().max_by_key(|it| it.len()).expect("a node").clone();
    templates[1..].fill(signer);
    fs::create_dir(root.join("archives")).expect("a folder");

    for round in 0..ROUNDS {
        let (from, to) = (payments * round / ROUNDS, payments * (round + 1) / ROUNDS);
        pad(&mut world, &templates, from..to).await;
        pay(&mut world, &format!("round-{round}")).await;
        for (service, file) in SERVICES {
            let flags = format!("--config {service}/{file} --to archives/{service} --keep 100");
            let reply = ok(&run(world.root(), &format!("audit archive {flags} --json")));
            let first = reply["first"].as_u64().expect("an index");
            let kept = disk_use(&log_folder(&world, service));
            let archived = disk_use(&root.join("archives").join(service));
            eprintln!(
                "{to} payments: {service} keeps {kept} bytes; {first} entries take {archived}"
            );
            // Each checkpoint adds a partial bundle, and one hash remains per 256 archived entries.
            assert!(kept < (2 << 20) + first / 8, "{reply}");
        }
    }
    pay(&mut world, "new").await;

    let verify = |file: &str| ok(&run(world.root(), &format!("receipt verify {file} --json")));
    let said = expect_exit(&run(world.root(), &format!("receipt get {old} --out again.json")), 3);
    assert!(said.contains("archived"), "{said}");
    let logs = SERVICES.map(|(service, _)| format!("--log archives/{service}")).join(" ");
    ok(&run(world.root(), &format!("receipt get {old} --out again.json {logs} --json")));
    for receipt in ["old.json", "again.json"].map(verify) {
        assert_eq!(receipt["verified"], true);
        assert_eq!(receipt["release"]["party"], "coordinator");
    }
    for ((service, _), witness) in SERVICES.into_iter().zip([1, 2, 3, 1]) {
        let line = format!("audit verify --log {service}/audit --against node-{witness}/audit");
        expect_exit(&run(world.root(), &line), 11);
        let report = ok(&run(world.root(), &format!("{line} --archive archives/{service} --json")));
        assert_eq!(report["warnings"], Value::Array(Vec::new()));
    }
    archived_events_are_not_logged_again(&mut world, &copy).await;
}
