//! The recipes for a wait without an approver and for working hours, on a real cluster whose clocks
//! are moved ahead.

use std::{
    fs::{self, File},
    path::Path,
    process::{Child, Command, Stdio},
};

use quorate_cluster_testkit::cluster::now_ms;
use quorate_demo::{
    local::LocalCluster,
    transactions::{TRANSFER_GAS, ethereum_at},
};
use quorate_policy::time::{format_utc, parse_utc};
use quorate_testkit::edit::EditText as _;
use serde_json::Value;

use crate::{
    verbs::printed,
    world::{self, ClusterBuilder, poll_blocking},
};

const WAIT_WITHOUT_APPROVER: &str =
    include_str!("../../examples/policies/recipes/wait-without-approver.toml");
const WORKING_HOURS: &str = include_str!("../../examples/policies/recipes/working-hours.toml");

const INITIATOR: &str = "--initiator backend --initiator-key client/initiator.key";
const ALICE: &str = "--person alice --credential key --signing-key people/alice.key";
const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;
/// The time between the restart of the services and the end of a wait.
const LEAD_MS: u64 = 8_000;

/// A service that is killed when it is dropped.
struct Service(Child);

impl Drop for Service {
    fn drop(&mut self) {
        let _killed = self.0.kill();
        let _stopped = self.0.wait();
    }
}

struct MovedCluster {
    services: Vec<Service>,
    ahead_seconds: u64,
    files: LocalCluster,
    _dir: tempfile::TempDir,
}

impl MovedCluster {
    /// Creates a stopped cluster with the wallet and the rules of a recipe.
    async fn new(recipe: &str) -> Self {
        let (mut cluster, dir) = ClusterBuilder::new().init(|args| args.days = 400).start().await;
        let key = cluster.create_key_of("hot", "ecdsa").await.expect("a key");

        let (_people, tables) = recipe.split_once("[[wallet]]").expect("a wallet");
        let sample = &cluster.made().sample;
        let key_id = hex::encode(key.id);
        let policy = format!("{}\n[[wallet]]\nkey_id = \"{key_id}\"{tables}", sample.render());
        cluster.install_text(sample, &policy).await.expect("the policy");

        cluster.crash_coordinator().expect("a running coordinator");
        for node in cluster.indexes() {
            cluster.crash_node(node).expect("a running node");
        }
        Self { services: Vec::new(), ahead_seconds: 0, files: cluster, _dir: dir }
    }

    fn command(&self, line: &str) -> Command {
        let mut command = world::command();
        command.args(line.split_whitespace()).current_dir(self.files.layout().root());
        command.env("QUORATE_CLUSTER", "cluster.toml").stdin(Stdio::null());
        command.env("QUORATE_CLOCK_AHEAD", format!("{}s", self.ahead_seconds));
        command
    }

    /// Returns a command's reply, whatever its exit code.
    fn run(&self, line: &str) -> Value {
        let output = self.command(line).arg("--json").output().expect("the CLI runs");
        serde_json::from_slice(&output.stdout).unwrap_or_else(|_| printed(&output).into())
    }

    fn start(&self, role: &str, config: &Path) -> Service {
        let log = File::create(config.with_file_name("log")).expect("a log");
        let mut command = self.command(&format!("{role} run --stop-on-eof --config"));
        command.arg(config).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(log);
        Service(command.spawn().expect("the service starts"))
    }

    /// Restarts all services with their clocks at this time.
    fn restart_at(&mut self, ms: u64) {
        self.services.clear();
        self.ahead_seconds = ms.saturating_sub(now_ms()) / 1_000;

        let layout = self.files.layout();
        let mut services = vec![self.start("coordinator", &layout.coordinator_config())];
        for node in self.files.indexes() {
            services.push(self.start("node", &layout.node_config(node)));
        }
        self.services = services;

        let is_ready = |node: &Value| node["connected"] == true && node["policy_version"] == 1;
        poll_blocking(
            || self.run("node status"),
            |status| status["nodes"].as_array().is_some_and(|nodes| nodes.iter().all(is_ready)),
        );
    }

    /// Submits a payment at this gas price, with the default lifetime.
    fn submit_at(&self, nonce: u64, gwei: u64, flags: &str) -> Value {
        let raw = ethereum_at(gwei, 1, nonce, TRANSFER_GAS, [0xee; 20], 1_000, Vec::new());
        fs::write(self.files.layout().root().join("payment.tx"), hex::encode(raw))
            .expect("written");
        let key = format!("--idempotency-key pay-{nonce}-{gwei}");
        self.run(&format!("request submit --wallet hot --tx payment.tx {key} {INITIATOR} {flags}"))
    }

