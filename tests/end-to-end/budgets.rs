//! Budgets on real nodes: escalation, refills, replacements, restores and a hostile coordinator.

pub(crate) mod bursts;

use cli::people;
use quorate_client::{Order, Prepared, State, Status};
use quorate_core::identity::ExchangeKey;
use quorate_demo::{
    demo::rogue::Reaction,
    transactions::{TRANSFER_GAS, ethereum},
};
use quorate_founding::sample::{self, SampleAsset, SampleWallet};
use quorate_policy::{approval::Decision, chain::Address};
use quorate_proto::v1::FailureCode;
use quorate_testkit::wait::Deadline;

use crate::{
    hostile::take_over,
    verbs::quorate,
    world::{PAYEE, TestCluster, WAIT_TIMEOUT, WALLET, start_cluster},
};

const SOL: u64 = 1_000_000_000;

/// Returns the budget `daily`, which one approver may exceed.
pub(crate) fn budget(max: &str, window: &str) -> String {
    format!(
        "\n[[budget]]\nid = \"daily\"\nmax = \"{max}\"\nwindow = \"{window}\"\n\
         above = {{ require = [{{ group = \"treasury\", min = 1 }}] }}\n"
    )
}

/// Starts a Solana wallet whose rules allow far more than its budget of 3 SOL.
async fn solana_world(window: &str) -> TestCluster {
    let (cluster, dir) = start_cluster().await;
    let key = cluster.create_key(WALLET).await.expect("a key");
    let mut sample = cluster.made().sample.clone();
    let limits = (1_000 * SOL, 1_000 * SOL);
    sample.wallets.push(SampleWallet::solana(WALLET, key.id, ("payee", PAYEE), limits, "1s"));
    let policy = sample.render() + &budget("3 SOL", window);
    cluster.install_text(&cluster.made().sample, &policy).await.expect("the policy");
    TestCluster::around(cluster, dir, key).await
}

impl TestCluster {
    async fn assert_released(&self, request: &Prepared) -> Status {
        self.client.submit(request).await.expect("accepted");
        self.client.wait(request.id(), WAIT_TIMEOUT).await.expect("released").status().clone()
    }

    /// Submits a request that must wait for the budget's approver.
    async fn assert_over_budget(&self, request: &Prepared) -> Status {
        let status = self.client.submit(request).await.expect("accepted");
        assert_eq!(status.state, State::Announced, "{}", status.why());
        assert!(status.reasons.iter().any(|reason| reason.rule == "daily"), "{}", status.why());
        assert_eq!(status.needs.as_ref().map(|needs| needs.groups.len()), Some(1));
        status
    }

