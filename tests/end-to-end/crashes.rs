//! SIGKILL during key generation and signing: no partial key, no reused nonce, no changed result.

use std::{
    assert_matches,
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use quorate_client::{Client, Released, State};
use quorate_demo::{
    demo::rogue::{Reaction, Rogue},
    local::LocalCluster,
};
use quorate_proto::v1::FailureCode;
use quorate_testkit::size::quick_or_full;
use quorate_testkit::wait::Deadline;
use tokio::{sync::mpsc, task::JoinSet};

use crate::world::{ClusterBuilder, TestCluster, WAIT_TIMEOUT};

/// The process to kill.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Victim {
    Coordinator,
    Node(u16),
}

pub(crate) const ALL_SERVICES: [Victim; 4] =
    [Victim::Coordinator, Victim::Node(1), Victim::Node(2), Victim::Node(3)];

impl Victim {
    pub(crate) fn crash(self, cluster: &mut LocalCluster) {
        match self {
            Self::Coordinator => cluster.crash_coordinator(),
            Self::Node(index) => cluster.crash_node(index),
        }
        .expect("the process was running");
    }

    /// Reaps a process that was killed externally.
    pub(crate) fn reap(self, cluster: &mut LocalCluster) {
        self.crash(cluster);
    }

    /// Its process id.
    pub(crate) fn process(self, cluster: &LocalCluster) -> u32 {
        match self {
            Self::Coordinator => cluster.coordinator_process(),
            Self::Node(index) => cluster.node_process(index),
        }
        .expect("it runs")
    }

    pub(crate) fn start(self, cluster: &mut LocalCluster) {
        match self {
            Self::Coordinator => cluster.start_coordinator(),
            Self::Node(index) => cluster.start_node(index),
        }
        .expect("it starts again");
    }
}

