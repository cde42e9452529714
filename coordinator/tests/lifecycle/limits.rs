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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_payment_without_a_node_counts_twice_also_after_its_return() {
    let mut world = World::new(3).await;
    let key = world.create_key("hot", "ed25519", &[]).await;
    world.install_policy(&key, "").await;
    for away in 1..=3 {
        world.crash_node(away).await;
        world.until_connected(2).await;
        let paid = world.pay_much(&key, LIMIT / 20 - FEE).await;
        assert_eq!(paid.state(), RequestState::Released, "{paid:?}");
        world.start_node(away);
        world.until_connected(3).await;
    }

    // Each node has reserved two thirds of two payments, of its third of the limit.
    let left = LIMIT - 4 * (LIMIT / 20);
    world.until_remaining_quota(&key, left - FEE).await;
    let rest = world.pay_much(&key, left - FEE).await;
    assert_eq!(rest.state(), RequestState::Released, "{rest:?}");
}

/// The wallet `free` shares the counter of the limit on `hot`, but its rule has no limit.
const WITH_AN_UNBOUNDED_WALLET: &str = r#"
[[wallet]]
id = "free"
key_id = "KEY"
chain = "solana:devnet"
kinds = ["transfer"]
max_fee = "100000"

[[rule]]
id = "rescue"
effect = "allow"
match = { wallet = "free", kind = ["transfer"], to = "any", initiator = ["svc:payout"] }

[[rule]]
id = "asset"
effect = "allow"
match = { wallet = "hot", kind = ["transfer"], to = "any", initiator = ["svc:payout"] }
limits = [{ scope = "asset", window = "24h", asset = "native", max = "600000000" }]
"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_payment_that_a_limit_only_counts_is_divided_too_and_never_refused() {
    let mut world = World::new(3).await;
    let hot = world.create_key("hot", "ed25519", &[]).await;
    let free = world.create_key("free", "ed25519", &[]).await;
    let more = WITH_AN_UNBOUNDED_WALLET.replace("KEY", &hex::encode(&free.key_id));
    world.install_policy(&hot, &more).await;

    let counted = world.pay_from("free", &free, 200_000_000 - FEE).await;
    assert_eq!(counted.state(), RequestState::Released, "{counted:?}");
    world.until_remaining_quota(&hot, 400_000_000 - FEE).await;
    let rest = world.pay_much(&hot, 400_000_000 - FEE).await;
    assert_eq!(rest.state(), RequestState::Released, "{rest:?}");

    for away in [None, Some(3)] {
        if let Some(node) = away {
            world.crash_node(node).await;
        }
        let beyond = world.pay_from("free", &free, 10 * LIMIT).await;
        assert_eq!(beyond.state(), RequestState::Released, "{beyond:?}");
    }
}