    async fn approve_as_alice(&self, request: &Prepared) {
        let review = self.client.review(request.id()).await.expect("a review");
        let common =
            people::common(self.cluster.id(), "alice", sample::CREDENTIAL).expect("a nonce");
        let approval = self.cluster.sign("alice", &review.statement(common, Decision::Approve));
        self.client.decide(request.id(), &approval.expect("signed")).await.expect("it counts");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_approved_payment_leaves_the_budget_untouched() {
    let mut world = solana_world("24h").await;
    let first = world.order("first", 2 * SOL).await;
    world.assert_released(&first).await;

    let large = world.order("large", 2 * SOL).await;
    world.assert_over_budget(&large).await;
    let id = large.id().to_string();
    let shown = quorate(world.cluster.layout().root(), &["request", "status", &id]).stdout;
    let shown = String::from_utf8_lossy(&shown);
    assert!(shown.contains("(budget daily)") && !shown.contains("(rule daily)"), "{shown}");
    world.approve_as_alice(&large).await;
    world.assert_released(&large).await;

    let rest = world.order("rest", SOL).await;
    world.assert_released(&rest).await;
    let one_more = world.order("one-more", 1).await;
    world.assert_over_budget(&one_more).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_payment_is_signed_when_the_budget_has_refilled() {
    let mut world = solana_world("5s").await;
    let first = world.order("first", 2 * SOL).await;
    let second = world.order("second", 2 * SOL).await;
    let first = world.assert_released(&first).await;
    let second = world.assert_released(&second).await;

    assert!(second.decisions.is_empty());
    assert!(second.updated_ms >= first.created_ms + 5_000);
}

#[tokio::test(flavor = "multi_thread")]
async fn rotating_signers_and_restarts_do_not_exceed_a_budget() {
    let mut world = solana_world("24h").await;
    let mut payments = Vec::new();
    for number in 0..9 {
        payments.push(world.order(&format!("part-{number}"), 3 * SOL / 5).await);
    }
    let rogue = take_over(&mut world).await;

    let mut signed = 0;
    for (payment, signers) in payments.iter().zip([[1, 2], [2, 3], [1, 3]].into_iter().cycle()) {
        let (receipts, _) = rogue.announce(&signers, payment.as_bytes()).await.expect("answers");
        let key = (&world.key.id, 0);
        let reactions = rogue.sign(&signers, key, payment.as_bytes(), &[], &receipts).await;
        let reactions = reactions.expect("answers");
        for reaction in reactions.values() {
            if let Reaction::Refused(failure) = reaction {
                assert_eq!(failure.code(), FailureCode::Limit, "{failure:?}");
            }
        }
        signed += usize::from(!reactions.values().any(Reaction::is_refusal));

        if signers == [1, 3] {
            for node in world.cluster.indexes() {
                world.cluster.crash_node(node).expect("the process was running");
            }
            for node in world.cluster.indexes() {
                world.cluster.start_node(node).expect("it starts");
            }
            // Until a node has reconnected, a call may still go to its old link.
            let deadline = Deadline::start();
            while rogue.announce(&[1, 2, 3], payment.as_bytes()).await.is_err() {
                deadline.pause("the nodes reconnect").await;
            }
        }
    }
    // Each node has 1 SOL, and without a proof reserves 0.4 SOL of a payment: six shares make three
    // signatures.
    assert_eq!(signed, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_coordinator_without_its_store_relearns_a_budget() {
    let mut world = solana_world("24h").await;
    let first = world.order("first", 2 * SOL).await;
    world.assert_released(&first).await;
    let large = world.order("large", 2 * SOL).await;
    let rest = world.order("rest", SOL).await;

    world.cluster.crash_coordinator().expect("the process was running");
    world.cluster.lose_coordinator_store().expect("a store");
    world.cluster.start_coordinator().expect("it starts");
    world.cluster.connected(3).await.expect("the nodes reconnect");
    let deadline = Deadline::start();
    while !world.client.explain(&large).await.is_ok_and(|it| it.state == State::Announced) {
        deadline.pause("the coordinator relearns the budget").await;
    }

    world.assert_over_budget(&large).await;
    world.assert_released(&rest).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_node_has_no_share_of_a_budget_for_one_window() {
    let mut world = solana_world("24h").await;
    let recovery = ExchangeKey::generate(&mut rand_core::UnwrapErr(getrandom::SysRng));
    world.cluster.crash_node(3).expect("the process was running");
    world.cluster.connected(2).await.expect("two are left");
    let files = world.cluster.back_up(3, recovery.public()).expect("a backup");
    world.cluster.lose_store(3).expect("a store");
    world.cluster.restore(3, &files, &recovery).expect("a new store");
    world.cluster.start_node(3).expect("it starts");
    world.cluster.connected(3).await.expect("it reconnects");
    world.cluster.caught_up().await.expect("it catches up");

    let large = world.order("large", 3 * SOL / 2 + 1).await;
    let deadline = Deadline::start();
    while !world.client.explain(&large).await.is_ok_and(|it| it.state == State::Announced) {
        deadline.pause("the node reports that it has no quota").await;
    }
    let fitting = world.order("fitting", 3 * SOL / 2).await;
    world.assert_released(&fitting).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fee_bump_is_charged_once() {
    const ETHER: u64 = 1_000_000_000_000_000_000;
    const RECIPIENT: [u8; 20] = [0xee; 20];
    let (cluster, dir) = start_cluster().await;
    let key = cluster.create_key_of(WALLET, "ecdsa").await.expect("a key");
    let mut sample = cluster.made().sample.clone();
    sample.wallets.push(SampleWallet {
        path: "m/0".to_owned(),
        chain: "ethereum:1".to_owned(),
        max_fee: ETHER / 100,
        addresses: vec![("payee".to_owned(), Address::Ethereum(RECIPIENT).to_string())],
        assets: vec![SampleAsset {
            name: "native".to_owned(),
            daily: 15 * ETHER,
            large: 15 * ETHER,
        }],
        ..SampleWallet::solana(WALLET, key.id, ("payee", PAYEE), (0, 0), "1s")
    });
    let policy = sample.render() + &budget("3 ETH", "24h");
    cluster.install_text(&cluster.made().sample, &policy).await.expect("the policy");
    let world = TestCluster::around(cluster, dir, key).await;
    let payment = async |nonce: u64, gas: u64, wei: u64| {
        let raw = ethereum(1, nonce, gas, RECIPIENT, wei, Vec::new());
        let order = Order::new(WALLET, raw, format!("{nonce}-{gas}"), sample::INITIATOR);
        world.client.prepare(&order, &world.initiator).await.expect("a valid request")
    };

    let first = world.assert_released(&payment(0, TRANSFER_GAS, 2 * ETHER).await).await;
    let bump = payment(0, 2 * TRANSFER_GAS, 2 * ETHER).await;
    world.client.replace(first.id, &bump, WAIT_TIMEOUT).await.expect("released");

    world.assert_released(&payment(1, TRANSFER_GAS, ETHER).await).await;
    world.assert_over_budget(&payment(2, TRANSFER_GAS, 1).await).await;
}