/// Returns the nodes that report the named key as active.
pub(crate) async fn active_on(client: &Client, name: &str) -> BTreeSet<u32> {
    let info = client.cluster_info().await.expect("the cluster");
    info.nodes
        .iter()
        .filter(|node| {
            node.status
                .iter()
                .flat_map(|status| &status.keys)
                .any(|key| key.name == name && key.state == "active")
        })
        .map(|node| node.index)
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: kills a process in many key generations"]
async fn a_key_is_active_everywhere_or_nowhere() {
    let (mut cluster, _dir) = ClusterBuilder::new()
        .coordinator("[links]\ndkg_timeout = \"5s\"\nheartbeat = \"250ms\"\n")
        .start()
        .await;
    let mut outcomes = BTreeMap::new();
    let stages = ["round1", "round2", "round3", "active"];
    for victim in [Victim::Node(2), Victim::Coordinator] {
        for stage in stages {
            let name = format!("{stage}-{}", outcomes.len());
            let client = cluster.client("operator").await.expect("an operator");
            let (told, mut heard) = mpsc::unbounded_channel();
            let creation = tokio::spawn({
                let name = name.clone();
                async move {
                    let tell = |progress: &quorate_proto::v1::DkgProgress| {
                        let _gone = told.send(progress.stage.clone());
                    };
                    client.create_key(&name, "ed25519", 2, tell).await
                }
            });
            let mut seen = Vec::new();
            while let Some(now) = heard.recv().await {
                seen.push(now.clone());
                if now == stage {
                    break;
                }
            }
            victim.crash(&mut cluster);
            let told_active = tokio::time::timeout(WAIT_TIMEOUT, creation)
                .await
                .unwrap_or_else(|_| panic!("{victim:?} at {stage}: the caller is never answered"))
                .expect("no panic")
                .is_ok();
            victim.start(&mut cluster);
            cluster.connected(3).await.expect("all nodes reconnect");

            // A key generation that was agreed completes automatically; any other is discarded.
            let client = cluster.client("operator").await.expect("an operator");
            let deadline = Deadline::start();
            let active = loop {
                let active = active_on(&client, &name).await;
                // A node's status is only as recent as its last heartbeat, so wait for a key that
                // was reported as created.
                if active.len() == 3 || (active.is_empty() && !told_active) {
                    // Check again after a pause, to rule out a transient state.
                    tokio::time::sleep(Duration::from_secs(1)).await;
                    if active_on(&client, &name).await == active {
                        break active;
                    }
                }
                deadline
                    .pause(&format!(
                        "{victim:?} at {stage} (saw {seen:?}): active on {active:?} only"
                    ))
                    .await;
            };
            assert!(
                !told_active || active.len() == 3,
                "{victim:?} at {stage}: a key reported as active must be active on all nodes"
            );
            outcomes.insert(name, active.len());
        }
    }
    let count = |nodes| outcomes.values().filter(|n| **n == nodes).count();
    assert!(count(0) > 0 && count(3) > 0, "both ends were seen: {outcomes:?}");
    // Key generation still works.
    cluster.create_key("after").await.expect("a key");
}

/// Signed transactions by the nonce point of their signature.
pub(crate) type SeenNonces = BTreeMap<[u8; 32], Vec<u8>>;

/// Records a signature and asserts that its nonce is not reused, which would reveal the key.
pub(crate) fn record(seen: &mut SeenNonces, end: &Released) {
    let mut nonce = [0; 32];
    nonce.copy_from_slice(&end.signature()[..32]);
    let signed = end.signed_tx().to_vec();
    let before = seen.insert(nonce, signed.clone());
    assert!(before.is_none_or(|before| before == signed), "one nonce, two signatures");
}

#[tokio::test(flavor = "multi_thread")]
async fn a96_a_crash_while_signing_changes_no_answer_and_reuses_no_nonce() {
    let mut world = TestCluster::new(1_000_000_000, 1_000_000_000).await;
    let mut seen = SeenNonces::new();
    let victims = [Victim::Node(1), Victim::Coordinator, Victim::Node(2), Victim::Node(3)];
    for (round, delay_ms) in [0, 1, 2, 4, 7, 12, 20, 40].into_iter().enumerate() {
        let victim = victims[round % victims.len()];
        let prepared = world.order(&format!("crash-{round}"), 1000).await;
        let client = world.client.clone();
        let sent = tokio::spawn({
            let prepared = prepared.clone();
            async move { client.submit(&prepared).await }
        });
        tokio::time::sleep(Duration::from_millis(delay_ms)).await;
        victim.crash(&mut world.cluster);
        victim.start(&mut world.cluster);
        // Resubmitting the same bytes is idempotent, whether or not this attempt was answered.
        let _answered_or_not = sent.await.expect("no panic");
        world.cluster.connected(3).await.expect("all nodes reconnect");
        world.client.submit(&prepared).await.expect("resubmission is accepted");
        let end = world.client.wait(prepared.id(), WAIT_TIMEOUT).await;
        let end = end.unwrap_or_else(|e| panic!("{victim:?} after {delay_ms} ms: {e}"));
        world.assert_signed(&end);
        record(&mut seen, &end);
        let again = world.client.fetch(prepared.id()).await.expect("still there");
        assert_eq!(again.signed_tx(), end.signed_tx(), "the same answer for ever");
    }

    // Kill all services at once. Released results must not change.
    let before = world.client.list("released", "", 100).await.expect("the list");
    assert_eq!(before.len(), 8);
    for victim in ALL_SERVICES {
        victim.crash(&mut world.cluster);
    }
    world.cluster.start().await.expect("everything starts again");
    for status in &before {
        let end = world.client.fetch(status.id).await.expect("still there");
        record(&mut seen, &end);
    }
    assert_eq!(seen.len(), 8, "eight payments, eight nonces");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_crash_under_load_loses_no_payment_and_reuses_no_nonce() {
    let in_flight: usize = quick_or_full(16, 48);
    let mut world = TestCluster::new(1_000_000_000, 1_000_000_000).await;
    let mut seen = SeenNonces::new();
    for victim in ALL_SERVICES {
        let mut payments = Vec::new();
        for number in 0..in_flight {
            payments.push(world.order(&format!("{victim:?} {number}"), 1000).await);
        }
        let mut submissions = JoinSet::new();
        for prepared in payments.clone() {
            let client = world.client.clone();
            submissions.spawn(async move { client.submit(&prepared).await.map(|it| it.id) });
        }
        // The first answer means that later batches are under way.
        let first = submissions.join_next().await.expect("a submission").expect("no panic");
        victim.crash(&mut world.cluster);
        victim.start(&mut world.cluster);
        let answers = submissions.join_all().await;
        world.cluster.connected(3).await.expect("all nodes reconnect");
        for id in answers.into_iter().chain([first]).flatten() {
            let end = world.client.wait(id, WAIT_TIMEOUT).await;
            record(&mut seen, &end.unwrap_or_else(|e| panic!("{victim:?}: accepted, but {e}")));
        }
        for prepared in &payments {
            world.client.submit(prepared).await.expect("resubmission is accepted");
            let end = world.client.wait(prepared.id(), WAIT_TIMEOUT).await.expect("released");
            world.assert_signed(&end);
            record(&mut seen, &end);
        }
    }
    assert_eq!(seen.len(), ALL_SERVICES.len() * in_flight, "one signature for each payment");
}

#[tokio::test(flavor = "multi_thread")]
async fn a88_limit_counters_survive_restarts() {
    const DAILY: u64 = 3_000_000;
    let mut world = TestCluster::new(DAILY, DAILY).await;
    // 0.6 of the limit fits once.
    let most = world.order("most-of-it", DAILY / 10 * 6).await;
    world.client.submit(&most).await.expect("accepted");
    let end = world.client.wait(most.id(), WAIT_TIMEOUT).await.expect("released");
    let signers = end.status().signers.clone();
    for victim in ALL_SERVICES {
        victim.crash(&mut world.cluster);
    }
    world.cluster.start().await.expect("everything starts again");
    let more = world.order("more", DAILY / 10 * 6).await;
    let status = world.client.submit(&more).await.expect("an answer");
    assert_eq!(status.state, State::Denied, "the coordinator remembers: {}", status.why());

    // Even a coordinator without any state cannot exceed the limit: the signers keep their own
    // counters.
    let little = world.order("little", DAILY / 100).await;
    for victim in ALL_SERVICES {
        victim.crash(&mut world.cluster);
    }
    for index in world.cluster.indexes() {
        world.cluster.start_node(index).expect("it starts again");
    }
    let address = world.cluster.made().cluster.coordinator.addr.parse().expect("an address");
    let id = &world.cluster.made().cluster.cluster_id;
    let rogue = Rogue::start(world.cluster.layout(), id, address).await.expect("the port");
    rogue.connected(&signers, WAIT_TIMEOUT).await.expect("the nodes dial it");
    let mut answers = Vec::new();
    for prepared in [&more, &little] {
        let (receipts, _) = rogue.announce(&signers, prepared.as_bytes()).await.expect("answers");
        let key = (&world.key.id, 0);
        answers.push(
            rogue.sign(&signers, key, prepared.as_bytes(), &[], &receipts).await.expect("answers"),
        );
    }
    for reaction in answers[0].values() {
        assert_matches!(
            reaction,
            Reaction::Refused(failure) if failure.code() == FailureCode::Limit,
            "the nodes remember: {reaction:?}"
        );
    }
    assert!(
        answers[1].values().all(|reaction| !reaction.is_refusal()),
        "what is left may be spent: {answers:?}"
    );
}
