//! Delays that run from approval, on a real cluster: restarts, offline nodes, fee bumps and
//! receipts.

use std::time::Duration;

use cli::people;
use quorate_client::{Client, Order, Prepared, State};
use quorate_cluster_testkit::cluster::now_ms;
use quorate_demo::{
    local::LocalCluster,
    transactions::{TRANSFER_GAS, ethereum},
};
use quorate_founding::sample::{self, SampleAsset, SampleWallet};
use quorate_policy::{chain::Address, intent::SignedIntent, statement::Statement};
use quorate_testkit::edit::EditText as _;
use serde_json::Value;

use crate::{
    readings::faulty::install_first,
    verbs::run_ok,
    world::{WAIT_TIMEOUT, start_cluster},
};

const PAYEE: [u8; 20] = [0xee; 20];
const DAY: Duration = Duration::from_hours(24);

struct DelayFixture {
    cluster: LocalCluster,
    client: Client,
    _dir: tempfile::TempDir,
}

impl DelayFixture {
    /// Starts a cluster whose payments wait for `delay` after two approvals.
    async fn new(delay: &str) -> Self {
        let (cluster, dir) = start_cluster().await;
        let key = cluster.create_key_of("eth", "ecdsa").await.expect("a key");
        let mut sample = cluster.made().sample.clone();
        let native = SampleAsset { name: "native".to_owned(), daily: 10_u64.pow(18), large: 1 };
        sample.wallets.push(SampleWallet {
            id: "eth".to_owned(),
            key_id: key.id,
            path: "m/0".to_owned(),
            chain: "ethereum:31337".to_owned(),
            kinds: vec!["transfer"],
            max_fee: 10_u64.pow(16),
            addresses: vec![("payee".to_owned(), Address::Ethereum(PAYEE).to_string())],
            assets: vec![native],
            lock: delay.to_owned(),
            window: "24h".to_owned(),
        });

        let text = sample.render().edit("expires = \"24h\"", "expires = \"7d\"");
        install_first(&cluster, &text).await;
        Self { client: cluster.client("client").await.expect("a client"), cluster, _dir: dir }
    }

    async fn submit(&self, name: &str, gas: u64) -> Prepared {
        let raw = ethereum(31_337, 0, gas, PAYEE, 1_000, Vec::new());
        let mut order = Order::new("eth", raw, name, sample::INITIATOR);
        order.lifetime = DAY.saturating_mul(5);
        let initiator = people::read_key(&self.cluster.layout().initiator_key()).expect("a key");
        let prepared = self.client.prepare(&order, &initiator).await.expect("a valid request");
        self.client.submit(&prepared).await.expect("accepted");
        prepared
    }

    fn run(&self, line: &str) -> Value {
        run_ok(self.cluster.layout().root(), line)
    }

    fn approve(&self, request: &Prepared, person: &str, more: &str) {
        let signer = format!("--person {person} --credential {}", sample::CREDENTIAL);
        self.run(&format!("approve {} --yes {signer} {more}", request.id()));
    }

    fn approve_with_key(&self, request: &Prepared, person: &str) {
        self.approve(request, person, &format!("--signing-key people/{person}.key"));
    }

    /// Returns the end of the delay that the coordinator reports.
    async fn delay_end_ms(&self, request: &Prepared) -> u64 {
        let status = self.client.status(request.id()).await.expect("a status");
        assert_eq!(status.state, State::Announced, "{}", status.why());
        status.needs.expect("a waiting request").not_before_ms
    }

