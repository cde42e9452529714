//! Two nodes whose pair setup is poisoned, and how approvers repair it.

use std::time::Duration;

use quorate_cluster_testkit::cluster::now_ms;
use quorate_policy::governance::KeyOperation;
use quorate_policy::statement::pair_setups::PairSetups;
use quorate_proto::v1;
use quorate_testkit::wait::Deadline;

use crate::lifecycle::world::World;

/// Returns node 1's status of its pair with node 2.
async fn pair(world: &World) -> v1::PairState {
    let nodes = world.nodes().await;
    let statuses = nodes.iter().filter(|node| node.index == 1);
    let mut pairs =
        statuses.filter_map(|node| node.status.as_ref()).flat_map(|status| &status.pairs);
    pairs.find(|pair| pair.peer == 2).cloned().unwrap_or_default()
}

/// The entries that node 1 has for signatures with node 2.
async fn entries(world: &World) -> u32 {
    let nodes = world.nodes().await;
    let statuses = nodes.iter().filter(|node| node.index == 1);
    let pools = statuses.filter_map(|node| node.status.as_ref()).flat_map(|status| &status.pools);
    let shared = pools.filter(|pool| pool.signers == [1, 2]);
    shared.map(|pool| pool.entries).sum()
}

async fn until_entries(world: &World) {
    let deadline = Deadline::start();
    loop {
        if entries(world).await > 0 {
            return;
        }
        deadline.pause(&format!("nodes 1 and 2 prepare nothing: {:?}", pair(world).await)).await;
    }
}

/// Kills node 1 and waits until the coordinator notices, so that any later status is fresh.
async fn down(world: &mut World) {
    world.crash_node(1).await;
    world.until_connected(2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a18_a_poisoned_pair_works_again_after_an_approved_renewal() {
    let mut world = World::new(3).await;
    let made = world.create_key("eth", "ecdsa", &[]).await;
    until_entries(&world).await;
    down(&mut world).await;
    world.poison(1, 2, now_ms() - 5_000).await;
    for _ in 0..2 {
        world.start_node(1);
        world.until_connected(3).await;
        let said = pair(&world).await;
        assert_eq!((said.status.as_str(), said.strikes), ("poisoned", 1));
        assert_eq!(said.why, "a check in a test");
        assert_eq!(entries(&world).await, 0);
        // A refresh that keeps the pair setups does not repair the pair.
        let mut kept = world.plan(&[world.key("eth").await], &[], 0, &[]);
        kept.keys[0].last = kept.keys[0].first;
        let request = kept.request;
        world.order(kept).await;
        let end = world.ended(request).await;
        assert_eq!(end.state, "failed", "{end:?}");
        down(&mut world).await;
    }
    world.start_node(1);
    world.until_connected(3).await;

    let mut plan = world.plan(&[world.key("eth").await], &[], 0, &[]);
    plan.pair_setups = PairSetups::Fresh;
    let one = World::signed(&KeyOperation::Reshare(plan.clone()), &["erin"]);
    let waiting = world.submit(one).await.expect("is taken");
    assert_eq!(waiting.state, "waiting", "{waiting:?}");
    assert_eq!(pair(&world).await.status, "poisoned");
    world.done(plan).await;
    // The node reports it with its next status.
    for _ in 0..300 {
        if pair(&world).await.status == "active" {
            break;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let said = pair(&world).await;
    assert_eq!((said.status.as_str(), said.generation, said.strikes), ("active", 2, 1));
    until_entries(&world).await;
    let key = world.key("eth").await;
    assert_eq!((key.epoch, &key.public_key), (1, &made.public_key));
    down(&mut world).await;
    world.start_node(1);
    world.until_connected(3).await;
    assert_eq!(pair(&world).await.status, "active");
    until_entries(&world).await;
}
