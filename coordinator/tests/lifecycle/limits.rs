//! A limit shared by real nodes.

use quorate_proto::v1::RequestState;

use crate::lifecycle::world::World;

/// The daily limit of the tests' policy, in lamports, fees included.
const LIMIT: u64 = 2_000_000_000;

/// The maximum fee of one transfer.
const FEE: u64 = 5_000;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_whole_limit_passes_in_one_payment_and_half_with_a_node_away() {
    let mut world = World::new(3).await;
    let key = world.create_key("hot", "ed25519", &[]).await;
    world.install_policy(&key, "").await;
    world.crash_node(3).await;
    world.until_connected(2).await;
    let refused = world.pay_much(&key, LIMIT / 2 + 1).await;
    assert_eq!(refused.state(), RequestState::Denied, "{refused:?}");
    let why = &refused.reasons[0].message;
    assert!(why.contains("node 3 is offline, so at most 1 SOL would pass now"), "{why}");

    world.start_node(3);
    world.until_connected(3).await;
    let whole = world.pay_much(&key, LIMIT - FEE).await;
    assert_eq!(whole.state(), RequestState::Released, "{whole:?}");
    assert!(whole.timings_us.contains_key("vouchers"), "{whole:?}");
    let more = world.pay_much(&key, 1).await;
    assert_eq!(more.state(), RequestState::Denied, "{more:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_without_a_share_reserve_quota_and_a_lost_store_frees_nothing() {
    let mut world = World::new(4).await;
    let key = world.create_key("hot", "ed25519", &[1, 2]).await;
    world.install_policy(&key, "").await;
    let most = LIMIT / 4 * 3;
    let paid = world.pay_much(&key, most - FEE).await;
    assert_eq!(paid.state(), RequestState::Released, "{paid:?}");
    assert_eq!(paid.signers, [1, 2]);
    assert!(paid.timings_us.contains_key("vouchers"), "{paid:?}");

    // A coordinator that has lost its store gets the reservations from the nodes.
    world.crash_coordinator().await;
    world.lose_store();
    world.start_coordinator().await;
    world.until_connected(4).await;
    world.until("hot", "the key is known", |key| key.state == "active").await;
    world.install_policy(&key, "").await;
    world.until_remaining_quota(&key, LIMIT / 4 - FEE).await;
    let refused = world.pay_much(&key, LIMIT / 4).await;
    assert_eq!(refused.state(), RequestState::Denied, "{refused:?}");
    let rest = world.pay_much(&key, LIMIT / 4 - FEE).await;
    assert_eq!(rest.state(), RequestState::Released, "{rest:?}");
}