    fn verify_receipt(&self, request: &Prepared) {
        let file = format!("{}.json", request.id());
        self.run(&format!("receipt get {} --out {file}", request.id()));
        self.run(&format!("receipt verify {file}"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_default_lifetime_of_the_library_includes_the_delay() {
    let fixture = DelayFixture::new("24h").await;
    let raw = ethereum(31_337, 0, TRANSFER_GAS, PAYEE, 1_000, Vec::new());
    let order = Order::new("eth", raw, "default", sample::INITIATOR);
    let initiator = people::read_key(&fixture.cluster.layout().initiator_key()).expect("a key");
    let prepared = fixture.client.prepare(&order, &initiator).await.expect("a valid request");

    let signed = SignedIntent::decode(prepared.as_bytes()).expect("its own bytes");
    assert_eq!(signed.intent().expires_ms - signed.intent().created_ms, 25 * 3_600_000);
    let status = fixture.client.submit(&prepared).await.expect("accepted");
    assert_eq!(status.state, State::Announced, "{}", status.why());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_approval_is_signed_after_the_delay_and_its_fee_bump_at_once() {
    let fixture = DelayFixture::new("2s").await;
    let payment = fixture.submit("first", TRANSFER_GAS).await;
    fixture.approve_with_key(&payment, "alice");
    tokio::time::sleep(Duration::from_secs(2)).await;

    let last_approval_ms = now_ms();
    fixture.approve_with_key(&payment, "bob");
    let released = fixture.client.wait(payment.id(), WAIT_TIMEOUT).await.expect("released");
    assert!(released.status().updated_ms >= last_approval_ms + 2_000);
    fixture.verify_receipt(&payment);

    let bump = fixture.submit("bump", TRANSFER_GAS * 2).await;
    let status = fixture.client.status(bump.id()).await.expect("a status");
    assert_ne!(status.state, State::Announced, "{}", status.why());
    fixture.client.wait(bump.id(), WAIT_TIMEOUT).await.expect("released");
    fixture.verify_receipt(&bump);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_was_offline_signs_a_fee_bump_with_the_times_of_the_others() {
    let mut fixture = DelayFixture::new("2s").await;
    fixture.cluster.crash_node(3).expect("a running node");
    fixture.cluster.connected(2).await.expect("two nodes");
    let payment = fixture.submit("first", TRANSFER_GAS).await;
    for person in ["alice", "bob"] {
        fixture.approve_with_key(&payment, person);
    }
    fixture.client.wait(payment.id(), WAIT_TIMEOUT).await.expect("released");

    // Node 3 never sees the first request, and the coordinator loses its acknowledgements.
    fixture.cluster.crash_coordinator().expect("a running coordinator");
    fixture.cluster.start_coordinator().expect("the coordinator");
    fixture.cluster.start_node(3).expect("node 3");
    fixture.cluster.connected(3).await.expect("three nodes");
    fixture.run("node drain 1");

    let bump = fixture.submit("bump", TRANSFER_GAS * 2).await;
    let released = fixture.client.wait(bump.id(), WAIT_TIMEOUT).await.expect("released");
    assert_eq!(released.status().signers, [2, 3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn approvals_outlast_a_long_delay_whose_end_survives_a_restart() {
    const DELAY_MS: u64 = 48 * 3_600_000;
    let mut fixture = DelayFixture::new("48h").await;
    let payment = fixture.submit("slow", TRANSFER_GAS).await;

    // The last approval may come at any time, so the first lasts as long as the request.
    fixture.approve(&payment, "alice", "--ssh-body body.txt");
    let body = std::fs::read(fixture.cluster.layout().root().join("body.txt")).expect("a body");
    let statement = Statement::parse(&body).expect("a statement");
    let review = fixture.client.review(payment.id()).await.expect("a review");
    assert!(statement.common().expires_ms >= review.intent().expires_ms);

    fixture.approve_with_key(&payment, "alice");
    let last_approval_ms = now_ms();
    fixture.approve_with_key(&payment, "bob");
    let end_ms = fixture.delay_end_ms(&payment).await;
    assert!((last_approval_ms..=now_ms()).contains(&(end_ms - DELAY_MS)));

    fixture.cluster.crash_coordinator().expect("a running coordinator");
    fixture.cluster.start_coordinator().expect("the coordinator");
    fixture.cluster.connected(3).await.expect("three nodes");
    fixture.client = fixture.cluster.client("client").await.expect("a client");
    // Another approval has the request evaluated again.
    fixture.approve_with_key(&payment, "bob");
    assert_eq!(fixture.delay_end_ms(&payment).await, end_ms);
}