    /// Submits a payment and returns its status, which must be waiting.
    fn submit(&self, nonce: u64) -> Value {
        let status = self.submit_at(nonce, 20, "");
        assert_eq!(status["state"], "announced", "{status}");
        assert_eq!(status["reasons"][0]["code"], "delay", "{status}");
        status
    }

    /// Asserts that a payment is signed without further action, and not before this time.
    fn assert_signed_from(&mut self, payment: &Value, ms: u64) {
        assert_eq!(payment["needs"]["not_before_ms"], ms, "{payment}");
        self.restart_at(ms - LEAD_MS);

        let status = self.run(&format!("request status {} --wait 60", id_of(payment)));
        assert_eq!(status["state"], "released", "{status}");
        assert!(status["updated_ms"].as_u64() >= Some(ms), "{status}");
    }
}

fn id_of(status: &Value) -> &str {
    status["request_id"].as_str().expect("an id")
}

/// Returns 00:00 UTC on the next Sunday on which Berlin's clocks change, unless it ends a month, and
/// the hour in UTC of 09:00 in Berlin after the change. They change at 01:00 UTC on the last Sunday
/// of March and of October (Directive 2000/84/EC).
fn next_clock_change() -> (u64, u64) {
    let first_sunday_ms = parse_utc("2027-01-03T00:00:00Z").expect("a time");
    let sundays = (0..).map(|week: u64| first_sunday_ms + week * 7 * DAY_MS);
    let mut coming = sundays.skip_while(|ms| *ms < now_ms() + 2 * HOUR_MS).take(54);
    let change = coming.find_map(|ms| match &format_utc(ms)[5..10] {
        day if ("03-25"..="03-30").contains(&day) => Some((ms, 7)),
        day if ("10-25"..="10-30").contains(&day) => Some((ms, 8)),
        _ => None,
    });
    change.expect("a change within a year")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_payment_to_an_unlisted_recipient_waits_a_day_and_can_be_rejected() {
    let recipe = WAIT_WITHOUT_APPROVER
        .edit(r#"{ group = "traders" }"#, r#""backend""#)
        .edit(r#"group = "finance""#, r#"group = "treasury""#);
    let mut cluster = MovedCluster::new(&recipe).await;
    cluster.restart_at(now_ms());
    let payment = cluster.submit(0);
    let unwanted = cluster.submit(1);

    let rejected = cluster.run(&format!("reject {} --yes {ALICE}", id_of(&unwanted)));
    assert_eq!(rejected["state"], "denied", "{rejected}");

    let created_ms = payment["created_ms"].as_u64().expect("a time");
    cluster.assert_signed_from(&payment, created_ms + DAY_MS);
    assert_eq!(cluster.run(&format!("request status {}", id_of(&unwanted)))["state"], "denied");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_payment_waits_for_its_hours_across_a_change_of_daylight_saving_time() {
    let recipe = WORKING_HOURS.edit(r#"initiator = "payroll""#, r#"initiator = "backend""#);
    let mut cluster = MovedCluster::new(&recipe).await;
    let (sunday_ms, opening_hour) = next_clock_change();
    cluster.restart_at(sunday_ms - HOUR_MS);

    let payment = cluster.submit(0);
    cluster.assert_signed_from(&payment, sunday_ms + DAY_MS + opening_hour * HOUR_MS);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fee_bump_is_signed_after_the_closing_and_its_receipt_verifies() {
    let recipe = WORKING_HOURS.edit(r#"initiator = "payroll""#, r#"initiator = "backend""#);
    let mut cluster = MovedCluster::new(&recipe).await;
    let (sunday_ms, opening_hour) = next_clock_change();
    let closing_ms = sunday_ms + DAY_MS + (opening_hour + 8) * HOUR_MS;
    cluster.restart_at(closing_ms - HOUR_MS);
    let payment = cluster.submit_at(0, 20, "--wait 60");
    assert_eq!(payment["state"], "released", "{payment}");

    cluster.restart_at(closing_ms + HOUR_MS);
    cluster.submit(1);
    let bump = cluster.submit_at(0, 30, &format!("--replace {} --wait 60", id_of(&payment)));
    assert_eq!(bump["state"], "released", "{bump}");

    let get = format!("receipt get {} --out bump.json", id_of(&bump));
    for line in [&get, "receipt verify bump.json"] {
        let output = cluster.command(line).output().expect("the CLI runs");
        assert!(output.status.success(), "{}", printed(&output));
    }
}
