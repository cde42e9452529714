//! A backend that asks again for a payment of long ago.

use cli::sample::INITIATOR;
use client::{Error, Fix, Signer};
use tokio::task::JoinSet;

use crate::world::{WALLET, World};

#[tokio::test(flavor = "multi_thread")]
async fn a_payment_is_found_behind_a_thousand_newer_requests() {
    let mut world = World::new(1_000_000, 1_000_000).await;
    let (client, key) = (world.client.clone(), world.initiator.clone());
    let signer = Signer::new(client, WALLET, INITIATOR, key).await;
    let (signer, raw) = (signer.expect("a wallet"), world.raw(1_000));
    let first = signer.sign(raw.clone()).await.expect("released");

    // Above the limit, so that no node has work with them.
    for batch in 0..50 {
        let mut calls = JoinSet::new();
        for number in 0..20 {
            let order = world.order(&format!("{batch}-{number}"), 2_000_000).await;
            let client = world.client.clone();
            calls.spawn(async move { client.submit(&order).await.expect("a status") });
        }
        calls.join_all().await;
    }
    let again = signer.sign(raw).await.expect("the earlier request");
    assert_eq!(again.signed_tx(), first.signed_tx());

    let other = world.order("0-0", 1_000).await;
    let refused = world.client.submit(&other).await;
    assert!(
        matches!(&refused, Err(Error::Fix(Fix::Conflict { message })) if message.contains("paid twice")),
        "{refused:?}"
    );
}
